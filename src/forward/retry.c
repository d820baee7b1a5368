/* Sends and retries upstream queries, and matches their responses.
 *
 * A query goes to the best upstream, and after that upstream's retransmission timeout to the next. Each round over the
 * upstreams doubles the timeout, until `tries` attempts are used or the deadline passes. SERVFAIL, REFUSED, FORMERR and
 * NOTIMP cause an immediate retry on the next upstream, if any; the last response is relayed.
 *
 * To spoof a response, an attacker must guess the random ID and source port (upstream.c). A socket is closed when it
 * receives too many unmatched packets that are neither late responses nor duplicates. Its queries are retried over TCP,
 * or on another port if TCP is refused. A flood thus gets about UNMATCHED_MAX guesses instead of 65536. */
#include "forward/retry.h"

#include <stdlib.h>

#include "base/hash.h"
#include "dns/wire.h"
#include "forward/chase.h"
#include "forward/delegation.h"
#include "forward/inflight.h"
#include "forward/loop.h"
#include "forward/upstream.h"

#define UNMATCHED_MAX 16
#define BUSY_MS       50   /* Retry delay while no TCP socket is free. */
#define ORDERED_MS    1000 /* How long a preferred upstream may take before the next one is queried. */
#define SPARE_MS      5000 /* How long the response of a later upstream is cached. It may not know internal names. */
#define ID_ATTEMPTS   16   /* Attempts to pick an unused query ID. At most a few thousand of 65536 are in use. */

static uint64_t attempt_hash(const struct forward *f, uint32_t sock, uint16_t id)
{
    return hash_mix(f->key ^ ((uint64_t)sock << 16 | id), HASH_C1);
}

static struct forward_attempt *attempt_find(const struct forward *f, uint32_t sock, uint16_t id)
{
    for (struct map_node *n = map_first(&f->attempts, attempt_hash(f, sock, id)); n != NULL; n = map_next(n)) {
        struct forward_attempt *t = CONTAINER_OF(n, struct forward_attempt, node);
        if (t->sock == sock && t->id == id)
            return t;
    }
    return NULL;
}

static void attempt_remove(struct forward *f, struct forward_attempt *t)
{
    t->is_open = false;
    map_remove(&f->attempts, &t->node);
    list_remove(&t->link);
}

static void attempt_close(struct forward *f, struct forward_attempt *t, bool is_answered)
{
    struct forward_socket *p = &f->sockets[t->sock];
    attempt_remove(f, t);
    p->n_late += !is_answered;
    if (is_answered)
        p->recent_ids[p->n_answered++ % FORWARD_RECENT_IDS] = t->id;
    if (!p->is_active && list_is_empty(&p->attempts))
        forward_socket_retire(f, t->sock);
}

void forward_attempts_close(struct forward *f, struct forward_inflight *fl)
{
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++)
        if (fl->attempts[i].is_open)
            attempt_close(f, &fl->attempts[i], false);
    free(fl->held);
    fl->held = NULL;
}

/* ── sending ── */

static struct forward_attempt *attempt_alloc(struct forward_inflight *fl)
{
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++)
        if (!fl->attempts[i].is_open)
            return &fl->attempts[i];
    return NULL;
}

/* Returns the query as sent upstream. If the route has a remote_domain, the renamed query is built in `scratch`. */
static const struct forward_query *query_sent(const struct forward_inflight *fl, struct forward_query *scratch)
{
    const struct forward_route *r = fl->route;
    bool is_renamed = r != NULL && r->remote_domain.len != 0 &&
                      forward_query_rename(&fl->query, r->domain.len, &r->remote_domain, scratch);
    return is_renamed ? scratch : &fl->query;
}

static bool is_over_tcp(const struct forward_inflight *fl)
{
    return fl->query.is_tcp || fl->force_tcp;
}

/* Returns true if a TCP socket slot is available. Unresponsive upstreams tie up sockets until the timeout, so if all
 * slots are in use, the client with the most sockets loses its oldest to a client with fewer. */
static bool reserve_tcp_socket(struct forward *f, const struct forward_inflight *fl)
{
    const struct forward_socket *victim = NULL;
    for (size_t i = FORWARD_TCP_FROM; i < FORWARD_SOCKETS_MAX; i++) {
        const struct forward_socket *p = &f->sockets[i];
        if (!p->is_open)
            return true;
        int excess = victim != NULL ? f->tcp_usage[p->bucket] - f->tcp_usage[victim->bucket] : 1;
        if (!list_is_empty(&p->attempts) && (excess > 0 || (excess == 0 && p->opened_ms < victim->opened_ms)))
            victim = p;
    }
    if (victim == NULL || f->tcp_usage[victim->bucket] <= f->tcp_usage[fl->bucket] + 1)
        return false;
    attempt_close(f, CONTAINER_OF(victim->attempts.next, struct forward_attempt, link), false);
    return true;
}

/* Sends one attempt. Returns false if the upstream is unreachable or no socket is available. */
static bool send_attempt(struct forward *f, struct forward_inflight *fl, uint8_t server, uint64_t now_ms)
{
    uint8_t bytes[FORWARD_QUERY_MAX];
    struct forward_query scratch;
    const struct forward_query *query = query_sent(fl, &scratch);
    struct forward_attempt *t = attempt_alloc(fl);
    forward_server_queried(f, server, now_ms);
    uint16_t sock = t != NULL && forward_server_is_reachable(f, server, now_ms)
                        ? forward_socket_get(f, server, is_over_tcp(fl), now_ms)
                        : FORWARD_NO_SOCKET;
    if (sock == FORWARD_NO_SOCKET)
        return false;
    uint16_t id = 0;
    for (int i = 0; i < ID_ATTEMPTS && (i == 0 || attempt_find(f, sock, id) != NULL); i++)
        id = (uint16_t)f->callbacks.random(f->callbacks.arg);
    *t = (struct forward_attempt){
        .inflight = fl, .sent_ms = now_ms, .sock = sock, .id = id, .server = server, .is_open = true};
    map_insert(&f->attempts, &t->node, attempt_hash(f, sock, id));
    list_push(&f->sockets[sock].attempts, &t->link);
    f->sockets[sock].sent++;
    if (f->upstreams[server].silent_ms[is_over_tcp(fl)] == 0)
        f->upstreams[server].silent_ms[is_over_tcp(fl)] = now_ms;
    if (f->sockets[sock].is_tcp) {
        f->sockets[sock].bucket = fl->bucket;
        f->tcp_usage[fl->bucket]++;
    } else {
        f->upstreams[server].sent_ms = now_ms;
    }
    forward_query_mix_case(query, fl->seed, bytes);
    wire_put16(bytes, id);
    counter_add(&f->counters.sent, 1);
    f->callbacks.send(f->callbacks.arg, sock, bytes, query->len);
    return true;
}

static bool has_live_attempt(const struct forward_inflight *fl)
{
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++)
        if (fl->attempts[i].is_open && !fl->attempts[i].is_timed_out)
            return true;
    return false;
}

static bool has_open_attempt(const struct forward_inflight *fl)
{
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++)
        if (fl->attempts[i].is_open)
            return true;
    return false;
}

void forward_attempt_next(struct forward *f, struct forward_inflight *fl, uint64_t now_ms)
{
    uint64_t next_ms = has_open_attempt(fl) ? fl->deadline_ms : now_ms;
    while (fl->servers != 0 && fl->n_attempts < f->o.tries) {
        if (is_over_tcp(fl) && !reserve_tcp_socket(f, fl)) {
            next_ms = now_ms + BUSY_MS;
            break;
        }
        if (fl->untried == 0) {
            fl->untried = fl->servers;
            fl->round++;
        }
        bool is_ordered = fl->route->is_ordered;
        uint8_t server = (is_ordered ? forward_server_first : forward_server_best)(f, fl->untried, is_over_tcp(fl));
        fl->untried &= ~(UINT32_C(1) << server);
        fl->n_attempts++;
        if (!send_attempt(f, fl, server, now_ms))
            continue;
        /* A later upstream of an ordered route may not know the name, so it must not race this one. */
        uint32_t later = is_ordered ? fl->untried >> server << server : 0;
        int due = fl->n_attempts == 1 ? forward_server_due(f, fl->untried & ~later, now_ms) : -1;
        if (due >= 0)
            (void)send_attempt(f, fl, (uint8_t)due, now_ms);
        uint32_t ordered_ms = f->o.timeout_ms / 4 < ORDERED_MS ? f->o.timeout_ms / 4 : ORDERED_MS;
        next_ms = now_ms + ((uint64_t)(later != 0 ? ordered_ms : forward_server_rto_ms(f, server)) << fl->round);
        break;
    }
    wheel_arm(&f->wheel, &fl->timer, next_ms < fl->deadline_ms ? next_ms : fl->deadline_ms);
}

/* Ends a query whose remaining upstreams have failed. A stale response takes precedence over a held one. */
static void give_up(struct forward *f, struct forward_inflight *fl, int ede, uint64_t now_ms)
{
    if (fl->held == NULL || forward_cache_has_stale(f->cache, &fl->query, now_ms)) {
        forward_fail(f, fl, ede, now_ms);
        return;
    }
    uint32_t suspects = fl->is_coalesced && has_open_attempt(fl) ? fl->servers : 0;
    counter_add(&f->counters.answered, 1);
    forward_cache_put(f->cache, &fl->query, fl->held, fl->held_len, now_ms);
    forward_cache_expire(f->cache, &fl->query, now_ms + SPARE_MS);
    forward_complete(f, fl, memcpy(f->scratch, fl->held, fl->held_len), fl->held_len, now_ms);
    forward_loop_probe(f, suspects, now_ms);
}

void forward_attempt_timeout(struct forward *f, struct forward_inflight *fl, uint64_t now_ms)
{
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++) {
        struct forward_attempt *t = &fl->attempts[i];
        if (!t->is_open || t->is_timed_out || now_ms - t->sent_ms < forward_server_rto_ms(f, t->server))
            continue;
        t->is_timed_out = true;
        if (f->sockets[t->sock].is_tcp)
            f->upstreams[t->server].tcp_timeouts++;
        else
            forward_server_timed_out(f, t->server, t->sent_ms, now_ms);
        counter_add(&f->counters.timeouts, 1);
    }
    if (now_ms >= fl->deadline_ms || (fl->n_attempts >= f->o.tries && !has_open_attempt(fl)) || fl->servers == 0)
        give_up(f, fl, has_open_attempt(fl) ? EDE_NO_REACHABLE_AUTHORITY : EDE_NETWORK_ERROR, now_ms);
    else
        forward_attempt_next(f, fl, now_ms);
}

/* ── responses ── */

/* Closes a socket on which spoofing is suspected and resends its queries over TCP. */
static void handle_spoofing(struct forward *f, uint32_t sock, uint64_t now_ms)
{
    struct forward_socket *p = &f->sockets[sock];
    struct list attempts;
    counter_add(&f->counters.spoofing_suspected, 1);
    forward_socket_deactivate(f, sock);
    list_init(&attempts);
    list_splice(&attempts, &p->attempts);
    while (!list_is_empty(&attempts)) {
        struct forward_attempt *t = CONTAINER_OF(attempts.next, struct forward_attempt, link);
        struct forward_inflight *fl = t->inflight;
        uint8_t server = t->server;
        attempt_remove(f, t);
        fl->force_tcp = true;
        if (!send_attempt(f, fl, server, now_ms) && !has_open_attempt(fl))
            forward_attempt_next(f, fl, now_ms);
    }
    forward_socket_retire(f, sock);
}

/* Some networks duplicate packets. Ignoring a recently answered ID is safe, because it is a wasted guess for a
 * spoofer. */
static bool is_duplicate(const struct forward_socket *p, const uint8_t *packet, size_t len)
{
    for (size_t i = 0; len >= DNS_HEADER_LEN && i < FORWARD_RECENT_IDS; i++)
        if (p->recent_ids[i] == wire_get16(packet))
            return true;
    return false;
}

static void handle_unmatched(struct forward *f, uint32_t sock, const uint8_t *packet, size_t len, uint64_t now_ms)
{
    struct forward_socket *p = &f->sockets[sock];
    counter_add(&f->counters.unmatched_responses, 1);
    if (is_duplicate(p, packet, len))
        return;
    if (p->n_late > 0) {
        p->n_late--;
        forward_server_late_response(f, p->server, now_ms);
    } else if (++p->n_unmatched >= UNMATCHED_MAX) {
        handle_spoofing(f, sock, now_ms);
    }
}

/* Removes records that the server may not send, or translates names from the route's remote_domain. A response that
 * cannot be used becomes SERVFAIL. */
static uint8_t *rewrite_response(struct forward *f, const struct forward_inflight *fl, uint8_t *packet, size_t *len)
{
    if (fl->route == &f->zone_route) {
        packet = forward_zone_filter(f, fl, packet, len);
    } else if (fl->route->remote_domain.len != 0) {
        const struct forward_renaming r = {.from = &fl->route->remote_domain,
                                           .to = &fl->route->domain,
                                           .ttl_max_s = UINT32_MAX,
                                           .is_tcp = is_over_tcp(fl)};
        *len = forward_rename(&r, packet, *len, f->scratch, forward_inflight_limit(fl));
        packet = f->scratch;
    } else {
        *len = forward_strip_additional(f, packet, *len, fl->query.end);
    }
    if (*len > 0)
        return packet;
    *len = forward_write_status(&fl->query, &(struct forward_status){.rcode = DNS_SERVFAIL, .ede = -1}, f->scratch);
    return f->scratch;
}

/* Rebuilds an error response that arrived without a question section. */
static uint8_t *expand_bare_error(struct forward *f, const struct forward_inflight *fl, const uint8_t *packet,
                                  size_t *len)
{
    const struct forward_status status = {.rcode = packet[3] & DNS_RCODE_MASK, .ede = -1};
    *len = forward_write_status(&fl->query, &status, f->scratch);
    return f->scratch;
}

/* Returns true if an upstream that is listed before `spare` can still respond to the query. */
static bool awaits_preferred(const struct forward *f, const struct forward_inflight *fl, uint8_t spare, uint64_t now_ms)
{
    uint32_t pending = fl->untried;
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++)
        pending |= (uint32_t)fl->attempts[i].is_open << fl->attempts[i].server;
    for (uint8_t i = 0; i < spare; i++)
        if ((pending >> i & 1) != 0 && !forward_server_is_dead(f, i, is_over_tcp(fl), now_ms))
            return true;
    return false;
}

/* A spare may not know internal names. Returns true if its response is negative and has been set aside. */
static bool hold_negative(struct forward *f, struct forward_inflight *fl, uint8_t spare, const uint8_t *packet,
                          size_t len, uint64_t now_ms)
{
    bool is_negative = (packet[3] & DNS_RCODE_MASK) == DNS_NXDOMAIN || !forward_has_records(packet, len);
    uint8_t *copy = is_negative && !forward_is_truncated(packet) ? realloc(fl->held, len) : NULL;
    if (copy == NULL)
        return false;
    fl->held = memcpy(copy, packet, len);
    fl->held_len = (uint16_t)len;
    fl->servers &= (UINT32_C(1) << spare) - 1;
    fl->untried &= fl->servers;
    forward_attempt_next(f, fl, now_ms);
    return true;
}

void forward_receive(struct forward *f, uint32_t sock, uint8_t *packet, size_t len, uint64_t now_ms)
{
    struct forward_query scratch;
    struct forward_attempt *t = len >= DNS_HEADER_LEN ? attempt_find(f, sock, wire_get16(packet)) : NULL;
    bool is_bare = t != NULL && forward_is_bare_error(packet, len);
    if (t == NULL ||
        (!is_bare && !forward_match_response(query_sent(t->inflight, &scratch), t->inflight->seed, packet, len))) {
        handle_unmatched(f, sock, packet, len, now_ms);
        return;
    }
    struct forward_inflight *fl = t->inflight;
    packet = is_bare ? expand_bare_error(f, fl, packet, &len) : rewrite_response(f, fl, packet, &len);
    uint16_t rcode = wire_get16(packet + 2) & DNS_RCODE_MASK;
    bool is_usable = rcode != DNS_FORMERR && rcode != DNS_SERVFAIL && rcode != DNS_REFUSED && rcode != DNS_NOTIMP;
    forward_server_responded(f, t, is_usable ? 0 : rcode, now_ms);
    if (is_usable)
        forward_loop_mark_usable(f, &fl->query, t->server);
    attempt_close(f, t, true);
    bool is_awaited = fl->route->is_ordered && awaits_preferred(f, fl, t->server, now_ms);
    if (is_usable && is_awaited && hold_negative(f, fl, t->server, packet, len, now_ms))
        return;
    if (!is_usable && has_live_attempt(fl))
        return;
    if (!is_usable && (is_awaited || (fl->untried != 0 && fl->n_attempts < f->o.tries))) {
        forward_attempt_next(f, fl, now_ms);
        return;
    }
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++)
        if (fl->attempts[i].is_open)
            forward_server_lost_race(f, &fl->attempts[i], now_ms);
    if (!is_usable && (fl->held != NULL || forward_cache_has_stale(f->cache, &fl->query, now_ms))) {
        give_up(f, fl, -1, now_ms);
        return;
    }
    counter_add(&f->counters.answered, 1);
    if (!is_usable && wire_get16(packet + 6) == 0) /* An error after a CNAME may concern only a local target. */
        forward_cache_failed(f->cache, &fl->query, rcode, now_ms);
    forward_cache_put(f->cache, &fl->query, packet, len, now_ms);
    if (is_usable && fl->route->is_ordered && t->server != __builtin_ctz(fl->servers))
        forward_cache_expire(f->cache, &fl->query, now_ms + SPARE_MS);
    forward_complete(f, fl, packet, len, now_ms);
}

void forward_socket_failed(struct forward *f, uint32_t sock, uint64_t now_ms)
{
    struct forward_socket *p = &f->sockets[sock];
    struct list attempts;
    forward_socket_deactivate(f, sock);
    list_init(&attempts);
    list_splice(&attempts, &p->attempts);
    if (!p->is_tcp) { /* Many firewalls block TCP, so only UDP failures affect the upstream's health. */
        f->upstreams[p->server].unreachable_ms = now_ms;
        if (!list_is_empty(&attempts))
            forward_server_timed_out(f, p->server, now_ms, now_ms);
    }
    while (!list_is_empty(&attempts)) {
        struct forward_attempt *t = CONTAINER_OF(attempts.next, struct forward_attempt, link);
        counter_add(&f->counters.unreachable, 1);
        attempt_remove(f, t);
        /* If TCP failed, use another UDP port, which the attacker has not found. */
        t->inflight->force_tcp &= !p->is_tcp;
        if (!has_live_attempt(t->inflight))
            forward_attempt_next(f, t->inflight, now_ms);
    }
    forward_socket_retire(f, sock);
}
