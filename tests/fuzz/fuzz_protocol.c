/* Fuzzes the rollcall protocol against a real registry. The first byte selects the size of the input chunks and whether
 * a password is required. No reply may be outstanding after an event loop iteration, a closed connection produces no
 * more output, and the registry's counters must be consistent. */
#include "tests/fuzz/harness.h"

#include <string.h>

#include "base/must.h"
#include "api/resp/peer.h"
#include "tests/lib/c/protocol_fixture.h"

static void check_counts(const struct protocol_fixture *w)
{
    struct registry_counts n;
    uint64_t states = 0;

    registry_counts(w->registry, &n);
    for (enum instance_state s = STATE_STARTING; s <= STATE_LOST; s++)
        states += n.by_state[s];
    must(states == n.instances && n.served <= n.instances);
}

/* Stubs for a cluster in which every node has the authentication token "t". */
static bool is_valid_token(void *arg, const char *token)
{
    return strcmp(token, "t") == 0;
}

static const char *token_of(void *arg, const char *node)
{
    return "t";
}

static bool receive(void *arg, const struct proxy_request *q)
{
    must(q->kind > PEER_LEASE && q->kind < PEER_KINDS && q->status <= CHECK_CRITICAL);
    return true;
}

static bool has_relieved(void *arg, const char *node)
{
    return true;
}

static const struct command_cluster cluster = {
    .receive = receive, .has_relieved = has_relieved, .knows_token = is_valid_token, .token_of = token_of};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct protocol_fixture w;
    size_t chunk;

    if (size == 0)
        return 0;
    chunk = (data[0] & 0x7f) + (data[0] % 8 == 0 ? size : 1);
    protocol_fixture_init(&w, data[0] >= 0x80 ? "sesame" : NULL);
    w.server.cluster = &cluster;
    for (size_t at = 1; at < size && !w.is_closed; at += chunk) {
        protocol_feed(&w, data + at, size - at < chunk ? size - at : chunk);
        must(reply_fifo_is_empty(&w.pending_replies) && w.pending_replies.buffered == 0);
        buf_reset(&w.out);
        protocol_advance(&w, 100);
    }
    check_counts(&w);
    protocol_reconnect(&w);
    protocol_advance(&w, 7000);
    check_counts(&w);
    protocol_fixture_fini(&w);
    return 0;
}
