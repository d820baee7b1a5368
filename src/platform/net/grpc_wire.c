/* The socket and timers of a gRPC connection.
 *
 * The client connects, optionally starts TLS and sends the HTTP/2 preface. The connection is open when the server's
 * preface arrives. Each event loop iteration then reads the available input, and a `prepare` watcher writes all its
 * output at once. That watcher has the lowest priority, so it runs after all others that may start calls. It is stopped
 * while the connection is idle, because health checks can keep thousands of those.
 *
 * A dead host sends nothing, and the kernel of a suspended process still accepts our data. If calls are pending and
 * nothing arrives for a second, the client therefore sends a ping, and closes the connection if there is no reply. gRPC
 * servers limit pings: etcd allows one every 5 s plus one after each response, and disconnects at the third violation.
 *
 * A failure detected while writing is reported by a timer in the next iteration. At the end of the current one, the
 * other components have already run and would not process the work that a handler creates. */
#include "platform/net/grpc_private.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

#define READ_BYTES        65536     /* larger than a TLS record */
#define RECEIVE_BYTES     (1 << 20) /* input per event loop iteration */
#define READ_COST_BYTES   1024      /* the least that a read counts for */
#define WRITE_BYTES       (1 << 18) /* output collected for one write */
#define KEEPALIVE_CHECK_S 0.5       /* interval between keepalive checks */
#define PING_IDLE_MS      1000      /* time without input before a ping is sent */
#define PING_TIMEOUT_MS   2000      /* time to wait for a ping reply before closing the connection */
#define PING_INTERVAL_MS  5500      /* minimum interval between pings unless a response arrives in between */
#define IO_PRIORITY       1         /* Read responses before firing timeouts; both are due after a process stall. */

/* ── closing ── */

/* Stops all watchers, cancels any connection attempt, and closes TLS and the socket. Leaves the calls alone. */
static void disconnect(struct grpc *g)
{
    ev_io_stop(g->loop, &g->io);
    ev_prepare_stop(g->loop, &g->flush);
    ev_timer_stop(g->loop, &g->timer);
    dial_cancel(g->dial);
    tls_close(g->tls_conn);
    if (g->io.fd >= 0)
        close(g->io.fd);
    g->dial = NULL;
    g->tls_conn = NULL;
    g->io.fd = -1;
}

/* Closes the connection, fails all its calls, and schedules the callbacks on the event loop. Does nothing if it is
 * already closed. */
static void fail(struct grpc *g, int code, const char *reason)
{
    if (g->state == GRPC_CLOSED)
        return;
    g->state = GRPC_CLOSED;
    g->code = code;
    CSTR_COPY(g->reason, reason);
    disconnect(g);
    grpc_end_all(g);
    timer_restart(g->loop, &g->timer, 0.);
}

/* ── socket I/O ── */

/* Always watches the socket for reading, and also for writing while the send buffer is full. */
static void set_interest(struct grpc *g)
{
    bool wants_write = g->is_blocked;
    if (g->tls_conn != NULL)
        wants_write = tls_wants_write(g->tls_conn);
    int events = EV_READ;
    if (wants_write)
        events |= EV_WRITE;
    if ((g->io.events & (EV_READ | EV_WRITE)) == events && ev_is_active(&g->io))
        return;
    ev_io_stop(g->loop, &g->io);
    ev_io_set(&g->io, g->io.fd, events);
    ev_io_start(g->loop, &g->io);
}

/* Passes input to nghttp2, and fails the connection on an error. The input is limited, so that a server cannot
 * monopolize the event loop with frames that flow control does not cover. The limit is in bytes, because OpenSSL reads
 * one record at a time, which may hold a single response. Remaining input keeps the socket readable. */
static void receive(struct grpc *g)
{
    uint8_t bytes[READ_BYTES];
    struct err e;
    for (size_t total = 0; total < MIN(g->buffer_max, RECEIVE_BYTES) && g->state != GRPC_CLOSED;) {
        ssize_t n = transport_read(g->io.fd, g->tls_conn, bytes, sizeof(bytes), &e);
        if (n == 0)
            break;
        if (n < 0) {
            fail(g, ERR_UNAVAILABLE, e.text);
            break;
        }
        total += MAX((size_t)n, READ_COST_BYTES);
        g->received_ms = clock_mono_ms();
        if (grpc_receive(g, bytes, (size_t)n) != 0)
            fail(g, ERR_UNAVAILABLE, "the server does not support HTTP/2");
        if (g->tls_conn == NULL && (size_t)n < sizeof(bytes))
            break; /* A short read has drained the socket, so skip the recv that would return EAGAIN. */
    }
}

/* Collects pending output from nghttp2, up to about WRITE_BYTES. Returns false if nghttp2 fails. */
static bool collect_output(struct grpc *g)
{
    while (g->out.len < WRITE_BYTES) {
        const uint8_t *bytes;
        ssize_t n = nghttp2_session_mem_send(g->h2, &bytes);
        if (n < 0)
            return false;
        if (n == 0)
            break;
        buf_append(&g->out, bytes, (size_t)n);
    }
    return true;
}

/* Writes nghttp2's output until none is left or the socket would block. Fails the connection on an error, or if the
 * HTTP/2 session has ended. */
static void flush(struct grpc *g)
{
    struct err e;
    while (!g->is_blocked) {
        if (g->out_at == g->out.len) {
            buf_reset(&g->out);
            g->out_at = 0;
        }
        if (!collect_output(g)) {
            fail(g, ERR_LIMIT, "out of memory");
            return;
        }
        if (g->out.len == 0)
            break;

        ssize_t n = transport_write(g->io.fd, g->tls_conn, g->out.data + g->out_at, g->out.len - g->out_at, &e);
        if (n < 0) {
            fail(g, ERR_UNAVAILABLE, e.text);
            return;
        }
        g->is_blocked = n == 0;
        g->out_at += (size_t)n;
    }
    set_interest(g);

    bool has_session_ended = nghttp2_session_want_read(g->h2) == 0 && nghttp2_session_want_write(g->h2) == 0;
    if (!has_session_ended)
        return;
    if (g->state == GRPC_OPENING)
        fail(g, ERR_UNAVAILABLE, "the server does not support HTTP/2");
    else
        fail(g, ERR_UNAVAILABLE, "the server is closing the connection (GOAWAY)");
}

/* ── events ── */

/* Called when the socket is ready. Schedules a write, reads the input and runs the handlers, which may free `g`. */
static void on_io(struct ev_loop *loop, ev_io *io, int events)
{
    struct grpc *g = io->data;
    g->is_blocked = false; /* A blocked TLS write may be waiting for either readability or writability. */
    ev_prepare_start(loop, &g->flush);
    receive(g);
    grpc_dispatch(g);
}

/* Called before each poll to write the iteration's output. Stops itself while no call is pending. */
static void on_prepare(struct ev_loop *loop, ev_prepare *prepare, int events)
{
    struct grpc *g = prepare->data;
    bool is_dismissed = nghttp2_session_want_read(g->h2) == 0; /* A server that stops gracefully awaits the close. */
    if (!g->is_blocked && (g->out.len > 0 || nghttp2_session_want_write(g->h2) != 0 || is_dismissed))
        flush(g);
    if (list_is_empty(&g->calls))
        ev_prepare_stop(loop, prepare);
}

void grpc_wire_resume(struct grpc *g)
{
    if (ev_is_active(&g->flush))
        return;
    ev_prepare_start(g->loop, &g->flush);
    /* If the caller is a prepare watcher, libev has already chosen those that run before the next poll. */
    ev_feed_event(g->loop, &g->flush, EV_PREPARE);
}

/* Pings the server if calls are pending and nothing arrives, and fails the connection if the ping times out. */
static void check_keepalive(struct grpc *g)
{
    uint64_t now_ms = clock_mono_ms();
    if (list_is_empty(&g->calls)) {
        g->received_ms = now_ms; /* Idle time does not count while no call is pending. */
        return;
    }

    bool is_ping_pending = g->pinged_ms > g->received_ms;
    if (is_ping_pending) {
        if (now_ms - g->pinged_ms >= PING_TIMEOUT_MS)
            fail(g, ERR_UNAVAILABLE, "silent");
        return;
    }

    bool is_input_overdue = now_ms - g->received_ms >= PING_IDLE_MS;
    bool may_ping = g->has_responded || now_ms - g->pinged_ms >= PING_INTERVAL_MS;
    if (!is_input_overdue || !may_ping)
        return;
    if (nghttp2_submit_ping(g->h2, NGHTTP2_FLAG_NONE, NULL) == 0) {
        g->pinged_ms = now_ms;
        g->has_responded = false;
    }
}

/* Serves as the connect timeout while the connection opens, and as the keepalive check while it is open. Then delivers
 * the pending events, including a close, which may free `g`. */
static void on_timer(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct grpc *g = timer->data;
    if (g->state == GRPC_OPENING) {
        g->open_errno = ETIMEDOUT;
        fail(g, ERR_UNAVAILABLE, dial_strerror(ETIMEDOUT));
    } else if (g->state == GRPC_OPEN) {
        check_keepalive(g);
    }
    grpc_dispatch(g);
}

/* Called with the connected socket, or with an ERR_* code in `fd`, which fails the connection. Starts TLS if it is
 * configured, and schedules the first write. */
static void on_dialled(void *arg, int fd, int os_errno, const char *reason)
{
    struct grpc *g = arg;
    g->dial = NULL;
    g->open_errno = os_errno;
    if (fd < 0) {
        fail(g, fd, reason);
        return;
    }
    g->io.fd = fd;
    if (g->tls != NULL) {
        if (tls_open(g->tls, fd, g->server_name, &g->tls_conn) != 0) {
            fail(g, ERR_LIMIT, "cannot start TLS: out of memory");
            return;
        }
    }
    set_interest(g);
    ev_prepare_start(g->loop, &g->flush);
}

int grpc_wire_start(struct grpc *g, const struct grpc_options *o)
{
    ev_io_init(&g->io, on_io, -1, 0);
    ev_set_priority(&g->io, IO_PRIORITY);
    ev_prepare_init(&g->flush, on_prepare);
    ev_set_priority(&g->flush, EV_MINPRI);
    ev_timer_init(&g->timer, on_timer, o->open_ms / 1e3, o->pings ? KEEPALIVE_CHECK_S : 0.);
    g->io.data = g->flush.data = g->timer.data = g;
    buf_init(&g->out, 0);
    g->tls = o->tls;
    g->server_name = xstrdup(o->server_name != NULL ? o->server_name : o->host);
    ev_now_update(g->loop); /* libev's cached time may be stale after a long iteration */
    ev_timer_start(g->loop, &g->timer);
    int rc = dial_start(g->loop, o->host, o->port, o->open_ms, on_dialled, g, &g->dial);
    if (rc == 0)
        dial_set_filter(g->dial, o->filter, o->filter_arg);
    return rc;
}

bool grpc_is_resolving(const struct grpc *g)
{
    return g->dial != NULL && dial_is_resolving(g->dial);
}

bool grpc_is_connecting(const struct grpc *g)
{
    return g->dial != NULL && !dial_is_resolving(g->dial);
}

int grpc_open_errno(const struct grpc *g)
{
    return g->open_errno;
}

void grpc_wire_stop(struct grpc *g)
{
    disconnect(g);
    buf_fini(&g->out);
    free(g->server_name);
}
