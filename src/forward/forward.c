/* Manages in-flight queries and the clients that wait for them. All slots are allocated at startup and first touched
 * when a burst needs them, so a query allocates nothing. Identical queries are coalesced into one upstream query.
 *
 * A client may hold as many waiter slots as remain free, so one client gets at most half and leaves room for others.
 * Excess queries receive SERVFAIL immediately, which makes the client try another server. While more than half of the
 * slots are in use, the timeout is shortened, so that many clients cannot fill them with names that time out. */
#include "forward/inflight.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "dns/wire.h"
#include "forward/chase.h"
#include "forward/failover.h"
#include "forward/loop.h"
#include "forward/retry.h"
#include "forward/upstream.h"

#define CLUSTER_MS      1000 /* Timeout for a remote cluster, which responds from memory. */
#define OVERLOAD_MS     1000 /* Timeout while over half of the waiter slots are in use; most responses are faster. */
#define STALE_WAIT_MS   1800 /* Timeout if a stale response can be served instead (RFC 8767 section 5). */
#define TIMERS_PER_TICK 8    /* Maximum timers handled per tick, to avoid delaying queries for local names. */

/* Timers can fire up to one tick late, so deadlines are set this much early to stay within the timeout. */
#define EARLY_MS (2 * WHEEL_TICK_MS)

const struct forward_counters *forward_counters(const struct forward *f)
{
    return &f->counters;
}

struct forward_health forward_health(const struct forward *f, size_t server)
{
    const struct forward_upstream *p = &f->upstreams[server];
    return (struct forward_health){.rtt_us = atomic_load_explicit(&p->rtt_us, memory_order_relaxed),
                                   .timeouts = atomic_load_explicit(&p->timeouts, memory_order_relaxed),
                                   .errors = atomic_load_explicit(&p->errors, memory_order_relaxed),
                                   .rcode = atomic_load_explicit(&p->rcode, memory_order_relaxed),
                                   .is_loop = ((forward_loops(f) & ~forward_usable(f)) >> server & 1) != 0};
}

/* ── waiters ── */

struct forward_waiter *forward_waiter_new(struct forward *f, uint16_t bucket)
{
    if (f->usage[bucket] >= f->n_waiters - f->n_busy)
        return NULL;
    struct forward_waiter *w = &f->waiters[f->n_used];
    if (list_is_empty(&f->free_waiters)) {
        f->n_used++;
    } else {
        w = CONTAINER_OF(f->free_waiters.next, struct forward_waiter, link);
        list_remove(&w->link);
    }
    w->bucket = bucket;
    w->inflight = NULL;
    w->is_failover = w->is_chase = false;
    list_init(&w->link);
    f->usage[bucket]++;
    f->n_busy++;
    return w;
}

void forward_waiter_free(struct forward *f, struct forward_waiter *w)
{
    if (w->is_chase)
        wheel_disarm(&f->chase_wheel, &f->chases[w - f->waiters].timer);
    list_remove(&w->link);
    f->usage[w->bucket]--;
    f->n_busy--;
    w->link.next = f->free_waiters.next; /* Reuse slots in LIFO order, to touch little memory. */
    w->link.prev = &f->free_waiters;
    w->link.next->prev = w->link.prev->next = &w->link;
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
    for (struct map_node *n = map_first(&f->inflight, inflight_hash(f, q)); n != NULL; n = map_next(n)) {
        struct forward_inflight *fl = CONTAINER_OF(n, struct forward_inflight, node);
        if (forward_query_equal(&fl->query, q))
            return fl;
    }
    return NULL;
}

/* Cannot fail, because the pool has an entry for every waiter and prefetch. */
static struct forward_inflight *inflight_new(struct forward *f)
{
    struct forward_inflight *fl = f->free_inflight;
    if (fl == NULL)
        return &f->pool[f->n_pool_used++];
    f->free_inflight = fl->next_free;
    return fl;
}

static void inflight_begin(struct forward *f, struct forward_inflight *fl, const struct forward_route *route,
                           uint64_t now_ms)
{
    fl->route = route;
    fl->servers = fl->untried = forward_servers_of(f, &fl->query, route);
    fl->n_attempts = fl->round = 0;
    fl->force_tcp = false;
    fl->seed = f->o.has_random_case ? f->callbacks.random(f->callbacks.arg) | 1 : 0;
    forward_attempt_next(f, fl, now_ms);
}

/* Ends an in-flight query and returns it to the pool. Its list of waiters stays intact for the caller. */
static void inflight_end(struct forward *f, struct forward_inflight *fl)
{
    fl->is_done = true;
    f->n_prefetches -= fl->is_prefetch;
    forward_attempts_close(f, fl);
    wheel_disarm(&f->wheel, &fl->timer);
    map_remove(&f->inflight, &fl->node);
    fl->next_free = f->free_inflight;
    f->free_inflight = fl;
}

void forward_waiter_leave(struct forward *f, struct forward_waiter *w, bool should_cache)
{
    struct forward_inflight *fl = w->inflight;
    w->inflight = NULL;
    list_remove(&w->link);
    if (fl == NULL || !list_is_empty(&fl->waiters) || fl->is_done || fl->is_prefetch)
        return;
    fl->is_prefetch = should_cache && f->n_prefetches < FORWARD_PREFETCHES;
    f->n_prefetches += fl->is_prefetch;
    if (!fl->is_prefetch)
        inflight_end(f, fl);
}

void forward_cancel(struct forward *f, uint32_t waiter)
{
    forward_waiter_leave(f, &f->waiters[waiter], false);
    forward_waiter_free(f, &f->waiters[waiter]);
}

void forward_adapt_remote(struct forward *f, const struct forward_route *r, uint8_t *packet, size_t len)
{
    uint16_t rcode = packet[3] & DNS_RCODE_MASK;
    if (r == NULL || !r->is_cluster || (rcode != DNS_NOERROR && rcode != DNS_NXDOMAIN))
        return;
    packet[2] |= DNS_AA >> 8;
    if (r->remote_domain.len != 0)
        forward_rename_rotate(packet, len, f->callbacks.random(f->callbacks.arg));
}

size_t forward_add_nsid(const struct forward *f, uint8_t *packet, size_t len, size_t limit)
{
    uint8_t option[DNS_UDP_MIN];
    size_t n = f->callbacks.nsid != NULL ? f->callbacks.nsid(f->callbacks.arg, option, sizeof(option)) : 0;
    return len + n <= limit ? forward_add_option(packet, len, limit, option, n) : len;
}

uint8_t *forward_waiter_adapt(struct forward *f, const struct forward_waiter *w, uint8_t *packet, size_t *len)
{
    const struct forward_query *q = &w->query;
    if (*len > w->limit) {
        struct forward_status status = {.rcode = packet[3] & DNS_RCODE_MASK, .flags = FORWARD_TRUNCATED, .ede = -1};
        *len = forward_write_status(q, &status, f->copy);
        packet = f->copy;
    }
    if ((w->has_cookie || w->wants_nsid) && packet != f->copy) /* Other waiters share the packet. */
        packet = memcpy(f->copy, packet, *len);
    if (w->wants_nsid)
        *len = forward_add_nsid(f, packet, *len, w->limit);
    if (w->has_cookie)
        *len = forward_add_option(packet, *len, sizeof(f->copy), w->cookie, sizeof(w->cookie));
    forward_case_restore(&w->name_case, q, packet);
    forward_set_flags(packet, w->flags);
    wire_put16(packet, w->id);
    return packet;
}

static void reply(struct forward *f, struct forward_waiter *w, uint8_t *packet, size_t len)
{
    packet = forward_waiter_adapt(f, w, packet, &len);
    forward_waiter_free(f, w);
    f->callbacks.reply(f->callbacks.arg, (uint32_t)(w - f->waiters), packet, len);
}

/* Moves each waiter on to its next cluster, or to the next step of its chase. */
static void continue_waiters(struct forward *f, struct list *waiters, uint64_t now_ms)
{
    while (!list_is_empty(waiters)) {
        struct forward_waiter *w = CONTAINER_OF(waiters->next, struct forward_waiter, link);
        size_t len;
        list_remove(&w->link);
        uint8_t *response = forward_chase_next(f, w, &len, now_ms);
        if (response != NULL)
            reply(f, w, response, len);
    }
}

/* `fl` stays readable after inflight_end until another query starts, and the callbacks cannot start one. */
void forward_complete(struct forward *f, struct forward_inflight *fl, uint8_t *packet, size_t len, uint64_t now_ms)
{
    struct list unserved;
    uint32_t servers = fl->servers;
    bool is_probe = fl->route == &f->probe_route;
    bool is_suspect = fl->is_coalesced && forward_route_is_root(fl->route) &&
                      (fl->is_stale || (packet[3] & DNS_RCODE_MASK) == DNS_SERVFAIL);
    list_init(&unserved);
    inflight_end(f, fl);
    while (!list_is_empty(&fl->waiters)) {
        struct forward_waiter *w = CONTAINER_OF(fl->waiters.next, struct forward_waiter, link);
        size_t out_len = !w->is_failover ? len : fl->is_stale ? 0 : forward_failover_result(f, w, packet, len);
        uint8_t *response = NULL;
        forward_waiter_leave(f, w, false);
        if (!w->is_failover)
            forward_adapt_remote(f, fl->route, packet, len);
        if (out_len > 0)
            response = forward_chase_result(f, w, fl->route, w->is_failover ? f->copy : packet, &out_len);
        if (response != NULL)
            reply(f, w, response, out_len);
        else
            list_push(&unserved, &w->link);
    }
    continue_waiters(f, &unserved, now_ms);
    if (is_probe)
        forward_loop_result(f, servers, packet, len);
    else if (is_suspect)
        forward_loop_probe(f, servers, now_ms);
}

void forward_fail(struct forward *f, struct forward_inflight *fl, int ede, uint64_t now_ms)
{
    uint8_t packet[DNS_UDP_MIN];
    struct forward_status status = {.rcode = DNS_SERVFAIL, .ede = ede};
    struct forward_cached cached;
    counter_add(&f->counters.failed, 1);
    forward_cache_failed(f->cache, &fl->query, DNS_SERVFAIL, now_ms);
    size_t len = forward_cache_get(f->cache, &fl->query, now_ms, f->scratch, sizeof(f->scratch), &cached);
    fl->is_stale = len > 0;
    if (fl->is_stale) {
        counter_add(&f->counters.stale, 1);
        forward_complete(f, fl, f->scratch, len, now_ms);
        return;
    }
    forward_complete(f, fl, packet, forward_write_status(&fl->query, &status, packet), now_ms);
}

static struct forward_inflight *inflight_start(struct forward *f, const struct forward_query *query,
                                               const struct forward_route *route, uint16_t bucket, uint64_t now_ms)
{
    uint32_t timeout_ms = route->is_cluster && f->o.timeout_ms > CLUSTER_MS ? CLUSTER_MS : f->o.timeout_ms;
    if (f->n_busy > f->n_waiters / 2 && timeout_ms > OVERLOAD_MS)
        timeout_ms = OVERLOAD_MS;
    bool has_stale = forward_cache_has_stale(f->cache, query, now_ms) && timeout_ms > STALE_WAIT_MS;
    struct forward_inflight *fl = inflight_new(f);
    fl->query = *query;
    fl->bucket = bucket;
    fl->domain_len = route->domain.len;
    fl->is_done = fl->is_prefetch = fl->is_stale = fl->is_coalesced = false;
    fl->deadline_ms = now_ms + (has_stale ? STALE_WAIT_MS : timeout_ms) - EARLY_MS;
    list_init(&fl->waiters);
    wheel_entry_init(&fl->timer);
    map_insert(&f->inflight, &fl->node, inflight_hash(f, query));
    inflight_begin(f, fl, route, now_ms);
    return fl;
}

void forward_waiter_join(struct forward *f, struct forward_waiter *w, const struct forward_query *query,
                         const struct forward_route *route, uint64_t now_ms)
{
    w->inflight = forward_inflight_find(f, query);
    if (w->inflight == NULL) {
        w->inflight = inflight_start(f, query, route, w->bucket, now_ms);
    } else {
        counter_add(&f->counters.coalesced, 1);
        w->inflight->is_coalesced = true;
    }
    list_push(&w->inflight->waiters, &w->link);
}

void forward_prefetch(struct forward *f, const struct forward_query *query, const struct forward_route *route,
                      uint64_t now_ms)
{
    if (route == NULL || f->n_prefetches == FORWARD_PREFETCHES || forward_inflight_find(f, query) != NULL)
        return;
    counter_add(&f->counters.prefetched, 1);
    inflight_start(f, query, route, FORWARD_BUCKETS, now_ms)->is_prefetch = true;
    f->n_prefetches++;
}

/* ── timers ── */

void forward_tick(struct forward *f, uint64_t now_ms)
{
    struct wheel_entry *e;
    for (int n = 0; n < TIMERS_PER_TICK && (e = wheel_pop(&f->wheel, now_ms)) != NULL; n++)
        forward_attempt_timeout(f, CONTAINER_OF(e, struct forward_inflight, timer), now_ms);
    for (int n = 0; n < TIMERS_PER_TICK && (e = wheel_pop(&f->chase_wheel, now_ms)) != NULL; n++) {
        struct forward_waiter *w = &f->waiters[CONTAINER_OF(e, struct forward_chase, timer) - f->chases];
        size_t len;
        uint8_t *response = forward_chase_timeout(f, w, &len, now_ms);
        if (response != NULL)
            reply(f, w, response, len);
    }
}

uint64_t forward_next_ms(const struct forward *f)
{
    uint64_t retry_ms = wheel_next_ms(&f->wheel), chase_ms = wheel_next_ms(&f->chase_wheel);
    return retry_ms < chase_ms ? retry_ms : chase_ms;
}

/* ── lifecycle ── */

static void upstreams_reset(struct forward *f)
{
    atomic_store_explicit(&f->loops, 0, memory_order_relaxed);
    atomic_store_explicit(&f->usable, 0, memory_order_relaxed);
    f->public_servers = 0;
    for (size_t i = 0; i < FORWARD_SERVERS_MAX; i++) {
        forward_server_assign(f, i, &f->o.table.servers[i]);
        f->public_servers |= (uint32_t)forward_server_is_public(&f->o.table.servers[i]) << i;
    }
}

bool forward_is_idle(const struct forward *f)
{
    return f->n_busy == 0;
}

int forward_new(const struct forward_callbacks *callbacks, uint32_t outstanding, uint64_t now_ms, struct forward **out)
{
    struct forward *f = calloc(1, sizeof(*f));
    if (f == NULL)
        return ERR_NOMEM;
    f->callbacks = *callbacks;
    f->key = callbacks->random(callbacks->arg);
    f->n_waiters = outstanding;
    f->waiters = calloc(outstanding, sizeof(*f->waiters));
    f->failovers = calloc(outstanding, sizeof(*f->failovers));
    f->chases = calloc(outstanding, sizeof(*f->chases));
    f->pool = calloc(outstanding + FORWARD_PREFETCHES, sizeof(*f->pool));
    f->cache = forward_cache_new(f->key);
    if (f->waiters == NULL || f->failovers == NULL || f->chases == NULL || f->cache == NULL || f->pool == NULL ||
        map_init(&f->inflight) != 0 || map_init(&f->attempts) != 0) {
        forward_free(f);
        return ERR_NOMEM;
    }
    list_init(&f->free_waiters);
    wheel_init(&f->wheel, now_ms);
    wheel_init(&f->chase_wheel, now_ms);
    upstreams_reset(f);
    *out = f;
    return 0;
}

void forward_free(struct forward *f)
{
    if (f == NULL)
        return;
    for (uint32_t i = 0; i < f->n_pool_used; i++)
        free(f->pool[i].held);
    forward_cache_free(f->cache);
    map_fini(&f->inflight);
    map_fini(&f->attempts);
    free(f->waiters);
    free(f->failovers);
    free(f->chases);
    free(f->pool);
    free(f);
}

static void inflight_restart(struct forward *f, struct forward_inflight *fl, uint64_t now_ms)
{
    const struct forward_query *q = &fl->query;
    const struct forward_route *route =
        forward_route_find(&f->o.table, q->bytes + DNS_HEADER_LEN, forward_query_name_len(q));
    /* A query to a delegated zone fails, because its servers have lost their slots. */
    inflight_begin(f, fl, fl->route != &f->zone_route && fl->route != NULL ? route : NULL, now_ms);
}

void forward_configure(struct forward *f, const struct forward_options *o, uint64_t now_ms)
{
    if (memcmp(&f->o, o, sizeof(*o)) == 0)
        return;
    for (struct map_node *n = map_each(&f->inflight, NULL); n != NULL; n = map_each(&f->inflight, n))
        forward_attempts_close(f, CONTAINER_OF(n, struct forward_inflight, node));
    memcpy(&f->o, o, sizeof(*o));
    f->has_clusters = false;
    for (size_t i = 0; i < o->table.n_routes; i++)
        f->has_clusters |= o->table.routes[i].is_cluster;
    for (uint32_t i = 0; i < f->n_used; i++) /* The route numbers of the clusters may have changed. */
        f->failovers[i].is_outdated = true;
    upstreams_reset(f);
    forward_cache_reset(f->cache, o->cache_bytes, o->stale_ms);
    for (struct map_node *n = map_each(&f->inflight, NULL); n != NULL; n = map_each(&f->inflight, n))
        inflight_restart(f, CONTAINER_OF(n, struct forward_inflight, node), now_ms);
}
