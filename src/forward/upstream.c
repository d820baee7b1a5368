/* Selects upstreams and their sockets. An upstream's health, its round-trip time and consecutive timeouts, is measured
 * on real queries. Queries go to the best upstream. The others occasionally receive a duplicate, which detects their
 * recovery without making a client wait.
 *
 * Timeouts rank an upstream last but never disable it, because the queried names may be at fault. An unreachable
 * upstream is skipped briefly, so that a flood of queries does not keep replacing sockets. */
#include "forward/upstream.h"

#define RECHECK_MS      10000 /* A healthy upstream receives a duplicate query after being idle this long. */
#define BACKOFF_MIN_MS  1000  /* Recheck interval after a timeout. Doubles per timeout, up to BACKOFF_MAX_MS. */
#define BACKOFF_MAX_MS  30000
#define TIMEOUT_COST_US 10000000 /* Ranking penalty for each consecutive timeout. */
#define ERROR_COST_US   50000
#define ERRORS_MAX      20
#define SKIP_MS         100 /* An unreachable upstream is skipped this long after SKIP_AFTER consecutive failures. */
#define SKIP_AFTER      4
#define RTO_INITIAL_MS  400 /* Retransmission timeout for an upstream that has never responded. */
#define RTO_MIN_MS      200 /* Allows time for the upstream to recurse. */
#define RTO_MAX_MS      1000

/* Limits on the queries and lifetime of a UDP socket, so that a guessed port is soon useless (RFC 5452 section 4.5). */
#define SOCKET_QUERIES_MAX 500
#define SOCKET_LIFETIME_MS 10000

static uint32_t load_rtt(const struct forward_upstream *p)
{
    return atomic_load_explicit(&p->rtt_us, memory_order_relaxed);
}

static uint32_t load_timeouts(const struct forward_upstream *p)
{
    return atomic_load_explicit(&p->timeouts, memory_order_relaxed);
}

static uint32_t load_errors(const struct forward_upstream *p)
{
    return atomic_load_explicit(&p->errors, memory_order_relaxed);
}

void forward_server_assign(struct forward *f, size_t slot, const struct forward_server *server)
{
    for (uint32_t sock = 0; sock < FORWARD_SOCKETS_MAX; sock++)
        if (f->sockets[sock].is_open && f->sockets[sock].server == slot)
            forward_socket_retire(f, sock);
    struct forward_upstream *p = &f->upstreams[slot];
    p->server = *server;
    atomic_store_explicit(&p->rtt_us, 0, memory_order_relaxed);
    atomic_store_explicit(&p->timeouts, 0, memory_order_relaxed);
    atomic_store_explicit(&p->errors, 0, memory_order_relaxed);
    p->deviation_us = p->tcp_timeouts = 0;
    p->tried_ms = p->sent_ms = p->observed_ms = p->unreachable_ms = p->probed_ms = p->silent_ms[0] = p->silent_ms[1] =
        0;
    for (size_t k = 0; k < FORWARD_UDP_SOCKETS; k++)
        p->sockets[k] = FORWARD_NO_SOCKET;
}

/* ── health ── */

static uint32_t timeouts_for(const struct forward_upstream *p, bool is_tcp)
{
    return load_timeouts(p) + (is_tcp ? p->tcp_timeouts : 0);
}

static uint64_t cost_of(const struct forward_upstream *p, bool is_tcp)
{
    uint64_t rtt_us = load_rtt(p);
    /* An unmeasured upstream ranks behind those known to be fast. */
    rtt_us = rtt_us != 0 ? rtt_us : RTO_INITIAL_MS * 1000;
    return rtt_us + (uint64_t)load_errors(p) * ERROR_COST_US + (uint64_t)timeouts_for(p, is_tcp) * TIMEOUT_COST_US;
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

bool forward_server_is_dead(const struct forward *f, uint8_t server, bool is_tcp, uint64_t now_ms)
{
    return forward_servers_are_down(f, UINT32_C(1) << server, is_tcp) &&
           now_ms - f->upstreams[server].silent_ms[is_tcp] >= f->o.timeout_ms / 4 * 3;
}

uint8_t forward_server_first(const struct forward *f, uint32_t servers, bool is_tcp)
{
    for (uint32_t rest = servers; rest != 0; rest &= rest - 1)
        if (!forward_servers_are_down(f, rest & -rest, is_tcp))
            return (uint8_t)__builtin_ctz(rest);
    return forward_server_best(f, servers, is_tcp);
}

uint64_t forward_servers_idle_ms(const struct forward *f, uint32_t servers, uint64_t now_ms)
{
    uint64_t min_ms = UINT64_MAX;
    for (; servers != 0; servers &= servers - 1) {
        uint64_t idle_ms = now_ms - f->upstreams[__builtin_ctz(servers)].tried_ms;
        min_ms = idle_ms < min_ms ? idle_ms : min_ms;
    }
    return min_ms;
}

static uint64_t recheck_interval_ms(const struct forward_upstream *p)
{
    uint32_t timeouts = load_timeouts(p);
    if (timeouts == 0)
        return RECHECK_MS;
    return timeouts <= 5 ? (uint64_t)BACKOFF_MIN_MS << (timeouts - 1) : BACKOFF_MAX_MS;
}

int forward_server_due(const struct forward *f, uint32_t servers, uint64_t now_ms)
{
    for (; servers != 0; servers &= servers - 1) {
        int i = __builtin_ctz(servers);
        const struct forward_upstream *p = &f->upstreams[i];
        if (p->tried_ms == 0 || now_ms - p->tried_ms >= recheck_interval_ms(p))
            return i;
    }
    return -1;
}

uint32_t forward_server_rto_ms(const struct forward *f, uint8_t server)
{
    const struct forward_upstream *p = &f->upstreams[server];
    uint32_t rtt_us = load_rtt(p), ms = (rtt_us + 4 * p->deviation_us) / 1000;
    if (rtt_us == 0)
        return RTO_INITIAL_MS;
    ms = ms > RTO_MIN_MS ? ms : RTO_MIN_MS;
    return ms < RTO_MAX_MS ? ms : RTO_MAX_MS;
}

bool forward_server_is_reachable(const struct forward *f, uint8_t server, uint64_t now_ms)
{
    const struct forward_upstream *p = &f->upstreams[server];
    return p->unreachable_ms == 0 || now_ms - p->unreachable_ms >= SKIP_MS || load_timeouts(p) < SKIP_AFTER;
}

/* Updates the smoothed round-trip time and its deviation as TCP does (RFC 6298 section 2). */
static void update_rtt(struct forward_upstream *p, uint64_t ms)
{
    uint32_t sample_us = (uint32_t)(ms < 60000 ? ms * 1000 : 60000000) + 1, rtt_us = load_rtt(p);
    if (rtt_us == 0) {
        p->deviation_us = sample_us / 2;
        rtt_us = sample_us;
    } else {
        uint32_t diff_us = sample_us > rtt_us ? sample_us - rtt_us : rtt_us - sample_us;
        p->deviation_us = p->deviation_us - p->deviation_us / 4 + diff_us / 4;
        rtt_us = rtt_us - rtt_us / 8 + sample_us / 8;
    }
    atomic_store_explicit(&p->rtt_us, rtt_us > 0 ? rtt_us : 1, memory_order_relaxed);
}

void forward_server_responded(struct forward *f, const struct forward_attempt *t, uint16_t error, uint64_t now_ms)
{
    struct forward_upstream *p = &f->upstreams[t->server];
    uint32_t errors = load_errors(p);
    atomic_store_explicit(&p->timeouts, 0, memory_order_relaxed);
    p->observed_ms = now_ms;
    atomic_store_explicit(&p->errors, error == 0 ? 0 : errors + (errors < ERRORS_MAX), memory_order_relaxed);
    atomic_store_explicit(&p->rcode, error, memory_order_relaxed);
    p->silent_ms[f->sockets[t->sock].is_tcp] = 0;
    if (f->sockets[t->sock].is_tcp)
        p->tcp_timeouts = 0;
    else
        update_rtt(p, now_ms - t->sent_ms);
}

void forward_server_timed_out(struct forward *f, uint8_t server, uint64_t sent_ms, uint64_t now_ms)
{
    struct forward_upstream *p = &f->upstreams[server];
    uint32_t timeouts = load_timeouts(p);
    if (sent_ms < p->observed_ms)
        return;
    p->observed_ms = now_ms;
    atomic_store_explicit(&p->timeouts, timeouts + (timeouts < UINT16_MAX), memory_order_relaxed);
}

void forward_server_queried(struct forward *f, uint8_t server, uint64_t now_ms)
{
    struct forward_upstream *p = &f->upstreams[server];
    if (p->sent_ms > p->observed_ms && now_ms - p->sent_ms >= forward_server_rto_ms(f, server))
        forward_server_timed_out(f, server, p->sent_ms, now_ms);
    p->tried_ms = now_ms;
}

void forward_server_late_response(struct forward *f, uint8_t server, uint64_t now_ms)
{
    struct forward_upstream *p = &f->upstreams[server];
    atomic_store_explicit(&p->timeouts, 0, memory_order_relaxed);
    p->observed_ms = now_ms;
    p->silent_ms[0] = 0;
    if (load_rtt(p) == 0)
        update_rtt(p, now_ms - p->sent_ms);
}

/* The elapsed time is a lower bound of the upstream's RTT. Raising the estimate means it must win a race to rank
 * first. */
void forward_server_lost_race(struct forward *f, const struct forward_attempt *t, uint64_t now_ms)
{
    struct forward_upstream *p = &f->upstreams[t->server];
    uint64_t min_us = (now_ms - t->sent_ms) * 1000 + 2;
    if (!f->sockets[t->sock].is_tcp && load_rtt(p) != 0 && load_rtt(p) < min_us)
        atomic_store_explicit(&p->rtt_us, (uint32_t)min_us, memory_order_relaxed);
}

/* ── sockets ── */

static uint16_t socket_open(struct forward *f, uint8_t server, bool is_tcp, uint64_t now_ms)
{
    uint16_t sock = is_tcp ? FORWARD_TCP_FROM : 0;
    while (sock < FORWARD_SOCKETS_MAX && f->sockets[sock].is_open)
        sock++;
    if (sock == FORWARD_SOCKETS_MAX || !f->callbacks.open(f->callbacks.arg, sock, &f->upstreams[server].server, is_tcp))
        return FORWARD_NO_SOCKET;
    struct forward_socket *p = &f->sockets[sock];
    *p = (struct forward_socket){
        .opened_ms = now_ms, .server = server, .is_open = true, .is_tcp = is_tcp, .is_active = !is_tcp};
    list_init(&p->attempts);
    return sock;
}

void forward_socket_deactivate(struct forward *f, uint32_t sock)
{
    struct forward_socket *p = &f->sockets[sock];
    struct forward_upstream *upstream = &f->upstreams[p->server];
    for (size_t i = 0; i < FORWARD_UDP_SOCKETS && p->is_active; i++)
        if (upstream->sockets[i] == sock)
            upstream->sockets[i] = FORWARD_NO_SOCKET;
    p->is_active = false;
}

void forward_socket_retire(struct forward *f, uint32_t sock)
{
    struct forward_socket *p = &f->sockets[sock];
    forward_socket_deactivate(f, sock);
    if (p->is_open && list_is_empty(&p->attempts)) {
        p->is_open = false;
        f->tcp_usage[p->bucket] -= p->is_tcp;
        f->callbacks.close(f->callbacks.arg, sock);
    }
}

uint16_t forward_socket_get(struct forward *f, uint8_t server, bool is_tcp, uint64_t now_ms)
{
    if (is_tcp)
        return socket_open(f, server, true, now_ms);
    uint16_t *slot = &f->upstreams[server].sockets[f->callbacks.random(f->callbacks.arg) % FORWARD_UDP_SOCKETS];
    if (*slot != FORWARD_NO_SOCKET) {
        const struct forward_socket *p = &f->sockets[*slot];
        if (p->sent < SOCKET_QUERIES_MAX && now_ms - p->opened_ms < SOCKET_LIFETIME_MS)
            return *slot;
        forward_socket_retire(f, *slot);
    }
    *slot = socket_open(f, server, false, now_ms);
    return *slot;
}
