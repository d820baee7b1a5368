/* Intrusive chained hash map. The user computes the 64-bit hash, embeds a map_node and compares
 * keys itself, so any key type works and inserting never allocates an entry:
 *
 *     struct user { struct map_node node; char name[16]; };
 *     uint64_t h = hash_bytes(name, strlen(name), key);
 *     for (struct map_node *n = map_first(&m, h); n != NULL; n = map_next(n))
 *         if (strcmp(CONTAINER_OF(n, struct user, node)->name, name) == 0) ...
 *     map_insert(&m, &user->node, h);
 *
 * Growing may fail for lack of memory; the map then goes on with longer chains. */
#ifndef BASE_MAP_H
#define BASE_MAP_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

struct map_node {
    struct map_node *next;
    uint64_t hash;
};

struct map {
    struct map_node **buckets;
    size_t n_buckets;
    size_t len;
};

int map_init(struct map *m) MUST_CHECK; /* ERR_NOMEM: as if it were zeroed, and map_each finds nothing */
/* Frees the buckets only; the entries are the user's. */
void map_fini(struct map *m);
/* First entry with exactly this hash, or NULL. */
struct map_node *map_first(const struct map *m, uint64_t hash);
/* Asks the memory for what map_first will read, in two steps: some time after the first the bucket is there, and the
 * second can ask for the entry that it leads to. */
void map_prefetch_bucket(const struct map *m, uint64_t hash);
void map_prefetch_first(const struct map *m, uint64_t hash);
/* Next entry with the same hash, or NULL. */
struct map_node *map_next(const struct map_node *n);
void map_insert(struct map *m, struct map_node *n, uint64_t hash);
/* `n` must be in the map. */
void map_remove(struct map *m, struct map_node *n);
/* Every entry once, in no order: NULL starts, NULL ends. The entry returned may be removed before
 * the next call only if its successor was fetched first. */
struct map_node *map_each(const struct map *m, const struct map_node *after);

/* Returns the entry that embeds `node` at `offset`, or NULL if `node` is NULL. */
static inline void *map_entry(struct map_node *node, size_t offset)
{
    return node != NULL ? (char *)node - offset : NULL;
}

/* Each loop declares `type *item`, whose map_node is `member`, and may evaluate `map` repeatedly. The HASH variant
 * visits only the entries with that hash. Only the SAFE variant allows the body to remove or free `item`. */
#define MAP_FOR_EACH(type, item, map, member)                                                                          \
    for (type *item = map_entry(map_each(map, NULL), offsetof(type, member)); item != NULL;                            \
         item = map_entry(map_each(map, &item->member), offsetof(type, member)))
#define MAP_FOR_EACH_HASH(type, item, map, member, hash)                                                               \
    for (type *item = map_entry(map_first(map, hash), offsetof(type, member)); item != NULL;                           \
         item = map_entry(map_next(&item->member), offsetof(type, member)))
#define MAP_FOR_EACH_SAFE(type, item, map, member)                                                                     \
    for (type *item = map_entry(map_each(map, NULL), offsetof(type, member)), *item##_next;                            \
         item != NULL && (item##_next = map_entry(map_each(map, &item->member), offsetof(type, member)), 1);           \
         item = item##_next)

#endif
