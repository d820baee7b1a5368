/* Fuzzes the rollcall protocol against a real registry. The first byte selects the size of the input chunks and whether
 * a password is required. No reply may be outstanding after an event loop iteration, a closed connection produces no
 * more output, and the registry's counters must be consistent. */
#include "tests/fuzz/harness.h"

#include <string.h>

#include "base/must.h"
#include "tests/lib/c/protocol_world.h"

static void check_counts(const struct protocol_world *w)
{
    struct registry_counts n;
    uint64_t states = 0;

    registry_counts(w->registry, &n);
    for (enum instance_state s = STATE_STARTING; s <= STATE_LOST; s++)
        states += n.by_state[s];
    must(states == n.instances && n.served <= n.instances);
}

/* Stubs for a cluster in which every node has the authentication token "t". */
static bool knows_token(void *arg, const char *token)
{
    return strcmp(token, "t") == 0;
}

static const char *token_of(void *arg, const char *node)
{
    return "t";
}

static const struct command_cluster cluster = {.knows_token = knows_token, .token_of = token_of};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct protocol_world w;
    size_t piece;

    if (size == 0)
        return 0;
    piece = (data[0] & 0x7f) + (data[0] % 8 == 0 ? size : 1);
    protocol_world_init(&w, data[0] >= 0x80 ? "sesame" : NULL);
    w.server.cluster = &cluster;
    for (size_t at = 1; at < size && !w.is_closed; at += piece) {
        protocol_feed(&w, data + at, size - at < piece ? size - at : piece);
        must(reply_fifo_is_empty(&w.owed) && w.owed.kept == 0);
        buf_reset(&w.out);
        protocol_advance(&w, 100);
    }
    check_counts(&w);
    protocol_reconnect(&w);
    protocol_advance(&w, 7000);
    check_counts(&w);
    protocol_world_fini(&w);
    return 0;
}
