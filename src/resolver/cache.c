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

#include "base/hash.h"
#include "base/map.h"
#include "base/must.h"
#include "base/wheel.h"

struct host {
    struct map_node node;
    struct wheel_entry timer; /* timer.deadline_ms is the time of the next lookup, even while disarmed. */
    struct list link;         /* Entry in the cache's `urgent`, `queue` or `idle` list. */
    struct list followers;
    struct host_addresses addresses;
    uint64_t v4_ms, v6_ms; /* Time of the last definite response, positive or negative, for A and AAAA. */
    size_t n_followers;
    uint32_t pause_ms; /* Current retry delay, or 0 if the latest lookup did not fail. */
    bool is_running, is_telling, is_idle;
    char why[HOSTS_WHY_MAX];
    char name[]; /* The host name in lower case. */
};

struct hosts {
    struct map names;
    struct wheel wheel;
    struct list urgent, line;
    struct list idle; /* Hosts without subscribers, longest unused first. */
    size_t n_idle, n_running;
    uint64_t key;
    struct hosts_counts counts;
};

int hosts_new(uint64_t key, uint64_t now_ms, struct hosts **out)
{
    struct hosts *h = calloc(1, sizeof(*h));
    if (h == NULL || map_init(&h->names) != 0) {
        free(h);
        return ERR_NOMEM;
    }
    wheel_init(&h->wheel, now_ms);
    list_init(&h->urgent);
    list_init(&h->line);
    list_init(&h->idle);
    h->key = key;
    *out = h;
    return 0;
}

void hosts_free(struct hosts *h)
{
    if (h == NULL)
        return;
    MAP_FOR_EACH_SAFE (struct host, host, &h->names, node)
        free(host);
    map_fini(&h->names);
    free(h);
}

/* ── names ── */

#define FOLDED_MAX (HOST_NAME_LEN_MAX + 2)

/* Returns the cached host, or NULL. Also outputs the lower-case name and its hash, for inserting a new host. */
static struct host *host_find(const struct hosts *h, const char *name, char folded[FOLDED_MAX], uint64_t *hash)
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
static struct host *host_get(struct hosts *h, const char *name, uint64_t now_ms)
{
    char folded[FOLDED_MAX];
    uint64_t hash;
    struct host *host = host_find(h, name, folded, &hash);
    if (host != NULL)
        return host;
    size_t len = strlen(folded);
    host = calloc(1, sizeof(*host) + len + 1);
    if (host == NULL)
        return NULL;
    wheel_entry_init(&host->timer);
    host->timer.deadline_ms = now_ms;
    list_init(&host->link);
    list_init(&host->followers);
    memcpy(host->name, folded, len + 1);
    map_insert(&h->names, &host->node, hash);
    return host;
}

static void put_in_line(struct hosts *h, struct host *host, bool is_urgent)
{
    wheel_disarm(&h->wheel, &host->timer);
    list_remove(&host->link);
    list_push(is_urgent ? &h->urgent : &h->line, &host->link);
}

/* Moves a host without subscribers or a running lookup to the idle list, evicting the oldest if the list is full. */
static void retire(struct hosts *h, struct host *host)
{
    wheel_disarm(&h->wheel, &host->timer);
    list_remove(&host->link);
    list_push(&h->idle, &host->link);
    host->is_idle = true;
    if (++h->n_idle <= HOSTS_IDLE_MAX)
        return;
    struct host *first = CONTAINER_OF(h->idle.next, struct host, link);
    list_remove(&first->link);
    h->n_idle--;
    map_remove(&h->names, &first->node);
    free(first);
}

/* ── subscribers ── */

static void count_followed(struct hosts *h, const struct host *host, int n)
{
    h->counts.names += (uint64_t)n;
    h->counts.failing += host->pause_ms != 0 ? (uint64_t)n : 0;
}

int hosts_follow(struct hosts *h, const char *name, uint64_t now_ms, struct host_follower *f)
{
    must(f->host == NULL);
    struct host *host = host_get(h, name, now_ms);
    if (host == NULL)
        return ERR_NOMEM;
    if (host->is_idle) {
        list_remove(&host->link);
        host->is_idle = false;
        h->n_idle--;
    }
    if (host->n_followers++ == 0)
        count_followed(h, host, 1);
    list_push(&host->followers, &f->link);
    f->host = host;
    f->is_waiting = host->is_running || host->timer.deadline_ms <= now_ms;
    if (host->is_running)
        return 0;
    if (!f->is_waiting)
        wheel_arm(&h->wheel, &host->timer, host->timer.deadline_ms);
    else if (list_is_empty(&host->link) || f->is_urgent)
        put_in_line(h, host, f->is_urgent);
    return 0;
}

void hosts_leave(struct hosts *h, struct host_follower *f)
{
    struct host *host = f->host;
    if (host == NULL)
        return;
    f->host = NULL;
    list_remove(&f->link);
    if (--host->n_followers > 0)
        return;
    count_followed(h, host, -1);
    if (!host->is_running && !host->is_telling)
        retire(h, host);
}

const struct host_addresses *hosts_addresses(const struct host_follower *f)
{
    return &f->host->addresses;
}

const char *hosts_why(const struct host_follower *f)
{
    return f->host->why;
}

/* ── lookups ── */

static struct host *next_host(struct hosts *h)
{
    if (!list_is_empty(&h->urgent))
        return CONTAINER_OF(h->urgent.next, struct host, link);
    if (!list_is_empty(&h->line) && h->n_running < HOSTS_RUNNING_MAX)
        return CONTAINER_OF(h->line.next, struct host, link);
    return NULL;
}

size_t hosts_due(struct hosts *h, uint64_t now_ms, struct host **out, size_t cap)
{
    struct wheel_entry *e;
    struct host *host;
    size_t n = 0;
    while ((e = wheel_pop(&h->wheel, now_ms)) != NULL)
        list_push(&h->line, &CONTAINER_OF(e, struct host, timer)->link);
    while (n < cap && (host = next_host(h)) != NULL) {
        list_remove(&host->link);
        host->is_running = true;
        h->n_running++;
        h->counts.lookups++;
        out[n++] = host;
    }
    return n;
}

const char *hosts_name(const struct host *host)
{
    return host->name;
}

static void tell(struct host *host, bool is_changed)
{
    struct list all;
    host->is_telling = true;
    list_init(&all);
    list_splice(&all, &host->followers);
    while (!list_is_empty(&all)) {
        struct host_follower *f = CONTAINER_OF(all.next, struct host_follower, link);
        bool is_told = is_changed || f->is_waiting;
        list_remove(&f->link);
        list_push(&host->followers, &f->link);
        f->is_waiting = false;
        if (is_told)
            f->told(f);
    }
    host->is_telling = false;
}

static uint32_t next_pause_ms(const struct host *host)
{
    uint32_t next_ms = host->pause_ms == 0 ? HOSTS_TTL_MIN_MS : 2 * host->pause_ms;
    return next_ms < HOSTS_PAUSE_MAX_MS ? next_ms : HOSTS_PAUSE_MAX_MS;
}

static uint32_t lasts_ms(uint32_t ttl_s)
{
    if (ttl_s >= HOSTS_TTL_MAX_MS / 1000)
        return HOSTS_TTL_MAX_MS;
    return ttl_s * 1000 > HOSTS_TTL_MIN_MS ? ttl_s * 1000 : HOSTS_TTL_MIN_MS;
}

static void stop_running(struct hosts *h, struct host *host)
{
    must(host->is_running);
    host->is_running = false;
    h->n_running--;
}

/* Returns true if a lookup was inconclusive and the old addresses are recent enough to keep. A definite result updates
 * `*confirmed_ms`. */
static bool holds(uint64_t *told_ms, bool lacks, uint64_t now_ms)
{
    if (!lacks)
        *told_ms = now_ms;
    return lacks && now_ms - *told_ms < HOSTS_KEPT_MS;
}

/* Stores a lookup result and computes the time of the next lookup. Returns true if the addresses changed. */
static bool take_answer(struct host *host, const struct host_answer *a, uint64_t now_ms)
{
    struct host_addresses before = host->addresses;
    bool has_failed = !host_addresses_has_any(&a->addresses);
    host->pause_ms = has_failed ? next_pause_ms(host) : 0;
    host->timer.deadline_ms = now_ms + (has_failed ? host->pause_ms : lasts_ms(a->ttl_s));
    snprintf(host->why, sizeof(host->why), "%s", has_failed ? a->why : "");
    host->addresses = a->addresses;
    bool holds_v4 = holds(&host->v4_ms, a->lacks_v4, now_ms), holds_v6 = holds(&host->v6_ms, a->lacks_v6, now_ms);
    for (size_t i = 0; holds_v4 && i < before.n_v4; i++)
        host_addresses_add(&host->addresses, false, before.v4[i]);
    for (size_t i = 0; holds_v6 && i < before.n_v6; i++)
        host_addresses_add(&host->addresses, true, before.v6[i]);
    return memcmp(&host->addresses, &before, sizeof(before)) != 0;
}

enum host_turn hosts_done(struct hosts *h, struct host *host, const struct host_answer *a, uint64_t now_ms)
{
    bool did_fail = host->pause_ms != 0, is_changed = take_answer(host, a, now_ms), has_failed = host->pause_ms != 0;
    stop_running(h, host);
    h->counts.failures += has_failed;
    if (host->n_followers > 0)
        h->counts.failing += (uint64_t)has_failed - (uint64_t)did_fail;
    wheel_arm(&h->wheel, &host->timer, host->timer.deadline_ms);
    tell(host, is_changed);
    if (host->n_followers == 0)
        retire(h, host);
    return has_failed == did_fail ? HOST_GOES_ON : has_failed ? HOST_BEGINS_TO_FAIL : HOST_IS_WELL_AGAIN;
}

void hosts_again(struct hosts *h, struct host *host)
{
    stop_running(h, host);
    if (host->n_followers == 0)
        retire(h, host);
    else
        put_in_line(h, host, true);
}

/* ── transfer to a new server process ── */

struct host *hosts_each(const struct hosts *h, const struct host *after)
{
    struct map_node *n = map_each(&h->names, after != NULL ? &after->node : NULL);
    while (n != NULL && !host_addresses_has_any(&CONTAINER_OF(n, struct host, node)->addresses))
        n = map_each(&h->names, n);
    return n != NULL ? CONTAINER_OF(n, struct host, node) : NULL;
}

const struct host_addresses *hosts_known(const struct host *host)
{
    return &host->addresses;
}

/* The pending lookup still runs. If it fails, the restored addresses are kept like those of an earlier lookup. */
void hosts_learn(struct hosts *h, const char *name, const struct host_addresses *a, uint64_t now_ms)
{
    char folded[FOLDED_MAX];
    uint64_t hash;
    struct host *host = host_find(h, name, folded, &hash);
    if (host == NULL || host->n_followers == 0 || host_addresses_has_any(&host->addresses))
        return;
    host->addresses = *a;
    host->v4_ms = host->v6_ms = now_ms;
    tell(host, true);
    if (host->n_followers == 0 && !host->is_running)
        retire(h, host);
}

uint64_t hosts_next_ms(const struct hosts *h)
{
    if (!list_is_empty(&h->urgent) || (!list_is_empty(&h->line) && h->n_running < HOSTS_RUNNING_MAX))
        return 0;
    return wheel_next_ms(&h->wheel);
}

void hosts_counts(const struct hosts *h, struct hosts_counts *out)
{
    *out = h->counts;
}
