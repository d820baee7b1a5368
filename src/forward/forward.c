/* Manages in-flight queries and the clients that wait for them. All slots are allocated at startup and first touched
 * when a burst needs them, so a query allocates nothing. Identical queries are coalesced into one upstream query.
 *
 * A client may hold as many waiter slots as remain free, so one client gets at most half and leaves room for others.
 * Excess queries receive SERVFAIL immediately, which makes the client try another server. While more than half of the
 * slots are in use, the timeout is shortened, so that many clients cannot fill them with names that time out. */
#include "forward/private.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/must.h"
#include "dns/wire.h"
#include "forward/rename.h"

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

static struct forward_waiter *waiter_new(struct forward *f, uint16_t bucket)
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
    list_init(&w->link);
    f->usage[bucket]++;
    f->n_busy++;
    return w;
}

static void waiter_free(struct forward *f, struct forward_waiter *w)
{
    list_remove(&w->link);
    f->usage[w->bucket]--;
    f->n_busy--;
    w->link.next = f->free_waiters.next; /* Reuse slots in LIFO order, to touch little memory. */
    w->link.prev = &f->free_waiters;
    w->link.next->prev = w->link.prev->next = &w->link;
}

/* ── in-flight queries ── */

static uint64_t inflight_hash(const struct forward *f, const struct forward_query *q)
{
    return hash_bytes(q->bytes, q->len, f->key + q->is_tcp);
}

static struct forward_inflight *inflight_find(const struct forward *f, const struct forward_query *q)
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

static bool is_root(const struct forward_route *r)
{
    return r == NULL || r->domain.len == 1;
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

void forward_cancel(struct forward *f, uint32_t waiter)
{
    struct forward_inflight *fl = f->waiters[waiter].inflight;
    waiter_free(f, &f->waiters[waiter]);
    if (fl != NULL && list_is_empty(&fl->waiters) && !fl->is_done && !fl->is_prefetch)
        inflight_end(f, fl); /* No client needs the response any more. */
}

static void set_flags(uint8_t *packet, uint16_t flags)
{
    wire_put16(packet + 2, (uint16_t)((wire_get16(packet + 2) & ~(DNS_RD | DNS_RA)) | flags));
}

/* Marks a remote cluster's response as authoritative, since the name is in a local domain, and rotates its records. */
static void adapt_remote(struct forward *f, const struct forward_route *r, uint8_t *packet, size_t len)
{
    uint16_t rcode = packet[3] & DNS_RCODE_MASK;
    if (r == NULL || !r->is_cluster || (rcode != DNS_NOERROR && rcode != DNS_NXDOMAIN))
        return;
    packet[2] |= DNS_AA >> 8;
    if (r->remote_domain.len != 0)
        forward_rename_rotate(packet, len, f->callbacks.random(f->callbacks.arg));
}

/* Adapts a response to one waiter: size limit, cookie, name case, flags and ID. Returns `packet` or f->copy. */
static uint8_t *adapt_to_waiter(struct forward *f, const struct forward_query *q, const struct forward_waiter *w,
                                uint8_t *packet, size_t *len)
{
    if (*len > w->limit) {
        struct forward_status status = {.rcode = packet[3] & DNS_RCODE_MASK, .flags = FORWARD_TRUNCATED, .ede = -1};
        *len = forward_write_status(q, &status, f->copy);
        packet = f->copy;
    }
    if (w->has_cookie) { /* Add the cookie to a copy, because other waiters share the packet. */
        if (packet != f->copy)
            memcpy(f->copy, packet, *len);
        packet = f->copy;
        *len = forward_add_option(packet, *len, sizeof(f->copy), w->cookie, sizeof(w->cookie));
    }
    forward_case_restore(&w->name_case, q, packet);
    set_flags(packet, w->flags);
    wire_put16(packet, w->id);
    return packet;
}

static const struct forward_query *query_of(const struct forward *f, const struct forward_waiter *w)
{
    return w->is_failover ? &f->failovers[w - f->waiters].query : &w->inflight->query;
}

static void reply(struct forward *f, struct forward_waiter *w, uint8_t *packet, size_t len)
{
    packet = adapt_to_waiter(f, query_of(f, w), w, packet, &len);
    waiter_free(f, w);
    f->callbacks.reply(f->callbacks.arg, (uint32_t)(w - f->waiters), packet, len);
}

/* Moves each failover waiter on to its next cluster, after the previous one had no instance. */
static void continue_failovers(struct forward *f, struct list *waiters, uint64_t now_ms)
{
    while (!list_is_empty(waiters)) {
        struct forward_waiter *w = CONTAINER_OF(waiters->next, struct forward_waiter, link);
        size_t len = forward_failover_next(f, w, now_ms);
        if (len > 0)
            reply(f, w, f->copy, len);
    }
}

/* `fl` stays readable after inflight_end until another query starts, and the callbacks cannot start one. */
void forward_complete(struct forward *f, struct forward_inflight *fl, uint8_t *packet, size_t len, uint64_t now_ms)
{
    struct list unserved;
    uint32_t servers = fl->servers;
    bool is_probe = fl->route == &f->probe_route;
    bool is_suspect =
        fl->is_coalesced && is_root(fl->route) && (fl->is_stale || (packet[3] & DNS_RCODE_MASK) == DNS_SERVFAIL);
    list_init(&unserved);
    inflight_end(f, fl);
    while (!list_is_empty(&fl->waiters)) {
        struct forward_waiter *w = CONTAINER_OF(fl->waiters.next, struct forward_waiter, link);
        size_t out_len = !w->is_failover ? len : fl->is_stale ? 0 : forward_failover_result(f, w, packet, len);
        if (out_len > 0) {
            if (!w->is_failover)
                adapt_remote(f, fl->route, packet, len);
            reply(f, w, w->is_failover ? f->copy : packet, out_len);
            continue;
        }
        w->inflight = NULL;
        list_remove(&w->link);
        list_push(&unserved, &w->link);
    }
    continue_failovers(f, &unserved, now_ms);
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

/* ── client queries ── */

static bool wants_cookie(const struct forward_request *req, const struct parsed_query *q)
{
    return (q->extras & QUERY_COOKIE) != 0 && req->address.cookies != NULL;
}

/* Returns the maximum response size in bytes, excluding the cookie option. */
static size_t response_limit(const struct forward_request *req, const struct parsed_query *q)
{
    if (req->is_tcp)
        return DNS_TCP_MAX;
    return query_udp_limit(q) - (wants_cookie(req, q) ? COOKIE_OPTION_LEN : 0);
}

static size_t respond_error(const struct forward_request *req, const struct forward_query *q, uint16_t rcode, int ede)
{
    struct forward_status status = {.id = wire_get16(req->packet), .rcode = rcode, .ede = ede};
    return forward_write_status(q, &status, req->packet);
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
    fl->is_done = fl->is_prefetch = fl->is_stale = fl->is_coalesced = false;
    fl->deadline_ms = now_ms + (has_stale ? STALE_WAIT_MS : timeout_ms) - EARLY_MS;
    list_init(&fl->waiters);
    wheel_entry_init(&fl->timer);
    map_insert(&f->inflight, &fl->node, inflight_hash(f, query));
    inflight_begin(f, fl, route, now_ms);
    return fl;
}

struct forward_inflight *forward_inflight_get(struct forward *f, const struct forward_query *query,
                                              const struct forward_route *route, uint16_t bucket, uint64_t now_ms)
{
    struct forward_inflight *fl = inflight_find(f, query);
    if (fl == NULL)
        return inflight_start(f, query, route, bucket, now_ms);
    counter_add(&f->counters.coalesced, 1);
    fl->is_coalesced = true;
    return fl;
}

/* Allocates a waiter for a client query. Returns NULL if no slot is free or the client has reached its quota. */
static struct forward_waiter *add_waiter(struct forward *f, const struct forward_request *req,
                                         const struct parsed_query *q, const struct forward_query *query)
{
    struct forward_waiter *w = waiter_new(f, (uint16_t)(req->client % FORWARD_BUCKETS));
    if (w == NULL) {
        counter_add(&f->counters.overload_rejected, 1);
        return NULL;
    }
    w->id = wire_get16(req->packet);
    w->flags = (uint16_t)((q->flags & DNS_RD) | (req->has_no_ra ? 0 : DNS_RA));
    w->name_case = forward_case_save(query, req->packet);
    w->limit = (uint16_t)response_limit(req, q);
    w->is_failover = false;
    w->has_cookie = wants_cookie(req, q);
    if (w->has_cookie)
        cookie_write_option(&req->address, q->cookie, w->cookie);
    return w;
}

static size_t join_inflight(struct forward *f, const struct forward_request *req, const struct parsed_query *q,
                            const struct forward_query *query, const struct forward_route *route, uint64_t now_ms,
                            uint32_t *waiter)
{
    struct forward_waiter *w = add_waiter(f, req, q, query);
    if (w == NULL)
        return respond_error(req, query, DNS_SERVFAIL, -1);
    w->inflight = forward_inflight_get(f, query, route, w->bucket, now_ms);
    list_push(&w->inflight->waiters, &w->link);
    *waiter = (uint32_t)(w - f->waiters);
    return 0;
}

void forward_prefetch(struct forward *f, const struct forward_query *query, const struct forward_route *route,
                      uint64_t now_ms)
{
    if (route == NULL || f->n_prefetches == FORWARD_PREFETCHES || inflight_find(f, query) != NULL)
        return;
    counter_add(&f->counters.prefetched, 1);
    inflight_start(f, query, route, FORWARD_BUCKETS, now_ms)->is_prefetch = true;
    f->n_prefetches++;
}

/* Responds from the cache. Returns the response length, or 0 on a cache miss. */
static size_t respond_cached(struct forward *f, const struct forward_request *req, const struct parsed_query *q,
                             const struct forward_query *query, uint64_t now_ms)
{
    struct forward_cached cached;
    uint16_t id = wire_get16(req->packet);
    size_t limit = response_limit(req, q);
    limit = limit < req->cap ? limit : req->cap;
    size_t len = forward_cache_get(f->cache, query, now_ms, req->packet, limit, &cached);
    if (len == 0 && cached.failed_rcode != 0) {
        counter_add(&f->counters.servfail_cache_hits, 1);
        return respond_error(req, query, cached.failed_rcode, EDE_CACHED_ERROR);
    }
    if (len == 0)
        return 0;
    counter_add(cached.is_stale ? &f->counters.stale : &f->counters.cached, 1);
    if (cached.needs_prefetch)
        forward_prefetch(f, query, forward_route_find(&f->o.table, q->exact, q->name_len), now_ms);
    if (len > limit) {
        struct forward_status status = {.id = id, .flags = FORWARD_TRUNCATED, .ede = -1};
        return forward_write_status(query, &status, req->packet);
    }
    wire_put16(req->packet, id);
    return len;
}

static size_t respond_or_join(struct forward *f, const struct forward_request *req, const struct parsed_query *q,
                              const struct forward_query *query, uint64_t now_ms, uint32_t *waiter)
{
    size_t at;
    if (forward_loop_is_probe(f, q))
        return forward_loop_respond(f, query, wire_get16(req->packet), req->packet);
    size_t len = respond_cached(f, req, q, query, now_ms);
    if (len > 0)
        return len;
    const struct forward_route *route = forward_route_find(&f->o.table, q->exact, q->name_len);
    const struct forward_local_zone *zone = is_root(route) ? forward_local_find(q->exact, q->name_len, &at) : NULL;
    if (zone != NULL) {
        counter_add(&f->counters.answered_locally, 1);
        return forward_write_local(query, wire_get16(req->packet), zone, at, req->packet);
    }
    uint32_t servers = forward_servers_of(f, query, route);
    if (is_root(route))
        forward_loop_probe(f, route->servers & forward_loops(f), now_ms);
    if (servers == 0) {
        counter_add(&f->counters.refused, 1);
        return respond_error(req, query, DNS_REFUSED, EDE_NOT_AUTHORITATIVE);
    }
    return join_inflight(f, req, q, query, route, now_ms, waiter);
}

/* Starts a cross-cluster failover, which queries the name in the subdomain of each remote cluster. */
static size_t start_failover(struct forward *f, const struct forward_request *req, const struct parsed_query *q,
                             const struct forward_query *query, uint64_t now_ms, uint32_t *waiter)
{
    struct forward_waiter *w = add_waiter(f, req, q, query);
    if (w == NULL)
        return respond_error(req, query, DNS_SERVFAIL, -1); /* Temporary overload; the client will retry. */
    struct forward_failover *o = &f->failovers[w - f->waiters];
    counter_add(&f->counters.failovers, 1);
    *o = (struct forward_failover){.query = *query};
    memcpy(&o->targets, req->failover, sizeof(o->targets));
    w->is_failover = true;
    size_t space = req->cap - (w->has_cookie ? COOKIE_OPTION_LEN : 0);
    w->limit = w->limit < space ? w->limit : (uint16_t)space;
    *waiter = (uint32_t)(w - f->waiters);
    size_t len = forward_failover_next(f, w, now_ms);
    if (len == 0)
        return 0;
    const uint8_t *response = adapt_to_waiter(f, query, w, f->copy, &len);
    memcpy(req->packet, response, len);
    waiter_free(f, w);
    return len;
}

/* If the name belongs to a remote cluster, clears RD in `query` and returns the route. Otherwise returns NULL. */
static const struct forward_route *find_cluster(const struct forward *f, const struct parsed_query *q,
                                                struct forward_query *query)
{
    const struct forward_route *route = f->has_clusters ? forward_route_find(&f->o.table, q->exact, q->name_len) : NULL;
    if (route == NULL || !route->is_cluster)
        return NULL;
    query->bytes[2] &= (uint8_t) ~(DNS_RD >> 8);
    return route;
}

size_t forward_submit(struct forward *f, const struct forward_request *req, uint64_t now_ms, uint32_t *waiter)
{
    struct parsed_query q;
    struct forward_query query;
    uint8_t cookie[COOKIE_OPTION_LEN], name[DNS_NAME_MAX]; /* `name` saves the client's letter case. */
    query_parse(&q, req->packet, req->len, req->cap);
    must(q.end != 0 && !q.is_malformed);
    counter_add(&f->counters.queries, 1);
    forward_query_make(&query, &q, req->packet, req->is_tcp);
    if (req->failover != NULL)
        return start_failover(f, req, &q, &query, now_ms, waiter);
    memcpy(name, req->packet + DNS_HEADER_LEN, q.name_len);
    const struct forward_route *cluster = find_cluster(f, &q, &query);
    size_t len = respond_or_join(f, req, &q, &query, now_ms, waiter);
    if (len == 0)
        return 0;
    if (cluster != NULL) {
        set_flags(req->packet, (uint16_t)((q.flags & DNS_RD) | (req->has_no_ra ? 0 : DNS_RA)));
        adapt_remote(f, cluster, req->packet, len);
    }
    memcpy(req->packet + DNS_HEADER_LEN, name, q.name_len);
    if (!wants_cookie(req, &q))
        return len;
    cookie_write_option(&req->address, q.cookie, cookie);
    return forward_add_option(req->packet, len, req->cap, cookie, sizeof(cookie));
}

/* ── timers ── */

void forward_tick(struct forward *f, uint64_t now_ms)
{
    struct wheel_entry *e;
    for (int n = 0; n < TIMERS_PER_TICK && (e = wheel_pop(&f->wheel, now_ms)) != NULL; n++)
        forward_attempt_timeout(f, CONTAINER_OF(e, struct forward_inflight, timer), now_ms);
}

uint64_t forward_next_ms(const struct forward *f)
{
    return wheel_next_ms(&f->wheel);
}

/* ── lifecycle ── */

static void upstreams_reset(struct forward *f)
{
    atomic_store_explicit(&f->loops, 0, memory_order_relaxed);
    atomic_store_explicit(&f->usable, 0, memory_order_relaxed);
    for (size_t i = 0; i < FORWARD_SERVERS_MAX; i++) {
        struct forward_upstream *p = &f->upstreams[i];
        atomic_store_explicit(&p->rtt_us, 0, memory_order_relaxed);
        atomic_store_explicit(&p->timeouts, 0, memory_order_relaxed);
        atomic_store_explicit(&p->errors, 0, memory_order_relaxed);
        p->deviation_us = p->tcp_timeouts = 0;
        p->tried_ms = p->sent_ms = p->observed_ms = p->unreachable_ms = p->probed_ms = 0;
        for (size_t k = 0; k < FORWARD_UDP_SOCKETS; k++)
            p->sockets[k] = FORWARD_NO_SOCKET;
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
    f->pool = calloc(outstanding + FORWARD_PREFETCHES, sizeof(*f->pool));
    f->cache = forward_cache_new(f->key);
    if (f->waiters == NULL || f->failovers == NULL || f->cache == NULL || f->pool == NULL ||
        map_init(&f->inflight) != 0 || map_init(&f->attempts) != 0) {
        forward_free(f);
        return ERR_NOMEM;
    }
    list_init(&f->free_waiters);
    wheel_init(&f->wheel, now_ms);
    upstreams_reset(f);
    *out = f;
    return 0;
}

void forward_free(struct forward *f)
{
    if (f == NULL)
        return;
    forward_cache_free(f->cache);
    map_fini(&f->inflight);
    map_fini(&f->attempts);
    free(f->waiters);
    free(f->failovers);
    free(f->pool);
    free(f);
}

static void inflight_restart(struct forward *f, struct forward_inflight *fl, uint64_t now_ms)
{
    const struct forward_query *q = &fl->query;
    inflight_begin(f, fl, forward_route_find(&f->o.table, q->bytes + DNS_HEADER_LEN, forward_query_name_len(q)),
                   now_ms);
}

void forward_configure(struct forward *f, const struct forward_options *o, uint64_t now_ms)
{
    if (memcmp(&f->o, o, sizeof(*o)) == 0)
        return;
    for (struct map_node *n = map_each(&f->inflight, NULL); n != NULL; n = map_each(&f->inflight, n))
        forward_attempts_close(f, CONTAINER_OF(n, struct forward_inflight, node));
    for (uint32_t sock = 0; sock < FORWARD_SOCKETS_MAX; sock++)
        if (f->sockets[sock].is_open)
            forward_socket_retire(f, sock);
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
