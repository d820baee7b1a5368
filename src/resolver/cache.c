/* Each cached host is in exactly one of four states:
 *
 *     subscribe ──► queued (or urgent) ──due──► running ──done──► wheel, until the TTL expires ──► queued
 *                                                  │
 *                                                  └─ no subscribers ──► idle ──subscribe──► wheel or queue
 *
 * When lookups fail, the last addresses are kept for a while and retries back off exponentially. A subscriber may
 * unsubscribe or resubscribe from its callback, so a host is never freed until all callbacks have returned. */
#include "resolver/cache.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/fair.h"
#include "base/hash.h"
#include "base/map.h"
#include "base/must.h"
#include "base/wheel.h"

struct host {
    struct map_node node;
    struct wheel_entry timer; /* timer.deadline_ms is the time of the next lookup, even while disarmed. */
    struct list link;         /* Entry in the cache's `urgent`, `queue` or `idle` list. */
    struct list subscribers;
    struct fair_share *share; /* That of the first subscriber. */
    struct host_addresses addresses;
    uint64_t v4_ms, v6_ms; /* Time of the last definite response, positive or negative, for A and AAAA. */
    size_t n_subscribers;
    uint32_t backoff_ms; /* Current retry delay, or 0 if the latest lookup did not fail. */
    bool is_running, is_notifying, is_idle;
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

int host_cache_new(uint64_t key, uint64_t now_ms, struct host_cache **out)
{
    struct host_cache *h = calloc(1, sizeof(*h));
    if (h == NULL || map_init(&h->names) != 0 || fair_init(&h->queue, HOST_CACHE_RUNNING_MAX, key) != 0) {
        host_cache_free(h);
        return ERR_NOMEM;
    }
    wheel_init(&h->wheel, now_ms);
    list_init(&h->urgent);
    list_init(&h->idle);
    h->key = key;
    *out = h;
    return 0;
}

void host_cache_free(struct host_cache *h)
{
    if (h == NULL)
        return;
    MAP_FOR_EACH_SAFE (struct host, host, &h->names, node)
        free(host);
    map_fini(&h->names);
    fair_fini(&h->queue);
    free(h);
}

/* ── names ── */

#define FOLDED_MAX (HOST_NAME_LEN_MAX + 2)

/* Returns the cached host, or NULL. Also outputs the lower-case name and its hash, for inserting a new host. */
static struct host *host_find(const struct host_cache *h, const char *name, char folded[FOLDED_MAX], uint64_t *hash)
{
    size_t len = strnlen(name, FOLDED_MAX - 1);
    for (size_t i = 0; i < len; i++)
        folded[i] = name[i] >= 'A' && name[i] <= 'Z' ? (char)(name[i] | 0x20) : name[i];
    folded[len] = '\0';
    *hash = hash_bytes(folded, len, h->key);
    MAP_FOR_EACH_HASH (struct host, host, &h->names, node, *hash)
        if (strcmp(host->name, folded) == 0)
            return host;
    return NULL;
}

/* Finds or creates the host. Returns NULL if out of memory. */
static struct host *host_get(struct host_cache *h, const char *name, const struct host_subscriber *sub, uint64_t now_ms)
{
    char folded[FOLDED_MAX];
    uint64_t hash;
    struct host *host = host_find(h, name, folded, &hash);
    if (host != NULL)
        return host;
    size_t len = strlen(folded);
    host = calloc(1, sizeof(*host) + len + 1);
    if (host == NULL || (host->share = fair_get(&h->queue, sub->token, sub->service)) == NULL) {
        free(host);
        return NULL;
    }
    wheel_entry_init(&host->timer);
    host->timer.deadline_ms = now_ms;
    list_init(&host->link);
    list_init(&host->subscribers);
    memcpy(host->name, folded, len + 1);
    map_insert(&h->names, &host->node, hash);
    return host;
}

static void enqueue(struct host_cache *h, struct host *host, bool is_urgent)
{
    wheel_disarm(&h->wheel, &host->timer);
    fair_remove(host->share, &host->link);
    if (is_urgent)
        list_push(&h->urgent, &host->link);
    else
        fair_push(host->share, &host->link);
}

/* Moves a host without subscribers or a running lookup to the idle list, evicting the oldest if the list is full. */
static void make_idle(struct host_cache *h, struct host *host)
{
    wheel_disarm(&h->wheel, &host->timer);
    fair_remove(host->share, &host->link);
    list_push(&h->idle, &host->link);
    host->is_idle = true;
    if (++h->n_idle <= HOST_CACHE_IDLE_MAX)
        return;
    struct host *first = CONTAINER_OF(h->idle.next, struct host, link);
    list_remove(&first->link);
    h->n_idle--;
    map_remove(&h->names, &first->node);
    fair_put(&h->queue, first->share);
    free(first);
}

/* ── subscribers ── */

static void count_subscribed(struct host_cache *h, const struct host *host, int n)
{
    h->counts.names += (uint64_t)n;
    h->counts.failing += host->backoff_ms != 0 ? (uint64_t)n : 0;
}

int host_cache_subscribe(struct host_cache *h, const char *name, uint64_t now_ms, struct host_subscriber *sub)
{
    must(sub->host == NULL);
    struct host *host = host_get(h, name, sub, now_ms);
    if (host == NULL)
        return ERR_NOMEM;
    if (host->is_idle) {
        list_remove(&host->link);
        host->is_idle = false;
        h->n_idle--;
    }
    if (host->n_subscribers++ == 0)
        count_subscribed(h, host, 1);
    list_push(&host->subscribers, &sub->link);
    sub->host = host;
    sub->is_waiting = host->is_running || host->timer.deadline_ms <= now_ms;
    if (host->is_running)
        return 0;
    if (!sub->is_waiting)
        wheel_arm(&h->wheel, &host->timer, host->timer.deadline_ms);
    else if (list_is_empty(&host->link) || sub->is_urgent)
        enqueue(h, host, sub->is_urgent);
    return 0;
}

void host_cache_unsubscribe(struct host_cache *h, struct host_subscriber *sub)
{
    struct host *host = sub->host;
    if (host == NULL)
        return;
    sub->host = NULL;
    list_remove(&sub->link);
    if (--host->n_subscribers > 0)
        return;
    count_subscribed(h, host, -1);
    if (!host->is_running && !host->is_notifying)
        make_idle(h, host);
}

const struct host_addresses *host_cache_addresses(const struct host_subscriber *sub)
{
    return &sub->host->addresses;
}

const char *host_cache_error(const struct host_subscriber *sub)
{
    return sub->host->reason;
}

/* ── lookups ── */

static struct host *next_host(const struct host_cache *h)
{
    struct list *next = !list_is_empty(&h->urgent) ? h->urgent.next : fair_peek(&h->queue);
    return next != NULL ? CONTAINER_OF(next, struct host, link) : NULL;
}

size_t host_cache_due(struct host_cache *h, uint64_t now_ms, struct host **out, size_t cap)
{
    struct wheel_entry *e;
    struct host *host;
    size_t n = 0;
    while ((e = wheel_pop(&h->wheel, now_ms)) != NULL)
        enqueue(h, CONTAINER_OF(e, struct host, timer), false);
    while (n < cap && (host = next_host(h)) != NULL) {
        fair_start(host->share, &host->link);
        host->is_running = true;
        h->counts.lookups++;
        out[n++] = host;
    }
    return n;
}

const char *host_cache_name(const struct host *host)
{
    return host->name;
}

static void notify_subscribers(struct host *host, bool is_changed)
{
    struct list all;
    host->is_notifying = true;
    list_init(&all);
    list_splice(&all, &host->subscribers);
    while (!list_is_empty(&all)) {
        struct host_subscriber *sub = CONTAINER_OF(all.next, struct host_subscriber, link);
        bool should_notify = is_changed || sub->is_waiting;
        list_remove(&sub->link);
        list_push(&host->subscribers, &sub->link);
        sub->is_waiting = false;
        if (should_notify)
            sub->on_update(sub);
    }
    host->is_notifying = false;
}

static uint32_t next_backoff_ms(const struct host *host)
{
    uint32_t next_ms = host->backoff_ms == 0 ? HOST_CACHE_TTL_MIN_MS : 2 * host->backoff_ms;
    return next_ms < HOST_CACHE_BACKOFF_MAX_MS ? next_ms : HOST_CACHE_BACKOFF_MAX_MS;
}

static uint32_t clamp_ttl_ms(uint32_t ttl_s)
{
    if (ttl_s >= HOST_CACHE_TTL_MAX_MS / 1000)
        return HOST_CACHE_TTL_MAX_MS;
    return ttl_s * 1000 > HOST_CACHE_TTL_MIN_MS ? ttl_s * 1000 : HOST_CACHE_TTL_MIN_MS;
}

static void stop_running(struct host_cache *h, struct host *host)
{
    must(host->is_running);
    host->is_running = false;
    fair_finish(&h->queue, host->share);
}

/* Returns true if a lookup was inconclusive and the old addresses are recent enough to keep. A definite result updates
 * `*confirmed_ms`. */
static bool keep_stale(uint64_t *confirmed_ms, bool is_unknown, uint64_t now_ms)
{
    if (!is_unknown)
        *confirmed_ms = now_ms;
    return is_unknown && now_ms - *confirmed_ms < HOST_CACHE_STALE_MS;
}

/* Stores a lookup result and computes the time of the next lookup. Returns true if the addresses changed. */
static bool store_result(struct host *host, const struct host_answer *a, uint64_t now_ms)
{
    struct host_addresses before = host->addresses;
    bool has_failed = !host_addresses_has_any(&a->addresses);
    host->backoff_ms = has_failed ? next_backoff_ms(host) : 0;
    host->timer.deadline_ms = now_ms + (has_failed ? host->backoff_ms : clamp_ttl_ms(a->ttl_s));
    snprintf(host->reason, sizeof(host->reason), "%s", has_failed ? a->reason : "");
    host->addresses = a->addresses;
    bool keep_v4 = keep_stale(&host->v4_ms, a->is_v4_unknown, now_ms),
         keep_v6 = keep_stale(&host->v6_ms, a->is_v6_unknown, now_ms);
    for (size_t i = 0; keep_v4 && i < before.n_v4; i++)
        host_addresses_add(&host->addresses, false, before.v4[i]);
    for (size_t i = 0; keep_v6 && i < before.n_v6; i++)
        host_addresses_add(&host->addresses, true, before.v6[i]);
    return memcmp(&host->addresses, &before, sizeof(before)) != 0;
}

enum host_transition host_cache_done(struct host_cache *h, struct host *host, const struct host_answer *a,
                                     uint64_t now_ms)
{
    bool was_failing = host->backoff_ms != 0, is_changed = store_result(host, a, now_ms),
         has_failed = host->backoff_ms != 0;
    stop_running(h, host);
    h->counts.failures += has_failed;
    if (host->n_subscribers > 0)
        h->counts.failing += (uint64_t)has_failed - (uint64_t)was_failing;
    wheel_arm(&h->wheel, &host->timer, host->timer.deadline_ms);
    notify_subscribers(host, is_changed);
    if (host->n_subscribers == 0)
        make_idle(h, host);
    return has_failed == was_failing ? HOST_UNCHANGED : has_failed ? HOST_STARTED_FAILING : HOST_RECOVERED;
}

void host_cache_requeue(struct host_cache *h, struct host *host)
{
    stop_running(h, host);
    if (host->n_subscribers == 0)
        make_idle(h, host);
    else
        enqueue(h, host, true);
}

/* ── transfer to a new server process ── */

struct host *host_cache_each(const struct host_cache *h, const struct host *after)
{
    struct map_node *n = map_each(&h->names, after != NULL ? &after->node : NULL);
    while (n != NULL && !host_addresses_has_any(&CONTAINER_OF(n, struct host, node)->addresses))
        n = map_each(&h->names, n);
    return n != NULL ? CONTAINER_OF(n, struct host, node) : NULL;
}

const struct host_addresses *host_cache_known(const struct host *host)
{
    return &host->addresses;
}

/* The pending lookup still runs. If it fails, the restored addresses are kept like those of an earlier lookup. */
void host_cache_restore(struct host_cache *h, const char *name, const struct host_addresses *a, uint64_t now_ms)
{
    char folded[FOLDED_MAX];
    uint64_t hash;
    struct host *host = host_find(h, name, folded, &hash);
    if (host == NULL || host->n_subscribers == 0 || host_addresses_has_any(&host->addresses))
        return;
    host->addresses = *a;
    host->v4_ms = host->v6_ms = now_ms;
    notify_subscribers(host, true);
    if (host->n_subscribers == 0 && !host->is_running)
        make_idle(h, host);
}

uint64_t host_cache_next_ms(const struct host_cache *h)
{
    return next_host(h) != NULL ? 0 : wheel_next_ms(&h->wheel);
}

bool host_cache_is_busy(const struct host_cache *h)
{
    return h->queue.root.running > 0 || host_cache_next_ms(h) == 0;
}

void host_cache_counts(const struct host_cache *h, struct host_cache_counts *out)
{
    *out = h->counts;
}
