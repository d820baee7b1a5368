/* Caches the addresses of host names, and schedules the lookups that refresh them.
 *
 * Each cached host is in exactly one of four states:
 *
 *     subscribe ──► queued (or urgent) ──due──► running ──done──► wheel, until the TTL expires ──► queued
 *                                                  │
 *                                                  └─ no subscribers ──► idle ──subscribe──► wheel or queue
 *
 * When lookups fail, the last addresses are kept for a while and retries back off exponentially. A subscriber may
 * unsubscribe or resubscribe from its callback, so a host is never freed until all callbacks have returned. */
#include "nameserver/hostnames/cache.h"

#include <stdlib.h>
#include <string.h>

#include "base/backoff.h"
#include "base/fair.h"
#include "base/hash.h"
#include "base/map.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/wheel.h"
#include "base/xalloc.h"

#define SEVERAL_TOKENS "several tokens" /* No token has a space in its name. */

struct host {
    struct map_node node;
    struct wheel_entry timer; /* timer.deadline_ms is the time of the next lookup, even while disarmed. */
    struct list link;         /* Entry in the cache's `urgent`, `queue` or `idle` list. */
    struct list subscribers;
    struct fair_share *share; /* Where its lookups are queued; see charge_host. */
    struct fair_share *slot;  /* The share from which the running lookup has its slot. */
    struct host_addresses addresses;
    struct dns_name *local_name; /* Owned, or NULL. */
    uint64_t v4_ms, v6_ms;       /* Time of the last definite response, positive or negative, for A and AAAA. */
    size_t n_subscribers;
    uint32_t backoff_ms; /* Current retry delay, or 0 if the latest lookup did not fail. */
    bool is_running, is_notifying, is_idle, is_urgent;
    bool is_fallback;  /* The addresses are the fallback of the latest lookup, so they are never kept as stale. */
    bool has_fallback; /* The latest lookup had one, whether or not it is used. */
    char reason[HOST_CACHE_REASON_MAX];
    char name[]; /* The host name in lower case. */
};

struct host_cache {
    struct map names;
    struct wheel wheel;
    struct list urgent;
    struct fair_queue queue;
    struct list idle; /* Hosts without subscribers, longest unused first. */
    size_t n_idle;
    uint64_t key;
    struct host_cache_counts counts;
};

struct host_cache *host_cache_new(uint64_t key, uint64_t now_ms)
{
    struct host_cache *cache = xcalloc(1, sizeof(*cache));
    fair_init(&cache->queue, HOST_CACHE_RUNNING_MAX, key);
    wheel_init(&cache->wheel, now_ms);
    list_init(&cache->urgent);
    list_init(&cache->idle);
    cache->key = key;
    return cache;
}

static void host_free(struct host *host)
{
    free(host->local_name);
    free(host);
}

void host_cache_free(struct host_cache *cache)
{
    if (cache == NULL)
        return;
    MAP_FOR_EACH_SAFE (struct host, host, &cache->names, node)
        host_free(host);
    map_fini(&cache->names);
    fair_fini(&cache->queue);
    free(cache);
}

/* Returns true if the host's latest lookup has found no address. */
static bool is_failing(const struct host *host)
{
    return host->backoff_ms != 0;
}

/* ── names ── */

#define FOLDED_MAX (HOST_NAME_LEN_MAX + 2)

/* Returns the cached host, or NULL. Also outputs the lower-case name and its hash, for inserting a new host. */
static struct host *host_find(const struct host_cache *cache, const char *name, char folded[FOLDED_MAX], uint64_t *hash)
{
    size_t len = strnlen(name, FOLDED_MAX - 1);
    for (size_t i = 0; i < len; i++)
        folded[i] = ascii_to_lower(name[i]);
    folded[len] = '\0';
    *hash = hash_bytes(folded, len, cache->key);
    MAP_FOR_EACH_HASH (struct host, host, &cache->names, node, *hash)
        if (strcmp(host->name, folded) == 0)
            return host;
    return NULL;
}

/* Finds or creates the host. */
static struct host *host_get(struct host_cache *cache, const char *name, const struct host_subscriber *sub,
                             uint64_t now_ms)
{
    char folded[FOLDED_MAX];
    uint64_t hash;
    struct host *host = host_find(cache, name, folded, &hash);
    if (host != NULL)
        return host;
    size_t len = strlen(folded);
    host = xcalloc(1, sizeof(*host) + len + 1);
    host->share = fair_get(&cache->queue, sub->token, sub->service);
    wheel_entry_init(&host->timer);
    host->timer.deadline_ms = now_ms;
    list_init(&host->link);
    list_init(&host->subscribers);
    memcpy(host->name, folded, len + 1);
    map_insert(&cache->names, &host->node, hash);
    return host;
}

/* Takes a host off its timer or its current queue, and queues its lookup. Urgent lookups bypass the fair queue. */
static void move_to_queue(struct host_cache *cache, struct host *host, bool is_urgent)
{
    wheel_disarm(&cache->wheel, &host->timer);
    fair_remove(host->share, &host->link);
    host->is_urgent = is_urgent;
    if (is_urgent)
        list_push(&cache->urgent, &host->link);
    else
        fair_push(host->share, &host->link);
}

/* Moves a host without subscribers or a running lookup to the idle list, evicting the oldest if the list is full. */
static void make_idle(struct host_cache *cache, struct host *host)
{
    wheel_disarm(&cache->wheel, &host->timer);
    fair_remove(host->share, &host->link);
    list_push(&cache->idle, &host->link);
    host->is_idle = true;
    cache->n_idle++;
    if (cache->n_idle <= HOST_CACHE_IDLE_MAX)
        return;
    struct host *first = CONTAINER_OF(cache->idle.next, struct host, link);
    list_remove(&first->link);
    cache->n_idle--;
    map_remove(&cache->names, &first->node);
    fair_put(&cache->queue, first->share);
    host_free(first);
}

/* ── subscribers ── */

/* Updates the statistics for a host that has gained its first subscriber (`n` is 1) or lost its last (`n` is -1). */
static void count_subscribed(struct host_cache *cache, const struct host *host, int n)
{
    cache->counts.names += (uint64_t)n;
    if (is_failing(host))
        cache->counts.failing += (uint64_t)n;
}

/* Moves the host's lookups to the share of a new subscriber, if it is the only one. A name that several tokens use gets
 * a common share, so that none of them can make it wait behind its other names. */
static void charge_host(struct host_cache *cache, struct host *host, const struct host_subscriber *sub)
{
    struct fair_share *share = fair_get(&cache->queue, sub->token, sub->service);
    if (host->n_subscribers > 0) {
        bool is_same_token = share->parent == host->share->parent;
        fair_put(&cache->queue, share);
        if (is_same_token)
            return;
        share = fair_get(&cache->queue, SEVERAL_TOKENS, sub->service);
    }
    bool is_in_fair_queue = !list_is_empty(&host->link) && !host->is_urgent;
    if (is_in_fair_queue) {
        fair_remove(host->share, &host->link);
        fair_push(share, &host->link);
    }
    fair_put(&cache->queue, host->share);
    host->share = share;
}

void host_cache_subscribe(struct host_cache *cache, const char *name, uint64_t now_ms, struct host_subscriber *sub)
{
    must(sub->host == NULL);
    struct host *host = host_get(cache, name, sub, now_ms);
    if (host->is_idle) {
        list_remove(&host->link);
        host->is_idle = false;
        cache->n_idle--;
    }

    charge_host(cache, host, sub);
    host->n_subscribers++;
    if (host->n_subscribers == 1)
        count_subscribed(cache, host, 1);
    list_push(&host->subscribers, &sub->link);
    sub->host = host;

    sub->is_waiting = host->is_running || host->timer.deadline_ms <= now_ms;
    if (host->is_running)
        return;
    bool is_queued = !list_is_empty(&host->link);
    if (!sub->is_waiting)
        wheel_arm(&cache->wheel, &host->timer, host->timer.deadline_ms);
    else if (!is_queued || sub->is_urgent)
        move_to_queue(cache, host, sub->is_urgent);
}

void host_cache_unsubscribe(struct host_cache *cache, struct host_subscriber *sub)
{
    struct host *host = sub->host;
    if (host == NULL)
        return;
    sub->host = NULL;
    list_remove(&sub->link);
    host->n_subscribers--;
    if (host->n_subscribers > 0)
        return;
    count_subscribed(cache, host, -1);
    if (!host->is_running && !host->is_notifying)
        make_idle(cache, host);
}

const struct host_addresses *host_cache_addresses(const struct host_subscriber *sub)
{
    return &sub->host->addresses;
}

const struct dns_name *host_cache_local_name(const struct host_cache *cache, const char *name)
{
    char folded[FOLDED_MAX];
    uint64_t hash;
    const struct host *host = host_find(cache, name, folded, &hash);
    if (host == NULL)
        return NULL;
    return host->local_name;
}

const char *host_cache_error(const struct host_subscriber *sub)
{
    return sub->host->reason;
}

bool host_cache_is_own_name(const struct host_subscriber *sub)
{
    return sub->host->has_fallback;
}

/* ── lookups ── */

/* Returns the queued host to look up next, without removing it, or NULL. Urgent hosts come first; only the others are
 * subject to the concurrency limit. */
static struct host *next_host(const struct host_cache *cache)
{
    if (!list_is_empty(&cache->urgent))
        return CONTAINER_OF(cache->urgent.next, struct host, link);
    struct list *next = fair_peek(&cache->queue);
    if (next == NULL)
        return NULL;
    return CONTAINER_OF(next, struct host, link);
}

/* Queues a lookup for each host whose TTL or retry delay has expired. */
static void enqueue_expired(struct host_cache *cache, uint64_t now_ms)
{
    for (;;) {
        struct wheel_entry *timer = wheel_pop(&cache->wheel, now_ms);
        if (timer == NULL)
            return;
        move_to_queue(cache, CONTAINER_OF(timer, struct host, timer), false);
    }
}

size_t host_cache_due(struct host_cache *cache, uint64_t now_ms, struct host **out, size_t cap)
{
    enqueue_expired(cache, now_ms);
    size_t n = 0;
    while (n < cap) {
        struct host *host = next_host(cache);
        if (host == NULL)
            break;
        fair_start(host->share, &host->link);
        host->slot = host->share;
        host->is_running = true;
        cache->counts.lookups++;
        out[n++] = host;
    }
    return n;
}

const char *host_cache_name(const struct host *host)
{
    return host->name;
}

/* Calls the subscribers that wait for their first result, or all of them if the addresses have changed. Works on a
 * detached list, because a callback may subscribe or unsubscribe. */
static void notify_subscribers(struct host *host, bool is_changed)
{
    struct list all;
    host->is_notifying = true;
    list_init(&all);
    list_splice(&all, &host->subscribers);
    LIST_WHILE_FIRST (struct host_subscriber, sub, &all, link) {
        bool should_notify = is_changed || sub->is_waiting;
        list_move(&host->subscribers, &sub->link);
        sub->is_waiting = false;
        if (should_notify)
            sub->on_update(sub);
    }
    host->is_notifying = false;
}

static uint32_t clamp_ttl_ms(uint32_t ttl_s)
{
    if (ttl_s >= HOST_CACHE_TTL_MAX_MS / 1000)
        return HOST_CACHE_TTL_MAX_MS;
    return MAX(ttl_s * 1000, HOST_CACHE_TTL_MIN_MS);
}

/* Marks the host's lookup as ended, and releases its slot of the concurrency limit. */
static void stop_running(struct host_cache *cache, struct host *host)
{
    must(host->is_running);
    host->is_running = false;
    fair_finish(&cache->queue, host->slot);
}

/* Returns true if a lookup was inconclusive and the old addresses are recent enough to keep. A definite result updates
 * `*confirmed_ms`. `is_unknown` means that the query for this address family has timed out or failed. */
static bool keep_stale(uint64_t *confirmed_ms, bool is_unknown, uint64_t now_ms)
{
    if (!is_unknown)
        *confirmed_ms = now_ms;
    return is_unknown && now_ms - *confirmed_ms < HOST_CACHE_STALE_MS;
}

/* Replaces the host's local name; a length of 0 removes it. Returns true if it has changed. */
static bool store_local_name(struct host *host, const struct dns_name *name)
{
    if (host->local_name == NULL && name->len == 0)
        return false;
    if (host->local_name != NULL && dns_name_is_equal(host->local_name, name))
        return false;
    free(host->local_name);
    host->local_name = NULL;
    if (name->len > 0) {
        host->local_name = xmalloc(sizeof(*name));
        *host->local_name = *name;
    }
    return true;
}

/* Computes the time of the next lookup, and records the reason of a failure. */
static void schedule_lookup(struct host *host, const struct host_answer *a, uint64_t now_ms)
{
    if (host->is_fallback || host_addresses_has_any(&a->addresses) || a->local_name.len > 0) {
        host->backoff_ms = 0;
        host->timer.deadline_ms = now_ms + (host->is_fallback ? HOST_CACHE_TTL_MIN_MS : clamp_ttl_ms(a->ttl_s));
        host->reason[0] = '\0';
    } else {
        host->backoff_ms = backoff_double(host->backoff_ms, HOST_CACHE_TTL_MIN_MS, HOST_CACHE_BACKOFF_MAX_MS);
        host->timer.deadline_ms = now_ms + host->backoff_ms;
        CSTR_COPY(host->reason, a->reason);
    }
    if (a->is_from_cluster)
        host->timer.deadline_ms = now_ms + HOST_CACHE_CLUSTER_MS;
}

/* Stores a lookup result. Returns true if the addresses or the local name have changed. If the query for an address
 * family was inconclusive, its recent addresses are kept. */
static bool store_result(struct host *host, const struct host_answer *a, uint64_t now_ms)
{
    struct host_addresses before = host->addresses;
    host->addresses = a->addresses;
    bool keep_v4 = keep_stale(&host->v4_ms, a->is_v4_unknown, now_ms) && !host->is_fallback;
    bool keep_v6 = keep_stale(&host->v6_ms, a->is_v6_unknown, now_ms) && !host->is_fallback;
    for (size_t i = 0; keep_v4 && i < before.n_v4; i++)
        host_addresses_add(&host->addresses, false, before.v4[i]);
    for (size_t i = 0; keep_v6 && i < before.n_v6; i++)
        host_addresses_add(&host->addresses, true, before.v6[i]);

    bool has_new_local_name = false;
    if (!keep_v4 || !keep_v6)
        has_new_local_name = store_local_name(host, &a->local_name);

    bool is_resolved = host_addresses_has_any(&host->addresses) || host->local_name != NULL;
    host->has_fallback = host_addresses_has_any(&a->fallback);
    host->is_fallback = !is_resolved && host->has_fallback;
    if (host->is_fallback)
        host->addresses = a->fallback;
    return has_new_local_name || memcmp(&host->addresses, &before, sizeof(before)) != 0;
}

/* Updates the statistics after a lookup. Only hosts with subscribers count as failing names. */
static void count_result(struct host_cache *cache, const struct host *host, enum host_transition transition)
{
    if (is_failing(host))
        cache->counts.failures++;
    if (host->n_subscribers == 0)
        return;
    if (transition == HOST_STARTED_FAILING)
        cache->counts.failing++;
    else if (transition == HOST_RECOVERED)
        cache->counts.failing--;
}

enum host_transition host_cache_done(struct host_cache *cache, struct host *host, const struct host_answer *a,
                                     uint64_t now_ms)
{
    bool was_failing = is_failing(host);
    bool is_changed = store_result(host, a, now_ms);
    schedule_lookup(host, a, now_ms);
    enum host_transition transition = HOST_UNCHANGED;
    if (is_failing(host) != was_failing)
        transition = was_failing ? HOST_RECOVERED : HOST_STARTED_FAILING;
    stop_running(cache, host);
    count_result(cache, host, transition);
    wheel_arm(&cache->wheel, &host->timer, host->timer.deadline_ms);
    notify_subscribers(host, is_changed);
    if (host->n_subscribers == 0)
        make_idle(cache, host);
    return transition;
}

void host_cache_requeue(struct host_cache *cache, struct host *host)
{
    stop_running(cache, host);
    if (host->n_subscribers == 0)
        make_idle(cache, host);
    else
        move_to_queue(cache, host, true);
}

static bool is_in_domain(const struct host *host, const struct dns_name *domain)
{
    struct dns_name name;
    if (domain->len == 1) /* The root needs no parsing. */
        return true;
    if (dns_name_parse(host->name, &name, NULL) != 0)
        return false;
    return dns_name_is_under(&name, domain);
}

void host_cache_expire(struct host_cache *cache, const struct dns_name *domain, uint64_t now_ms)
{
    MAP_FOR_EACH (struct host, host, &cache->names, node) {
        if (!is_in_domain(host, domain))
            continue;
        if (wheel_is_armed(&host->timer))
            move_to_queue(cache, host, false);
        host->timer.deadline_ms = now_ms;
    }
}

/* ── transfer to a new server process ── */

struct host *host_cache_each(const struct host_cache *cache, const struct host *after)
{
    const struct map_node *previous = after != NULL ? &after->node : NULL;
    for (struct map_node *n = map_each(&cache->names, previous); n != NULL; n = map_each(&cache->names, n)) {
        struct host *host = CONTAINER_OF(n, struct host, node);
        if (host_addresses_has_any(&host->addresses))
            return host;
    }
    return NULL;
}

const struct host_addresses *host_cache_known(const struct host *host)
{
    return &host->addresses;
}

/* The pending lookup still runs. If it fails, the restored addresses are kept like those of an earlier lookup. */
void host_cache_restore(struct host_cache *cache, const char *name, const struct host_addresses *a, uint64_t now_ms)
{
    char folded[FOLDED_MAX];
    uint64_t hash;
    struct host *host = host_find(cache, name, folded, &hash);
    if (host == NULL || host->n_subscribers == 0 || host_addresses_has_any(&host->addresses))
        return;
    if (host->local_name != NULL)
        return;
    host->addresses = *a;
    host->v4_ms = host->v6_ms = now_ms;
    notify_subscribers(host, true);
    if (host->n_subscribers == 0 && !host->is_running)
        make_idle(cache, host);
}

uint64_t host_cache_next_ms(const struct host_cache *cache)
{
    if (next_host(cache) != NULL)
        return 0;
    return wheel_next_ms(&cache->wheel);
}

bool host_cache_is_busy(const struct host_cache *cache)
{
    return cache->queue.root.running > 0 || host_cache_next_ms(cache) == 0;
}

void host_cache_counts(const struct host_cache *cache, struct host_cache_counts *out)
{
    *out = cache->counts;
}
