/* An intrusive chained hash map. The caller embeds a map_node, computes the 64-bit hash and compares the keys, so any
 * key type works and an insert never allocates an entry:
 *
 *     struct user { struct map_node node; char name[16]; };
 *     uint64_t h = hash_text(name, key);
 *     MAP_FOR_EACH_HASH (struct user, other, &m, node, h)
 *         if (strcmp(other->name, name) == 0) ...
 *     map_insert(&m, &user->node, h);
 *
 * A zeroed map is empty. */
#ifndef BASE_MAP_H
#define BASE_MAP_H

#include <stddef.h>
#include <stdint.h>

#define MAP_INITIAL_BUCKETS 16

struct map_node {
    struct map_node *next;
    uint64_t hash;
};

struct map {
    size_t len;
    struct map_node **buckets; /* NULL until the map outgrows `initial`. */
    size_t n_buckets, half;    /* The length of `buckets`, and the largest power of two that is not greater. */
    struct map_node *initial[MAP_INITIAL_BUCKETS];
};

/* Frees only the buckets, and leaves the map empty. The caller owns the entries. */
void map_fini(struct map *m);
/* Like map_fini, but first passes each entry to free(). `offset` is that of the map_node in an entry. */
void map_free_entries(struct map *m, size_t offset);
/* Returns the first entry with exactly this hash, or NULL. */
struct map_node *map_first(const struct map *m, uint64_t hash);
/* Starts to load the bucket of `hash` into the CPU cache, to speed up a later map_first. */
void map_prefetch_bucket(const struct map *m, uint64_t hash);
/* Starts to load the first entry in the bucket of `hash` into the CPU cache. Reads the bucket, so call it some time
 * after map_prefetch_bucket. */
void map_prefetch_first(const struct map *m, uint64_t hash);
/* Returns the next entry with the same hash, or NULL. */
struct map_node *map_next(const struct map_node *n);
/* Inserts `n` without checking for duplicates. */
void map_insert(struct map *m, struct map_node *n, uint64_t hash);
/* Removes `n`, which must be in the map. */
void map_remove(struct map *m, struct map_node *n);
/* Iterates in unspecified order: pass NULL for the first entry; returns NULL after the last. To remove an entry during
 * the iteration, fetch the next one first. */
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
