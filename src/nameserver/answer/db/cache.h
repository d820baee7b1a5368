/* Defines each worker thread's private cache of prebuilt DNS records (response templates) and round-robin positions.
 * Everything in it can be rebuilt from the published data, so no other thread reads or invalidates it: the worker
 * compares a template's stamp on each use.
 *
 *     key ──► bucket of four entries {tag, rotation position} ──► cached_template
 *
 * The first query for a key only creates its entry. The template is kept from the second query on, so a walk over all
 * names allocates no lasting memory. */
#ifndef NAMESERVER_ANSWER_DB_CACHE_H
#define NAMESERVER_ANSWER_DB_CACHE_H

#include "nameserver/answer/db/template.h"
#include "base/list.h"
#include "base/rng.h"

#define CACHE_BUCKETS_MAX 65536 /* The table doubles whenever a bucket overflows, up to 4 MiB. */
#define CACHE_WAYS        4
#define CACHE_IDLE_MS     60000 /* A template is freed once it has been unused for one to two such periods. */

/* The part of a long member list that a template covers; see nameserver/answer/window.c. */
struct member_window {
    uint32_t index;         /* The number of this window. */
    uint32_t n, n_members;  /* Members in this window, and in all windows. */
    uint32_t unit;          /* The weight that one query spends, or 0 if the window never moves. */
    uint64_t weight, spent; /* The window ends when the queries have spent the total weight of its members. */
    uint64_t cycle_weight;  /* With cycle_n, the totals of the windows since `unit` was last updated. */
    uint32_t cycle_n;
    uint32_t salt;       /* See response_template.salt. */
    bool is_new;         /* No query has used this window yet. */
    bool has_fixed_part; /* The members with the lowest priority value are in every window. */
    bool is_udp_only;    /* A TCP response would have room for more records than the window has. */
};

struct cached_template {
    struct list link;             /* In template_cache.templates or .unused. */
    struct template_entry *entry; /* The entry that points to this template, while it is in `templates`. */
    uint64_t checked_ms;          /* When is_used was last cleared. */
    size_t size;
    struct member_window window;
    uint64_t stamp;    /* Identifies the published data from which the template was built. */
    uint64_t stale_ms; /* When to rebuild it because renewals may allow a longer TTL (lease clock). */
    bool is_used, is_partial;
    struct response_template tmpl;
};

struct template_entry {
    uint32_t tag;                   /* The upper half of the key; 0 marks a free entry. */
    uint32_t position;              /* The rotation counter, which starts at random and outlasts the templates. */
    struct cached_template *cached; /* May be NULL or outdated. */
};

struct template_cache {
    struct template_entry *entries; /* (mask + 1) * CACHE_WAYS of them, aligned within `memory`. */
    uint32_t mask;
    struct retired *memory;
    struct retire_batch old_tables; /* Kept until the end of the batch, like `unused`. */
    struct list templates;          /* In the order of checked_ms. */
    struct list unused;             /* Templates to free at the end of the batch, which may still refer to them. */
    size_t budget;                  /* Limit on `bytes`. */
    _Atomic uint64_t n, bytes;      /* Totals of `templates`. Other threads may read them. */
};

/* Initialises an empty cache for `budget` bytes of templates. */
void cache_init(struct template_cache *c, size_t budget);
/* Frees all templates and tables of the cache, but not the struct itself. */
void cache_fini(struct template_cache *c);

/* Returns the tag of a key, which is never 0. */
static inline uint32_t cache_tag(uint64_t key)
{
    return (uint32_t)(key >> 32) | 1;
}

/* Returns the first entry of the key's bucket. Only bits of the tag select it, so a resize needs no keys. */
static inline struct template_entry *cache_bucket(const struct template_cache *c, uint64_t key)
{
    return &c->entries[(key >> 33 & c->mask) * CACHE_WAYS];
}

/* Returns the entry for a key, which must be a hash, or NULL. It stays readable until cache_collect, although cache_add
 * may give it to another key or leave it behind in an old table. */
static inline struct template_entry *cache_find(const struct template_cache *c, uint64_t key)
{
    struct template_entry *e = cache_bucket(c, key);
    for (unsigned i = 0; i < CACHE_WAYS; i++, e++)
        if (e->tag == cache_tag(key))
            return e;
    return NULL;
}

/* Creates the entry for a key that has none, if necessary in place of a random one. Doubles the table first if the
 * bucket is full and the table may still grow. The rotation position starts at random. */
struct template_entry *cache_add(struct template_cache *c, uint64_t key, struct rng *rng);
/* Takes ownership of `t` and makes it the template of `e`. If `e` is NULL, `t` lasts only until cache_collect. Evicts
 * templates that are idle or exceed the budget. */
void cache_store(struct template_cache *c, struct template_entry *e, struct cached_template *t, uint64_t now_ms);
/* Frees a bounded number of idle templates. Must not be called during a batch. */
void cache_sweep(struct template_cache *c, uint64_t now_ms);
/* Frees the templates and tables that have left the cache. No pointer to one may remain. */
void cache_collect(struct template_cache *c);

#endif
