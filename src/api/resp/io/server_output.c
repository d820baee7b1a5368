/* Sends the output of one rollcall protocol connection to its client: replies, the rest of a long list, and watch
 * frames.
 *
 * The replies of one event loop iteration normally take a single send. Lists and frames are generated in slices,
 * so that a client reading millions of entries does not delay the others.
 *
 * If a client does not read, its replies and further requests wait. A watcher that falls behind the change log is
 * disconnected. */
#include "base/log.h"
#include "base/minmax.h"
#include "api/resp/io/server_private.h"
#include "api/resp/listing.h"
#include "api/resp/watch.h"

#define SLICE_BYTES  32768 /* output of a LIST or watch per slice */
#define IDLE_CAP_MAX 16384 /* an empty output buffer larger than this is freed */

/* Sends as much output as the socket accepts. Returns false on a socket error. Once all is sent, frees the buffer if it
 * is large. */
static bool send_output(struct conn *c)
{
    while (conn_unsent(c) > 0) {
        ssize_t n = transport_write(c->io.fd, c->tls, c->out.data + c->sent, conn_unsent(c), NULL);
        if (n <= 0)
            return n == 0;
        c->sent += (size_t)n;

        /* On a slow link, the buffer may never be empty. Waiting until half is sent keeps the copying linear. */
        if (c->sent >= conn_unsent(c)) {
            buf_consume(&c->out, c->sent);
            c->sent = 0;
        }
    }
    if (c->out.cap > IDLE_CAP_MAX)
        buf_fini(&c->out);
    buf_reset(&c->out);
    return true;
}

/* Writes about `budget` more bytes of a listing, and frees the listing when it ends. Returns false only if an item did
 * not fit in the output buffer. */
static bool write_list(struct conn *c, size_t budget)
{
    struct resp_writer w = conn_writer(c, &c->out);

    if (!listing_pump(c->client.listing, &w, budget))
        return true;
    listing_free(c->client.listing);
    c->client.listing = NULL;
    c->has_more_output = conn_is_streaming(c);
    return !c->out.failed;
}

/* Writes about `budget` bytes of watch frames, and notes in c->has_more_output whether more are ready. Returns false if
 * the watcher has fallen too far behind or the output buffer has failed. */
static bool write_frames(struct conn *c, size_t budget)
{
    struct resp_writer w = conn_writer(c, &c->out);
    enum watch_result r = watch_pump(c->client.watch, &c->server->shared, &c->client.access, &w, budget);

    c->has_more_output = r == WATCH_MORE;
    return r != WATCH_LOST && !c->out.failed;
}

/* Returns true if a watcher whose output is full has fallen behind the change log. watch_pump would notice that, but
 * it does not run while the output is full. */
static bool has_fallen_behind(const struct conn *c)
{
    bool has_watch_frames = c->has_more_output && c->client.listing == NULL;
    bool is_full = conn_unsent(c) >= CONN_OUTPUT_SOFT;

    return has_watch_frames && is_full && watch_is_lost(c->client.watch, &c->server->shared, &c->client.access);
}

static void log_slow_watcher(struct conn *c)
{
    char peer[CONN_PEER_MAX];
    c->server->counts.slow_watchers++;
    log_event(LOG_LEVEL_WARN, "watcher_dropped", "client", conn_peer(c, peer), "reason",
              "the client reads too slowly: its next revision is no longer in the change history ([registry] history)",
              NULL);
}

/* Generates one slice of the LIST or watch. Returns false if the connection must close. */
static bool write_slice(struct conn *c)
{
    size_t room = CONN_OUTPUT_SOFT - conn_unsent(c);
    size_t budget = MIN(room, SLICE_BYTES);

    if (c->client.listing != NULL)
        return write_list(c, budget);
    if (write_frames(c, budget))
        return true;
    log_slow_watcher(c);
    return false;
}

bool conn_write(struct conn *c, bool has_turn)
{
    if (has_fallen_behind(c)) {
        log_slow_watcher(c);
        return false;
    }
    if (c->has_more_output && conn_unsent(c) < CONN_OUTPUT_SOFT) {
        if (!has_turn)
            has_turn = slices_admit(c->server->output);
        if (has_turn) {
            if (!write_slice(c))
                return false;
        }
    }
    return send_output(c);
}
