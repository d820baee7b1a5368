#include "config.h" /* _GNU_SOURCE */
#include "tests/lib/fakes/grpc_target.h"

#include <arpa/inet.h>
#include <errno.h>
#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/list.h"
#include "base/must.h"

struct client {
    struct list link;
    struct grpc_target *target;
    nghttp2_session *h2;
    ev_io io;
    struct buf out;
    struct list requests;
    bool is_dropped;
};

struct grpc_target {
    struct ev_loop *loop;
    ev_io listener;
    uint16_t port;
    struct list clients;
    unsigned connections, pings, cancelled;
    struct buf canned; /* Messages from grpc_target_add_message, with gRPC framing. */
    bool is_stopped;
    const char *denied; /* The path that grpc_target_deny has set, or NULL. */
};

struct request { /* State of one HTTP/2 stream. */
    struct list link;
    struct client *client;
    char path[64];
    struct buf in, out;
    size_t sent;
    const char *status, *message; /* The grpc-status and grpc-message trailers; none are sent if `status` is NULL. */
    bool stays_open, is_endless;
};

#define NV(name, value)                                                                                                \
    {                                                                                                                  \
        (uint8_t *)(uintptr_t)(name), (uint8_t *)(uintptr_t)(value), strlen(name), strlen(value), 0                    \
    }

/* ── responses ── */

static ssize_t read_response(nghttp2_session *h2, int32_t stream, uint8_t *out, size_t cap, uint32_t *flags,
                             nghttp2_data_source *source, void *arg)
{
    struct request *r = source->ptr;
    if (r->is_endless) {
        memset(out, 0x7f, cap);
        out[0] = r->sent == 0 ? 0 : 0x7f; /* The gRPC prefix announces an uncompressed 2 GB message. */
        r->sent += cap;
        return (ssize_t)cap;
    }
    size_t n = r->out.len - r->sent < cap ? r->out.len - r->sent : cap;
    if (n > 0)
        memcpy(out, r->out.data + r->sent, n);
    r->sent += n;
    if (r->sent < r->out.len)
        return (ssize_t)n;
    if (r->stays_open)
        return n > 0 ? (ssize_t)n : NGHTTP2_ERR_DEFERRED;
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (r->status != NULL) {
        nghttp2_nv trailers[] = {NV("grpc-status", r->status),
                                 NV("grpc-message", r->message != NULL ? r->message : "")};
        *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
        nghttp2_submit_trailer(h2, stream, trailers, 2);
    }
    return (ssize_t)n;
}

static void add_message(struct buf *out, uint8_t flag, const void *bytes, size_t len)
{
    const uint8_t prefix[] = {flag, (uint8_t)(len >> 24), (uint8_t)(len >> 16), (uint8_t)(len >> 8), (uint8_t)len};
    buf_append(out, prefix, sizeof(prefix));
    buf_append(out, bytes, len);
}

void grpc_target_add_message(struct grpc_target *t, const void *message, size_t len)
{
    add_message(&t->canned, 0, message, len);
}

void grpc_target_deny(struct grpc_target *t, const char *path)
{
    t->denied = path;
}

static void respond(nghttp2_session *h2, int32_t stream, struct request *r)
{
    const char *http = "200", *p = r->path;
    r->status = "0";
    const char *denied = r->client->target->denied;
    if (denied != NULL && strncmp(p, denied, strlen(denied)) == 0) {
        r->status = "7";
        r->message = "etcdserver: permission denied";
    } else if (strcmp(p, "/echo") == 0) {
        buf_append(&r->out, r->in.data, r->in.len);
    } else if (strcmp(p, "/error") == 0) {
        r->status = "14";
        r->message = "out of %41";
    } else if (strcmp(p, "/refuse") == 0) {
        nghttp2_submit_rst_stream(h2, 0, stream, NGHTTP2_REFUSED_STREAM);
        return;
    } else if (strcmp(p, "/goaway") == 0) {
        nghttp2_submit_goaway(h2, 0, stream > 2 ? stream - 2 : 0, NGHTTP2_NO_ERROR, NULL, 0);
        return;
    } else if (strcmp(p, "/never") == 0) {
        return;
    } else if (strcmp(p, "/drop") == 0) {
        r->client->is_dropped = true;
        return;
    } else if (strcmp(p, "/http") == 0) {
        http = "502";
        r->status = NULL;
    } else if (strcmp(p, "/plain") == 0) {
        r->status = NULL;
    } else if (strcmp(p, "/packed") == 0) {
        add_message(&r->out, 1, "x", 1);
    } else if (strcmp(p, "/two") == 0) {
        add_message(&r->out, 0, "x", 1);
        add_message(&r->out, 0, "y", 1);
    } else if (strcmp(p, "/endless") == 0) {
        r->is_endless = true;
    } else if (strcmp(p, "/stream") == 0) {
        add_message(&r->out, 0, "a", 1);
        add_message(&r->out, 0, "bb", 2);
        add_message(&r->out, 0, "ccc", 3);
        r->stays_open = true;
    } else if (r->client->target->canned.len > 0) {
        buf_append(&r->out, r->client->target->canned.data, r->client->target->canned.len);
        r->stays_open = strcmp(p, "/etcdserverpb.Maintenance/Alarm") != 0; /* That call is unary. */
    }
    nghttp2_nv headers[] = {NV(":status", http), NV("content-type", "application/grpc")};
    nghttp2_submit_response(h2, stream, headers, 2,
                            &(nghttp2_data_provider){.source.ptr = r, .read_callback = read_response});
}

/* ── HTTP/2 frame callbacks ── */

static int on_begin(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
    struct request *r = calloc(1, sizeof(*r));
    must(r != NULL);
    r->client = arg;
    list_push(&r->client->requests, &r->link);
    nghttp2_session_set_stream_user_data(h2, frame->hd.stream_id, r);
    return 0;
}

static int on_header(nghttp2_session *h2, const nghttp2_frame *frame, const uint8_t *name, size_t name_len,
                     const uint8_t *value, size_t len, uint8_t flags, void *arg)
{
    struct request *r = nghttp2_session_get_stream_user_data(h2, frame->hd.stream_id);
    if (name_len == 5 && memcmp(name, ":path", 5) == 0)
        snprintf(r->path, sizeof(r->path), "%.*s", (int)len, value);
    return 0;
}

static int on_data(nghttp2_session *h2, uint8_t flags, int32_t stream, const uint8_t *data, size_t len, void *arg)
{
    struct request *r = nghttp2_session_get_stream_user_data(h2, stream);
    buf_append(&r->in, data, len);
    return 0;
}

/* Responds to a unary call when its request is complete, and to a streaming call when its first message arrives. */
static int on_frame(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
    struct client *c = arg;
    if (frame->hd.type == NGHTTP2_PING)
        c->target->pings += (frame->hd.flags & NGHTTP2_FLAG_ACK) == 0;
    if (frame->hd.type == NGHTTP2_RST_STREAM)
        c->target->cancelled++;
    if (frame->hd.type != NGHTTP2_DATA)
        return 0;
    struct request *r = nghttp2_session_get_stream_user_data(h2, frame->hd.stream_id);
    if ((frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0 || strcmp(r->path, "/stream") == 0 ||
        c->target->canned.len > 0)
        respond(h2, frame->hd.stream_id, r);
    return 0;
}

static void request_free(struct request *r)
{
    list_remove(&r->link);
    buf_fini(&r->in);
    buf_fini(&r->out);
    free(r);
}

static int on_close(nghttp2_session *h2, int32_t stream, uint32_t code, void *arg)
{
    struct request *r = nghttp2_session_get_stream_user_data(h2, stream);
    if (r != NULL)
        request_free(r);
    return 0;
}

/* ── connections ── */

static void client_free(struct client *c)
{
    ev_io_stop(c->target->loop, &c->io);
    close(c->io.fd);
    list_remove(&c->link);
    nghttp2_session_del(c->h2);
    while (!list_is_empty(&c->requests))
        request_free(CONTAINER_OF(c->requests.next, struct request, link));
    buf_fini(&c->out);
    free(c);
}

static bool flush_output(struct client *c)
{
    const uint8_t *bytes;
    ssize_t n;
    while (c->out.len < 1 << 18 && (n = nghttp2_session_mem_send(c->h2, &bytes)) > 0)
        buf_append(&c->out, bytes, (size_t)n);
    n = c->out.len > 0 ? send(c->io.fd, c->out.data, c->out.len, MSG_NOSIGNAL) : 0;
    if (n < 0 && errno != EAGAIN)
        return false;
    buf_consume(&c->out, n > 0 ? (size_t)n : 0);
    ev_io_stop(c->target->loop, &c->io);
    ev_io_set(&c->io, c->io.fd, EV_READ | (c->out.len > 0 || nghttp2_session_want_write(c->h2) ? EV_WRITE : 0));
    ev_io_start(c->target->loop, &c->io);
    return true;
}

static void on_io(struct ev_loop *loop, ev_io *io, int events)
{
    struct client *c = io->data;
    uint8_t bytes[16384];
    ssize_t n = recv(io->fd, bytes, sizeof(bytes), 0);
    bool is_open = n > 0 ? nghttp2_session_mem_recv(c->h2, bytes, (size_t)n) == n : n < 0 && errno == EAGAIN;
    if (!is_open || c->is_dropped || !flush_output(c))
        client_free(c);
}

static void on_accept(struct ev_loop *loop, ev_io *io, int events)
{
    static const nghttp2_settings_entry settings[] = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1000}};
    struct grpc_target *t = io->data;
    struct client *c = calloc(1, sizeof(*c));
    nghttp2_session_callbacks *callbacks;
    must(c != NULL && nghttp2_session_callbacks_new(&callbacks) == 0);
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
    must(nghttp2_session_server_new(&c->h2, callbacks, c) == 0 && nghttp2_submit_settings(c->h2, 0, settings, 1) == 0);
    nghttp2_session_callbacks_del(callbacks);
    c->target = t;
    list_init(&c->requests);
    list_push(&t->clients, &c->link);
    int fd = accept4(io->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    must(fd >= 0);
    ev_io_init(&c->io, on_io, fd, EV_READ);
    c->io.data = c;
    ev_io_start(loop, &c->io);
    t->connections++;
}

void grpc_target_stop(struct grpc_target *t, bool is_stopped)
{
    for (struct list *at = t->clients.next; at != &t->clients; at = at->next) {
        struct client *c = CONTAINER_OF(at, struct client, link);
        if (is_stopped)
            ev_io_stop(t->loop, &c->io);
        else
            ev_io_start(t->loop, &c->io);
    }
    if (is_stopped)
        ev_io_stop(t->loop, &t->listener);
    else
        ev_io_start(t->loop, &t->listener);
}

struct grpc_target *grpc_target_new(struct ev_loop *loop)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(address);
    struct grpc_target *t = calloc(1, sizeof(*t));
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    must(t != NULL && fd >= 0 && bind(fd, (struct sockaddr *)&address, len) == 0 && listen(fd, 16) == 0 &&
         getsockname(fd, (struct sockaddr *)&address, &len) == 0);
    t->loop = loop;
    t->port = ntohs(address.sin_port);
    list_init(&t->clients);
    ev_io_init(&t->listener, on_accept, fd, EV_READ);
    t->listener.data = t;
    ev_io_start(loop, &t->listener);
    return t;
}

void grpc_target_free(struct grpc_target *t)
{
    while (!list_is_empty(&t->clients))
        client_free(CONTAINER_OF(t->clients.next, struct client, link));
    ev_io_stop(t->loop, &t->listener);
    close(t->listener.fd);
    buf_fini(&t->canned);
    free(t);
}

uint16_t grpc_target_port(const struct grpc_target *t)
{
    return t->port;
}

unsigned grpc_target_connections(const struct grpc_target *t)
{
    return t->connections;
}

unsigned grpc_target_pings(const struct grpc_target *t)
{
    return t->pings;
}

unsigned grpc_target_cancelled(const struct grpc_target *t)
{
    return t->cancelled;
}
