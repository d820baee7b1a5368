/* Performs the I/O that forward/forward.h requests. Each socket is connected to its upstream, so the kernel drops
 * packets from other addresses and reports a closed port. The kernel chooses a random source port. A TCP socket carries
 * a single query: connect, write, read the response, close.
 *
 * A waiter number is an index into `waiters`, which stores the destination of the response: a TCP client, or a UDP peer
 * with the socket and local address on which its query arrived.
 *
 * If a socket cannot be opened or the upstream refuses the connection, the query moves on to another upstream. A
 * response that the kernel does not accept is dropped, and the client retries. */
#include "config.h" /* _GNU_SOURCE */

#include "forward/io/transport.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "answer/db/snapshot.h"
#include "base/hash.h"
#include "base/io/clock.h"
#include "base/must.h"
#include "dns/wire.h"
#include "forward/wire.h"
#include "net/acl.h"
#include "net/sockopt.h"

#define RANDOM_WORDS  512
#define RECEIVE_BATCH 32 /* Maximum datagrams read from one socket per callback, so that others do not starve. */

struct upstream_stream { /* Buffers of a TCP connection to an upstream. */
    uint8_t out[2 + FORWARD_QUERY_MAX];
    uint16_t out_at, out_len;
    uint8_t head[2]; /* Length prefix of the response. */
    size_t in_at;    /* Bytes received, including the length prefix. */
    uint8_t *in;
};

struct upstream_socket {
    struct ev_io io;
    struct forwarder *forwarder;
    uint32_t serial;                /* Incremented on close, to detect that the slot was closed or reused. */
    struct upstream_stream *stream; /* NULL for a UDP socket. */
};

struct waiter {
    struct list link;                /* In client->waiting; unused for UDP. */
    struct forwarder_client *client; /* The TCP client, or NULL for a UDP query. */
    int fd;
    uint8_t control_len, peer_len;
    struct sockaddr_in6 peer; /* May also hold a sockaddr_in. */
    _Alignas(struct cmsghdr) uint8_t control[PKTINFO_CONTROL_MAX];
};

struct forwarder {
    struct ev_loop *loop;
    struct answer_reader *reader;
    struct query_ring *log;
    struct ev_timer timer;
    uint64_t armed_ms; /* Deadline of `timer`, or UINT64_MAX if it is stopped. */
    uint64_t key;
    struct forward *state;
    struct waiter *waiters;
    struct upstream_socket sockets[FORWARD_SOCKETS_MAX];
    uint64_t random[RANDOM_WORDS];
    size_t n_random; /* Unused words left in `random`. */
    uint8_t packet[DNS_TCP_MAX];
};

/* Arms the timer for the next retry or timeout. */
static void arm_timer(struct forwarder *f)
{
    uint64_t next_ms = forward_next_ms(f->state);
    if (next_ms == f->armed_ms)
        return;
    f->armed_ms = next_ms;
    ev_timer_stop(f->loop, &f->timer);
    if (next_ms != UINT64_MAX) {
        uint64_t now_ms = clock_mono_ms();
        ev_now_update(f->loop);
        ev_timer_set(&f->timer, next_ms > now_ms ? (double)(next_ms - now_ms) / 1e3 : 0, 0);
        ev_timer_start(f->loop, &f->timer);
    }
}

static void on_timer(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct forwarder *f = CONTAINER_OF(timer, struct forwarder, timer);
    f->armed_ms = UINT64_MAX;
    forward_tick(f->state, clock_mono_ms());
    arm_timer(f);
}

/* ── sockets ── */

static socklen_t server_address(const struct forward_server *s, struct sockaddr_storage *out)
{
    memset(out, 0, sizeof(*out));
    if (s->is_v6) {
        struct sockaddr_in6 *a = (struct sockaddr_in6 *)out;
        a->sin6_family = AF_INET6;
        a->sin6_port = htons(s->port);
        a->sin6_scope_id = s->scope;
        memcpy(&a->sin6_addr, s->address, 16);
        return sizeof(*a);
    }
    struct sockaddr_in *a = (struct sockaddr_in *)out;
    a->sin_family = AF_INET;
    a->sin_port = htons(s->port);
    memcpy(&a->sin_addr, s->address, 4);
    return sizeof(*a);
}

static void on_datagram(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct upstream_socket *p = CONTAINER_OF(io, struct upstream_socket, io);
    struct forwarder *f = p->forwarder;
    uint32_t sock = (uint32_t)(p - f->sockets), serial = p->serial;
    if ((events & EV_ERROR) != 0)
        forward_socket_failed(f->state, sock, clock_mono_ms());
    for (int i = 0; i < RECEIVE_BATCH && p->serial == serial;
         i++) { /* Stop if handling a response has closed the socket or reused its slot. */
        ssize_t n = recv(io->fd, f->packet, sizeof(f->packet), MSG_DONTWAIT);
        if (n >= 0)
            forward_receive(f->state, sock, f->packet, (size_t)n, clock_mono_ms());
        else if (errno == EAGAIN)
            break;
        else if (errno != EINTR)
            forward_socket_failed(f->state, sock, clock_mono_ms());
    }
    arm_timer(f);
}

/* Writes the rest of the query. Returns false if the connection has failed. */
static bool stream_write(struct upstream_socket *p)
{
    struct upstream_stream *s = p->stream;
    ssize_t n = send(p->io.fd, s->out + s->out_at, (size_t)(s->out_len - s->out_at), MSG_NOSIGNAL | MSG_DONTWAIT);
    if (n < 0)
        return errno == EAGAIN || errno == EINTR;
    s->out_at = (uint16_t)(s->out_at + n);
    if (s->out_at == s->out_len) {
        ev_io_stop(p->forwarder->loop, &p->io);
        ev_io_set(&p->io, p->io.fd, EV_READ);
        ev_io_start(p->forwarder->loop, &p->io);
    }
    return true;
}

/* Reads the length prefix, then the response, and sets `*len` once it is complete. Returns false on failure. */
static bool stream_read(struct upstream_socket *p, size_t *len)
{
    struct upstream_stream *s = p->stream;
    size_t needed = s->in_at < 2 ? 2 : 2 + (size_t)wire_get16(s->head);
    uint8_t *to = s->in_at < 2 ? s->head + s->in_at : s->in + s->in_at - 2;
    ssize_t n = recv(p->io.fd, to, needed - s->in_at, MSG_DONTWAIT);
    if (n <= 0)
        return n < 0 && (errno == EAGAIN || errno == EINTR);
    s->in_at += (size_t)n;
    if (s->in_at == 2) {
        s->in = malloc(wire_get16(s->head));
        return s->in != NULL && wire_get16(s->head) > 0;
    }
    *len = s->in_at > 2 && s->in_at == needed ? needed - 2 : 0;
    return true;
}

static void on_stream(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct upstream_socket *p = CONTAINER_OF(io, struct upstream_socket, io);
    struct forwarder *f = p->forwarder;
    uint32_t sock = (uint32_t)(p - f->sockets);
    size_t len = 0;
    bool is_ok = p->stream->out_at < p->stream->out_len ? stream_write(p) : stream_read(p, &len);
    if (len > 0) {
        uint32_t serial = p->serial;
        memcpy(f->packet, p->stream->in, len); /* forward_receive may close the socket and free its buffer. */
        forward_receive(f->state, sock, f->packet, len, clock_mono_ms());
        is_ok = p->serial != serial; /* If the socket is still open, the response did not match the query. */
    }
    if (!is_ok)
        forward_socket_failed(f->state, sock, clock_mono_ms());
    arm_timer(f);
}

/* ── forward_callbacks ── */

static bool on_open(void *arg, uint32_t sock, const struct forward_server *to, bool is_tcp)
{
    struct forwarder *f = arg;
    struct upstream_socket *p = &f->sockets[sock];
    struct sockaddr_storage address;
    socklen_t len = server_address(to, &address);
    int type = (is_tcp ? SOCK_STREAM : SOCK_DGRAM) | SOCK_NONBLOCK | SOCK_CLOEXEC;
    int fd = socket(to->is_v6 ? AF_INET6 : AF_INET, type, 0);
    p->stream = is_tcp ? calloc(1, sizeof(*p->stream)) : NULL;
    if (fd < 0 || (is_tcp && p->stream == NULL) ||
        (connect(fd, (struct sockaddr *)&address, len) != 0 && errno != EINPROGRESS)) {
        if (fd >= 0)
            close(fd);
        free(p->stream);
        p->stream = NULL;
        return false;
    }
    ev_io_init(&p->io, is_tcp ? on_stream : on_datagram, fd, is_tcp ? EV_WRITE : EV_READ);
    ev_set_priority(&p->io, EV_MINPRI); /* Queries for local names take priority. */
    if (!is_tcp)
        ev_io_start(f->loop, &p->io);
    return true;
}

static void on_close(void *arg, uint32_t sock)
{
    struct forwarder *f = arg;
    struct upstream_socket *p = &f->sockets[sock];
    ev_io_stop(f->loop, &p->io);
    close(p->io.fd);
    p->io.fd = -1;
    p->serial++;
    if (p->stream != NULL) {
        free(p->stream->in);
        free(p->stream);
        p->stream = NULL;
    }
}

/* A UDP send error may stem from an earlier datagram, so it is reported later, as a failure of the whole socket. */
static void on_send(void *arg, uint32_t sock, const uint8_t *query, size_t len)
{
    struct forwarder *f = arg;
    struct upstream_socket *p = &f->sockets[sock];
    if (p->stream != NULL) { /* TCP: the query is sent once the connection is established. */
        wire_put16(p->stream->out, (uint16_t)len);
        memcpy(p->stream->out + 2, query, len);
        p->stream->out_len = (uint16_t)(2 + len);
        ev_io_start(f->loop, &p->io);
    } else if (send(p->io.fd, query, len, MSG_DONTWAIT) < 0 && errno != EAGAIN && errno != ENOBUFS) {
        ev_feed_event(f->loop, &p->io, EV_ERROR);
    }
}

static void on_reply(void *arg, uint32_t waiter, uint8_t *packet, size_t len)
{
    struct forwarder *f = arg;
    struct waiter *w = &f->waiters[waiter];
    if (w->client != NULL) {
        list_remove(&w->link);
        w->client->on_response(w->client, packet, len);
        return;
    }
    struct iovec iov = {.iov_base = packet, .iov_len = len};
    struct msghdr h = {.msg_name = &w->peer,
                       .msg_namelen = w->peer_len,
                       .msg_iov = &iov,
                       .msg_iovlen = 1,
                       .msg_control = w->control_len > 0 ? w->control : NULL,
                       .msg_controllen = w->control_len};
    query_ring_log(f->log, &w->peer, false, packet, len);
    (void)sendmsg(w->fd, &h, MSG_DONTWAIT);
}

/* The item does not permit forwarding, so answer_batch returns partial responses as they are. */
static size_t on_answer_locally(void *arg, struct forward_local *q)
{
    const struct forwarder *f = arg;
    const struct answer_request rq = {.now_ms = clock_mono_ms(), .is_tcp = q->is_tcp};
    struct answer_item item = {.packet = q->packet, .len = q->len, .cap = q->cap, .client = q->client, .path = q->path};
    answer_batch(f->reader, &rq, &item, 1);
    q->failover = item.failover_list;
    return item.len;
}

static enum forward_place on_locate(void *arg, const uint8_t *name, size_t len)
{
    const struct forwarder *f = arg; /* A snapshot exists, because no query is forwarded before the first one. */
    const struct snapshot *snap = atomic_load_explicit(&f->reader->db->snapshot, memory_order_acquire);
    if (snapshot_domain_of(snap, name, len) != NULL)
        return PLACE_LOCAL;
    return snapshot_is_ancestor(snap, name, len) ? PLACE_ANCESTOR : PLACE_OUTSIDE;
}

static size_t on_nsid(void *arg, uint8_t *out, size_t cap)
{
    const struct forwarder *f = arg;
    return answer_nsid(f->reader, out, cap);
}

static uint64_t on_random(void *arg)
{
    struct forwarder *f = arg;
    if (f->n_random == 0) {
        size_t at = 0;
        while (at < sizeof(f->random)) { /* getrandom blocks only at boot, until the kernel has entropy. */
            ssize_t n = getrandom((uint8_t *)f->random + at, sizeof(f->random) - at, 0);
            must(n >= 0 || errno == EINTR);
            at += n > 0 ? (size_t)n : 0;
        }
        f->n_random = RANDOM_WORDS;
    }
    return f->random[--f->n_random];
}

/* ── client queries ── */

/* Hashes the full address, even for IPv6. All hosts of a network share a /64, and one misbehaving host must not use up
 * the quota of the others. */
static uint64_t client_hash(const struct forwarder *f, const uint8_t *address, bool is_v6)
{
    return hash_bytes(address, is_v6 ? 16 : 4, f->key);
}

static struct waiter *submit(struct forwarder *f, struct answer_item *item, uint64_t client, bool is_tcp,
                             uint64_t now_ms)
{
    struct forward_request q = {.packet = item->packet,
                                .len = item->forward_len,
                                .cap = item->cap,
                                .client = client,
                                .is_tcp = is_tcp,
                                .address = item->client,
                                .path = item->path,
                                .has_no_ra = !item->is_ra,
                                .may_recurse = item->out_of_zone == OUT_OF_ZONE_FORWARDED,
                                .is_partial = item->is_partial,
                                .failover = item->failover};
    uint32_t waiter;
    item->len = forward_submit(f->state, &q, now_ms, &waiter);
    arm_timer(f);
    return item->len == 0 ? &f->waiters[waiter] : NULL;
}

void forwarder_submit_udp(struct forwarder *f, int fd, const struct msghdr *h, struct answer_item *item,
                          uint64_t now_ms)
{
    struct cookie_client client = acl_client(h->msg_name, NULL);
    struct waiter *w = submit(f, item, client_hash(f, client.address, client.len == 16), false, now_ms);
    if (w == NULL)
        return;
    must(h->msg_namelen <= sizeof(w->peer) && h->msg_controllen <= sizeof(w->control));
    w->client = NULL;
    w->fd = fd;
    w->peer_len = (uint8_t)h->msg_namelen;
    memcpy(&w->peer, h->msg_name, h->msg_namelen);
    w->control_len = (uint8_t)(h->msg_control != NULL ? h->msg_controllen : 0);
    if (w->control_len > 0)
        memcpy(w->control, h->msg_control, w->control_len);
}

void forwarder_submit_tcp(struct forwarder *f, struct forwarder_client *c, struct answer_item *item, uint64_t now_ms)
{
    struct waiter *w = submit(f, item, c->address, true, now_ms);
    if (w != NULL) {
        w->client = c;
        list_push(&c->waiting, &w->link);
    }
}

void forwarder_client_init(struct forwarder *f, struct forwarder_client *c, const uint8_t *address, bool is_v6)
{
    list_init(&c->waiting);
    c->address = client_hash(f, address, is_v6);
}

void forwarder_client_cancel(struct forwarder *f, struct forwarder_client *c)
{
    while (!list_is_empty(&c->waiting)) {
        struct waiter *w = CONTAINER_OF(c->waiting.next, struct waiter, link);
        list_remove(&w->link);
        forward_cancel(f->state, (uint32_t)(w - f->waiters));
    }
}

/* ── lifecycle ── */

int forwarder_new(struct ev_loop *loop, struct answer_reader *reader, struct query_ring *log, uint32_t outstanding,
                  uint64_t key, struct forwarder **out)
{
    struct forwarder *f = calloc(1, sizeof(*f));
    if (f == NULL)
        return ERR_NOMEM;
    const struct forward_callbacks callbacks = {.arg = f,
                                                .open = on_open,
                                                .close = on_close,
                                                .send = on_send,
                                                .reply = on_reply,
                                                .answer_locally = on_answer_locally,
                                                .locate = on_locate,
                                                .nsid = on_nsid,
                                                .random = on_random};
    f->loop = loop;
    f->reader = reader;
    f->log = log;
    f->key = key;
    f->armed_ms = UINT64_MAX;
    ev_timer_init(&f->timer, on_timer, 0, 0);
    ev_set_priority(&f->timer, EV_MINPRI);
    for (size_t i = 0; i < FORWARD_SOCKETS_MAX; i++) {
        f->sockets[i].forwarder = f;
        f->sockets[i].io.fd = -1;
    }
    f->waiters = calloc(outstanding, sizeof(*f->waiters));
    if (f->waiters == NULL || forward_new(&callbacks, outstanding, clock_mono_ms(), &f->state) != 0) {
        forwarder_free(f);
        return ERR_NOMEM;
    }
    *out = f;
    return 0;
}

void forwarder_free(struct forwarder *f)
{
    if (f == NULL)
        return;
    forward_free(f->state);
    for (uint32_t sock = 0; sock < FORWARD_SOCKETS_MAX; sock++)
        if (f->sockets[sock].io.fd >= 0)
            on_close(f, sock);
    ev_timer_stop(f->loop, &f->timer);
    free(f->waiters);
    free(f);
}

void forwarder_configure(struct forwarder *f, const struct forward_options *o)
{
    forward_configure(f->state, o, clock_mono_ms());
    arm_timer(f);
}

const struct forward *forwarder_state(const struct forwarder *f)
{
    return f->state;
}
