/* Eviction gives templates a second chance: the oldest one moves to the end of the list if it was used, and is freed
 * otherwise. It runs only when a template is stored, because nothing else makes the cache grow. */
#include "answer/db/cache.h"

#include <stdlib.h>

#include "base/counter.h"

#define BUCKET_SIZE (CACHE_WAYS * sizeof(struct template_entry))
#define IDLE_CHECKS 4  /* Templates examined per store. More than one, so that the cache can shrink. */
#define CHANCES_MAX 64 /* Second chances per store while over budget, which bounds the time. */

int cache_init(struct template_cache *c, size_t budget)
{
    c->memory = calloc(CACHE_BUCKETS + 1, BUCKET_SIZE); /* Unlike memset, calloc leaves the pages untouched. */
    c->entries = (void *)(((uintptr_t)c->memory + BUCKET_SIZE - 1) / BUCKET_SIZE * BUCKET_SIZE);
    c->budget = budget;
    list_init(&c->templates);
    list_init(&c->unused);
    return c->memory != NULL ? 0 : ERR_NOMEM;
}

void cache_fini(struct template_cache *c)
{
    list_splice(&c->unused, &c->templates);
    cache_collect(c);
    free(c->memory);
}

static void evict(struct template_cache *c, struct cached_template *t)
{
    if (t == NULL)
        return;
    t->entry->cached = NULL;
    list_remove(&t->link);
    list_push(&c->unused, &t->link);
    counter_add(&c->n, (uint64_t)-1);
    counter_add(&c->bytes, -(uint64_t)t->size);
}

struct template_entry *cache_add(struct template_cache *c, uint64_t key, struct rng *rng)
{
    struct template_entry *bucket = cache_bucket(c, key);
    uint64_t random = rng_u64(rng);
    size_t way = 0;
    while (way < CACHE_WAYS && bucket[way].tag != 0)
        way++;
    struct template_entry *e = &bucket[way < CACHE_WAYS ? way : random % CACHE_WAYS];
    evict(c, e->cached);
    *e = (struct template_entry){.tag = cache_tag(key), .position = (uint32_t)(random >> 32)};
    return e;
}

static void make_room(struct template_cache *c, size_t size, uint64_t now_ms)
{
    for (unsigned i = 0; !list_is_empty(&c->templates); i++) {
        struct cached_template *t = CONTAINER_OF(c->templates.next, struct cached_template, link);
        if (counter_get(&c->bytes) + size <= c->budget && (i >= IDLE_CHECKS || t->checked_ms + CACHE_IDLE_MS > now_ms))
            return;
        if (!t->is_used || i >= CHANCES_MAX) {
            evict(c, t);
            continue;
        }
        t->is_used = false;
        t->checked_ms = now_ms;
        list_remove(&t->link);
        list_push(&c->templates, &t->link);
    }
}

void cache_store(struct template_cache *c, struct template_entry *e, struct cached_template *t, uint64_t now_ms)
{
    if (e == NULL) {
        list_push(&c->unused, &t->link);
        return;
    }
    evict(c, e->cached);
    make_room(c, t->size, now_ms);
    e->cached = t;
    t->entry = e;
    t->checked_ms = now_ms;
    list_push(&c->templates, &t->link);
    counter_add(&c->n, 1);
    counter_add(&c->bytes, t->size);
}

void cache_collect(struct template_cache *c)
{
    LIST_FOR_EACH_SAFE (struct cached_template, t, &c->unused, link)
        free(t);
    list_init(&c->unused);
}
