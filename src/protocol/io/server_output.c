/* What a connection has to say: replies that are ready, the rest of a long list, the frames of a watch; and sending
 * them.
 *
 * The happy path is one send of all the replies of a turn. Lists and frames are written by and by, so that a reader of
 * millions keeps nobody waiting: all of them share FRAMES_PER_TURN.
 *
 * What can go wrong: the peer does not read. Replies then wait, and so does what it asks; a watcher that the history
 * has overtaken is dropped. */
#include <errno.h>
#include <sys/socket.h>

#include "base/log.h"
#include "protocol/io/server_private.h"
#include "protocol/listing.h"
#include "protocol/watch.h"

/* bytes of frames and lists for all connections, so that others wait milliseconds only */
#define FRAMES_PER_TURN (1024 * 1024)
#define FRAMES_MIN      1024  /* but for each at least, and one call of the pump counts for as much */
#define KEEP_CAP        16384 /* output memory that is kept when empty */

void conn_follow_streams(struct conn *c)
{
    bool is_streaming = c->client.watch != NULL || c->client.listing != NULL;

    c->control->n_streaming += (uint32_t)is_streaming - (uint32_t)c->is_streaming;
    c->is_streaming = c->has_frames = is_streaming;
}

/* False: the connection is lost. Sends what it can. */
static bool send_output(struct conn *c)
{
    while (conn_unsent(c) > 0) {
        ssize_t n = send(c->io.fd, c->out.data + c->sent, conn_unsent(c), MSG_NOSIGNAL);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return errno == EAGAIN;
        c->sent += (size_t)n;
    }
    c->sent = 0;
    if (c->out.cap > KEEP_CAP)
        buf_fini(&c->out);
    buf_reset(&c->out);
    return true;
}

/* At most `budget` bytes. False: there is no room for an item. */
static bool write_list(struct conn *c, size_t budget)
{
    struct resp_writer w = conn_writer(c, &c->out);

    if (!listing_pump(c->client.listing, &c->control->server, &w, budget))
        return true;
    listing_free(c->client.listing);
    c->client.listing = NULL;
    conn_follow_streams(c);
    return !c->out.failed;
}

/* At most `budget` bytes. False: the watcher is too slow. */
static bool write_frames(struct conn *c, size_t budget)
{
    struct resp_writer w = conn_writer(c, &c->out);
    enum watch_result r = watch_pump(c->client.watch, &c->control->server, &w, budget);

    c->has_frames = r == WATCH_MORE;
    return r != WATCH_LOST && !c->out.failed;
}

/* One that does not read at all would never be asked for its next frame. */
static bool is_overtaken(const struct conn *c)
{
    return c->has_frames && c->client.listing == NULL && conn_unsent(c) >= CONTROL_OUTPUT_SOFT &&
           watch_is_lost(c->client.watch, &c->control->server);
}

/* Returns false: the connection ends. */
static bool drop_watcher(struct conn *c)
{
    char peer[CONN_PEER_MAX];
    c->control->counts.slow_watchers++;
    log_event(LOG_LEVEL_WARN, "watcher_dropped", "client", conn_peer(c, peer), "reason",
              "the client reads too slowly: its next revision is no longer in the change history ([registry] history)",
              NULL);
    return false;
}

/* The share of a turn that a watcher has, or a reader of a long list. */
static size_t frames_share(const struct control *control)
{
    size_t share = FRAMES_PER_TURN / (control->n_streaming > 0 ? control->n_streaming : 1);
    return share > FRAMES_MIN ? share : FRAMES_MIN;
}

bool conn_write(struct conn *c)
{
    size_t share = frames_share(c->control);

    if (is_overtaken(c))
        return drop_watcher(c);
    for (;;) {
        if (c->has_frames && conn_unsent(c) < CONTROL_OUTPUT_SOFT) {
            size_t before = c->out.len, room = CONTROL_OUTPUT_SOFT - conn_unsent(c), used;
            size_t budget = room < share ? room : share;
            bool is_list = c->client.listing != NULL;
            if (!(is_list ? write_list(c, budget) : write_frames(c, budget)))
                return is_list ? false : drop_watcher(c);
            used = c->out.len - before > FRAMES_MIN ? c->out.len - before : FRAMES_MIN;
            share = share > used ? share - used : 0;
        }
        if (!send_output(c))
            return false;
        if (conn_unsent(c) > 0 || !c->has_frames || share == 0)
            return true;
    }
}
