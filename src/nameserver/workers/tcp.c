/* Accepts DNS over TCP connections and enforces their limits. Connections are listed in order of last activity. The
 * oldest is closed at its idle timeout, or earlier to admit a new one, so clients that hold connections open displace
 * each other rather than active clients.
 *
 * At the per-address limit, a new connection replaces one from that address, because all programs of a host share it.
 * When file descriptors run out, the oldest connection is closed and accept is retried; if there is none to close,
 * accepting pauses for PAUSE_S. */
#include "config.h" /* _GNU_SOURCE */

#include "nameserver/workers/tcp.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/xalloc.h"
#include "nameserver/workers/tcp_private.h"
#include "platform/net/sockopt.h"

#define ACCEPT_BATCH 64 /* Maximum accepts per listener and event loop iteration. */
#define PAUSE_S      0.1
/* Socket buffer sizes, which the kernel doubles. Autotuning would give megabytes to a client that does not read. */
#define RECEIVE_BUFFER (64 * 1024)
#define SEND_BUFFER    (128 * 1024)

/* ── clients by address ── */

/* Copies the peer's IP address, without its port, to `out`. An IPv4-mapped address is stored as IPv4. */
static void address_of(const struct sockaddr_storage *peer, struct config_network *out)
{
    struct cookie_client client = acl_client(peer, NULL);
    memset(out, 0, sizeof(*out));
    out->is_v6 = client.len == 16;
    memcpy(out->address, client.address, client.len);
}

/* Finds or creates the entry for a client's IPv4 address or IPv6 /64. */
static struct tcp_client *client_find_or_create(struct tcp *t, const struct config_network *address)
{
    struct config_network network = *address;
    if (network.is_v6)
        memset(&network.address[8], 0, 8);
    uint64_t hash = hash_bytes(network.address, sizeof(network.address), t->key);
    MAP_FOR_EACH_HASH (struct tcp_client, client, &t->clients, node, hash)
        if (client->network.is_v6 == network.is_v6 &&
            memcmp(client->network.address, network.address, sizeof(network.address)) == 0)
            return client;
    struct tcp_client *client = xcalloc(1, sizeof(*client));
    client->network = network;
    list_init(&client->conns);
    map_insert(&t->clients, &client->node, hash);
    return client;
}

/* ── idle connections ── */

/* Sets the timer to the timeout of the longest idle connection. */
static void arm_idle_timer(struct tcp *t)
{
    if (list_is_empty(&t->conns)) {
        ev_timer_stop(t->deps.loop, &t->idle_timer);
        return;
    }
    const struct tcp_conn *oldest = CONTAINER_OF(t->conns.next, struct tcp_conn, link);
    uint64_t now_ms = clock_mono_ms();
    uint64_t timeout_ms = MAX(oldest->active_ms + t->idle_ms, now_ms);
    timer_restart(t->deps.loop, &t->idle_timer, (double)(timeout_ms - now_ms) / 1e3);
}

/* Closes the connections whose idle timeout has passed, except those that await a forwarded response, whose timeout
 * restarts. Then sets the timer again. */
static void on_idle(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct tcp *t = CONTAINER_OF(timer, struct tcp, idle_timer);
    uint64_t now = clock_mono_ms();
    LIST_WHILE_FIRST (struct tcp_conn, oldest, &t->conns, link) {
        if (oldest->active_ms + t->idle_ms > now)
            break;
        if (tcp_conn_has_pending(oldest)) {
            tcp_conn_touch(oldest); /* Not idle: the client is waiting for a response. */
            continue;
        }
        counter_add(&t->deps.counters->tcp_closed_idle, 1);
        tcp_conn_close(oldest);
    }
    arm_idle_timer(t);
}

void tcp_conn_touch(struct tcp_conn *c)
{
    c->active_ms = clock_mono_ms();
    list_move(&c->tcp->conns, &c->link);
    list_move(&c->client->conns, &c->client_link);
}

/* Closes the longest idle connection. Returns false if there is none. */
static bool close_oldest(struct tcp *t)
{
    if (list_is_empty(&t->conns))
        return false;
    counter_add(&t->deps.counters->tcp_evicted, 1);
    tcp_conn_close(CONTAINER_OF(t->conns.next, struct tcp_conn, link));
    return true;
}

/* Closes the client's longest idle connection that awaits no forwarded response, or else its longest idle one. */
static void close_oldest_of(struct tcp *t, struct tcp_client *client)
{
    struct tcp_conn *victim = CONTAINER_OF(client->conns.next, struct tcp_conn, client_link);
    LIST_FOR_EACH (struct tcp_conn, c, &client->conns, client_link) {
        if (!tcp_conn_has_pending(c)) {
            victim = c;
            break;
        }
    }
    counter_add(&t->deps.counters->tcp_limited, 1);
    tcp_conn_close(victim);
}

/* Closes a connection if the client or the worker is at its limit. */
static void make_room(struct tcp *t, struct tcp_client *client)
{
    bool is_client_full = client->n >= t->o.clients_per_address;
    client->n++; /* Pin the entry, because the closed connection may be the client's last. */
    if (is_client_full)
        close_oldest_of(t, client);
    else if (t->n_conns >= t->o.clients)
        close_oldest(t);
    client->n--;
}

/* ── accepting connections ── */

/* Starts serving an accepted socket. */
static void conn_new(struct tcp *t, int fd, const struct sockaddr_storage *peer)
{
    struct config_network remote;
    address_of(peer, &remote);
    struct tcp_client *client = client_find_or_create(t, &remote);
    make_room(t, client);

    struct tcp_conn *c = xcalloc(1, sizeof(*c));
    sockopt_set(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    c->tcp = t;
    c->client = client;
    c->remote = remote;
    memcpy(&c->peer, peer, sizeof(c->peer));
    c->io.fd = fd;
    c->is_refused = !acl_permits(t->deps.acl, peer);
    c->out_of_zone = (uint8_t)forward_acl_check(t->deps.out_of_zone, peer);
    forwarder_client_init(t->deps.forwarder, &c->forward_client, remote.address, remote.is_v6);
    c->forward_client.port = c->peer.sin6_port; /* IPv4 has it at the same offset. */
    c->active_ms = clock_mono_ms();

    client->n++;
    t->n_conns++;
    list_push(&t->conns, &c->link);
    list_push(&client->conns, &c->client_link);
    counter_add(&t->deps.counters->tcp_accepted, 1);
    atomic_store_explicit(&t->deps.counters->tcp_open, t->n_conns, memory_order_relaxed);

    if (!ev_is_active(&t->idle_timer))
        arm_idle_timer(t);
    tcp_conn_start(c);
}

/* Stops watching the listening sockets, and cancels the timer that would end a pause. */
static void stop_accepting(struct tcp *t)
{
    LIST_FOR_EACH (struct tcp_listener, listener, &t->listeners, link)
        ev_io_stop(t->deps.loop, &listener->io);
    ev_timer_stop(t->deps.loop, &t->pause_timer);
}

/* Stops accepting connections for PAUSE_S seconds. */
static void pause_accepting(struct tcp *t)
{
    stop_accepting(t);
    ev_timer_set(&t->pause_timer, PAUSE_S, 0.);
    ev_timer_start(t->deps.loop, &t->pause_timer);
}

static void on_pause_end(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct tcp *t = CONTAINER_OF(timer, struct tcp, pause_timer);
    LIST_FOR_EACH (struct tcp_listener, listener, &t->listeners, link)
        ev_io_start(loop, &listener->io);
}

/* Accepts up to ACCEPT_BATCH connections. If descriptors or kernel memory run out, closes the longest idle connection,
 * or pauses accepting if there is none. */
static void on_acceptable(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct tcp *t = CONTAINER_OF(io, struct tcp_listener, io)->tcp;
    for (int i = 0; i < ACCEPT_BATCH; i++) {
        struct sockaddr_storage peer;
        socklen_t len = sizeof(peer);
        int fd = accept4(io->fd, (struct sockaddr *)&peer, &len, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd >= 0) {
            conn_new(t, fd, &peer);
            continue;
        }
        if (errno == EAGAIN)
            return;
        if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
            counter_add(&t->deps.counters->tcp_accept_errors, 1);
            if (!close_oldest(t)) {
                pause_accepting(t);
                return;
            }
        } /* Other errors affect only one connection, so keep accepting. */
    }
}

/* ── lifecycle ── */

struct tcp *tcp_new(const struct tcp_deps *deps, const struct tcp_options *o, uint64_t key)
{
    struct tcp *t = xcalloc(1, sizeof(*t));
    t->deps = *deps;
    t->o = *o;
    t->key = key;
    t->idle_ms = TCP_IDLE_MS;
    list_init(&t->listeners);
    list_init(&t->conns);
    ev_timer_init(&t->idle_timer, on_idle, 0, 0);
    ev_timer_init(&t->pause_timer, on_pause_end, 0, 0);
    return t;
}

void tcp_listen(struct tcp *t, int fd)
{
    struct tcp_listener *l = xcalloc(1, sizeof(*l));
    /* Accepted connections inherit these buffer sizes. */
    sockopt_set(fd, SOL_SOCKET, SO_RCVBUF, RECEIVE_BUFFER);
    sockopt_set(fd, SOL_SOCKET, SO_SNDBUF, SEND_BUFFER);
    l->tcp = t;
    list_push(&t->listeners, &l->link);
    ev_io_init(&l->io, on_acceptable, fd, EV_READ);
    ev_io_start(t->deps.loop, &l->io);
}

void tcp_configure(struct tcp *t, const struct tcp_options *o)
{
    t->o = *o;
}

void tcp_drain(struct tcp *t)
{
    stop_accepting(t);
    t->is_draining = true;
    t->idle_ms = TCP_DRAIN_IDLE_MS;
    arm_idle_timer(t);
}

bool tcp_is_drained(const struct tcp *t)
{
    return t->n_conns == 0;
}

void tcp_conn_close(struct tcp_conn *c)
{
    struct tcp *t = c->tcp;
    forwarder_client_cancel(t->deps.forwarder, &c->forward_client);
    ev_io_stop(t->deps.loop, &c->io);
    close(c->io.fd);
    list_remove(&c->link);
    list_remove(&c->client_link);
    must(t->n_conns > 0 && c->client->n > 0);
    t->n_conns--;
    c->client->n--;
    if (c->client->n == 0) {
        map_remove(&t->clients, &c->client->node);
        free(c->client);
    }
    atomic_store_explicit(&t->deps.counters->tcp_open, t->n_conns, memory_order_relaxed);
    free(c->in);
    free(c->out);
    free(c);
}

void tcp_free(struct tcp *t)
{
    if (t == NULL)
        return;
    LIST_WHILE_FIRST (struct tcp_conn, first, &t->conns, link)
        tcp_conn_close(first);
    LIST_WHILE_FIRST (struct tcp_listener, l, &t->listeners, link) {
        list_remove(&l->link);
        ev_io_stop(t->deps.loop, &l->io);
        free(l);
    }
    ev_timer_stop(t->deps.loop, &t->idle_timer);
    ev_timer_stop(t->deps.loop, &t->pause_timer);
    map_fini(&t->clients);
    free(t);
}
