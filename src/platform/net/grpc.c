/* gRPC calls over HTTP/2 (PROTOCOL-HTTP2.md in the gRPC repository), implemented with nghttp2.
 *
 * Each call is one stream. The request is a single message with a five-byte prefix. The response is buffered in the
 * call, and trailers with grpc-status end it.
 *
 *     grpc_call ──► nghttp2 ──► output buffer ──► socket
 *     socket ──► nghttp2 ──► on_header, on_data, on_frame ──► ready list ──► grpc_dispatch ──► handler
 *
 * nghttp2 must not be re-entered from its own callbacks, but handlers may call any function. The nghttp2 callbacks
 * therefore only record events, and the handlers run after nghttp2 has returned.
 *
 * A response without grpc-status, as from a plain HTTP server, fails the call with an explanatory message. A GOAWAY
 * frame identifies the calls that the server will still complete; the others are unprocessed. buffer_max limits the
 * response size by the bytes received, not by the announced length. */
#include "platform/net/grpc_private.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/text/percent.h"
#include "base/xalloc.h"

#define PREFIX         5          /* message prefix: compression flag and 32-bit length */
#define STREAM_BYTES   (4 << 20)  /* flow control window of each stream */
#define WINDOW_BYTES   (16 << 20) /* flow control window of the connection */
#define TIMEOUT_MS_MAX 99999999   /* The grpc-timeout header allows at most eight digits. */
#define STATUS_NONE    (-1)

struct grpc_call {
    struct list link;       /* in grpc.calls */
    struct list ready_link; /* in grpc.ready */
    struct grpc *grpc;
    struct grpc_handler handler;
    ev_timer deadline;
    const uint8_t *message;
    size_t len, n_sent; /* message length; bytes sent so far, including the prefix */
    int32_t stream;
    bool is_stream, is_sent; /* is_sent: the headers were sent, so the server may have seen the call */
    bool is_finished, is_cancelled;
    bool is_unprocessed;
    int http_status, status;
    char reason[ERR_TEXT_MAX];
    struct buf in;
};

/* ── call lifecycle ── */

static void call_free(struct grpc_call *c)
{
    ev_timer_stop(c->grpc->loop, &c->deadline);
    list_remove(&c->link);
    list_remove(&c->ready_link);
    c->grpc->buffered -= c->in.len;
    buf_fini(&c->in);
    free(c);
}

/* Moves the call to the end of the list of calls whose handlers grpc_dispatch runs. */
static void call_mark_ready(struct grpc_call *c)
{
    list_move(&c->grpc->ready, &c->ready_link);
}

/* Sends RST_STREAM and detaches the call from its stream, so that further frames from the server are ignored. */
static void reset_stream(struct grpc_call *c, uint32_t code)
{
    nghttp2_session *h2 = c->grpc->h2;
    if (c->stream == 0 || h2 == NULL)
        return;
    nghttp2_session_set_stream_user_data(h2, c->stream, NULL);
    nghttp2_submit_rst_stream(h2, NGHTTP2_FLAG_NONE, c->stream, code);
    c->stream = 0;
}

/* Marks the call as finished and queues it for dispatch. A NULL `reason` keeps the server's message, if any. */
static void call_finish(struct grpc_call *c, int status, const char *reason)
{
    c->is_finished = true;
    c->status = status;
    if (reason != NULL)
        CSTR_COPY(c->reason, reason);
    ev_timer_stop(c->grpc->loop, &c->deadline);
    list_remove(&c->link);
    call_mark_ready(c);
}

/* Called when a call times out. Cancels its stream and runs the pending handlers, which may free the connection. */
static void on_deadline(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct grpc_call *c = timer->data;
    struct grpc *g = c->grpc;
    c->is_unprocessed = !c->is_sent;
    reset_stream(c, NGHTTP2_CANCEL);
    call_finish(c, GRPC_DEADLINE_EXCEEDED, "request timed out");
    grpc_dispatch(g);
}

void grpc_cancel(struct grpc_call *c)
{
    reset_stream(c, NGHTTP2_CANCEL);
    if (c->grpc->current_call == c)
        c->is_cancelled = true;
    else
        call_free(c);
}

void grpc_end_all(struct grpc *g)
{
    LIST_WHILE_FIRST (struct grpc_call, c, &g->calls, link) {
        c->stream = 0;
        c->is_unprocessed = !c->is_sent;
        call_finish(c, GRPC_UNAVAILABLE, g->reason);
    }
}

/* ── dispatching to handlers ── */

/* Returns the message at offset *at and advances *at. Returns NULL if it is incomplete, or invalid (sets *status). */
static const uint8_t *next_message(const struct buf *in, size_t *at, size_t *len, int *status)
{
    size_t left = in->len - *at;
    if (left < PREFIX)
        return NULL;
    const uint8_t *p = in->data + *at;
    size_t announced = (size_t)p[1] << 24 | (size_t)p[2] << 16 | (size_t)p[3] << 8 | p[4];
    if (p[0] != 0) {
        *status = GRPC_INTERNAL; /* The message is compressed, but compression was not negotiated. */
        return NULL;
    }
    if (left - PREFIX < announced)
        return NULL;
    *at += PREFIX + announced;
    *len = announced;
    return p + PREFIX;
}

/* Passes the complete messages of a streaming call to its handler, and removes them from the buffer. Stops if the
 * handler cancels the call or frees the connection. A compressed message fails the call. */
static void dispatch_messages(struct grpc_call *c)
{
    size_t at = 0;
    int parse_status = GRPC_OK;
    while (!c->is_cancelled && !c->grpc->is_free_pending) {
        size_t len;
        const uint8_t *message = next_message(&c->in, &at, &len, &parse_status);
        if (message == NULL)
            break;
        c->handler.message(c->handler.arg, message, len);
    }
    c->grpc->buffered -= at;
    buf_consume(&c->in, at);
    if (parse_status != GRPC_OK && !c->is_finished && !c->is_cancelled) {
        reset_stream(c, NGHTTP2_CANCEL);
        call_finish(c, parse_status, "compressed gRPC messages are not supported");
    }
}

/* Calls the `ended` handler of a finished call. A successful unary call becomes GRPC_INTERNAL unless it has received
 * exactly one message. */
static void dispatch_end(struct grpc_call *c)
{
    struct grpc_end end = {.status = c->status, .is_unprocessed = c->is_unprocessed};
    size_t at = 0;
    int parse_status = GRPC_OK;
    if (c->status == GRPC_OK && !c->is_stream) {
        end.response = next_message(&c->in, &at, &end.len, &parse_status);
        if (end.response == NULL || at != c->in.len) {
            end = (struct grpc_end){.status = GRPC_INTERNAL};
            snprintf(c->reason, sizeof(c->reason), "expected exactly one gRPC response message");
        }
    }
    if (end.status == GRPC_OK)
        end.reason = "";
    else if (c->reason[0] != '\0')
        end.reason = c->reason;
    else
        end.reason = "gRPC error without a message";
    c->handler.ended(c->handler.arg, &end);
}

/* Takes a call off the ready list and delivers its messages and, if it has finished, its end. Frees the call if it has
 * ended, or if a handler has cancelled it or freed the connection. */
static void call_dispatch(struct grpc_call *c)
{
    struct grpc *g = c->grpc;
    list_remove(&c->ready_link);
    g->current_call = c;
    if (c->is_stream)
        dispatch_messages(c);
    if (c->is_finished && !c->is_cancelled && !g->is_free_pending) {
        dispatch_end(c);
        c->is_cancelled = true; /* The call is over, so it is freed below like a cancelled one. */
    }
    g->current_call = NULL;
    if (c->is_cancelled || g->is_free_pending)
        call_free(c);
}

/* Closes the connection, and frees it with all its calls. Runs no handler or callback. */
static void destroy(struct grpc *g)
{
    LIST_WHILE_FIRST (struct grpc_call, first, &g->calls, link)
        call_free(first);
    LIST_WHILE_FIRST (struct grpc_call, first, &g->ready, ready_link)
        call_free(first);
    grpc_wire_stop(g);
    nghttp2_session_del(g->h2);
    free(g);
}

void grpc_dispatch(struct grpc *g)
{
    must(!g->is_dispatching);
    g->is_dispatching = true;
    if (g->state == GRPC_OPEN && g->reported == GRPC_OPENING) {
        g->reported = GRPC_OPEN;
        g->callbacks.opened(g->callbacks.arg);
    }
    while (!g->is_free_pending && !list_is_empty(&g->ready))
        call_dispatch(CONTAINER_OF(g->ready.next, struct grpc_call, ready_link));
    if (!g->is_free_pending && g->state == GRPC_CLOSED && g->reported != GRPC_CLOSED) {
        g->reported = GRPC_CLOSED;
        g->callbacks.closed(g->callbacks.arg, g->code, g->reason);
    }
    g->is_dispatching = false;
    if (g->is_free_pending)
        destroy(g);
}

/* ── nghttp2 event callbacks ── */

/* Returns the call on an HTTP/2 stream, or NULL if there is none or it has been detached. */
static struct grpc_call *call_of(nghttp2_session *h2, int32_t stream)
{
    return nghttp2_session_get_stream_user_data(h2, stream);
}

/* Percent-decodes a grpc-message header, which nghttp2 ends with a NUL, and replaces control characters with spaces. */
static void decode_message(char out[ERR_TEXT_MAX], const uint8_t *text)
{
    size_t len = percent_decode((const char *)text, out, ERR_TEXT_MAX, NULL);
    for (size_t i = 0; i < len; i++)
        if ((uint8_t)out[i] < 0x20 || out[i] == 0x7f)
            out[i] = ' ';
}

/* Parses a status of up to three digits. Returns GRPC_INTERNAL for anything else. */
static int parse_code(const uint8_t *text, size_t len)
{
    uint64_t n;
    return len <= 3 && number_parse_bytes(text, len, 0, 999, &n) ? (int)n : GRPC_INTERNAL;
}

/* Called by nghttp2 for each response header or trailer. Stores the HTTP status, gRPC status and error message in the
 * call. */
static int on_header(nghttp2_session *h2, const nghttp2_frame *frame, const uint8_t *name, size_t name_len,
                     const uint8_t *value, size_t len, uint8_t flags, void *arg)
{
    struct grpc_call *c = call_of(h2, frame->hd.stream_id);
    if (c == NULL)
        return 0;
    if (name_len == 7 && memcmp(name, ":status", 7) == 0)
        c->http_status = parse_code(value, len);
    else if (name_len == 11 && memcmp(name, "grpc-status", 11) == 0)
        c->status = parse_code(value, len);
    else if (name_len == 12 && memcmp(name, "grpc-message", 12) == 0)
        decode_message(c->reason, value);
    return 0;
}

/* Called by nghttp2 with a piece of a response body. Buffers it, and queues a streaming call for dispatch. Fails the
 * call if it would exceed the connection's buffer limit. */
static int on_data(nghttp2_session *h2, uint8_t flags, int32_t stream, const uint8_t *data, size_t len, void *arg)
{
    struct grpc *g = arg;
    struct grpc_call *c = call_of(h2, stream);
    if (c == NULL)
        return 0;
    if (len > g->buffer_max - g->buffered) {
        reset_stream(c, NGHTTP2_CANCEL);
        call_finish(c, GRPC_RESOURCE_EXHAUSTED, GRPC_TOO_LARGE);
        return 0;
    }
    buf_append(&c->in, data, len);
    g->buffered += len;
    if (c->is_stream)
        call_mark_ready(c);
    return 0;
}

/* Finishes a call after the server has ended its stream normally; without grpc-status, the call fails. Detaches the
 * call from the stream, which is reset if the request side is still open. */
static void on_end_stream(struct grpc_call *c)
{
    char text[32];
    if (c->status != STATUS_NONE) {
        call_finish(c, c->status, NULL);
    } else if (c->http_status != 200) {
        snprintf(text, sizeof(text), "HTTP %d", c->http_status);
        call_finish(c, GRPC_UNAVAILABLE, text);
    } else {
        call_finish(c, GRPC_INTERNAL, "missing grpc-status: not a gRPC server");
    }
    if (nghttp2_session_get_stream_local_close(c->grpc->h2, c->stream) == 0)
        reset_stream(c, NGHTTP2_NO_ERROR);
    else
        nghttp2_session_set_stream_user_data(c->grpc->h2, c->stream, NULL);
    c->stream = 0;
}

/* Called by nghttp2 for each complete frame. The server's first SETTINGS opens the connection and replaces the connect
 * timeout with the keepalive timer, if any. END_STREAM finishes a call. */
static int on_frame(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
    struct grpc *g = arg;
    if (frame->hd.type == NGHTTP2_SETTINGS && g->state == GRPC_OPENING) {
        g->state = GRPC_OPEN;
        ev_timer_again(g->loop, &g->timer);
    }
    if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA)
        return 0;
    g->has_responded = true;
    struct grpc_call *c = call_of(h2, frame->hd.stream_id);
    if (c != NULL && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0)
        on_end_stream(c);
    return 0;
}

/* Fails a call whose stream closed abnormally: the server refused or reset it, or sent GOAWAY before processing it. */
static int on_close(nghttp2_session *h2, int32_t stream, uint32_t code, void *arg)
{
    struct grpc_call *c = call_of(h2, stream);
    if (c == NULL)
        return 0;
    char text[64];
    snprintf(text, sizeof(text), "stream reset by the server: %s", nghttp2_http2_strerror(code));
    nghttp2_session_set_stream_user_data(h2, stream, NULL);
    c->stream = 0;
    c->is_unprocessed = code == NGHTTP2_REFUSED_STREAM || !c->is_sent; /* RFC 9113 section 8.7 */
    call_finish(c, GRPC_UNAVAILABLE, text);
    return 0;
}

/* Called by nghttp2 for each frame that it sends. Once a call's headers are sent, the server may have processed it. */
static int on_sent(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
    if (frame->hd.type != NGHTTP2_HEADERS)
        return 0;
    struct grpc_call *c = call_of(h2, frame->hd.stream_id);
    if (c != NULL)
        c->is_sent = true;
    return 0;
}

/* ── sending requests ── */

/* Called by nghttp2 for more of a call's request body: the length prefix and then the message. Returns the number of
 * bytes written to `out`, or an nghttp2 code that suspends the stream or, for a detached call, resets it. */
static ssize_t read_request(nghttp2_session *h2, int32_t stream, uint8_t *out, size_t cap, uint32_t *flags,
                            nghttp2_data_source *source, void *arg)
{
    struct grpc_call *c = call_of(h2, stream);
    if (c == NULL)
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;

    const uint8_t prefix[PREFIX] = {0, (uint8_t)(c->len >> 24), (uint8_t)(c->len >> 16), (uint8_t)(c->len >> 8),
                                    (uint8_t)c->len};
    size_t n = 0;
    while (n < cap && c->n_sent < PREFIX)
        out[n++] = prefix[c->n_sent++];

    size_t left = PREFIX + c->len - c->n_sent;
    size_t more = MIN(left, cap - n);
    if (c->n_sent >= PREFIX && more > 0) {
        memcpy(out + n, c->message + c->n_sent - PREFIX, more);
        c->n_sent += more;
        n += more;
    }

    if (c->n_sent < PREFIX + c->len)
        return (ssize_t)n;
    if (!c->is_stream)
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    else if (n == 0) /* A streaming call keeps its request side open, although it has no more data to send. */
        return NGHTTP2_ERR_DEFERRED;
    return (ssize_t)n;
}

#define NV(name, value, flags)                                                                                         \
    {                                                                                                                  \
        (uint8_t *)(uintptr_t)(name), (uint8_t *)(uintptr_t)(value), strlen(name), strlen(value), flags                \
    }
#define NO_COPY (NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE)

/* Queues the call's HTTP/2 request in nghttp2, and sets c->stream. Returns 0, or ERR_NOMEM for any failure. */
static int submit(struct grpc *g, struct grpc_call *c, const struct grpc_request *r)
{
    char timeout[16];
    snprintf(timeout, sizeof(timeout), "%um", MIN(r->timeout_ms, TIMEOUT_MS_MAX));
    nghttp2_nv headers[8 + GRPC_HEADERS_MAX] = {
        NV(":method", "POST", NO_COPY), NV(":scheme", g->scheme, NO_COPY),
        NV(":path", r->path, NO_COPY),  NV(":authority", g->authority, NO_COPY),
        NV("te", "trailers", NO_COPY),  NV("content-type", "application/grpc", NO_COPY),
    };
    size_t n = 6;
    must(r->n_headers <= GRPC_HEADERS_MAX);
    if (r->timeout_ms != 0)
        headers[n++] = (nghttp2_nv)NV("grpc-timeout", timeout, NGHTTP2_NV_FLAG_NO_COPY_NAME);
    for (size_t i = 0; i < r->n_headers; i++)
        headers[n++] = (nghttp2_nv)NV(r->headers[i].name, r->headers[i].value, NGHTTP2_NV_FLAG_NONE);

    c->stream =
        nghttp2_submit_request(g->h2, NULL, headers, n, &(nghttp2_data_provider){.read_callback = read_request}, c);
    if (nghttp2_session_get_next_stream_id(g->h2) > INT32_MAX) /* Stream IDs are exhausted: force a reconnect. */
        nghttp2_session_terminate_session(g->h2, NGHTTP2_NO_ERROR);
    if (c->stream <= 0)
        return ERR_NOMEM;
    return 0;
}

struct grpc_call *grpc_call(struct grpc *g, const struct grpc_request *r, const struct grpc_handler *h)
{
    must(grpc_is_ready(g));
    struct grpc_call *c = xmalloc(sizeof(*c));
    *c = (struct grpc_call){.grpc = g,
                            .handler = *h,
                            .message = r->message,
                            .len = r->len,
                            .is_stream = r->is_stream,
                            .status = STATUS_NONE};
    list_init(&c->link);
    list_init(&c->ready_link);
    ev_timer_init(&c->deadline, on_deadline, r->timeout_ms / 1e3, 0.);
    c->deadline.data = c;

    if (submit(g, c, r) != 0) {
        free(c);
        return NULL;
    }

    list_push(&g->calls, &c->link);
    grpc_wire_resume(g);
    if (r->timeout_ms != 0) {
        ev_now_update(g->loop); /* libev's cached time may be stale after a long iteration */
        ev_timer_start(g->loop, &c->deadline);
    }
    return c;
}

/* ── HTTP/2 session ── */

int grpc_receive(struct grpc *g, const uint8_t *bytes, size_t len)
{
    if (nghttp2_session_mem_recv(g->h2, bytes, len) != (ssize_t)len)
        return ERR_FORMAT;
    return 0;
}

/* Creates the HTTP/2 session g->h2, and queues its settings and flow control window. Returns 0 or ERR_NOMEM. */
static int session_new(struct grpc *g)
{
    static const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, STREAM_BYTES},
    };

    nghttp2_session_callbacks *callbacks;
    if (nghttp2_session_callbacks_new(&callbacks) != 0)
        return ERR_NOMEM;
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_sent);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);

    int rc = nghttp2_session_client_new(&g->h2, callbacks, g);
    nghttp2_session_callbacks_del(callbacks);
    if (rc == 0)
        rc = nghttp2_submit_settings(g->h2, NGHTTP2_FLAG_NONE, settings, ARRAY_LEN(settings));
    if (rc == 0)
        rc = nghttp2_session_set_local_window_size(g->h2, NGHTTP2_FLAG_NONE, 0, WINDOW_BYTES);
    if (rc != 0)
        return ERR_NOMEM;
    return 0;
}

uint64_t grpc_server_expiry_us(const struct grpc *g)
{
    if (g->tls_conn == NULL)
        return 0;
    return tls_server_expiry_us(g->tls_conn);
}

bool grpc_is_ready(const struct grpc *g)
{
    return g->state == GRPC_OPEN && nghttp2_session_check_request_allowed(g->h2) != 0;
}

int grpc_new(const struct grpc_options *o, const struct grpc_callbacks *callbacks, struct grpc **out)
{
    struct grpc *g = xcalloc(1, sizeof(*g));
    g->loop = o->loop;
    g->callbacks = *callbacks;
    g->buffer_max = o->buffer_max;
    g->scheme = o->tls != NULL ? "https" : "http";
    list_init(&g->calls);
    list_init(&g->ready);

    const char *name = o->server_name != NULL ? o->server_name : o->host;
    bool is_v6 = strchr(name, ':') != NULL;
    snprintf(g->authority, sizeof(g->authority), is_v6 ? "[%s]:%u" : "%s:%u", name, o->port);

    int rc = grpc_wire_start(g, o);
    if (rc == 0)
        rc = session_new(g);
    if (rc != 0) {
        destroy(g);
        return rc;
    }
    *out = g;
    return 0;
}

void grpc_free(struct grpc *g)
{
    if (g == NULL)
        return;
    if (g->is_dispatching)
        g->is_free_pending = true;
    else
        destroy(g);
}
