/* An intrusive chained hash map.
 *
 * The map grows by linear hashing (Litwin 1980). An insert into a full map adds one bucket and splits one existing
 * chain, so its cost does not depend on the size of the map. With 2^k <= n_buckets < 2^(k+1), the low k+1 bits of the
 * hash select bucket i. If that bucket does not exist yet, bucket i - 2^k is used instead:
 *
 *     n_buckets = 6       0   1   2   3   4   5   (6)  (7)      3 bits of the hash
 *                                 ^   ^            |    |
 *                                 +---|------------+    |       bucket 6 is added next, by splitting bucket 2
 *                                     +-----------------+
 *
 * The bucket array is the only allocation. It doubles with realloc, which remaps large arrays instead of copying
 * them. */
#include "base/map.h"

#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "base/xalloc.h"

static size_t count_buckets(const struct map *m)
{
    return m->buckets != NULL ? m->n_buckets : MAP_INITIAL_BUCKETS;
}

/* Returns the bucket of a hash under linear hashing. A bucket that does not exist yet maps to the one that it will be
 * split from. */
static size_t index_of(const struct map *m, uint64_t hash)
{
    if (m->buckets == NULL)
        return hash % MAP_INITIAL_BUCKETS;
    size_t i = hash & (2 * m->half - 1);
    return i - (i >= m->n_buckets) * m->half; /* A branch on the hash would often be mispredicted. */
}

static struct map_node **bucket_of(const struct map *m, uint64_t hash)
{
    struct map_node **all = m->buckets != NULL ? m->buckets : (struct map_node **)(uintptr_t)m->initial;
    return &all[index_of(m, hash)];
}

void map_fini(struct map *m)
{
    free(m->buckets);
    *m = (struct map){0};
}

void map_free_entries(struct map *m, size_t offset)
{
    for (struct map_node *n = map_each(m, NULL), *next; n != NULL; n = next) {
        next = map_each(m, n);
        free(map_entry(n, offset));
    }
    map_fini(m);
}

struct map_node *map_first(const struct map *m, uint64_t hash)
{
    struct map_node *n = *bucket_of(m, hash);
    while (n != NULL && n->hash != hash)
        n = n->next;
    return n;
}

void map_prefetch_bucket(const struct map *m, uint64_t hash)
{
    __builtin_prefetch(bucket_of(m, hash));
}

void map_prefetch_first(const struct map *m, uint64_t hash)
{
    __builtin_prefetch(*bucket_of(m, hash));
}

struct map_node *map_next(const struct map_node *n)
{
    struct map_node *at = n->next;
    while (at != NULL && at->hash != n->hash)
        at = at->next;
    return at;
}

/* Ensures capacity for one more bucket. The array is full, and is doubled, when n_buckets is a power of two. */
static void reserve_bucket(struct map *m)
{
    if (m->n_buckets != m->half)
        return;
    size_t n = count_buckets(m);
    struct map_node **bigger = xreallocarray(m->buckets, 2 * n, sizeof(struct map_node *));
    if (m->buckets == NULL)
        memcpy(bigger, m->initial, sizeof(m->initial));
    m->buckets = bigger;
    m->n_buckets = m->half = n;
}

/* Adds a bucket by splitting an existing chain. */
static void grow(struct map *m)
{
    reserve_bucket(m);
    size_t added = m->n_buckets++;
    size_t from = added - m->half;
    if (m->n_buckets == 2 * m->half)
        m->half = m->n_buckets;

    struct map_node **old_tail = &m->buckets[from];
    struct map_node **new_tail = &m->buckets[added];
    for (struct map_node *n = m->buckets[from]; n != NULL; n = n->next) {
        if (index_of(m, n->hash) == added) {
            *new_tail = n;
            new_tail = &n->next;
        } else {
            *old_tail = n;
            old_tail = &n->next;
        }
    }
    *old_tail = NULL;
    *new_tail = NULL;
}

void map_insert(struct map *m, struct map_node *n, uint64_t hash)
{
    if (m->len >= count_buckets(m))
        grow(m);
    struct map_node **head = bucket_of(m, hash);
    n->hash = hash;
    n->next = *head;
    *head = n;
    m->len++;
}

void map_remove(struct map *m, struct map_node *n)
{
    struct map_node **at = bucket_of(m, n->hash);
    while (*at != NULL && *at != n)
        at = &(*at)->next;
    must(*at == n);
    *at = n->next;
    n->next = NULL;
    m->len--;
}

struct map_node *map_each(const struct map *m, const struct map_node *after)
{
    size_t i = 0;
    if (after != NULL) {
        if (after->next != NULL)
            return after->next;
        i = index_of(m, after->hash) + 1;
    }
    for (; i < count_buckets(m); i++)
        if (*bucket_of(m, i) != NULL)
            return *bucket_of(m, i);
    return NULL;
}
