/* Manages the DNS forwarder's in-flight upstream queries, and the clients that wait for them. All slots are allocated
 * at startup and first touched when a burst needs them, so a query allocates nothing unless it holds back a stale
 * response. Identical queries are coalesced into one upstream query.
 *
 * A client may hold as many waiter slots as remain free, so one client gets at most half and leaves room for others.
 * A further query displaces a waiter of a flood (share.c), or else receives SERVFAIL immediately, which makes the
 * client try another server. */
#include "nameserver/forward/inflight.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "base/xalloc.h"
#include "nameserver/forward/chase.h"
#include "nameserver/forward/failover.h"
#include "nameserver/forward/loop.h"
#include "nameserver/forward/retry.h"
#include "nameserver/forward/share.h"
#include "nameserver/forward/stale.h"
#include "nameserver/forward/upstream.h"

#define CLUSTER_MS      1000 /* Timeout for a remote cluster, which responds from memory. */
#define RESERVE_DIVISOR 128  /* This part of the slots is kept for queries whose victim has not been released yet. */
#define STALE_WAIT_MS   1800 /* Timeout if a stale response can be served instead (RFC 8767 section 5). */
#define LIVE_WAIT_MS    700  /* The same for a live route: time for three upstreams, before libc's timeout of 1 s. */
#define TIMERS_PER_TICK 8    /* Maximum timers handled per tick, to avoid delaying queries for local names. */

/* Timers can fire up to one tick late, so deadlines are set this much early to stay within the timeout. */
#define EARLY_MS (2 * WHEEL_TICK_MS)

const struct forward_counters *forward_counters(const struct forward *f)
{
    return &f->counters;
}

struct forward_health forward_health(const struct forward *f, size_t server)
{
    const struct forward_upstream *upstream = &f->upstreams[server];
    uint32_t last_resorts = forward_usable_servers(f) & ~forward_replaceable_servers(f);
    uint32_t excluded = forward_looping_servers(f) & ~last_resorts;
    uint32_t search_loops = atomic_load_explicit(&f->any_search_loops, memory_order_relaxed);
    uint32_t stale = atomic_load_explicit(&f->stale_servers, memory_order_relaxed);
    return (struct forward_health){.rtt_us = atomic_load_explicit(&upstream->rtt_us, memory_order_relaxed),
                                   .timeouts = atomic_load_explicit(&upstream->timeouts, memory_order_relaxed),
                                   .errors = atomic_load_explicit(&upstream->errors, memory_order_relaxed),
                                   .rcode = atomic_load_explicit(&upstream->rcode, memory_order_relaxed),
                                   .is_stale = (stale & forward_server_bit(server)) != 0,
                                   .is_loop = (excluded & forward_server_bit(server)) != 0,
                                   .has_search_loop = (search_loops & forward_server_bit(server)) != 0};
}

/* ── waiters ── */

/* Ends the wait of a query that should give way to one with these shares. Returns false if there is none. The victim
 * keeps its slot until the next tick, because forward_submit must not deliver responses. */
static bool displace_waiter(struct forward *f, const struct forward_shares *shares, uint64_t now_ms)
{
    struct forward_waiter *victim = forward_shares_find_victim(f, shares, now_ms);
    if (victim == NULL)
        return false;
    counter_add(&f->counters.displaced, 1);
    forward_waiter_leave(f, victim, false);
    list_push(&f->displaced, &victim->link);
    return true;
}

struct forward_waiter *forward_waiter_new(struct forward *f, const struct forward_shares *shares, uint64_t now_ms)
{
    uint32_t n_free = f->n_waiters - f->n_busy;
    if (n_free == 0 || f->is_closed)
        return NULL;
    bool has_room = f->usage[shares->bucket] < n_free && n_free > f->n_waiters / RESERVE_DIVISOR;
    if (!has_room && !displace_waiter(f, shares, now_ms))
        return NULL;

    struct forward_waiter *w;
    if (list_is_empty(&f->free_waiters)) {
        w = &f->waiters[f->n_ever_used++];
    } else {
        w = CONTAINER_OF(f->free_waiters.next, struct forward_waiter, link);
        list_remove(&w->link);
    }

    w->shares = *shares;
    w->generation = f->generation;
    w->inflight = NULL;
    w->is_failover = w->is_chase = false;
    list_init(&w->link);

    forward_shares_charge(f, shares);
    f->n_busy++;
    return w;
}

void forward_waiter_free(struct forward *f, struct forward_waiter *w)
{
    if (w->is_chase)
        wheel_disarm(&f->chase_wheel, &f->chases[forward_waiter_index(f, w)].timer);
    list_remove(&w->link);
    forward_shares_release(f, &w->shares);
    f->n_busy--;
    /* Insert the slot before the first one. Reusing the latest slot first touches little memory. */
    list_push(f->free_waiters.next, &w->link);
}

struct forward_local forward_local_query(struct forward *f, const struct forward_waiter *w,
                                         const struct forward_query *q)
{
    memcpy(f->copy, q->bytes, q->len);
    wire_put16(f->copy, w->id);
    return (struct forward_local){.packet = f->copy,
                                  .len = forward_add_option(f->copy, q->len, sizeof(f->copy), w->subnet, w->subnet_len),
                                  .cap = sizeof(f->copy),
                                  .is_tcp = q->is_tcp,
                                  .path = w->path,
                                  .client = {.address = w->address, .len = w->address_len}};
}

/* ── in-flight queries ── */

static uint64_t inflight_hash(const struct forward *f, const struct forward_query *q)
{
    return hash_bytes(q->bytes, q->len, f->key + q->is_tcp);
}

struct forward_inflight *forward_inflight_find(const struct forward *f, const struct forward_query *q)
{
    MAP_FOR_EACH_HASH (struct forward_inflight, inflight, &f->inflight, node, inflight_hash(f, q))
        if (forward_query_equal(&inflight->query, q) && !forward_inflight_is_flushed(f, inflight))
            return inflight;
    return NULL;
}

/* Takes an uninitialized entry from the pool. Cannot fail, because the pool has an entry for every waiter and
 * prefetch. */
static struct forward_inflight *inflight_new(struct forward *f)
{
    struct forward_inflight *inflight = f->free_inflight;
    if (inflight == NULL)
        return &f->pool[f->n_pool_used++];
    f->free_inflight = inflight->next_free;
    return inflight;
}

/* Resets the retry state and sends the first attempt of a new query, or of one whose route may have changed. If `route`
 * is NULL, the query fails at the next tick. */
static void inflight_begin(struct forward *f, struct forward_inflight *inflight, const struct forward_route *route,
                           uint64_t now_ms)
{
    inflight->route = route;
    inflight->servers = inflight->untried = forward_eligible_servers(f, &inflight->query, route);
    inflight->asked = inflight->without_registry = 0;
    inflight->n_attempts = inflight->round = 0;
    inflight->force_tcp = inflight->omits_opt = false;
    inflight->seed = 0;
    if (f->options.has_random_case)
        inflight->seed = forward_random(f) | 1; /* Never 0. */
    forward_attempt_next(f, inflight, now_ms);
}

/* Ends an in-flight query and returns it to the pool. Its list of waiters stays intact for the caller. */
static void inflight_end(struct forward *f, struct forward_inflight *inflight)
{
    inflight->is_done = true;
    if (inflight->is_background)
        f->n_background--;
    forward_attempts_close(f, inflight);
    wheel_disarm(&f->wheel, &inflight->timer);
    map_remove(&f->inflight, &inflight->node);
    inflight->next_free = f->free_inflight;
    f->free_inflight = inflight;
}

void forward_waiter_leave(struct forward *f, struct forward_waiter *w, bool should_cache)
{
    struct forward_inflight *inflight = w->inflight;
    w->inflight = NULL;
    list_remove(&w->link);
    if (inflight == NULL || inflight->is_done)
        return;
    bool is_still_needed = inflight->is_background || !list_is_empty(&inflight->waiters);
    if (is_still_needed)
        return;
    if (should_cache && f->n_background < FORWARD_BACKGROUND_MAX) {
        inflight->is_background = true;
        f->n_background++;
    } else {
        inflight_end(f, inflight);
    }
}

/* A TCP client closes its connection before it repeats a query. That must not start the first upstream's turn again. */
void forward_cancel(struct forward *f, uint32_t waiter)
{
    struct forward_waiter *w = &f->waiters[waiter];
    bool may_be_repeated = w->inflight != NULL && forward_inflight_is_ordered(w->inflight);
    forward_waiter_leave(f, w, may_be_repeated);
    forward_waiter_free(f, w);
}

void forward_adapt_remote(struct forward *f, const struct forward_route *route, uint8_t *packet, size_t len)
{
    if (route == NULL || !route->is_cluster || !forward_is_conclusive(packet))
        return;
    dns_set_flags(packet, DNS_AA);
    if (route->remote_domain.len != 0)
        forward_rename_rotate(packet, len, forward_random(f));
}

size_t forward_add_nsid(const struct forward *f, uint8_t *packet, size_t len, size_t limit)
{
    if (f->callbacks.nsid == NULL)
        return len;
    uint8_t option[DNS_UDP_MIN];
    size_t option_len = f->callbacks.nsid(f->callbacks.arg, option, sizeof(option));
    if (len + option_len > limit)
        return len;
    return forward_add_option(packet, len, limit, option, option_len);
}

uint8_t *forward_waiter_adapt(struct forward *f, const struct forward_waiter *w, uint8_t *packet, size_t *len)
{
    const struct forward_query *q = &w->query;
    if (*len > w->limit) {
        struct forward_status status = {.rcode = dns_rcode(packet), .flags = DNS_TC, .ede = FORWARD_NO_EDE};
        *len = forward_write_status(q, &status, f->copy);
        packet = f->copy;
    }

    packet = forward_stale_adapt(f, q, w->is_chase, packet, len, f->copy, w->limit);

    bool adds_options = w->has_cookie || w->wants_nsid;
    if (adds_options && packet != f->copy) { /* Other waiters share the packet. */
        memcpy(f->copy, packet, *len);
        packet = f->copy;
    }
    if (w->wants_nsid)
        *len = forward_add_nsid(f, packet, *len, w->limit);
    if (w->has_cookie)
        *len = forward_add_cookie(packet, *len, w->limit, w->cookie);

    forward_case_restore(&w->name_case, q, packet);
    forward_set_recursion_flags(packet, w->flags);
    wire_put16(packet, w->id);
    return packet;
}

/* Sends the response to the client and releases its waiter. */
static void reply(struct forward *f, struct forward_waiter *w, uint8_t *packet, size_t len)
{
    packet = forward_waiter_adapt(f, w, packet, &len);
    forward_waiter_free(f, w);
    f->callbacks.reply(f->callbacks.arg, forward_waiter_index(f, w), packet, len);
}

/* Moves each waiter on to its next cluster, or to the next step of its chase. Empties the list. A waiter whose response
 * is then complete receives it and is released. */
static void continue_waiters(struct forward *f, struct list *waiters, uint64_t now_ms)
{
    LIST_WHILE_FIRST (struct forward_waiter, w, waiters, link) {
        size_t len;
        list_remove(&w->link);
        uint8_t *response = forward_chase_next(f, w, &len, now_ms);
        if (response != NULL)
            reply(f, w, response, len);
    }
}

/* Passes the result of `inflight` to one of its waiters. Returns the client's response and updates `*len`, or returns
 * NULL if the waiter must continue with another query. */
static uint8_t *pass_result(struct forward *f, const struct forward_inflight *inflight, struct forward_waiter *w,
                            uint8_t *packet, size_t *len)
{
    if (!w->is_failover) {
        forward_adapt_remote(f, inflight->route, packet, *len);
        return forward_chase_result(f, w, inflight->route, packet, len);
    }
    if (inflight->is_stale) /* The cluster has not responded, so the next one is a better choice. */
        return NULL;
    *len = forward_failover_result(f, w, packet, *len);
    if (*len == 0)
        return NULL;
    return forward_chase_result(f, w, inflight->route, f->copy, len);
}

/* Returns true if the query's result is a reason to probe its upstreams for a forwarding loop. A query in a forwarding
 * loop comes back to this server, is coalesced with itself, and fails. */
static bool suggests_loop(const struct forward_inflight *inflight, const uint8_t *packet)
{
    bool has_failed = inflight->is_stale || dns_rcode(packet) == DNS_SERVFAIL;
    return has_failed && inflight->is_coalesced && forward_route_is_root(inflight->route);
}

/* Sends the queries in flight on the default route again, if their eligible upstreams have changed. */
static void reroute_default_queries(struct forward *f, uint64_t now_ms)
{
    MAP_FOR_EACH (struct forward_inflight, inflight, &f->inflight, node) {
        if (inflight->route == NULL || inflight->route->fallback == 0)
            continue;
        if (forward_eligible_servers(f, &inflight->query, inflight->route) == inflight->servers)
            continue;
        forward_attempts_close(f, inflight);
        inflight_begin(f, inflight, inflight->route, now_ms);
    }
}

/* Evaluates the response to a loop probe. If the fallback thereby begins or ends, forgets the responses of the
 * upstreams that were in use, which may know other names. */
static void complete_probe(struct forward *f, const struct forward_inflight *inflight, const uint8_t *packet,
                           size_t len, uint64_t now_ms)
{
    uint32_t server = inflight->servers;
    bool has_changed = forward_loop_result(f, server, &inflight->query, packet, len);
    if (!has_changed || (server & forward_replaceable_servers(f)) == 0)
        return;
    forward_cache_reset(f->cache, f->options.cache_bytes, f->options.stale_ms);
    reroute_default_queries(f, now_ms);
    forward_loop_schedule_recheck(f, now_ms);
}

/* `inflight` stays readable after inflight_end only until another query starts. The callbacks cannot start one, and
 * waiters that need one are set aside until all have seen the result. */
void forward_complete(struct forward *f, struct forward_inflight *inflight, uint8_t *packet, size_t len,
                      uint64_t now_ms)
{
    uint32_t servers = inflight->servers;
    bool is_probe = inflight->route == &f->probe_route;
    bool needs_probe = suggests_loop(inflight, packet);
    struct list unserved;
    list_init(&unserved);

    if (f->options.is_behind_cache && inflight->query.is_live && !inflight->query.is_backup)
        forward_clear_ttls(packet, len, inflight->query.end);

    inflight_end(f, inflight);
    LIST_WHILE_FIRST (struct forward_waiter, w, &inflight->waiters, link) {
        forward_waiter_leave(f, w, false);
        size_t response_len = len;
        uint8_t *response = pass_result(f, inflight, w, packet, &response_len);
        if (response != NULL)
            reply(f, w, response, response_len);
        else
            list_push(&unserved, &w->link);
    }
    continue_waiters(f, &unserved, now_ms);

    if (is_probe)
        complete_probe(f, inflight, packet, len, now_ms);
    else if (needs_probe)
        forward_loop_probe(f, servers, now_ms);
}

/* Ends a query with the stale response in f->scratch. If a client has had its backup after the short wait, the upstream
 * may only be slow, so a background query gives it the full time to replace that. */
static void complete_with_stale(struct forward *f, struct forward_inflight *inflight, size_t len, bool has_timed_out,
                                uint64_t now_ms)
{
    const struct forward_query query = inflight->query;
    const struct forward_route *route = inflight->route;
    bool needs_refresh = query.is_backup && has_timed_out && !inflight->is_background;
    counter_add(&f->counters.stale, 1);
    forward_complete(f, inflight, f->scratch, len, now_ms);
    if (needs_refresh)
        forward_start_background(f, &query, route, now_ms);
}

void forward_fail(struct forward *f, struct forward_inflight *inflight, int ede, uint64_t now_ms)
{
    struct forward_cached cached;
    counter_add(&f->counters.failed, 1);
    /* A network error costs no upstream anything and may end at any moment, as it does during a boot. */
    bool is_worth_caching = ede != EDE_NETWORK_ERROR || forward_cache_has_stale(f->cache, &inflight->query, now_ms);
    if (is_worth_caching && !forward_inflight_is_flushed(f, inflight))
        forward_cache_failed(f->cache, &inflight->query, DNS_SERVFAIL, now_ms);
    size_t stale_len = forward_cache_get(f->cache, &inflight->query, now_ms, f->scratch, sizeof(f->scratch), &cached);
    inflight->is_stale = stale_len > 0;
    if (inflight->is_stale) {
        complete_with_stale(f, inflight, stale_len, ede == EDE_NO_REACHABLE_AUTHORITY, now_ms);
        return;
    }
    uint8_t packet[DNS_UDP_MIN];
    size_t len = forward_write_error(&inflight->query, DNS_SERVFAIL, ede, packet);
    forward_complete(f, inflight, packet, len, now_ms);
}

/* Returns the timeout of a new in-flight query in milliseconds: the shortest of those that apply. */
static uint32_t timeout_for(const struct forward *f, const struct forward_inflight *inflight,
                            const struct forward_route *route, uint64_t now_ms)
{
    const struct forward_query *query = &inflight->query;
    uint32_t timeout_ms = f->options.timeout_ms;
    if (route->is_cluster)
        timeout_ms = MIN(timeout_ms, CLUSTER_MS);
    if (query->is_backup && inflight->is_background) /* No client waits, and a slow upstream must get its chance. */
        return timeout_ms;
    if (forward_cache_has_stale(f->cache, query, now_ms))
        timeout_ms = MIN(timeout_ms, query->is_live ? LIVE_WAIT_MS : STALE_WAIT_MS);
    else if (route->is_live && forward_servers_are_silent(f, route->servers, now_ms))
        timeout_ms = MIN(timeout_ms, LIVE_WAIT_MS);
    return timeout_ms;
}

/* Creates an in-flight query without waiters, and sends its first attempt. `bucket` is the client quota that its TCP
 * sockets count against, or FORWARD_BUCKETS for a background query. Cannot fail. */
static struct forward_inflight *inflight_start(struct forward *f, const struct forward_query *query,
                                               const struct forward_route *route, uint16_t bucket, uint64_t now_ms)
{
    struct forward_inflight *inflight = inflight_new(f);
    inflight->query = *query;
    forward_query_set_route(f, &inflight->query, route);
    inflight->bucket = bucket;
    inflight->generation = f->generation;
    inflight->domain_len = route->domain.len;
    inflight->is_done = inflight->is_stale = inflight->is_coalesced = false;
    inflight->is_background = bucket == FORWARD_BUCKETS;
    inflight->deadline_ms = now_ms + timeout_for(f, inflight, route, now_ms) - EARLY_MS;
    list_init(&inflight->waiters);
    wheel_entry_init(&inflight->timer);
    map_insert(&f->inflight, &inflight->node, inflight_hash(f, query));
    inflight_begin(f, inflight, route, now_ms);
    return inflight;
}

void forward_waiter_join(struct forward *f, struct forward_waiter *w, const struct forward_query *query,
                         const struct forward_route *route, uint64_t now_ms)
{
    w->inflight = forward_inflight_find(f, query);
    if (w->inflight == NULL) {
        w->inflight = inflight_start(f, query, route, w->shares.bucket, now_ms);
        w->inflight->generation = w->generation; /* A chase may be following a referral that has been flushed. */
    } else {
        counter_add(&f->counters.coalesced, 1);
        w->inflight->is_coalesced = true;
        forward_attempt_joined(f, w, now_ms);
    }
    list_push(&w->inflight->waiters, &w->link);
}

void forward_start_background(struct forward *f, const struct forward_query *query, const struct forward_route *route,
                              uint64_t now_ms)
{
    if (route == NULL || f->n_background == FORWARD_BACKGROUND_MAX || forward_inflight_find(f, query) != NULL)
        return;
    counter_add(&f->counters.prefetched, 1);
    inflight_start(f, query, route, FORWARD_BUCKETS, now_ms);
    f->n_background++;
}

/* ── timers ── */

/* Retries or fails up to TIMERS_PER_TICK in-flight queries whose timer is due. */
static void run_retry_timers(struct forward *f, uint64_t now_ms)
{
    for (int i = 0; i < TIMERS_PER_TICK; i++) {
        struct wheel_entry *timer = wheel_pop(&f->wheel, now_ms);
        if (timer == NULL)
            return;
        forward_attempt_timeout(f, CONTAINER_OF(timer, struct forward_inflight, timer), now_ms);
    }
}

/* Fails the current step of up to TIMERS_PER_TICK chases whose timer is due, and responds to the clients of those that
 * end as a result. */
static void run_chase_timers(struct forward *f, uint64_t now_ms)
{
    for (int i = 0; i < TIMERS_PER_TICK; i++) {
        struct wheel_entry *timer = wheel_pop(&f->chase_wheel, now_ms);
        if (timer == NULL)
            return;
        const struct forward_chase *chase = CONTAINER_OF(timer, struct forward_chase, timer);
        struct forward_waiter *w = &f->waiters[chase - f->chases];
        size_t len;
        uint8_t *response = forward_chase_timeout(f, w, &len, now_ms);
        if (response != NULL)
            reply(f, w, response, len);
    }
}

/* Responds to the displaced waiters with SERVFAIL, and releases them. */
static void fail_displaced(struct forward *f)
{
    LIST_WHILE_FIRST (struct forward_waiter, w, &f->displaced, link) {
        uint8_t packet[DNS_UDP_MIN];
        reply(f, w, packet, forward_write_error(&w->query, DNS_SERVFAIL, FORWARD_NO_EDE, packet));
    }
}

void forward_tick(struct forward *f, uint64_t now_ms)
{
    fail_displaced(f); /* This comes first, because it stops their chase timers. */
    run_retry_timers(f, now_ms);
    run_chase_timers(f, now_ms);
    forward_loop_recheck(f, now_ms);
}

uint64_t forward_next_ms(const struct forward *f)
{
    if (!list_is_empty(&f->displaced))
        return 0;
    uint64_t retry_ms = wheel_next_ms(&f->wheel);
    uint64_t chase_ms = wheel_next_ms(&f->chase_wheel);
    uint64_t next_ms = MIN(retry_ms, chase_ms);
    if (f->loop_recheck_ms != 0)
        return MIN(next_ms, f->loop_recheck_ms);
    return next_ms;
}

/* ── flushing ── */

void forward_flush_begin(struct forward *f, const struct dns_name *domain)
{
    forward_cache_flush_begin(f->cache, domain);
}

/* The queries in flight are not sent again, because frequent flushes would then starve those with a slow upstream. */
bool forward_flush_step(struct forward *f, uint64_t *n_removed)
{
    bool is_complete = forward_cache_flush_step(f->cache, n_removed);
    if (is_complete)
        f->generation++;
    return is_complete;
}

/* ── lifecycle ── */

/* Loads the upstreams from the options into their slots. Forgets their health and any forwarding loops, and retires
 * their sockets. */
static void upstreams_reset(struct forward *f)
{
    atomic_store_explicit(&f->loops, 0, memory_order_relaxed);
    atomic_store_explicit(&f->usable, 0, memory_order_relaxed);
    memset(f->search_loops, 0, sizeof(f->search_loops));
    atomic_store_explicit(&f->any_search_loops, 0, memory_order_relaxed);
    f->loop_recheck_ms = 0;
    const struct forward_route *root = forward_route_find(&f->options.table, (const uint8_t *)"", 1);
    uint32_t replaceable = 0;
    if (root != NULL && root->fallback != 0)
        replaceable = root->servers;
    atomic_store_explicit(&f->replaceable, replaceable, memory_order_relaxed);
    f->public_servers = 0;
    for (size_t i = 0; i < FORWARD_SERVERS_MAX; i++) {
        forward_server_assign(f, i, &f->options.table.servers[i]);
        if (forward_server_is_public(&f->options.table.servers[i]))
            f->public_servers |= forward_server_bit(i);
    }
}

void forward_close(struct forward *f)
{
    f->is_closed = true;
}

bool forward_is_idle(const struct forward *f)
{
    return f->n_busy == 0;
}

struct forward *forward_new(const struct forward_callbacks *callbacks, uint32_t outstanding, uint64_t now_ms)
{
    struct forward *f = xcalloc(1, sizeof(*f));
    f->callbacks = *callbacks;
    f->key = callbacks->random(callbacks->arg);
    f->n_waiters = outstanding;
    f->waiters = xcalloc(f->n_waiters, sizeof(*f->waiters));
    f->failovers = xcalloc(f->n_waiters, sizeof(*f->failovers));
    f->chases = xcalloc(f->n_waiters, sizeof(*f->chases));
    f->pool = xcalloc(f->n_waiters + FORWARD_BACKGROUND_MAX, sizeof(*f->pool));
    f->cache = forward_cache_new(f->key);
    list_init(&f->free_waiters);
    list_init(&f->displaced);
    wheel_init(&f->wheel, now_ms);
    wheel_init(&f->chase_wheel, now_ms);
    return f;
}

void forward_free(struct forward *f)
{
    if (f == NULL)
        return;
    for (uint32_t i = 0; i < f->n_pool_used; i++)
        forward_stale_release(&f->pool[i]);
    forward_cache_free(f->cache);
    map_fini(&f->inflight);
    map_fini(&f->attempts);
    free(f->waiters);
    free(f->failovers);
    free(f->chases);
    free(f->pool);
    free(f);
}

/* Sends a query again after a reload. Without a route it fails, and so does a query to a delegated zone, because the
 * zone's servers have lost their slots. */
static void inflight_restart(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms)
{
    const struct forward_route *route = NULL;
    if (inflight->route != NULL && inflight->route != &f->zone_route)
        route = forward_route_of(f, &inflight->query);
    forward_query_set_route(f, &inflight->query, route);
    inflight_begin(f, inflight, route, now_ms);
}

void forward_configure(struct forward *f, const struct forward_options *options, uint64_t now_ms)
{
    if (memcmp(&f->options, options, sizeof(*options)) == 0)
        return;

    MAP_FOR_EACH (struct forward_inflight, inflight, &f->inflight, node)
        forward_attempts_close(f, inflight);

    memcpy(&f->options, options, sizeof(*options));
    f->has_clusters = false;
    f->live_route = NULL;
    f->marking_servers = 0;
    for (size_t i = 0; i < options->table.n_routes; i++) {
        const struct forward_route *route = &f->options.table.routes[i];
        f->has_clusters |= route->is_cluster;
        if (forward_route_heeds_mark(route))
            f->marking_servers |= route->servers;
        if (route->is_live && f->live_route == NULL)
            f->live_route = route;
    }

    for (uint32_t i = 0; i < f->n_ever_used; i++) /* The route numbers of the clusters may have changed. */
        f->failovers[i].is_outdated = true;
    upstreams_reset(f);
    forward_cache_reset(f->cache, options->cache_bytes, options->stale_ms);

    MAP_FOR_EACH (struct forward_inflight, inflight, &f->inflight, node)
        inflight_restart(f, inflight, now_ms);
    forward_loop_probe(f, forward_replaceable_servers(f), now_ms);
}
