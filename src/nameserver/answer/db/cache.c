/* Implements each DNS worker's cache of response templates.
 *
 * Eviction gives templates a second chance: the oldest one moves to the end of the list if it was used, and is freed
 * otherwise. It runs when a template is stored, and periodically. */
#include "nameserver/answer/db/cache.h"

#include <stdlib.h>
#include <string.h>

#include "base/counter.h"
#include "base/xalloc.h"
#include "nameserver/answer/db/rotation.h"

#define BUCKET_SIZE  (CACHE_WAYS * sizeof(struct template_entry))
#define BUCKETS_MIN  1024
#define IDLE_CHECKS  4    /* Templates examined per store. More than one, so that the cache can shrink. */
#define SWEEP_CHECKS 8192 /* Templates examined per sweep, which takes about a millisecond. */
#define CHANCES_MAX  64   /* Second chances per store while over budget, which bounds the time. */

/* Returns a free entry of the bucket, or NULL. */
static struct template_entry *find_free_entry(struct template_entry *bucket)
{
    for (unsigned i = 0; i < CACHE_WAYS; i++)
        if (bucket[i].tag == 0)
            return &bucket[i];
    return NULL;
}

/* Moves the entries to a table of n buckets. The old table stays readable until cache_collect. */
static void resize(struct template_cache *c, uint32_t n)
{
    const struct template_cache old = {.entries = c->entries, .mask = c->mask, .memory = c->memory};
    struct retired *memory = xmalloc((n + 2) * BUCKET_SIZE); /* With room for the header and for alignment. */
    c->memory = memory;
    uintptr_t after_header = (uintptr_t)(memory + 1);
    c->entries = (void *)((after_header + BUCKET_SIZE - 1) / BUCKET_SIZE * BUCKET_SIZE);
    c->mask = n - 1;
    memset(c->entries, 0, n * BUCKET_SIZE);

    if (old.memory == NULL)
        return;
    for (size_t i = 0; i < (old.mask + (size_t)1) * CACHE_WAYS; i++) {
        if (old.entries[i].tag == 0)
            continue;
        struct template_entry *e = find_free_entry(cache_bucket(c, (uint64_t)old.entries[i].tag << 32));
        *e = old.entries[i];
        if (e->cached != NULL)
            e->cached->entry = e;
    }
    retire(&c->old_tables, old.memory);
}

void cache_init(struct template_cache *c, size_t budget)
{
    *c = (struct template_cache){.budget = budget};
    list_init(&c->templates);
    list_init(&c->unused);
    resize(c, BUCKETS_MIN);
}

void cache_fini(struct template_cache *c)
{
    list_splice(&c->unused, &c->templates);
    cache_collect(c);
    free(c->memory);
}

/* Detaches a template, which may be NULL, from its entry. It is freed by the next cache_collect. */
static void evict(struct template_cache *c, struct cached_template *t)
{
    if (t == NULL)
        return;
    t->entry->cached = NULL;
    list_move(&c->unused, &t->link);
    counter_add(&c->n, (uint64_t)-1);
    counter_add(&c->bytes, -(uint64_t)t->size);
}

struct template_entry *cache_add(struct template_cache *c, uint64_t key, struct rng *rng)
{
    struct template_entry *e = find_free_entry(cache_bucket(c, key));
    while (e == NULL && c->mask + 1 < CACHE_BUCKETS_MAX) {
        resize(c, 2 * (c->mask + 1));
        e = find_free_entry(cache_bucket(c, key));
    }
    uint64_t random = rng_u64(rng);
    if (e == NULL)
        e = cache_bucket(c, key) + random % CACHE_WAYS;
    evict(c, e->cached);
    *e = (struct template_entry){.tag = cache_tag(key), .position = rotation_start((uint16_t)(random >> 32))};
    return e;
}

/* Evicts templates, oldest first, until `size` more bytes fit in the budget. Even when they fit, examines up to
 * `n_checks` templates that were last checked at least CACHE_IDLE_MS ago. In both cases, a template that was used since
 * its last check moves to the end of the list instead of being evicted, except that a cache that is still over budget
 * after CHANCES_MAX steps evicts it anyway. */
static void make_room(struct template_cache *c, size_t size, unsigned n_checks, uint64_t now_ms)
{
    for (unsigned i = 0; !list_is_empty(&c->templates); i++) {
        struct cached_template *t = CONTAINER_OF(c->templates.next, struct cached_template, link);
        bool is_full = counter_get(&c->bytes) + size > c->budget;
        bool is_check_due = i < n_checks && t->checked_ms + CACHE_IDLE_MS <= now_ms;
        if (!is_full && !is_check_due)
            return;
        bool is_out_of_chances = is_full && i >= CHANCES_MAX;
        if (!t->is_used || is_out_of_chances) {
            evict(c, t);
            continue;
        }
        t->is_used = false;
        t->checked_ms = now_ms;
        list_move(&c->templates, &t->link);
    }
}

void cache_store(struct template_cache *c, struct template_entry *e, struct cached_template *t, uint64_t now_ms)
{
    if (e == NULL) {
        list_push(&c->unused, &t->link);
        return;
    }
    evict(c, e->cached);
    make_room(c, t->size, IDLE_CHECKS, now_ms);
    e->cached = t;
    t->entry = e;
    t->checked_ms = now_ms;
    list_push(&c->templates, &t->link);
    counter_add(&c->n, 1);
    counter_add(&c->bytes, t->size);
}

void cache_sweep(struct template_cache *c, uint64_t now_ms)
{
    make_room(c, 0, SWEEP_CHECKS, now_ms);
    cache_collect(c);
}

void cache_collect(struct template_cache *c)
{
    LIST_FOR_EACH_SAFE (struct cached_template, t, &c->unused, link)
        free(t);
    list_init(&c->unused);
    retire_free_all(&c->old_tables);
}
