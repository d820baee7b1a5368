/* Manages the socket and state of one client connection to the server for the rollcall protocol (RESP).
 *
 * It passes what it reads to server_request.c, and sends the replies together at the end of the event loop iteration.
 * An idle connection holds almost no buffer memory.
 *
 * The server stops reading from a connection, so that TCP applies backpressure, while:
 * - a read command waits for the connection's earlier writes, which it must observe;
 * - a CONSISTENT read waits for this node to catch up with the cluster;
 * - REPLY_FIFO_MAX requests are outstanding, or CONN_OUTPUT_SOFT bytes are unsent;
 * - its next requests wait for their turn (platform/sys/slices.h).
 *
 * Processing resumes in a later iteration, never within the flush that unblocked it.
 *
 * After a framing error, the server sends an error and closes the connection. It lingers until the client stops
 * sending, because closing with unread data would reset the connection and lose the error. A connection is also dropped
 * if its output exceeds the limit, or if its watch falls behind the change log.
 *
 * Backpressure comes before that limit, because bulk loaders write all their requests first and read the replies
 * later. */
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "platform/net/acl.h"
#include "api/resp/io/server_private.h"
#include "api/resp/listing.h"

static void on_ready(struct ev_loop *loop, ev_io *io, int events);

/* Records the client's IP address, from which PICK determines its region. */
static void record_address(struct command_client *client, int fd)
{
    struct sockaddr_storage peer = {0};
    socklen_t len = sizeof(peer);

    if (getpeername(fd, (struct sockaddr *)&peer, &len) != 0)
        return;
    if (peer.ss_family != AF_INET && peer.ss_family != AF_INET6)
        return;
    struct cookie_client from = acl_client(&peer, NULL);
    memcpy(client->address, from.address, from.len);
    client->address_len = (uint8_t)from.len;
}

struct conn *conn_new(struct protocol_server *server, int fd, uint32_t slot)
{
    struct conn *c = xcalloc(1, sizeof(*c));

    c->server = server;
    c->slot = slot;
    list_init(&c->dirty);
    list_init(&c->watching);
    list_init(&c->closing);
    buf_init(&c->out, PROTOCOL_REPLY_MAX + CONN_OUTPUT_SOFT);
    reply_fifo_init(&c->pending);
    command_client_init(&c->client, ++server->last_client);
    record_address(&c->client, fd);
    acl_identify(fd, &server->operators, &c->verdict, &c->client.access);
    access_login(&c->client.access, server->shared.tokens, NULL);
    ev_io_init(&c->io, on_ready, fd, EV_READ);
    ev_io_start(server->loop, &c->io);
    return c;
}

void conn_free(struct conn *c)
{
    list_remove(&c->dirty);
    slice_cancel(&c->resuming);
    slice_cancel(&c->writing);
    list_remove(&c->watching);
    list_remove(&c->closing);
    admission_remove(&c->server->admission, &c->admission);
    handshake_cancel(&c->handshake);
    tls_close(c->tls);
    ev_io_stop(c->server->loop, &c->io);
    close(c->io.fd);
    buf_fini(&c->in);
    buf_fini(&c->out);
    reply_fifo_fini(&c->pending);
    command_client_fini(&c->client);
    free(c);
}

void conn_mark_dirty(struct conn *c)
{
    if (list_is_empty(&c->dirty))
        list_push(&c->server->dirty, &c->dirty);
}

const char *conn_peer(const struct conn *c, char out[CONN_PEER_MAX])
{
    struct sockaddr_storage addr;
    socklen_t len = sizeof(addr);
    char host[48], port[8];

    strcpy(out, "unix");
    int rc = getpeername(c->io.fd, (struct sockaddr *)&addr, &len);
    if (rc != 0 || addr.ss_family == AF_UNIX)
        return out;
    rc = getnameinfo((struct sockaddr *)&addr, len, host, sizeof(host), port, sizeof(port),
                     NI_NUMERICHOST | NI_NUMERICSERV);
    if (rc == 0)
        snprintf(out, CONN_PEER_MAX, addr.ss_family == AF_INET6 ? "[%s]:%s" : "%s:%s", host, port);
    return out;
}

void conn_abort(struct conn *c)
{
    buf_reset(&c->out);
    c->sent = 0;
    reply_fifo_fini(&c->pending);
    c->n_proxied = 0;
    listing_free(c->client.listing);
    c->client.listing = NULL;
    c->is_ending = true;
    c->is_eof = true;
    c->has_more_output = false;
    conn_mark_dirty(c);
}

void conn_reauthorize(struct conn *c)
{
    bool has_same_rights = access_reload(&c->client.access, c->server->shared.tokens);

    if (has_same_rights || c->client.is_node)
        return;
    c->has_written = false;
    admission_demote(&c->server->admission, &c->admission);
    if (conn_is_streaming(c))
        conn_abort(c);
}

/* ── reading ── */

/* Runs the requests in the connection's input buffer, and frees the buffer once it is empty. */
static void run_buffered(struct conn *c, bool has_turn)
{
    size_t done = conn_run_requests(c, (char *)c->in.data, c->in.len, has_turn);

    if (done == c->in.len)
        buf_fini(&c->in);
    else
        buf_consume(&c->in, done);
}

/* Runs newly received requests from the shared read buffer if possible, and keeps the rest in the connection's own. */
static void handle_input(struct conn *c, char *data, size_t len)
{
    bool has_buffered = c->in.len > 0;
    size_t done = 0;

    if (!has_buffered)
        done = conn_run_requests(c, data, len, false);
    if (done == len)
        return;
    buf_append(&c->in, data + done, len - done);
    if (has_buffered)
        run_buffered(c, false);
}

void conn_finish(struct conn *c)
{
    buf_fini(&c->in);
    c->is_waiting = false;
    c->is_ending = true;
    conn_mark_dirty(c);
}

void conn_refuse(struct conn *c, const char *reply)
{
    buf_puts(&c->out, reply);
    conn_finish(c);
}

void conn_resume(struct slice *slice)
{
    struct conn *c = CONTAINER_OF(slice, struct conn, resuming);

    run_buffered(c, true);
    conn_mark_dirty(c);
}

/* Called when the socket is readable or writable. Schedules a flush, which does the writing, and reads and runs
 * requests. An ending connection discards its input. May free this connection and others. */
static void on_ready(struct ev_loop *loop, ev_io *io, int events)
{
    struct conn *c = CONTAINER_OF(io, struct conn, io);
    struct protocol_server *server = c->server;
    ssize_t n;

    conn_mark_dirty(c);
    if ((events & EV_READ) == 0)
        return;
    bool is_first_byte = !c->is_cleartext && c->tls == NULL && !c->is_ending;
    if (is_first_byte) {
        if (!conn_detect_tls(c))
            return;
    }

    /* The buffer holds a whole TLS record, so no input remains in OpenSSL, where the event loop would miss it. */
    n = transport_read(io->fd, c->tls, server->read_buffer, sizeof(server->read_buffer), NULL);
    if (n > 0 && !c->is_ending)
        handle_input(c, server->read_buffer, (size_t)n);
    else if (n == ERR_MORE) /* transport_read reports the end of the input this way. */
        c->is_eof = true;
    else if (n < 0)
        conn_abort(c);
    conn_charge_buffers(c);
}

/* ── replies ── */

static void write_error(struct resp_writer *w, const void *arg)
{
    const struct err *e = arg;
    resp_error(w, err_prefix(e->code), e->text);
}

void conn_reply(struct conn *c, uint32_t seq, const struct effect *reply)
{
    struct resp_writer w = conn_writer(c, &c->out);

    if (c->n_proxied > 0) {
        c->n_proxied--;
        command_proxy_reply(seq, reply, &w);
        if (c->out.failed)
            conn_abort(c);
        conn_mark_dirty(c);
        return;
    }
    const struct command_cluster *cluster = c->server->shared.cluster;
    bool has_failed_in_cluster = reply->u.reply.code != 0 && cluster != NULL;
    if (has_failed_in_cluster && reply_fifo_awaits(&c->pending, seq, EVENT_SILENCE)) {
        struct err e;
        silence_describe_failure(cluster->nodes->self->name, reply, &e);
        conn_reply_with(c, seq, write_error, &e);
        return;
    }
    if (c->sync == SYNC_REQUESTED) /* the sync is the only outstanding request, so this is its reply */
        c->sync = reply->u.reply.code == 0 ? SYNC_DONE : SYNC_FAILED;
    int rc = reply_fifo_fill(&c->pending, seq, reply, &w);
    if (rc != 0 || c->out.failed)
        conn_abort(c);
    conn_mark_dirty(c);
}

void conn_reply_with(struct conn *c, uint32_t seq, void (*write)(struct resp_writer *w, const void *arg),
                     const void *arg)
{
    struct buf text;
    struct resp_writer w = conn_writer(c, &text);
    struct resp_writer out = conn_writer(c, &c->out);

    buf_init(&text, PROTOCOL_REPLY_MAX);
    write(&w, arg);
    if (!text.failed)
        reply_fifo_fill_ready(&c->pending, seq, text.data, text.len, &out);
    if (text.failed || c->out.failed)
        conn_abort(c);
    buf_fini(&text);
    conn_mark_dirty(c);
}

/* Returns true if the socket should be read: for more requests, or to discard input while the connection lingers. */
static bool wants_input(const struct conn *c)
{
    bool is_lingering = !list_is_empty(&c->closing);

    if (handshake_is_waiting(&c->handshake) || c->is_eof || c->is_waiting)
        return false;
    return !c->is_ending || is_lingering;
}

/* Makes the event loop watch the socket for reading if input is wanted, and for writing if output is unsent. */
static void update_io_events(struct conn *c)
{
    int watched = ev_is_active(&c->io) ? c->io.events & (EV_READ | EV_WRITE) : 0;
    int wanted = 0;

    if (wants_input(c))
        wanted |= EV_READ;
    if (conn_unsent(c) > 0)
        wanted |= EV_WRITE;
    if (wanted == watched)
        return;
    ev_io_stop(c->server->loop, &c->io);
    ev_io_set(&c->io, c->io.fd, wanted);
    if (wanted != 0)
        ev_io_start(c->server->loop, &c->io);
}

/* Called once all output is sent. Ends TLS, and frees the connection if the client has stopped sending. Otherwise shuts
 * down the sending side and lets the connection linger, so that unread input does not cause a TCP reset. */
static void close_or_linger(struct conn *c)
{
    struct protocol_server *server = c->server;

    tls_close(c->tls);
    c->tls = NULL;
    bool was_in_handshake = handshake_cancel(&c->handshake);
    if (was_in_handshake || c->is_eof) {
        conn_release(c);
        return;
    }
    if (shutdown(c->io.fd, SHUT_WR) != 0) {
        conn_release(c);
        return;
    }

    if (list_is_empty(&c->closing)) {
        c->linger_until_ms = server->shared.time->mono_ms + CONN_LINGER_MS;
        list_push(&server->lingering, &c->closing);
        buf_fini(&c->in);
        buf_fini(&c->out);
        admission_charge(&server->admission, &c->admission, 0);
        protocol_arm_linger(server);
    }
    update_io_events(c);
}

/* Called when it is the connection's turn to generate more of a listing or watch. May free the connection. */
static void on_write_turn(struct slice *slice)
{
    conn_flush(CONTAINER_OF(slice, struct conn, writing), true);
}

/* Returns true if buffered requests were waiting for something that has happened by now. */
static bool can_resume(const struct conn *c)
{
    if (!c->is_waiting || conn_is_input_blocked(c))
        return false;
    return !c->waits_for_replies || reply_fifo_is_empty(&c->pending);
}

/* Returns true if the connection is ending, or the client has stopped sending, and all replies have been sent. */
static bool is_finished(const struct conn *c)
{
    bool has_open_requests = !reply_fifo_is_empty(&c->pending) || c->n_proxied > 0;

    if (has_open_requests || conn_unsent(c) > 0 || c->client.listing != NULL)
        return false;
    if (c->is_ending)
        return true;
    return c->is_eof && !c->is_waiting && !c->has_more_output;
}

void conn_flush(struct conn *c, bool has_turn)
{
    if (!conn_write(c, has_turn)) {
        conn_release(c);
        return;
    }
    if (can_resume(c))
        slices_defer(c->server->requests, &c->resuming, conn_resume, conn_queue(c));
    if (is_finished(c)) {
        close_or_linger(c);
        return;
    }
    if (c->has_more_output && conn_unsent(c) < CONN_OUTPUT_SOFT)
        slices_defer(c->server->output, &c->writing, on_write_turn, conn_queue(c));
    update_io_events(c);
    conn_charge_buffers(c);
}
