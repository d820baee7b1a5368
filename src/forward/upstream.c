/* Selects upstreams and their sockets. An upstream's health, its round-trip time and consecutive timeouts, is measured
 * on real queries. Queries go to the best upstream. The others occasionally receive a duplicate, which detects their
 * recovery without making a client wait.
 *
 * Timeouts rank an upstream last but never disable it, because the queried names may be at fault. An unreachable
 * upstream is skipped briefly, so that a flood of queries does not keep replacing sockets. */
#include "forward/private.h"

#define REST_MS         10000 /* A healthy upstream receives a duplicate query after being idle this long. */
#define SILENT_REST_MS  1000  /* Recheck interval after a timeout. Doubles per timeout, up to BACKOFF_MAX_MS. */
#define REST_MAX_MS     30000
#define SILENT_COST_US  10000000 /* Ranking penalty for each consecutive timeout. */
#define ERROR_COST_US   50000
#define ERRORS_MAX      20
#define LOST_MS         100 /* An unreachable upstream is skipped this long after SKIP_AFTER consecutive failures. */
#define LOST_MIN        4
#define PATIENCE_MS     400 /* Retransmission timeout for an upstream that has never responded. */
#define PATIENCE_MIN_MS 200 /* Allows time for the upstream to recurse. */
#define PATIENCE_MAX_MS 1000

/* Limits on the queries and lifetime of a UDP socket, so that a guessed port is soon useless (RFC 5452 section 4.5). */
#define PATH_SENDS 500
#define PATH_MS    10000

static uint32_t peer_rtt(const struct forward_peer *p)
{
    return atomic_load_explicit(&p->rtt_us, memory_order_relaxed);
}

static uint32_t peer_silent(const struct forward_peer *p)
{
    return atomic_load_explicit(&p->silent, memory_order_relaxed);
}

static uint32_t peer_errors(const struct forward_peer *p)
{
    return atomic_load_explicit(&p->errors, memory_order_relaxed);
}

/* ── health ── */

static uint32_t silent_over(const struct forward_peer *p, bool is_tcp)
{
    return peer_silent(p) + (is_tcp ? p->silent_tcp : 0);
}

static uint64_t cost_of(const struct forward_peer *p, bool is_tcp)
{
    uint64_t rtt_us = peer_rtt(p);
    /* An unmeasured upstream ranks behind those known to be fast. */
    rtt_us = rtt_us != 0 ? rtt_us : PATIENCE_MS * 1000;
    return rtt_us + (uint64_t)peer_errors(p) * ERROR_COST_US + (uint64_t)silent_over(p, is_tcp) * SILENT_COST_US;
}

uint8_t forward_server_best(const struct forward *f, uint32_t servers, bool is_tcp)
{
    uint8_t best = (uint8_t)__builtin_ctz(servers);
    for (uint32_t rest = servers & (servers - 1); rest != 0; rest &= rest - 1) {
        uint8_t i = (uint8_t)__builtin_ctz(rest);
        if (cost_of(&f->peers[i], is_tcp) < cost_of(&f->peers[best], is_tcp))
            best = i;
    }
    return best;
}

/* A single timeout may be packet loss, so at least two are required in total. */
bool forward_servers_are_silent(const struct forward *f, uint32_t servers, bool is_tcp)
{
    uint32_t sum = 0;
    for (; servers != 0; servers &= servers - 1) {
        uint32_t silent = silent_over(&f->peers[__builtin_ctz(servers)], is_tcp);
        if (silent == 0)
            return false;
        sum += silent;
    }
    return sum > 1;
}

uint64_t forward_servers_rest_ms(const struct forward *f, uint32_t servers, uint64_t now_ms)
{
    uint64_t least_ms = UINT64_MAX;
    for (; servers != 0; servers &= servers - 1) {
        uint64_t rest_ms = now_ms - f->peers[__builtin_ctz(servers)].asked_ms;
        least_ms = rest_ms < least_ms ? rest_ms : least_ms;
    }
    return least_ms;
}

static uint64_t rest_of(const struct forward_peer *p)
{
    uint32_t silent = peer_silent(p);
    if (silent == 0)
        return REST_MS;
    return silent <= 5 ? (uint64_t)SILENT_REST_MS << (silent - 1) : REST_MAX_MS;
}

int forward_server_due(const struct forward *f, uint32_t servers, uint64_t now_ms)
{
    for (; servers != 0; servers &= servers - 1) {
        int i = __builtin_ctz(servers);
        const struct forward_peer *p = &f->peers[i];
        if (p->asked_ms == 0 || now_ms - p->asked_ms >= rest_of(p))
            return i;
    }
    return -1;
}

uint32_t forward_server_patience_ms(const struct forward *f, uint8_t server)
{
    const struct forward_peer *p = &f->peers[server];
    uint32_t rtt_us = peer_rtt(p), ms = (rtt_us + 4 * p->deviation_us) / 1000;
    if (rtt_us == 0)
        return PATIENCE_MS;
    ms = ms > PATIENCE_MIN_MS ? ms : PATIENCE_MIN_MS;
    return ms < PATIENCE_MAX_MS ? ms : PATIENCE_MAX_MS;
}

bool forward_server_is_there(const struct forward *f, uint8_t server, uint64_t now_ms)
{
    const struct forward_peer *p = &f->peers[server];
    return p->lost_ms == 0 || now_ms - p->lost_ms >= LOST_MS || peer_silent(p) < LOST_MIN;
}

/* Updates the smoothed round-trip time and its deviation as TCP does (RFC 6298 section 2). */
static void learn(struct forward_peer *p, uint64_t ms)
{
    uint32_t now_us = (uint32_t)(ms < 60000 ? ms * 1000 : 60000000) + 1, rtt_us = peer_rtt(p);
    if (rtt_us == 0) {
        p->deviation_us = now_us / 2;
        rtt_us = now_us;
    } else {
        uint32_t off = now_us > rtt_us ? now_us - rtt_us : rtt_us - now_us;
        p->deviation_us = p->deviation_us - p->deviation_us / 4 + off / 4;
        rtt_us = rtt_us - rtt_us / 8 + now_us / 8;
    }
    atomic_store_explicit(&p->rtt_us, rtt_us > 0 ? rtt_us : 1, memory_order_relaxed);
}

void forward_server_answered(struct forward *f, const struct forward_try *t, uint16_t error, uint64_t now_ms)
{
    struct forward_peer *p = &f->peers[t->server];
    uint32_t errors = peer_errors(p);
    atomic_store_explicit(&p->silent, 0, memory_order_relaxed);
    p->known_ms = now_ms;
    atomic_store_explicit(&p->errors, error == 0 ? 0 : errors + (errors < ERRORS_MAX), memory_order_relaxed);
    atomic_store_explicit(&p->rcode, error, memory_order_relaxed);
    if (f->paths[t->path].is_tcp)
        p->silent_tcp = 0;
    else
        learn(p, now_ms - t->sent_ms);
}

void forward_server_silent(struct forward *f, uint8_t server, uint64_t sent_ms, uint64_t now_ms)
{
    struct forward_peer *p = &f->peers[server];
    uint32_t silent = peer_silent(p);
    if (sent_ms < p->known_ms)
        return;
    p->known_ms = now_ms;
    atomic_store_explicit(&p->silent, silent + (silent < UINT16_MAX), memory_order_relaxed);
}

void forward_server_asked(struct forward *f, uint8_t server, uint64_t now_ms)
{
    struct forward_peer *p = &f->peers[server];
    if (p->sent_ms > p->known_ms && now_ms - p->sent_ms >= forward_server_patience_ms(f, server))
        forward_server_silent(f, server, p->sent_ms, now_ms);
    p->asked_ms = now_ms;
}

void forward_server_heard(struct forward *f, uint8_t server, uint64_t now_ms)
{
    struct forward_peer *p = &f->peers[server];
    atomic_store_explicit(&p->silent, 0, memory_order_relaxed);
    p->known_ms = now_ms;
    if (peer_rtt(p) == 0)
        learn(p, now_ms - p->sent_ms);
}

/* The elapsed time is a lower bound of the upstream's RTT. Raising the estimate means it must win a race to rank
 * first. */
void forward_server_beaten(struct forward *f, const struct forward_try *t, uint64_t now_ms)
{
    struct forward_peer *p = &f->peers[t->server];
    uint64_t least_us = (now_ms - t->sent_ms) * 1000 + 2;
    if (!f->paths[t->path].is_tcp && peer_rtt(p) != 0 && peer_rtt(p) < least_us)
        atomic_store_explicit(&p->rtt_us, (uint32_t)least_us, memory_order_relaxed);
}

/* ── sockets ── */

static uint16_t path_open(struct forward *f, uint8_t server, bool is_tcp, uint64_t now_ms)
{
    uint16_t path = is_tcp ? FORWARD_TCP_FROM : 0;
    while (path < FORWARD_PATHS_MAX && f->paths[path].is_open)
        path++;
    if (path == FORWARD_PATHS_MAX || !f->hooks.open(f->hooks.arg, path, &f->o.table.servers[server], is_tcp))
        return FORWARD_NO_PATH;
    struct forward_path *p = &f->paths[path];
    *p = (struct forward_path){
        .opened_ms = now_ms, .server = server, .is_open = true, .is_tcp = is_tcp, .is_current = !is_tcp};
    list_init(&p->tries);
    return path;
}

void forward_path_leave(struct forward *f, uint32_t path)
{
    struct forward_path *p = &f->paths[path];
    struct forward_peer *peer = &f->peers[p->server];
    for (size_t i = 0; i < FORWARD_PATHS && p->is_current; i++)
        if (peer->paths[i] == path)
            peer->paths[i] = FORWARD_NO_PATH;
    p->is_current = false;
}

void forward_path_retire(struct forward *f, uint32_t path)
{
    struct forward_path *p = &f->paths[path];
    forward_path_leave(f, path);
    if (p->is_open && list_is_empty(&p->tries)) {
        p->is_open = false;
        f->tcp_shares[p->share] -= p->is_tcp;
        f->hooks.close(f->hooks.arg, path);
    }
}

uint16_t forward_path_take(struct forward *f, uint8_t server, bool is_tcp, uint64_t now_ms)
{
    if (is_tcp)
        return path_open(f, server, true, now_ms);
    uint16_t *place = &f->peers[server].paths[f->hooks.draw(f->hooks.arg) % FORWARD_PATHS];
    if (*place != FORWARD_NO_PATH) {
        const struct forward_path *p = &f->paths[*place];
        if (p->sent < PATH_SENDS && now_ms - p->opened_ms < PATH_MS)
            return *place;
        forward_path_retire(f, *place);
    }
    *place = path_open(f, server, false, now_ms);
    return *place;
}
