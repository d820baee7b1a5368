/* Selects the upstream DNS server and the socket for each forwarded query. An upstream's health, its round-trip time
 * and consecutive timeouts, is measured on real queries. Queries go to the best upstream. The others occasionally
 * receive a duplicate, which detects their recovery without making a client wait.
 *
 * Timeouts rank an upstream last but never disable it, because the queried names may be at fault. Only a flood of
 * queries skips an unreachable upstream, because each attempt would replace a socket.
 *
 * There are no synthetic health checks, because a query for the root can succeed on a server that refuses everything
 * else. A socket for every query would halve the throughput, so queries share some under load, while the others are
 * replaced and keep the ports changing. */
#include "nameserver/forward/upstream.h"

#include "base/bucket.h"
#include "base/minmax.h"

#define BACKOFF_MIN_MS  1000 /* Recheck interval after a timeout. Doubles per timeout, up to BACKOFF_MAX_MS. */
#define BACKOFF_MAX_MS  30000
#define BACKOFF_STEPS   5        /* Timeouts after which the next doubling would exceed BACKOFF_MAX_MS. */
#define TIMEOUT_COST_US 10000000 /* Ranking penalty for each consecutive timeout. */
#define ERROR_COST_US   50000    /* Ranking penalty for each consecutive error, up to ERRORS_MAX. */
#define ERRORS_MAX      20
#define SKIP_MS         50 /* An upstream is skipped if it has more than one network error in this time, */
#define SKIP_AFTER      40 /* after this many at once. */
#define SILENT_MS       3000
#define RTO_INITIAL_MS  400 /* Retransmission timeout for an upstream that has never responded. */
#define RTO_MIN_MS      200 /* Allows time for the upstream to recurse. */
#define RTO_MAX_MS      1000
#define RTT_MAX_MS      60000 /* Longer round trips count as this, so that the estimates fit in 32 bits. */

/* A new socket doubles the cost of a query. A worker earns one per millisecond, and can save up this many. */
#define SOCKET_BURST 1000

static uint32_t load_rtt(const struct forward_upstream *upstream)
{
    return atomic_load_explicit(&upstream->rtt_us, memory_order_relaxed);
}

static uint32_t load_timeouts(const struct forward_upstream *upstream)
{
    return atomic_load_explicit(&upstream->timeouts, memory_order_relaxed);
}

static uint32_t load_errors(const struct forward_upstream *upstream)
{
    return atomic_load_explicit(&upstream->errors, memory_order_relaxed);
}

void forward_server_assign(struct forward *f, size_t slot, const struct forward_server *server)
{
    for (uint32_t sock = 0; sock < FORWARD_SOCKETS_MAX; sock++)
        if (f->sockets[sock].is_open && f->sockets[sock].server == slot)
            forward_socket_retire(f, sock);
    struct forward_upstream *upstream = &f->upstreams[slot];
    upstream->server = *server;
    atomic_fetch_and_explicit(&f->stale_servers, ~forward_server_bit(slot), memory_order_relaxed);
    atomic_store_explicit(&upstream->rtt_us, 0, memory_order_relaxed);
    atomic_store_explicit(&upstream->timeouts, 0, memory_order_relaxed);
    atomic_store_explicit(&upstream->errors, 0, memory_order_relaxed);
    upstream->deviation_us = upstream->tcp_timeouts = 0;
    upstream->tried_ms = upstream->sent_ms = upstream->observed_ms = 0;
    upstream->unreachable_ms = upstream->probed_ms = upstream->waiting_since_ms = 0;
    for (size_t k = 0; k < FORWARD_UDP_SOCKETS; k++)
        upstream->sockets[k] = FORWARD_NO_SOCKET;
}

/* ── health ── */

/* Returns the upstream's consecutive timeouts for a transport. Timeouts over UDP count against both transports, and
 * those over TCP only against TCP. */
static uint32_t timeouts_for(const struct forward_upstream *upstream, bool is_tcp)
{
    if (is_tcp)
        return load_timeouts(upstream) + upstream->tcp_timeouts;
    return load_timeouts(upstream);
}

/* Returns the rank of an upstream, in microseconds: its round-trip time plus penalties. Lower is better. */
static uint64_t cost_of(const struct forward_upstream *upstream, bool is_tcp)
{
    uint64_t rtt_us = load_rtt(upstream);
    if (rtt_us == 0) /* An unmeasured upstream ranks behind those known to be fast. */
        rtt_us = RTO_INITIAL_MS * 1000;
    return rtt_us + (uint64_t)load_errors(upstream) * ERROR_COST_US +
           (uint64_t)timeouts_for(upstream, is_tcp) * TIMEOUT_COST_US;
}

uint8_t forward_server_best(const struct forward *f, uint32_t servers, bool is_tcp)
{
    uint8_t best = (uint8_t)__builtin_ctz(servers);
    for (uint32_t rest = servers & (servers - 1); rest != 0; rest &= rest - 1) {
        uint8_t i = (uint8_t)__builtin_ctz(rest);
        if (cost_of(&f->upstreams[i], is_tcp) < cost_of(&f->upstreams[best], is_tcp))
            best = i;
    }
    return best;
}

bool forward_server_has_timed_out(const struct forward *f, uint8_t server, bool is_tcp)
{
    return timeouts_for(&f->upstreams[server], is_tcp) > 0;
}

/* A single timeout may be packet loss, so at least two are required in total. */
bool forward_servers_are_down(const struct forward *f, uint32_t servers, bool is_tcp)
{
    uint32_t sum = 0;
    for (; servers != 0; servers &= servers - 1) {
        uint32_t timeouts = timeouts_for(&f->upstreams[__builtin_ctz(servers)], is_tcp);
        if (timeouts == 0)
            return false;
        sum += timeouts;
    }
    return sum > 1;
}

bool forward_servers_are_silent(const struct forward *f, uint32_t servers, uint64_t now_ms)
{
    if (!forward_servers_are_down(f, servers, false))
        return false;
    for (; servers != 0; servers &= servers - 1)
        if (now_ms - f->upstreams[__builtin_ctz(servers)].waiting_since_ms < SILENT_MS)
            return false;
    return true;
}

uint64_t forward_server_silent_at_ms(const struct forward *f, uint8_t server)
{
    uint64_t since_ms = f->upstreams[server].waiting_since_ms;
    return since_ms == 0 ? UINT64_MAX : since_ms + forward_patience_ms(f);
}

uint64_t forward_servers_idle_ms(const struct forward *f, uint32_t servers, uint64_t now_ms)
{
    uint64_t min_ms = UINT64_MAX;
    for (; servers != 0; servers &= servers - 1) {
        uint64_t idle_ms = now_ms - f->upstreams[__builtin_ctz(servers)].tried_ms;
        min_ms = MIN(min_ms, idle_ms);
    }
    return min_ms;
}

/* Returns how long the upstream may go without a query before its health is checked again. After a timeout the interval
 * is short, and it doubles with each further one. */
static uint64_t recheck_interval_ms(const struct forward_upstream *upstream)
{
    uint32_t timeouts = load_timeouts(upstream);
    if (timeouts == 0)
        return FORWARD_RECHECK_MS;
    if (timeouts > BACKOFF_STEPS)
        return BACKOFF_MAX_MS;
    return (uint64_t)BACKOFF_MIN_MS << (timeouts - 1);
}

int forward_server_to_recheck(const struct forward *f, uint32_t servers, uint64_t now_ms)
{
    for (; servers != 0; servers &= servers - 1) {
        int i = __builtin_ctz(servers);
        const struct forward_upstream *upstream = &f->upstreams[i];
        if (upstream->tried_ms == 0 || now_ms - upstream->tried_ms >= recheck_interval_ms(upstream))
            return i;
    }
    return -1;
}

uint32_t forward_server_rto_ms(const struct forward *f, uint8_t server)
{
    const struct forward_upstream *upstream = &f->upstreams[server];
    uint32_t rtt_us = load_rtt(upstream);
    if (rtt_us == 0)
        return RTO_INITIAL_MS;
    uint32_t rto_ms = (rtt_us + 4 * upstream->deviation_us) / 1000; /* RFC 6298 section 2 */
    rto_ms = MAX(rto_ms, RTO_MIN_MS);
    return MIN(rto_ms, RTO_MAX_MS);
}

/* The retransmission timeout of a distant upstream on a steady path is hardly more than its round-trip time. After a
 * timeout, that estimate is only the time for which the upstream was awaited in vain. */
uint32_t forward_server_last_wait_ms(const struct forward *f, uint8_t server)
{
    uint32_t rto_ms = forward_server_rto_ms(f, server);
    if (load_timeouts(&f->upstreams[server]) > 0)
        return rto_ms;
    return MAX(rto_ms, 2 * load_rtt(&f->upstreams[server]) / 1000);
}

bool forward_server_is_reachable(const struct forward *f, uint8_t server, uint64_t now_ms)
{
    return bucket_has_room(f->upstreams[server].unreachable_ms, SKIP_MS, SKIP_AFTER, now_ms);
}

void forward_server_unreachable(struct forward *f, uint8_t server, uint64_t now_ms)
{
    (void)bucket_admit(&f->upstreams[server].unreachable_ms, SKIP_MS, SKIP_AFTER, now_ms);
    forward_server_timed_out(f, server, now_ms, now_ms);
}

/* Updates the smoothed round-trip time and its deviation as TCP does (RFC 6298 section 2). */
static void update_rtt(struct forward_upstream *upstream, uint64_t ms)
{
    uint32_t sample_us = (uint32_t)MIN(ms, RTT_MAX_MS) * 1000 + 1; /* Never 0, which means unmeasured. */
    uint32_t rtt_us = load_rtt(upstream);
    if (rtt_us == 0) {
        upstream->deviation_us = sample_us / 2;
        rtt_us = sample_us;
    } else {
        uint32_t diff_us = MAX(sample_us, rtt_us) - MIN(sample_us, rtt_us);
        upstream->deviation_us = upstream->deviation_us - upstream->deviation_us / 4 + diff_us / 4;
        rtt_us = rtt_us - rtt_us / 8 + sample_us / 8;
    }
    atomic_store_explicit(&upstream->rtt_us, rtt_us, memory_order_relaxed);
}

void forward_server_responded(struct forward *f, const struct forward_attempt *attempt, uint16_t error, uint64_t now_ms)
{
    struct forward_upstream *upstream = &f->upstreams[attempt->server];
    bool is_tcp = f->sockets[attempt->sock].is_tcp;
    uint32_t errors = 0;
    if (error != 0)
        errors = load_errors(upstream) + 1;
    atomic_store_explicit(&upstream->errors, MIN(errors, ERRORS_MAX), memory_order_relaxed);
    atomic_store_explicit(&upstream->rcode, error, memory_order_relaxed);
    atomic_store_explicit(&upstream->timeouts, 0, memory_order_relaxed);
    upstream->observed_ms = now_ms;
    upstream->waiting_since_ms = 0;
    if (is_tcp)
        upstream->tcp_timeouts = 0;
    else
        update_rtt(upstream, now_ms - attempt->sent_ms);
}

void forward_server_timed_out(struct forward *f, uint8_t server, uint64_t sent_ms, uint64_t now_ms)
{
    struct forward_upstream *upstream = &f->upstreams[server];
    uint32_t timeouts = load_timeouts(upstream);
    if (sent_ms < upstream->observed_ms)
        return;
    upstream->observed_ms = now_ms;
    atomic_store_explicit(&upstream->timeouts, MIN(timeouts + 1, UINT16_MAX), memory_order_relaxed);
}

void forward_server_queried(struct forward *f, uint8_t server, uint64_t now_ms)
{
    struct forward_upstream *upstream = &f->upstreams[server];
    bool is_unanswered = upstream->sent_ms > upstream->observed_ms;
    if (is_unanswered && now_ms - upstream->sent_ms >= forward_server_rto_ms(f, server))
        forward_server_timed_out(f, server, upstream->sent_ms, now_ms);
    upstream->tried_ms = now_ms;
}

void forward_server_late_response(struct forward *f, uint8_t server, uint64_t now_ms)
{
    struct forward_upstream *upstream = &f->upstreams[server];
    atomic_store_explicit(&upstream->timeouts, 0, memory_order_relaxed);
    upstream->observed_ms = now_ms;
    upstream->waiting_since_ms = 0;
    if (load_rtt(upstream) == 0)
        update_rtt(upstream, now_ms - upstream->sent_ms);
}

/* The time waited is a lower bound of the round-trip time. Without this update, a slow upstream would keep its rank. */
void forward_server_lost_race(struct forward *f, const struct forward_attempt *attempt, uint64_t now_ms)
{
    struct forward_upstream *upstream = &f->upstreams[attempt->server];
    if (f->sockets[attempt->sock].is_tcp || load_rtt(upstream) == 0)
        return;
    uint64_t min_us =
        (now_ms - attempt->sent_ms) * 1000 + 2; /* Just above the winner's sample, if both were sent at once. */
    if (load_rtt(upstream) < min_us)
        atomic_store_explicit(&upstream->rtt_us, (uint32_t)min_us, memory_order_relaxed);
}

/* ── sockets ── */

/* Opens a socket in the first free slot. Returns the slot, or FORWARD_NO_SOCKET. A TCP socket carries one query, so it
 * is never active. */
static uint16_t socket_open(struct forward *f, uint8_t server, bool is_tcp, uint64_t now_ms)
{
    uint16_t sock = is_tcp ? FORWARD_TCP_FROM : 0;
    while (sock < FORWARD_SOCKETS_MAX && f->sockets[sock].is_open)
        sock++;
    if (sock == FORWARD_SOCKETS_MAX)
        return FORWARD_NO_SOCKET;
    if (!f->callbacks.open(f->callbacks.arg, sock, &f->upstreams[server].server, is_tcp))
        return FORWARD_NO_SOCKET;
    struct forward_socket *socket = &f->sockets[sock];
    *socket = (struct forward_socket){
        .opened_ms = now_ms, .server = server, .is_open = true, .is_tcp = is_tcp, .is_active = !is_tcp};
    list_init(&socket->attempts);
    return sock;
}

void forward_socket_deactivate(struct forward *f, uint32_t sock)
{
    struct forward_socket *socket = &f->sockets[sock];
    if (!socket->is_active)
        return;
    struct forward_upstream *upstream = &f->upstreams[socket->server];
    for (size_t i = 0; i < FORWARD_UDP_SOCKETS; i++)
        if (upstream->sockets[i] == sock)
            upstream->sockets[i] = FORWARD_NO_SOCKET;
    socket->is_active = false;
    f->n_inactive_udp++;
}

void forward_socket_retire(struct forward *f, uint32_t sock)
{
    struct forward_socket *socket = &f->sockets[sock];
    forward_socket_deactivate(f, sock);
    if (socket->is_open && list_is_empty(&socket->attempts)) {
        socket->is_open = false;
        if (socket->is_tcp)
            f->tcp_usage[socket->bucket]--;
        else
            f->n_inactive_udp--;
        f->callbacks.close(f->callbacks.arg, sock);
    }
}

/* Returns true if the next query must use this active socket, because replacing it would keep too many open, or exceed
 * the rate of new ones. A silent upstream keeps its sockets long enough for a late response, which ends the silence. */
static bool must_share(const struct forward *f, uint16_t sock, uint64_t now_ms)
{
    const struct forward_socket *socket = &f->sockets[sock];
    bool is_silent = now_ms >= forward_server_silent_at_ms(f, socket->server);
    if (is_silent && now_ms < socket->opened_ms + forward_patience_ms(f))
        return true;
    if (list_is_empty(&socket->attempts))
        return false;
    return f->n_inactive_udp >= f->options.udp_sockets || f->sockets_earned_ms >= now_ms + SOCKET_BURST;
}

/* Charges a new UDP socket to their rate. One that could not be avoided leaves no debt beyond the burst. */
static void charge_socket(struct forward *f, uint64_t now_ms)
{
    uint64_t earned_ms = MAX(f->sockets_earned_ms, now_ms) + 1;
    f->sockets_earned_ms = MIN(earned_ms, now_ms + SOCKET_BURST);
}

/* Only the active sockets are shared. The others therefore drain, and each one that closes allows a new port. */
uint16_t forward_socket_get(struct forward *f, uint8_t server, bool is_tcp, uint64_t now_ms)
{
    if (is_tcp)
        return socket_open(f, server, true, now_ms);
    uint16_t *slot = &f->upstreams[server].sockets[forward_random(f) % FORWARD_UDP_SOCKETS];
    uint16_t old = *slot;
    if (old != FORWARD_NO_SOCKET && must_share(f, old, now_ms))
        return old;
    uint16_t sock = socket_open(f, server, false, now_ms);
    if (sock == FORWARD_NO_SOCKET) /* The process may be out of descriptors. */
        return old;
    charge_socket(f, now_ms);
    if (old != FORWARD_NO_SOCKET)
        forward_socket_retire(f, old);
    *slot = sock;
    return sock;
}
