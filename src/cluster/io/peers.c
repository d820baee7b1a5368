/* Connections to the other cluster nodes.
 *
 * Most requests are proxied renewals. Each occupies a slot in `slots`, and the slot index is part of the request number
 * that the reply echoes. The handshake is sent together with the first requests, and replies are accepted only after
 * the peer has presented the right token.
 *
 * - If the connection is refused or breaks, all its requests fail immediately. It does not matter whether the peer
 *   processed them, because renewals are idempotent.
 * - If the oldest request times out and nothing was received since it was sent, the connection counts as broken.
 *   One that the peer's host has just accepted, and that carries only pings, is kept for HANDSHAKE_MS. Two busy nodes
 *   would otherwise start a TLS handshake every second, and finish none.
 * - After a failure, only pings may reconnect for RECONNECT_MS. Other requests fail at once instead of waiting.
 * - If one reply is late while others arrive, only that request fails. The slot's generation changes, so the late reply
 *   is ignored.
 * - If another process now uses the address, the tokens do not match. This is logged as a possible misconfiguration.
 * - The last SLOTS_RESERVED slots are for requests that fail unsent because the table is full. The node's own
 *   messages are fewer than that, and PEERS_PROXIED_MAX keeps clients from filling the table. */
#include "config.h" /* _GNU_SOURCE */

#include "cluster/io/peers.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/io/timer.h"
#include "base/list.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/xalloc.h"
#include "platform/net/dial.h"
#include "platform/net/listen.h"
#include "platform/net/sockopt.h"
#include "platform/net/tls.h"
#include "api/resp/peer_codec.h"

#define SLOT_BITS      16
#define SLOTS_RESERVED 8192
#define RECONNECT_MS   1000 /* Delay before reconnecting to a failed node. */
#define HANDSHAKE_MS   4000 /* A ping that arrives this late does not yet suggest a wrong clock. */
#define READ_MAX       65536
#define INPUT_MAX      (2 * READ_MAX)

struct peer_call {
    struct list link;  /* In peer->pending, peers->completed or peers->free. */
    struct peer *peer; /* The peer whose reply is awaited, or NULL if none is. */
    peer_done_fn *done;
    void *arg;
    uint64_t sent_ms, deadline_ms;
    char *text; /* Error message from the reply (owned), or NULL. */
    int code;
    uint32_t lease_ms;
    uint8_t generation; /* Incremented on each use of this slot. */
    bool is_ping;
};

enum peer_state { PEER_CLOSED, PEER_CONNECTING, PEER_OPEN };

struct peer {
    struct list link;
    struct peer_pool *peers;
    ev_io io;
    struct tls_conn *tls; /* NULL without encryption. */
    enum peer_state state;
    bool is_verified;         /* The peer has completed the handshake. */
    bool is_host_unreachable; /* The latest connection attempt was neither accepted nor refused. */
    bool is_turned_away;      /* It was accepted, but TLS failed or the server declined to serve it. */
    bool is_down_logged;      /* The peer has been logged as unreachable. */
    uint64_t reconnect_ms;    /* Earliest time to reconnect while in PEER_CLOSED. */
    uint64_t handshake_ms;    /* End of HANDSHAKE_MS, or 0 after a request that must not arrive late. */
    uint64_t received_ms;
    struct list pending; /* Requests awaiting a reply, oldest first. */
    struct buf in, out;
    size_t sent; /* Bytes of `out` already sent. */
    char token[PEER_TOKEN_MAX], address[LISTEN_TEXT_MAX];
    char node[];
};

struct peer_pool {
    struct peers base;
    struct peers_options options;
    struct list peers, free, completed;
    ev_timer timer;      /* Fires at the earliest request deadline. */
    ev_timer completion; /* Zero-delay timer that runs the callbacks of completed requests. */
    uint64_t timer_ms;   /* When `timer` fires, or 0 if it is stopped. */
    bool has_new_tls;    /* See peers_reloaded. */
    struct peers_counts counts;
    uint32_t n_slots, n_busy; /* Number of slots ever used, and currently in use. */
    struct peer_call slots[PEERS_REQUESTS_MAX];
};

static struct peer_pool *pool_of(struct peers *p)
{
    return CONTAINER_OF(p, struct peer_pool, base);
}

static uint64_t now_ms(const struct peer_pool *p)
{
    return p->options.time->mono_ms;
}

/* ── request slots ── */

/* Takes a request slot from the free list, or else one that was never used. Aborts if all slots are busy. */
static struct peer_call *alloc_slot(struct peer_pool *p)
{
    struct peer_call *q;

    must(p->n_busy < PEERS_REQUESTS_MAX);
    p->n_busy++;
    if (list_is_empty(&p->free)) {
        q = &p->slots[p->n_slots];
        p->n_slots++;
        list_init(&q->link);
        return q;
    }
    q = CONTAINER_OF(p->free.next, struct peer_call, link);
    list_remove(&q->link);
    return q;
}

/* Returns the request number, which has the index of the slot in its low SLOT_BITS and the generation of the slot above
 * them. */
static uint32_t number_of(const struct peer_pool *p, const struct peer_call *q)
{
    return (uint32_t)(q - p->slots) | (uint32_t)q->generation << SLOT_BITS;
}

/* Finds a request by number. Returns NULL if it has already completed or was sent to another peer. */
static struct peer_call *find_request(struct peer *peer, uint32_t number)
{
    struct peer_call *q = &peer->peers->slots[number & (PEERS_REQUESTS_MAX - 1)];

    if (q->peer != peer || number_of(peer->peers, q) != number)
        return NULL;
    return q;
}

/* Stores the result of a request and schedules its callback. `text` is an error message or NULL. */
static void complete(struct peer_pool *p, struct peer_call *q, int code, uint32_t lease_ms, const char *text)
{
    q->code = code;
    q->lease_ms = lease_ms;
    q->text = NULL;
    if (text != NULL)
        q->text = xstrdup(text);
    q->generation++; /* A late reply no longer matches this slot. */
    q->peer = NULL;
    if (code == ERR_UNAVAILABLE && !q->is_ping)
        p->counts.failed++;
    list_move(&p->completed, &q->link);
    if (!ev_is_active(&p->completion)) {
        ev_timer_set(&p->completion, 0., 0.);
        ev_timer_start(p->options.loop, &p->completion);
    }
}

/* Returns true for another process with this node's name, which is pinged at startup. It usually no longer runs. */
static bool has_own_name(const struct peer *peer)
{
    return strcmp(peer->node, peer->peers->options.node) == 0;
}

/* Completes a request that has no usable connection with ERR_UNAVAILABLE, or a ping with one of the more specific
 * errors of peer_done_fn. */
static void fail_request(struct peer_pool *p, struct peer_call *q, const struct peer *peer)
{
    if (q->is_ping && peer->is_host_unreachable)
        complete(p, q, ERR_IO, 0, NULL);
    else if (peer->is_turned_away && has_own_name(peer))
        complete(p, q, ERR_NOAUTH, 0, NULL);
    else
        complete(p, q, ERR_UNAVAILABLE, 0, NULL);
}

/* Frees the slots of completed requests and runs their callbacks. These may send new requests, so call this last in a
 * libev callback. */
static void run_callbacks(struct peer_pool *p)
{
    struct list batch;

    list_init(&batch);
    list_splice(&batch, &p->completed);
    LIST_WHILE_FIRST (struct peer_call, q, &batch, link) {
        struct peer_call result = *q; /* The callback may reuse the slot. */
        list_move(&p->free, &q->link);
        p->n_busy--;
        const char *text = result.text;
        if (text == NULL)
            text = "the node that owns the lease is unreachable";
        result.done(result.arg, result.code, result.lease_ms, text);
        free(result.text);
    }
}

static void on_completion(struct ev_loop *loop, ev_timer *timer, int events)
{
    run_callbacks(CONTAINER_OF(timer, struct peer_pool, completion));
}

/* ── connections ── */

/* Closes the connection, if there is one, and fails its requests. */
static void disconnect(struct peer *peer)
{
    if (peer->state == PEER_CLOSED)
        return;
    ev_io_stop(peer->peers->options.loop, &peer->io);
    tls_close(peer->tls);
    peer->tls = NULL;
    sockopt_reset_on_close(peer->io.fd, true); /* A REPORT that has failed must not be retransmitted later. */
    close(peer->io.fd);
    buf_fini(&peer->in);
    buf_fini(&peer->out);
    peer->sent = 0;
    if (peer->is_verified)
        peer->peers->counts.connected--;
    peer->is_verified = false;
    peer->state = PEER_CLOSED;
    LIST_WHILE_FIRST (struct peer_call, first, &peer->pending, link)
        fail_request(peer->peers, first, peer);
}

/* Returns true if the error means that the host has neither accepted nor refused the connection. */
static bool is_unreachable(int connect_error)
{
    return connect_error == ETIMEDOUT || connect_error == EHOSTUNREACH || connect_error == ENETUNREACH;
}

/* Disconnects a failed peer, delays reconnecting, and logs the first failure of an outage. The peer's requests fail,
 * which makes their callers take over the leases. */
static void fail_peer(struct peer *peer, const char *reason)
{
    bool is_expected = has_own_name(peer) && !peer->is_turned_away;
    if (!peer->is_down_logged && !is_expected)
        log_event(LOG_LEVEL_WARN, "node_unreachable", "node", peer->node, "address", peer->address, "reason", reason,
                  NULL);
    peer->is_down_logged = true;
    peer->reconnect_ms = now_ms(peer->peers) + RECONNECT_MS;
    disconnect(peer);
}

static void set_events(struct peer *peer, int events)
{
    if (events == (peer->io.events & (EV_READ | EV_WRITE)))
        return;
    ev_io_stop(peer->peers->options.loop, &peer->io);
    ev_io_set(&peer->io, peer->io.fd, events);
    ev_io_start(peer->peers->options.loop, &peer->io);
}

/* Sends as much buffered output as the socket accepts, and sets the events to wait for. On error, disconnects the peer
 * and fails its requests. */
static void send_output(struct peer *peer)
{
    while (peer->sent < peer->out.len) {
        struct err e;
        ssize_t n =
            transport_write(peer->io.fd, peer->tls, peer->out.data + peer->sent, peer->out.len - peer->sent, &e);
        if (n == 0) {
            bool waits_for_input = peer->tls != NULL && !tls_wants_write(peer->tls); /* peers_flush then retries. */
            set_events(peer, waits_for_input ? EV_READ : EV_READ | EV_WRITE);
            return;
        }
        if (n < 0) {
            peer->is_turned_away = peer->tls != NULL;
            fail_peer(peer, e.text);
            return;
        }
        peer->sent += (size_t)n;
    }
    buf_reset(&peer->out);
    peer->sent = 0;
    set_events(peer, EV_READ);
}

/* ── replies ──
 *
 * An error from any function in this section closes the connection. */

/* Returns true if `token` is the one that the peer must have for this node's name. */
static bool is_expected_token(const struct peer *peer, const char *token)
{
    const struct peers_options *o = &peer->peers->options;
    if (has_own_name(peer))
        return strcmp(token, peer->token) == 0;
    return o->verify_token(o->arg, token);
}

/* Verifies the peer's handshake reply, and marks the connection as authenticated. Returns 0 or ERR_NOAUTH. */
static int handle_handshake(struct peer *peer, const struct proxy_reply *reply, struct err *reason)
{
    struct peer_pool *p = peer->peers;

    peer->is_turned_away = reply->error.code == ERR_UNAVAILABLE; /* For example, the server requires TLS. */
    if (reply->error.code != 0)
        return err_set(reason, ERR_NOAUTH, "the peer rejected the handshake: %s", reply->error.text);
    if (!reply->is_token || !is_expected_token(peer, reply->text))
        return err_set(reason, ERR_NOAUTH, "the peer did not return this node's authentication token");
    peer->is_verified = true;
    p->counts.connected++;
    log_event(peer->is_down_logged ? LOG_LEVEL_INFO : LOG_LEVEL_DEBUG, "node_connected", "node", peer->node, "address",
              peer->address, NULL);
    peer->is_down_logged = false;
    peer->reconnect_ms = 0;
    return 0;
}

/* Handles the handshake reply, which comes first, or completes the request that a reply belongs to. A reply to no
 * pending request is ignored. Returns 0, or an error after which the caller must close the connection. */
static int handle_reply(struct peer *peer, const struct proxy_reply *reply, struct err *reason)
{
    struct peer_call *q;

    if (!peer->is_verified)
        return handle_handshake(peer, reply, reason);
    if (reply->is_token)
        return err_set(reason, ERR_FORMAT, "the peer sent a second handshake reply");
    q = find_request(peer, reply->number);
    if (q == NULL)
        return 0;
    if (reply->error.code != 0)
        complete(peer->peers, q, reply->error.code, 0, reply->error.text);
    else
        complete(peer->peers, q, 0, reply->lease_ms, NULL);
    return 0;
}

/* Handles the complete replies in the input buffer, and removes them from it. Returns 0, or an error after which the
 * caller must close the connection. */
static int parse_replies(struct peer *peer, struct err *reason)
{
    struct proxy_reply reply;
    size_t n_parsed = 0;

    for (;;) {
        int len = proxy_parse_reply((const char *)peer->in.data + n_parsed, peer->in.len - n_parsed, &reply);
        if (len == ERR_MORE)
            break;
        if (len < 0)
            return err_set(reason, len, "the peer sent a malformed reply");
        int rc = handle_reply(peer, &reply, reason);
        if (rc != 0)
            return rc;
        n_parsed += (size_t)len;
    }
    buf_consume(&peer->in, n_parsed);
    return 0;
}

/* Reads once from the socket and handles the complete replies. Returns 0, also if there was no data or the peer has
 * closed an idle connection, or an error after which the caller must close the connection. */
static int read_replies(struct peer *peer, struct err *reason)
{
    uint8_t *to = buf_reserve(&peer->in, READ_MAX);
    ssize_t n;
    if (to == NULL)
        return err_set(reason, ERR_SPACE, "the peer sent a reply that is too large");

    n = transport_read(peer->io.fd, peer->tls, to, READ_MAX, reason);
    if (n < 0)
        peer->is_turned_away = peer->tls != NULL;
    bool is_closed = n == ERR_MORE;
    if (is_closed) {
        if (!list_is_empty(&peer->pending))
            return err_set(reason, ERR_IO, "the peer closed the connection");
        disconnect(peer); /* Not a failure: the peer is stopping or restarting, and no request is pending. */
        return 0;
    }
    if (n <= 0)
        return (int)n;

    peer->in.len += (size_t)n;
    peer->received_ms = now_ms(peer->peers);
    return parse_replies(peer, reason);
}

/* Handles the outcome of the non-blocking connect: marks the connection as open, or closes it and fails its requests.
 * Also records whether the host was unreachable, that is, neither accepted nor refused it. */
static void finish_connecting(struct peer *peer)
{
    int error = 0;
    socklen_t len = sizeof(error);

    if (getsockopt(peer->io.fd, SOL_SOCKET, SO_ERROR, &error, &len) != 0)
        error = errno;
    peer->is_host_unreachable = is_unreachable(error);
    if (error != 0)
        fail_peer(peer, dial_strerror(error));
    else
        peer->state = PEER_OPEN;
}

/* Called when the socket is readable or writable. Completes the connect, sends and receives; each of these steps may
 * close the connection. Then runs the callbacks of completed requests. */
static void on_ready(struct ev_loop *loop, ev_io *io, int events)
{
    struct peer *peer = CONTAINER_OF(io, struct peer, io);
    struct err reason;

    if (peer->state == PEER_CONNECTING)
        finish_connecting(peer);
    if (peer->state == PEER_OPEN && (events & EV_WRITE) != 0)
        send_output(peer);
    if (peer->state == PEER_OPEN && (events & EV_READ) != 0) {
        if (read_replies(peer, &reason) != 0)
            fail_peer(peer, reason.text);
    }
    run_callbacks(peer->peers);
}

/* ── requests ── */

/* Starts to connect the socket, and prepares TLS if it is enabled. Returns 0 or ERR_IO. If the host is unreachable,
 * also sets peer->is_host_unreachable. */
static int start_connecting(struct peer *peer, int fd, const struct config_listen *at, struct err *e)
{
    struct tls *tls = peer->peers->options.tls(peer->peers->options.arg);
    struct listen_address address;
    char ip[INET6_ADDRSTRLEN];

    listen_address(at, &address);
    int rc = connect(fd, (const struct sockaddr *)&address.addr, address.len);
    if (rc != 0 && errno != EINPROGRESS) {
        peer->is_host_unreachable = is_unreachable(errno);
        return err_set(e, ERR_IO, "%s", dial_strerror(errno));
    }
    if (tls == NULL)
        return 0;
    inet_ntop(address.addr.ss_family, at->address, ip, sizeof(ip));
    if (tls_open(tls, fd, ip, &peer->tls) != 0)
        return err_set(e, ERR_IO, "%s", err_string(ERR_NOMEM));
    return 0;
}

/* Starts a non-blocking connect and queues the handshake. Returns 0, ERR_IO or ERR_BADARG (invalid address). */
static int connect_peer(struct peer *peer, struct err *e)
{
    struct config_listen at;
    int rc = config_listen_parse(peer->address, &at, e);
    if (rc != 0)
        return rc;
    if (at.is_unix)
        return err_set(e, ERR_BADARG, "the peer's address is a Unix socket; expected address:port");

    int fd = socket(at.is_v6 ? AF_INET6 : AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return err_set(e, ERR_IO, "%s", dial_strerror(errno));
    tune_connection(fd);
    rc = start_connecting(peer, fd, &at, e);
    if (rc != 0) {
        close(fd);
        return rc;
    }

    buf_init(&peer->in, INPUT_MAX);
    buf_init(&peer->out, PEERS_OUTPUT_MAX);
    proxy_write_node(&peer->out, peer->peers->options.node, peer->token);
    ev_io_set(&peer->io, fd, EV_WRITE);
    ev_io_start(peer->peers->options.loop, &peer->io);
    peer->state = PEER_CONNECTING;
    peer->handshake_ms = now_ms(peer->peers) + HANDSHAKE_MS;
    return 0;
}

/* Adds a disconnected peer to the pool. */
static struct peer *new_peer(struct peer_pool *p, const char *node)
{
    struct peer *peer = xcalloc(1, sizeof(*peer) + strlen(node) + 1);

    peer->peers = p;
    strcpy(peer->node, node);
    list_init(&peer->link);
    list_init(&peer->pending);
    list_push(&p->peers, &peer->link);
    ev_init(&peer->io, on_ready);
    return peer;
}

static void free_peer(struct peer *peer)
{
    disconnect(peer);
    list_remove(&peer->link);
    free(peer);
}

/* Finds or creates the peer for `node`. Also frees other disconnected peers whose reconnect delay has passed. */
static struct peer *find_peer(struct peer_pool *p, const char *node)
{
    struct peer *found = NULL;

    LIST_FOR_EACH_SAFE (struct peer, peer, &p->peers, link)
        if (strcmp(peer->node, node) == 0)
            found = peer;
        else if (peer->state == PEER_CLOSED && peer->reconnect_ms <= now_ms(p))
            free_peer(peer);
    if (found == NULL)
        return new_peer(p, node);
    return found;
}

/* Starts to connect to `to` if necessary, after closing a connection whose token or address is outdated.
 * Returns true if requests can be queued, or false if the peer is unreachable. Shortly after a failure, only pings may
 * try again. */
static bool ensure_connection(struct peer *peer, const struct peer_address *to, bool is_ping)
{
    struct peer_pool *p = peer->peers;
    struct err e;

    if (strlen(to->token) >= sizeof(peer->token) || strlen(to->address) >= sizeof(peer->address))
        return false;
    if (strcmp(peer->token, to->token) != 0 || strcmp(peer->address, to->address) != 0) {
        disconnect(peer); /* Any existing connection leads to the node's previous process. */
        strcpy(peer->token, to->token);
        strcpy(peer->address, to->address);
        peer->reconnect_ms = 0;
    }

    bool has_failed_recently = !peer->is_verified && peer->reconnect_ms > now_ms(p);
    if (has_failed_recently && !is_ping)
        return false;
    if (peer->state != PEER_CLOSED)
        return true;

    peer->is_host_unreachable = false;
    peer->is_turned_away = false;
    if (connect_peer(peer, &e) == 0)
        return true;
    fail_peer(peer, e.text);
    return false;
}

/* Implements peers_vtable.request: buffers the request for peers_flush, and connects if necessary. If the peer is
 * unreachable or there is no room, the request fails. `done` always runs later, from the event loop. */
static void send_request(struct peers *peers, const struct peer_address *to, const struct proxy_request *request,
                         uint32_t timeout_ms, peer_done_fn *done, void *arg)
{
    struct peer_pool *p = pool_of(peers);
    bool is_full = p->n_busy >= PEERS_REQUESTS_MAX - SLOTS_RESERVED;
    struct peer_call *q = alloc_slot(p);
    size_t mark;
    q->done = done;
    q->arg = arg;
    q->sent_ms = now_ms(p);
    q->deadline_ms = q->sent_ms + timeout_ms;
    q->is_ping = request->kind == PEER_PING;
    if (!q->is_ping)
        p->counts.requests++;
    if (is_full) {
        complete(p, q, ERR_UNAVAILABLE, 0, NULL);
        return;
    }

    struct peer *peer = find_peer(p, to->node);
    if (!ensure_connection(peer, to, q->is_ping)) {
        fail_request(p, q, peer);
        return;
    }
    mark = peer->out.len;
    proxy_write_request(&peer->out, number_of(p, q), request);
    if (peer->out.failed) { /* The buffer is full. Remove the partial request. */
        peer->out.len = mark;
        peer->out.failed = false;
        complete(p, q, ERR_UNAVAILABLE, 0, NULL);
        return;
    }

    if (!q->is_ping)
        peer->handshake_ms = 0;
    q->peer = peer;
    list_push(&peer->pending, &q->link);
}

/* ── timeouts ── */

/* Fails the requests that have timed out. If the peer has sent nothing since one of them, the connection counts as
 * broken: it is closed, and all its requests fail. */
static void expire_requests(struct peer *peer)
{
    LIST_WHILE_FIRST (struct peer_call, q, &peer->pending, link) {
        if (q->deadline_ms > now_ms(peer->peers))
            return;
        if (peer->state == PEER_OPEN && !peer->is_verified && now_ms(peer->peers) < peer->handshake_ms) {
            peer->reconnect_ms = peer->handshake_ms;
        } else if (peer->received_ms < q->sent_ms) {
            peer->is_host_unreachable = peer->state == PEER_CONNECTING;
            if (peer->state == PEER_CONNECTING)
                fail_peer(peer, "timeout while connecting to the peer");
            else
                fail_peer(peer, "timeout while waiting for the peer's reply");
            return;
        }
        complete(peer->peers, q, ERR_UNAVAILABLE, 0, NULL);
    }
}

/* Called at the earliest request deadline. Fails the requests that have timed out, and runs their callbacks. */
static void on_timer(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct peer_pool *p = CONTAINER_OF(timer, struct peer_pool, timer);

    p->timer_ms = 0;
    LIST_FOR_EACH (struct peer, peer, &p->peers, link)
        expire_requests(peer);
    run_callbacks(p);
}

/* Makes the timer fire at `deadline_ms`, unless it is already set for that time or an earlier one. */
static void arm_timer(struct peer_pool *p, uint64_t deadline_ms)
{
    uint64_t wait_ms = 0;

    if (p->timer_ms != 0 && p->timer_ms <= deadline_ms)
        return;
    if (deadline_ms > now_ms(p))
        wait_ms = deadline_ms - now_ms(p);
    timer_restart(p->options.loop, &p->timer, (double)wait_ms / 1e3);
    p->timer_ms = deadline_ms;
}

void peers_reloaded(struct peers *peers)
{
    pool_of(peers)->has_new_tls = true;
}

/* Closes the connections that lack TLS although it is enabled, or whose certificate is from a CA that was removed. */
static void disconnect_untrusted(struct peer_pool *p)
{
    const struct tls *tls = p->options.tls(p->options.arg);

    LIST_FOR_EACH (struct peer, peer, &p->peers, link)
        if (tls != NULL && !tls_trusts_node(tls, peer->tls))
            disconnect(peer);
}

void peers_flush(struct peers *peers)
{
    struct peer_pool *p = pool_of(peers);
    uint64_t next_ms = UINT64_MAX;

    if (p->has_new_tls)
        disconnect_untrusted(p);
    p->has_new_tls = false;
    LIST_FOR_EACH (struct peer, peer, &p->peers, link) {
        bool waits_for_socket = (peer->io.events & EV_WRITE) != 0;
        if (peer->state == PEER_OPEN && peer->out.len > 0 && !waits_for_socket)
            send_output(peer);
        if (!list_is_empty(&peer->pending)) {
            const struct peer_call *oldest = CONTAINER_OF(peer->pending.next, struct peer_call, link);
            next_ms = MIN(next_ms, oldest->deadline_ms);
        }
    }
    if (next_ms != UINT64_MAX)
        arm_timer(p, next_ms);
}

/* ── lifecycle ── */

struct peers *peers_new(const struct peers_options *o)
{
    static const struct peers_vtable vtable = {.request = send_request};
    struct peer_pool *p = xcalloc(1, sizeof(*p)); /* Large, but most of its pages are never touched. */

    p->base.vtable = &vtable;
    p->options = *o;
    list_init(&p->peers);
    list_init(&p->free);
    list_init(&p->completed);
    ev_init(&p->timer, on_timer);
    ev_init(&p->completion, on_completion);
    return &p->base;
}

void peers_free(struct peers *peers)
{
    if (peers == NULL)
        return;
    struct peer_pool *p = pool_of(peers);
    LIST_WHILE_FIRST (struct peer, first, &p->peers, link)
        free_peer(first);
    LIST_FOR_EACH (struct peer_call, request, &p->completed, link)
        free(request->text);
    ev_timer_stop(p->options.loop, &p->timer);
    ev_timer_stop(p->options.loop, &p->completion);
    free(p);
}

void peers_counts(struct peers *p, struct peers_counts *out)
{
    *out = pool_of(p)->counts;
}
