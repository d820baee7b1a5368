/* Open addressing over 32-bit words. Entries never move while readers can see them: insertion fills an empty slot or a
 * tombstone, and removal leaves a tombstone. Above three quarters full, the block is replaced by a copy without
 * tombstones and with at least an eighth of headroom, so the amortised cost of a change is constant. */
#include "answer/db/id_filter.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/must.h"

#define SLOT_EMPTY     0
#define SLOT_TOMBSTONE 1
#define SLOTS_MIN      4
#define SHRINK_MIN     64 /* Blocks with more slots than this shrink when seven eighths empty. */

uint32_t id_filter_hash(const void *id, size_t len, uint64_t key)
{
    uint32_t hash = (uint32_t)hash_bytes(id, len, key);
    return hash > SLOT_TOMBSTONE ? hash : hash + 2;
}

/* Inserts a hash. The filter must have an empty slot or a tombstone. */
static void insert(struct id_filter *f, uint32_t hash)
{
    uint32_t i = hash & f->mask, previous;
    while ((previous = atomic_load_explicit(&f->hashes[i], memory_order_relaxed)) > SLOT_TOMBSTONE)
        i = (i + 1) & f->mask;
    atomic_store_explicit(&f->hashes[i], hash, memory_order_release);
    f->n_live++;
    f->n_used += previous == SLOT_EMPTY;
}

/* Returns a copy of `old` (may be NULL) with room for more than `n` entries, or NULL if out of memory. */
static struct id_filter *copy(const struct id_filter *old, uint32_t n)
{
    uint32_t cap = SLOTS_MIN;
    while (5 * (uint64_t)cap < 8 * (uint64_t)n)
        cap *= 2;
    struct id_filter *f = calloc(1, sizeof(*f) + cap * sizeof(f->hashes[0]));
    if (f == NULL)
        return NULL;
    f->mask = cap - 1;
    for (uint32_t i = 0; old != NULL && i <= old->mask; i++) {
        uint32_t hash = atomic_load_explicit(&old->hashes[i], memory_order_relaxed);
        if (hash > SLOT_TOMBSTONE)
            insert(f, hash);
    }
    return f;
}

static void replace(struct id_filter **f, struct id_filter *next, struct retire_batch *batch)
{
    if (*f != NULL)
        retire(batch, &(*f)->retired);
    *f = next;
}

int id_filter_add(struct id_filter **f, uint32_t hash, struct retire_batch *batch)
{
    if (*f == NULL || 4 * ((uint64_t)(*f)->n_used + 1) > 3 * ((uint64_t)(*f)->mask + 1)) {
        struct id_filter *next = copy(*f, (*f != NULL ? (*f)->n_live : 0) + 1);
        if (next == NULL)
            return ERR_NOMEM;
        replace(f, next, batch);
    }
    insert(*f, hash);
    return 0;
}

void id_filter_remove(struct id_filter **f, uint32_t hash, struct retire_batch *batch)
{
    struct id_filter *old = *f;
    uint32_t i = hash & old->mask, at;
    while ((at = atomic_load_explicit(&old->hashes[i], memory_order_relaxed)) != hash) {
        must(at != SLOT_EMPTY);
        i = (i + 1) & old->mask;
    }
    atomic_store_explicit(&old->hashes[i], SLOT_TOMBSTONE, memory_order_release);
    old->n_live--;
    if (old->n_live == 0) {
        replace(f, NULL, batch);
        return;
    }
    if (old->mask < SHRINK_MIN || 8 * (uint64_t)old->n_live > old->mask)
        return;
    struct id_filter *next = copy(old, old->n_live);
    if (next != NULL) /* Keep the large block if allocation fails. */
        replace(f, next, batch);
}

bool id_filter_has(const struct id_filter *f, uint32_t hash)
{
    uint32_t i = hash & f->mask, at;
    while ((at = atomic_load_explicit(&f->hashes[i], memory_order_relaxed)) != SLOT_EMPTY) {
        if (at == hash)
            return true;
        i = (i + 1) & f->mask;
    }
    return false;
}
