/* The socket of a gRPC connection, and its clock.
 *
 * The happy path: dial, TLS if it is wanted, HTTP/2's greeting; the server's own greeting opens the connection. From
 * then on each turn of the loop reads what has come, and its end writes all that the turn has made, in one piece. The
 * `prepare` watcher for that has the lowest priority, so that it comes after all others that may make calls.
 *
 * What can go wrong: a host that is gone sends nothing, and a stopped process neither, but its kernel takes what we
 * send. So a connection with calls on it that has been silent for a second is asked by a ping, and given up if that is
 * not answered. gRPC's servers count pings: etcd allows one each 5 s, and one more after each answer that it gave; a
 * third one too many, and it hangs up.
 *
 * An end that shows while writing is told by a timer: at the end of a turn everybody else has done his work, and nobody
 * would look at what a handler does then. */
#include "net/grpc_private.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/io/clock.h"

#define READ_BYTES  65536     /* more than a record of TLS has */
#define READS       4         /* in a turn of the loop */
#define WRITE_BYTES (1 << 18) /* gathered before they are written */
#define LOOK_S      0.5       /* between looks at the silence */
#define SILENT_MS   1000      /* then it is asked */
#define ANSWER_MS   2000      /* then it is given up */
#define APART_MS    5500      /* pings without an answer to a call between them */
#define IO_PRIORITY 1         /* answers before deadlines: after a pause of this process both are due */

/* ── the end ── */

static void hang_up(struct grpc *g)
{
    ev_io_stop(g->loop, &g->io);
    ev_prepare_stop(g->loop, &g->flush);
    ev_timer_stop(g->loop, &g->timer);
    dial_cancel(g->dial);
    tls_close(g->secure);
    if (g->io.fd >= 0)
        close(g->io.fd);
    g->dial = NULL;
    g->secure = NULL;
    g->io.fd = -1;
}

/* Hangs up, and has it told from the loop. The first reason stays. */
static void fail(struct grpc *g, int code, const char *why)
{
    if (g->state == GRPC_CLOSED)
        return;
    g->state = GRPC_CLOSED;
    g->code = code;
    snprintf(g->why, sizeof(g->why), "%s", why);
    hang_up(g);
    grpc_end_all(g);
    ev_timer_set(&g->timer, 0., 0.);
    ev_timer_start(g->loop, &g->timer);
}

/* ── bytes ── */

static ssize_t get(struct grpc *g, uint8_t *to, size_t cap, struct err *e)
{
    if (g->secure != NULL)
        return tls_read(g->secure, to, cap, e);
    ssize_t n = recv(g->io.fd, to, cap, 0);
    if (n > 0)
        return n;
    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return 0;
    return err_set(e, ERR_IO, "%s", n == 0 ? "connection closed by peer" : dial_reason(errno));
}

static ssize_t put(struct grpc *g, const uint8_t *from, size_t len, struct err *e)
{
    if (g->secure != NULL)
        return tls_write(g->secure, from, len, e);
    ssize_t n = send(g->io.fd, from, len, MSG_NOSIGNAL);
    if (n >= 0)
        return n;
    return errno == EAGAIN || errno == EINTR ? 0 : err_set(e, ERR_IO, "%s", dial_reason(errno));
}

/* Reading goes on always; writing is waited for while the socket is full. */
static void set_interest(struct grpc *g)
{
    bool wants_write = g->secure != NULL ? tls_wants_write(g->secure) : g->is_blocked;
    int events = EV_READ | (wants_write ? EV_WRITE : 0);
    if ((g->io.events & (EV_READ | EV_WRITE)) == events && ev_is_active(&g->io))
        return;
    ev_io_stop(g->loop, &g->io);
    ev_io_set(&g->io, g->io.fd, events);
    ev_io_start(g->loop, &g->io);
}

/* Flow control bounds only the bytes of answers: a server may send other frames without end, and everybody else has his
 * turn in spite of that. The socket tells of the rest, because OpenSSL takes one record from it at a time, and gives
 * all of it. */
static void receive(struct grpc *g)
{
    uint8_t bytes[READ_BYTES];
    struct err e;
    for (int i = 0; i < READS && g->state != GRPC_CLOSED; i++) {
        ssize_t n = get(g, bytes, sizeof(bytes), &e);
        if (n == 0)
            break;
        if (n < 0) {
            fail(g, ERR_UNAVAILABLE, e.text);
            break;
        }
        g->heard_ms = clock_mono_ms();
        if (grpc_receive(g, bytes, (size_t)n) != 0)
            fail(g, ERR_UNAVAILABLE, "the server does not support HTTP/2");
        if (g->secure == NULL && (size_t)n < sizeof(bytes))
            break; /* that was all: saves the call that would say so */
    }
}

/* Takes from nghttp2 what there is, up to WRITE_BYTES. */
static bool gather(struct grpc *g)
{
    const uint8_t *bytes;
    ssize_t n = 0;
    while (g->out.len < WRITE_BYTES && (n = nghttp2_session_mem_send(g->h2, &bytes)) > 0)
        buf_append(&g->out, bytes, (size_t)n);
    return n >= 0 && !g->out.failed;
}

static void flush(struct grpc *g)
{
    struct err e;
    while (!g->is_blocked) {
        if (g->out_at == g->out.len) {
            buf_reset(&g->out);
            g->out_at = 0;
        }
        if (!gather(g)) {
            fail(g, ERR_LIMIT, "out of memory");
            return;
        }
        if (g->out.len == 0)
            break;
        ssize_t n = put(g, g->out.data + g->out_at, g->out.len - g->out_at, &e);
        if (n < 0) {
            fail(g, ERR_UNAVAILABLE, e.text);
            return;
        }
        g->is_blocked = n == 0;
        g->out_at += (size_t)n;
    }
    set_interest(g);
    if (nghttp2_session_want_read(g->h2) == 0 && nghttp2_session_want_write(g->h2) == 0)
        fail(g, ERR_UNAVAILABLE,
             g->state == GRPC_OPENING ? "the server does not support HTTP/2"
                                      : "the server is closing the connection (GOAWAY)");
}

/* ── events ── */

static void on_io(struct ev_loop *loop, ev_io *io, int events)
{
    struct grpc *g = io->data;
    g->is_blocked = false; /* TLS may have waited for either */
    receive(g);
    grpc_tell(g);
}

static void on_prepare(struct ev_loop *loop, ev_prepare *prepare, int events)
{
    struct grpc *g = prepare->data;
    if (!g->is_blocked && (g->out.len > 0 || nghttp2_session_want_write(g->h2) != 0))
        flush(g);
}

/* While calls wait and nothing comes. */
static void look_at_silence(struct grpc *g)
{
    uint64_t now_ms = clock_mono_ms();
    bool is_asked = g->pinged_ms > g->heard_ms;
    if (list_is_empty(&g->calls))
        g->heard_ms = now_ms; /* nobody waits */
    else if (is_asked && now_ms - g->pinged_ms >= ANSWER_MS)
        fail(g, ERR_UNAVAILABLE, "silent");
    else if (!is_asked && now_ms - g->heard_ms >= SILENT_MS && (g->has_answered || now_ms - g->pinged_ms >= APART_MS) &&
             nghttp2_submit_ping(g->h2, NGHTTP2_FLAG_NONE, NULL) == 0) {
        g->pinged_ms = now_ms;
        g->has_answered = false;
    }
}

static void on_timer(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct grpc *g = timer->data;
    if (g->state == GRPC_OPENING)
        fail(g, ERR_UNAVAILABLE, "request timed out");
    else if (g->state == GRPC_OPEN)
        look_at_silence(g);
    grpc_tell(g);
}

static void on_dialled(void *arg, int fd, const char *why)
{
    struct grpc *g = arg;
    g->dial = NULL;
    if (fd >= 0) {
        g->io.fd = fd;
        if (g->tls != NULL && tls_open(g->tls, fd, g->server_name, &g->secure) != 0) {
            fail(g, ERR_LIMIT, "cannot start TLS: out of memory");
        } else {
            set_interest(g);
            ev_prepare_start(g->loop, &g->flush);
        }
    } else {
        fail(g, fd, why);
    }
}

int grpc_wire_start(struct grpc *g, const struct grpc_options *o)
{
    ev_io_init(&g->io, on_io, -1, 0);
    ev_set_priority(&g->io, IO_PRIORITY);
    ev_prepare_init(&g->flush, on_prepare);
    ev_set_priority(&g->flush, EV_MINPRI);
    ev_timer_init(&g->timer, on_timer, o->open_ms / 1e3, o->pings ? LOOK_S : 0.);
    g->io.data = g->flush.data = g->timer.data = g;
    buf_init(&g->out, 0);
    g->tls = o->tls;
    g->server_name = strdup(o->server_name != NULL ? o->server_name : o->host);
    if (g->server_name == NULL)
        return ERR_NOMEM;
    ev_now_update(g->loop); /* relative to now, not to the beginning of a long turn */
    ev_timer_start(g->loop, &g->timer);
    return dial_start(g->loop, o->host, o->port, o->open_ms, on_dialled, g, &g->dial);
}

bool grpc_is_resolving(const struct grpc *g)
{
    return g->dial != NULL && dial_is_resolving(g->dial);
}

void grpc_wire_stop(struct grpc *g)
{
    hang_up(g);
    buf_fini(&g->out);
    free(g->server_name);
}
