/* Serves DNS over UDP, with two system calls and one clock read for up to BATCH queries. Each response overwrites its
 * query and is sent with the same message header, so nothing is copied, allocated or locked.
 *
 *     recvmmsg ──► slot 0: query -> response ────┐
 *                  slot 1: query -> no response  ├─► runs of responses ──► sendmmsg
 *                  slot 2: query -> response ────┘
 *
 * After a full batch, reading continues for up to ROUNDS batches before yielding to other sockets. A short batch means
 * that the socket is empty. A socket has two states:
 *
 *     waiting ── ROUNDS full batches in a row ──► busy: the socket is not watched but read, without blocking,
 *        ▲                                          │   at the start of every event loop iteration
 *        └──────── a nearly empty batch ◄───────────┘
 *
 * Watching a socket adds kernel overhead to every packet, which is wasted while packets arrive continuously.
 *
 * At low load, each wake-up finds one datagram. recvfrom and sendto are cheaper for that, because the kernel copies no
 * message header and does not look for a second datagram. They cannot carry a wildcard socket's destination address.
 *
 * An out-of-zone query is forwarded (nameserver/forward/io/transport.h).
 *
 * A datagram larger than a slot is cut to its header and gets FORMERR. Datagrams from port 0 are dropped. A response
 * that the kernel does not accept immediately is counted and dropped, and the client retries. */
#include "config.h" /* _GNU_SOURCE */

#include "nameserver/workers/udp.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/list.h"
#include "base/xalloc.h"
#include "dns/proto.h"
#include "platform/net/sockopt.h"

#define BATCH    ANSWER_BATCH
#define ROUNDS   4    /* Batches (128 queries in total, about 0.5 ms) before yielding to other sockets. */
#define BUSY_MIN 8    /* A batch with fewer datagrams than this ends busy polling. */
#define SINGLES  7    /* Reads of one datagram that follow a batch of one. The next batch detects a rising load. */
#define SLOT_LEN 2048 /* Largest datagram received in full; also holds a response of DNS_UDP_MAX bytes. */
/* An odd number of cache lines, so that the slots map to different CPU cache sets. */
#define SLOT_STRIDE (SLOT_LEN + 64)
#define CONTROL_LEN PKTINFO_CONTROL_MAX

_Static_assert(SLOT_LEN >= DNS_UDP_MAX, "an answer fits");
_Static_assert(SLOT_STRIDE / 64 % 2 == 1, "odd number of cache lines");

struct udp {
    struct ev_io io;     /* Active while waiting for the socket to become readable. */
    struct ev_idle busy; /* Active while the socket is busy-polled. */
    struct ev_loop *loop;
    int singles_left; /* Number of reads before the next batch. */
    struct udp_options o;
    struct mmsghdr msgs[BATCH];
    struct iovec iov[BATCH];
    struct sockaddr_storage peers[BATCH];
    _Alignas(struct cmsghdr) uint8_t control[BATCH][CONTROL_LEN];
    _Alignas(64) uint8_t slots[BATCH][SLOT_STRIDE];
};

/* Restores the buffer sizes in the message headers, which the last batch overwrote, for the next recvmmsg. */
static void reset_headers(struct udp *u, int n)
{
    for (int i = 0; i < n; i++) {
        struct msghdr *h = &u->msgs[i].msg_hdr;
        u->iov[i].iov_len = SLOT_LEN;
        h->msg_namelen = sizeof(u->peers[i]);
        h->msg_controllen = u->o.is_wildcard ? CONTROL_LEN : 0;
        h->msg_flags = 0;
    }
}

/* Turns the packet info of a received query into that of its response, so that the response comes from the queried
 * address. Clears the interface index because the return route may differ, except for IPv6 link-local addresses, which
 * require it. Returns a hash of the queried address, or 0 without packet info. */
static uint32_t prepare_control(struct msghdr *h)
{
    uint32_t hash = 0;
    for (struct cmsghdr *c = CMSG_FIRSTHDR(h); c != NULL; c = CMSG_NXTHDR(h, c)) {
        if (c->cmsg_level == IPPROTO_IP && c->cmsg_type == IP_PKTINFO) {
            struct in_pktinfo *info = (struct in_pktinfo *)(void *)CMSG_DATA(c);
            info->ipi_ifindex = 0;
            hash = info->ipi_addr.s_addr;
        } else if (c->cmsg_level == IPPROTO_IPV6 && c->cmsg_type == IPV6_PKTINFO) {
            struct in6_pktinfo *info = (struct in6_pktinfo *)(void *)CMSG_DATA(c);
            if (!IN6_IS_ADDR_LINKLOCAL(&info->ipi6_addr))
                info->ipi6_ifindex = 0;
            for (int i = 0; i < 4; i++)
                hash = 31 * hash + info->ipi6_addr.s6_addr32[i];
        }
    }
    return hash;
}

/* Returns the peer's port in network byte order. */
static uint16_t port_of(const struct sockaddr_storage *peer)
{
    if (peer->ss_family == AF_INET6)
        return ((const struct sockaddr_in6 *)peer)->sin6_port;
    return ((const struct sockaddr_in *)peer)->sin_port;
}

/* Describes the datagram in slot `i` for answer_batch: its length, its client, and what that client may do. An
 * oversized datagram is cut to its header, so that it gets FORMERR, and one from port 0 is emptied, so that it is
 * dropped. */
static void prepare_slot(struct udp *u, int i, struct answer_item *item)
{
    struct msghdr *h = &u->msgs[i].msg_hdr;
    *item = (struct answer_item){.packet = u->slots[i], .len = u->msgs[i].msg_len, .cap = SLOT_LEN};
    if ((h->msg_flags & MSG_TRUNC) != 0)
        item->len = DNS_HEADER_LEN;
    item->path.port = port_of(&u->peers[i]);
    if (item->path.port == 0)
        item->len = 0;
    item->is_refused = !acl_permits(u->o.acl, &u->peers[i]);
    item->out_of_zone = forward_acl_check(u->o.out_of_zone, &u->peers[i]);
    item->is_unverified = item->out_of_zone != OUT_OF_ZONE_FORWARDED && !acl_permits(u->o.rrl_exempt, &u->peers[i]);
    item->client = acl_client(&u->peers[i], u->o.cookies);
    item->path.server = (uint32_t)u->io.fd;
    if (u->o.is_wildcard)
        item->path.server += prepare_control(h);
}

/* Reads datagrams into the slots. Returns their number, or -1 with errno set. After a batch of one on a socket that is
 * not a wildcard, the next SINGLES calls use the cheaper recvfrom. */
static int receive(struct udp *u)
{
    if (u->singles_left == 0) {
        int n = recvmmsg(u->io.fd, u->msgs, BATCH, MSG_DONTWAIT, NULL);
        if (n == 1 && !u->o.is_wildcard)
            u->singles_left = SINGLES;
        return n;
    }
    u->singles_left--;
    struct msghdr *h = &u->msgs[0].msg_hdr;
    ssize_t len = recvfrom(u->io.fd, u->slots[0], SLOT_LEN, MSG_DONTWAIT | MSG_TRUNC, h->msg_name, &h->msg_namelen);
    u->msgs[0].msg_len = (unsigned)len;
    h->msg_flags = len > SLOT_LEN ? MSG_TRUNC : 0;
    return len < 0 ? -1 : 1;
}

/* Sends `n` slots, starting at `at`. Returns the number sent, or -1 with errno set. */
static int transmit(struct udp *u, int at, int n)
{
    const struct msghdr *h = &u->msgs[at].msg_hdr;
    if (n > 1 || u->o.is_wildcard)
        return sendmmsg(u->io.fd, &u->msgs[at], (unsigned)n, MSG_DONTWAIT);
    ssize_t len = sendto(u->io.fd, u->slots[at], u->iov[at].iov_len, MSG_DONTWAIT, h->msg_name, h->msg_namelen);
    return len < 0 ? -1 : 1;
}

static bool is_buffer_full(int error)
{
    return error == EAGAIN || error == ENOBUFS || error == ENOMEM;
}

/* Sends slots [at, end). Returns the number of datagrams that the kernel accepted. */
static uint64_t send_run(struct udp *u, int at, int end)
{
    uint64_t sent = 0;
    while (at < end) {
        int n = transmit(u, at, end - at);
        if (n > 0) {
            sent += (uint64_t)n;
            at += n;
        } else if (n < 0 && errno == EINTR) {
            continue;
        } else if (n < 0 && !is_buffer_full(errno)) {
            at++; /* Skip the datagram that failed; the next one may succeed. */
        } else {
            break; /* The send buffer is full. Drop the rest, since waiting would only add latency. */
        }
    }
    return sent;
}

/* Answers or forwards the queries in the first `n` slots, sends the responses, and logs and counts them. */
static void answer_all(struct udp *u, int n)
{
    struct answer_request rq = {.now_ms = clock_mono_ms(), .rrl = u->o.rrl, .callers = u->o.callers};
    struct answer_item items[BATCH];
    uint64_t refused = 0, sent = 0, responses = 0;
    uint64_t waiting = 0; /* Forwarded queries whose response comes later. */
    for (int i = 0; i < n; i++) {
        prepare_slot(u, i, &items[i]);
        refused += items[i].is_refused;
    }
    answer_batch(u->o.reader, &rq, items, (size_t)n);

    int run = 0; /* First slot of the current run of consecutive responses to send. */
    for (int i = 0; i < n; i++) {
        if (items[i].forward_len > 0) {
            forwarder_submit_udp(u->o.forwarder, u->io.fd, &u->msgs[i].msg_hdr, &items[i], rq.now_ms);
            waiting += items[i].len == 0;
        }
        u->iov[i].iov_len = items[i].len;
        if (items[i].len > 0) {
            responses++;
            continue;
        }
        sent += send_run(u, run, i);
        run = i + 1;
    }
    sent += send_run(u, run, n);

    for (int i = 0; u->o.log->wall_us != 0 && i < n; i++) /* The time is 0 while logging is off. */
        query_ring_log(u->o.log, &u->peers[i], false, u->slots[i], items[i].len);

    struct io_counters *c = u->o.counters;
    counter_add(&c->udp_received, (uint64_t)n);
    counter_add(&c->udp_answered, sent);
    counter_add(&c->udp_dropped, (uint64_t)n - responses - waiting);
    counter_add(&c->udp_refused, refused);
    counter_add(&c->udp_send_errors, responses - sent);
}

/* Receives and answers up to ROUNDS batches of queries. Returns true if each had at least `min_batch` datagrams, so
 * that the socket is still busy. Stops and returns false after a smaller one, or if the read fails. */
static bool answer_batches(struct udp *u, int min_batch)
{
    for (int round = 0; round < ROUNDS; round++) {
        int n = receive(u);
        if (n <= 0)
            return false; /* The socket is empty, or a transient error affected one datagram. */
        answer_all(u, n);
        reset_headers(u, n);
        if (n < min_batch)
            return false;
    }
    return true;
}

/* Called in every event loop iteration while the socket is busy-polled. Answers queries, and goes back to waiting for
 * readability after a batch of fewer than BUSY_MIN. */
static void on_busy(struct ev_loop *loop, struct ev_idle *idle, int events)
{
    struct udp *u = CONTAINER_OF(idle, struct udp, busy);
    if (!answer_batches(u, BUSY_MIN)) {
        ev_idle_stop(loop, idle);
        ev_io_start(loop, &u->io);
    }
}

/* Answers the waiting queries. If every batch was full, switches from watching the socket to busy polling. */
static void on_readable(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct udp *u = CONTAINER_OF(io, struct udp, io);
    if (answer_batches(u, BATCH)) {
        ev_io_stop(loop, io);
        ev_idle_start(loop, &u->busy);
    }
}

struct udp *udp_new(struct ev_loop *loop, const struct udp_options *o)
{
    struct udp *u = xaligned_alloc(_Alignof(struct udp), sizeof(*u));
    memset(u, 0, sizeof(*u));
    u->o = *o;
    u->loop = loop;
    for (int i = 0; i < BATCH; i++) {
        struct msghdr *h = &u->msgs[i].msg_hdr;
        u->iov[i].iov_base = u->slots[i];
        h->msg_iov = &u->iov[i];
        h->msg_iovlen = 1;
        h->msg_name = &u->peers[i];
        h->msg_control = o->is_wildcard ? u->control[i] : NULL;
    }
    reset_headers(u, BATCH);

    ev_io_init(&u->io, on_readable, o->fd, EV_READ);
    ev_idle_init(&u->busy, on_busy);
    /* libev skips an idle watcher while events of equal or higher priority are pending, so rank it above TCP. */
    ev_set_priority(&u->busy, EV_MAXPRI);
    ev_io_start(loop, &u->io);
    return u;
}

void udp_stop(struct udp *u)
{
    ev_io_stop(u->loop, &u->io);
    ev_idle_stop(u->loop, &u->busy);
}

void udp_free(struct udp *u)
{
    if (u != NULL) {
        udp_stop(u);
        free(u);
    }
}
