/* Performs the socket I/O of the DNS forwarder (nameserver/forward/forward.h). Each socket is connected to its
 * upstream, so the kernel drops packets from other addresses and reports a closed port. The kernel chooses a random
 * source port. A TCP socket carries a single query: connect, write, read the response, close.
 *
 * A waiter number is an index into `waiters`, which stores the destination of the response: a TCP client, or a UDP peer
 * with the socket and local address on which its query arrived.
 *
 * If a socket cannot be opened or the upstream refuses the connection, the query moves on to another upstream. A
 * response that the kernel does not accept is dropped, and the client retries. */
#include "config.h" /* _GNU_SOURCE */

#include "nameserver/forward/io/transport.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/must.h"
#include "base/xalloc.h"
#include "dns/wire.h"
#include "nameserver/answer/db/snapshot.h"
#include "nameserver/forward/wire.h"
#include "platform/net/acl.h"
#include "platform/net/dns_socket.h"
#include "platform/net/sockopt.h"

#define PREFIX_LEN    2 /* Bytes of the length that precedes a message over TCP. */
#define RANDOM_WORDS  512
#define RECEIVE_BATCH 32 /* Maximum datagrams read from one socket per callback, so that others do not starve. */

struct upstream_stream { /* Buffers of a TCP connection to an upstream. */
    uint8_t out[PREFIX_LEN + FORWARD_QUERY_MAX];
    uint16_t out_at, out_len;
    uint8_t head[PREFIX_LEN]; /* Length prefix of the response. */
    size_t in_at;             /* Bytes received, including the length prefix. */
    uint8_t *in;              /* The response; allocated once its length is known. */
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

/* Arms the timer for the next retry or timeout, or stops it if there is none. */
static void arm_timer(struct forwarder *f)
{
    uint64_t next_ms = forward_next_ms(f->state);
    if (next_ms == f->armed_ms)
        return;
    f->armed_ms = next_ms;
    timer_restart_at(f->loop, &f->timer, next_ms);
}

static void on_timer(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct forwarder *f = CONTAINER_OF(timer, struct forwarder, timer);
    f->armed_ms = UINT64_MAX;
    forward_tick(f->state, clock_mono_ms());
    arm_timer(f);
}

/* ── sockets ── */

/* Called when a UDP socket to an upstream is readable, or a send on it has failed. Passes a batch of packets, and any
 * socket error, to the forwarder. */
static void on_datagram(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct upstream_socket *slot = CONTAINER_OF(io, struct upstream_socket, io);
    struct forwarder *f = slot->forwarder;
    uint32_t sock = (uint32_t)(slot - f->sockets);
    uint32_t serial = slot->serial;
    if ((events & EV_ERROR) != 0) /* on_send has failed. */
        forward_socket_failed(f->state, sock, clock_mono_ms());
    for (int i = 0; i < RECEIVE_BATCH; i++) {
        if (slot->serial != serial) /* The forwarder has closed the socket, and may have reused its slot. */
            break;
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

/* ── TCP: each step continues where the last one has stopped ── */

enum stream_status { STREAM_PENDING, STREAM_COMPLETE, STREAM_FAILED };

/* Returns the status after a send or recv that has transferred nothing and returned `n`. */
static enum stream_status status_after(ssize_t n)
{
    bool is_temporary = n < 0 && (errno == EAGAIN || errno == EINTR);
    return is_temporary ? STREAM_PENDING : STREAM_FAILED;
}

/* Sends what remains of the query, and watches the socket for reading once all is sent. Returns STREAM_PENDING, because
 * the response is still to come, or STREAM_FAILED. */
static enum stream_status write_query(struct upstream_socket *slot)
{
    struct upstream_stream *stream = slot->stream;
    ssize_t n = send(slot->io.fd, stream->out + stream->out_at, (size_t)(stream->out_len - stream->out_at),
                     MSG_NOSIGNAL | MSG_DONTWAIT);
    if (n < 0)
        return status_after(n);
    stream->out_at = (uint16_t)(stream->out_at + n);
    if (stream->out_at == stream->out_len) {
        ev_io_stop(slot->forwarder->loop, &slot->io);
        ev_io_set(&slot->io, slot->io.fd, EV_READ);
        ev_io_start(slot->forwarder->loop, &slot->io);
    }
    return STREAM_PENDING;
}

/* Reads the length of the response, and allocates its buffer. Returns STREAM_PENDING, even once the length is complete,
 * or STREAM_FAILED. */
static enum stream_status read_prefix(struct upstream_socket *slot)
{
    struct upstream_stream *stream = slot->stream;
    ssize_t n = recv(slot->io.fd, stream->head + stream->in_at, PREFIX_LEN - stream->in_at, MSG_DONTWAIT);
    if (n <= 0)
        return status_after(n);
    stream->in_at += (size_t)n;
    if (stream->in_at < PREFIX_LEN)
        return STREAM_PENDING;
    size_t len = wire_get16(stream->head);
    if (len == 0)
        return STREAM_FAILED;
    stream->in = xmalloc(len);
    return STREAM_PENDING;
}

/* Reads more of the response that follows the length prefix. Returns STREAM_COMPLETE once all has arrived. */
static enum stream_status read_response(struct upstream_socket *slot)
{
    struct upstream_stream *stream = slot->stream;
    size_t received = stream->in_at - PREFIX_LEN;
    size_t missing = wire_get16(stream->head) - received;
    ssize_t n = recv(slot->io.fd, stream->in + received, missing, MSG_DONTWAIT);
    if (n <= 0)
        return status_after(n);
    stream->in_at += (size_t)n;
    return (size_t)n == missing ? STREAM_COMPLETE : STREAM_PENDING;
}

/* Does the next part of a TCP exchange: sends the query, or reads the length prefix or the response. Returns
 * STREAM_COMPLETE only once the whole response has arrived. */
static enum stream_status continue_stream(struct upstream_socket *slot)
{
    if (slot->stream->out_at < slot->stream->out_len)
        return write_query(slot);
    if (slot->stream->in_at < PREFIX_LEN)
        return read_prefix(slot);
    return read_response(slot);
}

/* Called when a TCP socket to an upstream is ready. Continues the exchange, and passes the complete response or the
 * failure to the forwarder, which closes the socket. */
static void on_stream(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct upstream_socket *slot = CONTAINER_OF(io, struct upstream_socket, io);
    struct forwarder *f = slot->forwarder;
    uint32_t sock = (uint32_t)(slot - f->sockets);
    enum stream_status status = continue_stream(slot);
    if (status == STREAM_COMPLETE) {
        uint32_t serial = slot->serial;
        size_t len = wire_get16(slot->stream->head);
        memcpy(f->packet, slot->stream->in, len); /* forward_receive may close the socket and free its buffer. */
        forward_receive(f->state, sock, f->packet, len, clock_mono_ms());
        if (slot->serial == serial) /* The socket is still open, so the response did not match the query. */
            status = STREAM_FAILED;
    }
    if (status == STREAM_FAILED)
        forward_socket_failed(f->state, sock, clock_mono_ms());
    arm_timer(f);
}

/* ── forward_callbacks ── */

/* Opens socket number `sock` to an upstream for the forwarder. Returns false on failure. */
static bool on_open(void *arg, uint32_t sock, const struct forward_server *to, bool is_tcp)
{
    struct forwarder *f = arg;
    struct upstream_socket *slot = &f->sockets[sock];
    int fd = name_server_connect(to, is_tcp ? SOCK_STREAM : SOCK_DGRAM);
    if (fd < 0)
        return false;
    if (is_tcp) {
        slot->stream = xcalloc(1, sizeof(*slot->stream));
        ev_io_init(&slot->io, on_stream, fd, EV_WRITE);
    } else {
        ev_io_init(&slot->io, on_datagram, fd, EV_READ);
    }
    ev_set_priority(&slot->io, EV_MINPRI); /* Queries for local names take priority. */
    if (!is_tcp)                           /* on_send starts the watcher of a TCP socket. */
        ev_io_start(f->loop, &slot->io);
    return true;
}

/* Closes socket number `sock` for the forwarder, and frees its TCP buffers. */
static void on_close(void *arg, uint32_t sock)
{
    struct forwarder *f = arg;
    struct upstream_socket *slot = &f->sockets[sock];
    ev_io_stop(f->loop, &slot->io);
    close(slot->io.fd);
    slot->io.fd = -1;
    slot->serial++;
    if (slot->stream != NULL) {
        free(slot->stream->in);
        free(slot->stream);
        slot->stream = NULL;
    }
}

/* Sends a query to an upstream at once over UDP, or buffers it for TCP. A UDP send error may stem from an earlier
 * datagram, so it is reported later, as a failure of the whole socket. */
static void on_send(void *arg, uint32_t sock, const uint8_t *query, size_t len)
{
    struct forwarder *f = arg;
    struct upstream_socket *slot = &f->sockets[sock];
    if (slot->stream != NULL) { /* TCP: the query is sent once the connection is established. */
        wire_put16(slot->stream->out, (uint16_t)len);
        memcpy(slot->stream->out + PREFIX_LEN, query, len);
        slot->stream->out_len = (uint16_t)(PREFIX_LEN + len);
        ev_io_start(f->loop, &slot->io);
        return;
    }
    if (send(slot->io.fd, query, len, MSG_DONTWAIT) >= 0)
        return;
    bool is_congested = errno == EAGAIN || errno == ENOBUFS; /* The query is lost, and will be retried. */
    if (!is_congested)
        ev_feed_event(f->loop, &slot->io, EV_ERROR);
}

/* Delivers the response to a forwarded query. For a TCP client, unlinks the waiter and calls the client's callback. For
 * a UDP client, adds the response to the query log and sends it; errors are ignored. */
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

/* Overwrites the query with its response from local data, and sets q->failover. Returns the length, or 0 if the query
 * fails over. The item does not permit forwarding, so answer_batch returns partial responses as they are. */
static size_t on_answer_locally(void *arg, struct forward_local *q)
{
    const struct forwarder *f = arg;
    const struct answer_request rq = {.now_ms = clock_mono_ms(), .is_tcp = q->is_tcp};
    struct answer_item item = {.packet = q->packet, .len = q->len, .cap = q->cap, .client = q->client, .path = q->path};
    answer_batch(f->reader, &rq, &item, 1);
    q->failover = item.failover_list;
    return item.len;
}

/* Tells the forwarder whether a name is in a served domain, is an ancestor of one, or neither. */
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

static bool on_is_stale(void *arg)
{
    const struct forwarder *f = arg;
    return answer_is_stale(f->reader);
}

/* Returns 64 cryptographically secure bits from a buffer, which it refills from the kernel when it is empty. */
static uint64_t on_random(void *arg)
{
    struct forwarder *f = arg;
    if (f->n_random == 0) {
        size_t at = 0;
        while (at < sizeof(f->random)) { /* getrandom blocks only at boot, until the kernel has entropy. */
            ssize_t n = getrandom((uint8_t *)f->random + at, sizeof(f->random) - at, 0);
            must(n >= 0 || errno == EINTR);
            if (n > 0)
                at += (size_t)n;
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

/* Passes a client's query to the forwarder. Returns NULL if the response is already in `item`. Otherwise sets item->len
 * to 0 and returns the waiter, in which the caller stores the destination of the response. */
static struct waiter *submit(struct forwarder *f, struct answer_item *item, uint64_t client, uint16_t port, bool is_tcp,
                             uint64_t now_ms)
{
    struct forward_request q = {.packet = item->packet,
                                .len = item->forward_len,
                                .cap = item->cap,
                                .client = client,
                                .port = port,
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
    if (item->len > 0)
        return NULL;
    return &f->waiters[waiter];
}

void forwarder_submit_udp(struct forwarder *f, int fd, const struct msghdr *h, struct answer_item *item,
                          uint64_t now_ms)
{
    struct cookie_client client = acl_client(h->msg_name, NULL);
    uint16_t port = ((const struct sockaddr_in *)h->msg_name)->sin_port; /* IPv6 has it at the same offset. */
    struct waiter *w = submit(f, item, client_hash(f, client.address, client.len == 16), port, false, now_ms);
    if (w == NULL)
        return;
    must(h->msg_namelen <= sizeof(w->peer) && h->msg_controllen <= sizeof(w->control));
    w->client = NULL;
    w->fd = fd;
    w->peer_len = (uint8_t)h->msg_namelen;
    memcpy(&w->peer, h->msg_name, h->msg_namelen);
    w->control_len = 0;
    if (h->msg_control != NULL) {
        w->control_len = (uint8_t)h->msg_controllen;
        memcpy(w->control, h->msg_control, w->control_len);
    }
}

void forwarder_submit_tcp(struct forwarder *f, struct forwarder_client *c, struct answer_item *item, uint64_t now_ms)
{
    struct waiter *w = submit(f, item, c->address, c->port, true, now_ms);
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
    LIST_WHILE_FIRST (struct waiter, w, &c->waiting, link) {
        list_remove(&w->link);
        forward_cancel(f->state, (uint32_t)(w - f->waiters));
    }
}

/* ── lifecycle ── */

struct forwarder *forwarder_new(struct ev_loop *loop, struct answer_reader *reader, struct query_ring *log,
                                uint32_t outstanding, uint64_t key)
{
    struct forwarder *f = xcalloc(1, sizeof(*f));
    const struct forward_callbacks callbacks = {.arg = f,
                                                .open = on_open,
                                                .close = on_close,
                                                .send = on_send,
                                                .reply = on_reply,
                                                .answer_locally = on_answer_locally,
                                                .locate = on_locate,
                                                .nsid = on_nsid,
                                                .is_stale = on_is_stale,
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

    f->waiters = xcalloc(outstanding, sizeof(*f->waiters));
    f->state = forward_new(&callbacks, outstanding, clock_mono_ms());
    return f;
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

void forwarder_close(struct forwarder *f)
{
    forward_close(f->state);
}

void forwarder_flush_begin(struct forwarder *f, const struct dns_name *domain)
{
    forward_flush_begin(f->state, domain);
}

bool forwarder_flush_step(struct forwarder *f, uint64_t *n_removed)
{
    return forward_flush_step(f->state, n_removed);
}

const struct forward *forwarder_state(const struct forwarder *f)
{
    return f->state;
}
