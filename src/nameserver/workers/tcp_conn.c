/* Reads DNS queries from one TCP connection and writes the responses.
 *
 * A connection normally needs no buffers of its own. Data is read into the thread's input buffer, each query is copied
 * to the thread's output buffer and answered in place after its length prefix, and one send writes all responses.
 *
 *     in:   [len|query][len|query][len|que          <- the connection saves a partial query until more data arrives
 *     out:  [len|response][len|response]            <- sent when full, or when no complete query is left
 *
 * Local responses keep the order of their queries. Forwarded queries block nothing and may complete out of order (RFC
 * 7766 section 6.2.1.1).
 *
 * If the peer does not read its responses, the unsent bytes are saved and reading pauses until they are sent. The
 * connection is closed on a socket error or an unanswerable message (shorter than a header, or with QR set). */
#include "config.h" /* _GNU_SOURCE */

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "base/io/clock.h"
#include "base/xalloc.h"
#include "dns/wire.h"
#include "nameserver/workers/tcp_private.h"

#define KEEPALIVE_UNIT_MS 100 /* Unit of the EDNS keepalive timeout (RFC 7828 section 3.1). */

/* What a connection does next. The functions below return it, and apply_state acts on it. */
enum conn_state {
    CONN_OPEN,    /* Read more queries. */
    CONN_BLOCKED, /* Wait until the socket accepts the saved output. */
    CONN_WAITING, /* Wait for the responses to forwarded queries, and then close. */
    CONN_CLOSED,
};

/* Makes the connection wait for exactly these events (EV_READ or EV_WRITE). */
static void watch(struct tcp_conn *c, int events)
{
    struct ev_loop *loop = c->tcp->deps.loop;
    if (!ev_is_active(&c->io) || (c->io.events & (EV_READ | EV_WRITE)) != events) {
        ev_io_stop(loop, &c->io);
        ev_io_set(&c->io, c->io.fd, events);
        ev_io_start(loop, &c->io);
    }
}

/* Replaces the buffer `*saved` by a copy of `data`, which must not point into it. */
static void save_bytes(uint8_t **saved, size_t *saved_len, const uint8_t *data, size_t len)
{
    free(*saved);
    *saved = NULL;
    *saved_len = len;
    if (len > 0) {
        *saved = xmalloc(len);
        memcpy(*saved, data, len);
    }
}

/* Sends the responses. Returns CONN_OPEN if all were sent, CONN_BLOCKED after saving the bytes that the socket does not
 * accept in c->out, or CONN_CLOSED on an error. The caller closes the connection. */
static enum conn_state send_responses(struct tcp_conn *c, const uint8_t *data, size_t len)
{
    size_t at = 0;
    while (at < len) {
        ssize_t n = send(c->io.fd, data + at, len - at, MSG_NOSIGNAL | MSG_DONTWAIT);
        if (n >= 0) {
            at += (size_t)n;
        } else if (errno == EAGAIN) {
            c->out_at = 0;
            save_bytes(&c->out, &c->out_len, data + at, len - at);
            return CONN_BLOCKED;
        } else if (errno != EINTR) {
            return CONN_CLOSED;
        }
    }
    return CONN_OPEN;
}

/* Answers a query or submits it to the forwarder. Logs the response, writes it to `out` with its length prefix and
 * returns the total size. Returns 0 if there is no response now; item->forward_len is then nonzero if it was
 * forwarded. */
static size_t answer_query(struct tcp_conn *c, const uint8_t *query, size_t len, uint8_t *out, struct answer_item *item)
{
    struct answer_request rq = {
        .now_ms = clock_mono_ms(),
        .is_tcp = true,
        .tcp_keepalive = (uint16_t)(c->tcp->idle_ms / KEEPALIVE_UNIT_MS),
        .callers = c->tcp->deps.callers,
    };
    const struct config_network *remote = &c->remote;
    *item = (struct answer_item){.packet = out + 2,
                                 .len = len,
                                 .cap = DNS_TCP_MAX,
                                 .is_refused = c->is_refused,
                                 .out_of_zone = c->out_of_zone,
                                 .client = {c->tcp->deps.cookies, remote->address, remote->is_v6 ? 16 : 4}};

    memcpy(out + 2, query, len);
    answer_batch(c->tcp->deps.reader, &rq, item, 1);
    if (item->forward_len > 0)
        forwarder_submit_tcp(c->tcp->deps.forwarder, &c->forward_client, item, rq.now_ms);
    query_ring_log(c->tcp->deps.log, &c->peer, true, out + 2, item->len);

    wire_put16(out, (uint16_t)item->len);
    if (item->len == 0)
        return 0;
    return item->len + 2;
}

/* Answers the complete queries in the first `len` bytes of the thread's input buffer, and saves the remainder. Stops
 * early and returns CONN_BLOCKED if the socket is full, or CONN_CLOSED on an error or an unanswerable message. A query
 * restarts the idle timeout and, during shutdown, marks the connection as closing. */
static enum conn_state process(struct tcp_conn *c, size_t len)
{
    struct tcp *t = c->tcp;
    enum conn_state state = CONN_OPEN;
    struct answer_item item = {0};
    size_t at = 0; /* Start of the next query in t->in. */
    size_t out_len = 0;
    uint64_t queries = 0;
    while (state == CONN_OPEN && len - at >= 2) {
        size_t query_len = wire_get16(&t->in[at]);
        if (len - at - 2 < query_len)
            break;

        size_t n = answer_query(c, &t->in[at + 2], query_len, &t->out[out_len], &item);
        if (n == 0 && item.forward_len == 0) {
            counter_add(&t->deps.counters->tcp_malformed, 1);
            send_responses(c, t->out, out_len);
            return CONN_CLOSED;
        }

        at += 2 + query_len;
        out_len += n;
        queries++;
        if (out_len >= TCP_CHUNK) {
            state = send_responses(c, t->out, out_len);
            out_len = 0;
        }
    }

    if (state == CONN_OPEN)
        state = send_responses(c, t->out, out_len);

    if (queries > 0) {
        counter_add(&t->deps.counters->tcp_queries, queries);
        tcp_conn_touch(c);
        c->is_closing |= t->is_draining;
    }

    if (state == CONN_CLOSED)
        return CONN_CLOSED;
    save_bytes(&c->in, &c->in_len, &t->in[at], len - at);
    return state;
}

/* Copies the input that the connection saved earlier to the start of the thread's input buffer. */
static void restore_input(struct tcp_conn *c)
{
    if (c->in != NULL)
        memcpy(c->tcp->in, c->in, c->in_len);
}

/* Processes the input that the connection saved earlier. */
static enum conn_state process_saved(struct tcp_conn *c)
{
    restore_input(c);
    return process(c, c->in_len);
}

/* Reads from the socket once and answers the complete queries. Returns the next state. At end of file, that is
 * CONN_OPEN with c->is_closing set, so that forwarded queries still get their responses. */
static enum conn_state read_queries(struct tcp_conn *c)
{
    struct tcp *t = c->tcp;
    size_t len = c->in_len;
    restore_input(c);
    ssize_t n = recv(c->io.fd, t->in + len, TCP_CHUNK, MSG_DONTWAIT);
    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return CONN_OPEN;
    if (n < 0)
        return CONN_CLOSED;
    c->is_closing = n == 0;
    /* No output is buffered at EOF, because the socket is read only after all output has been sent. */
    if (n == 0)
        return CONN_OPEN;
    return process(c, len + (size_t)n);
}

/* Sends the buffered output. Once all of it is sent, processes the saved input. Returns the next state, which is
 * CONN_BLOCKED while output remains. */
static enum conn_state write_responses(struct tcp_conn *c)
{
    ssize_t n = send(c->io.fd, c->out + c->out_at, c->out_len - c->out_at, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return CONN_BLOCKED;
    if (n < 0)
        return CONN_CLOSED;
    tcp_conn_touch(c);
    c->out_at += (size_t)n;
    if (c->out_at < c->out_len)
        return CONN_BLOCKED;
    save_bytes(&c->out, &c->out_len, NULL, 0);
    c->out_at = 0;
    return process_saved(c);
}

/* Waits for the event that `state` needs, or closes and frees the connection. An open connection with is_closing set
 * reads no more: it is closed at once, unless forwarded queries are pending. */
static void apply_state(struct tcp_conn *c, enum conn_state state)
{
    if (state == CONN_OPEN && c->is_closing) /* No more queries will be read. */
        state = tcp_conn_has_pending(c) ? CONN_WAITING : CONN_CLOSED;
    switch (state) {
    case CONN_OPEN:
        watch(c, EV_READ);
        break;
    case CONN_BLOCKED:
        watch(c, EV_WRITE);
        break;
    case CONN_WAITING:
        ev_io_stop(c->tcp->deps.loop, &c->io);
        break;
    case CONN_CLOSED:
        tcp_conn_close(c);
        break;
    }
}

/* Called when the socket is ready. Sends the unsent output if there is any, and reads queries otherwise. May close and
 * free the connection. */
static void on_ready(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct tcp_conn *c = CONTAINER_OF(io, struct tcp_conn, io);
    if (c->out != NULL)
        apply_state(c, write_responses(c));
    else
        apply_state(c, read_queries(c));
}

/* Appends a response to the unsent output, and returns CONN_BLOCKED. Returns CONN_CLOSED if the backlog would exceed
 * TCP_OUTPUT_MAX. */
static enum conn_state append(struct tcp_conn *c, const uint8_t *frame, size_t len)
{
    size_t rest = c->out_len - c->out_at;
    if (rest + len > TCP_OUTPUT_MAX)
        return CONN_CLOSED;
    uint8_t *both = xmalloc(rest + len);
    memcpy(both, c->out + c->out_at, rest);
    memcpy(both + rest, frame, len);
    free(c->out);
    c->out = both;
    c->out_at = 0;
    c->out_len = rest + len;
    return CONN_BLOCKED;
}

/* Called with the response to a forwarded query. Logs it, and sends it or queues it behind the unsent output. Closes
 * and frees the connection on an error, or if it is closing and has nothing left to send. */
static void on_forwarded(struct forwarder_client *client, uint8_t *packet, size_t len)
{
    struct tcp_conn *c = CONTAINER_OF(client, struct tcp_conn, forward_client);
    uint8_t *frame = c->tcp->out;
    query_ring_log(c->tcp->deps.log, &c->peer, true, packet, len);
    wire_put16(frame, (uint16_t)len);
    memcpy(frame + 2, packet, len);
    tcp_conn_touch(c);
    enum conn_state state;
    if (c->out != NULL)
        state = append(c, frame, len + 2);
    else
        state = send_responses(c, frame, len + 2);
    if (state != CONN_OPEN || c->is_closing)
        apply_state(c, state);
}

void tcp_conn_start(struct tcp_conn *c)
{
    c->forward_client.on_response = on_forwarded;
    ev_io_init(&c->io, on_ready, c->io.fd, EV_READ);
    ev_io_start(c->tcp->deps.loop, &c->io);
}
