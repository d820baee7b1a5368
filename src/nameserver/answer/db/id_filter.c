/* Implements a set of label hashes that threads can read without locks.
 *
 * The set uses open addressing over 32-bit words. Entries never move while readers can see them: insertion fills an
 * empty slot or a tombstone, and removal leaves a tombstone. Above three quarters full, the block is replaced by a copy
 * without tombstones and with at least an eighth of headroom, so the amortised cost of a change is constant. */
#include "nameserver/answer/db/id_filter.h"

#include "base/hash.h"
#include "base/must.h"
#include "base/xalloc.h"

#define SLOT_EMPTY     0
#define SLOT_TOMBSTONE 1
#define SLOTS_MIN      4
#define SHRINK_MIN     64 /* Blocks with more slots than this shrink when seven eighths empty. */

uint32_t id_filter_hash(const void *id, size_t len, uint64_t key)
{
    uint32_t hash = (uint32_t)hash_bytes(id, len, key);
    if (hash <= SLOT_TOMBSTONE) /* These values are reserved. */
        hash += SLOT_TOMBSTONE + 1;
    return hash;
}

static uint32_t load_slot(const struct id_filter *f, uint32_t i)
{
    return atomic_load_explicit(&f->hashes[i], memory_order_acquire);
}

/* Inserts a hash. The filter must have an empty slot or a tombstone. */
static void insert(struct id_filter *f, uint32_t hash)
{
    uint32_t i = hash & f->mask;
    while (load_slot(f, i) > SLOT_TOMBSTONE)
        i = (i + 1) & f->mask;
    if (load_slot(f, i) == SLOT_EMPTY)
        f->n_used++;
    f->n_live++;
    atomic_store_explicit(&f->hashes[i], hash, memory_order_release);
}

/* Returns a copy of `old` (may be NULL) with room for more than `n` entries. */
static struct id_filter *copy(const struct id_filter *old, uint32_t n)
{
    uint32_t cap = SLOTS_MIN;
    while (5 * (uint64_t)cap < 8 * (uint64_t)n) /* At most five eighths full. */
        cap *= 2;
    struct id_filter *f = xcalloc(1, sizeof(*f) + cap * sizeof(f->hashes[0]));
    f->mask = cap - 1;
    for (uint32_t i = 0; old != NULL && i <= old->mask; i++) {
        uint32_t hash = load_slot(old, i);
        if (hash > SLOT_TOMBSTONE)
            insert(f, hash);
    }
    return f;
}

/* Makes `next`, which may be NULL, the filter. The old one is freed after an RCU grace period. */
static void replace(struct id_filter **f, struct id_filter *next, struct retire_batch *batch)
{
    if (*f != NULL)
        retire(batch, &(*f)->retired);
    *f = next;
}

/* Returns true if the filter is at most three quarters full after one more insertion. */
static bool has_room(const struct id_filter *f)
{
    return 4 * ((uint64_t)f->n_used + 1) <= 3 * ((uint64_t)f->mask + 1);
}

void id_filter_add(struct id_filter **f, uint32_t hash, struct retire_batch *batch)
{
    const struct id_filter *old = *f;
    if (old == NULL || !has_room(old)) {
        uint32_t n_live = old != NULL ? old->n_live : 0;
        replace(f, copy(old, n_live + 1), batch);
    }
    insert(*f, hash);
}

void id_filter_remove(struct id_filter **f, uint32_t hash, struct retire_batch *batch)
{
    struct id_filter *old = *f;
    uint32_t i = hash & old->mask;
    while (load_slot(old, i) != hash) {
        must(load_slot(old, i) != SLOT_EMPTY);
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
    replace(f, copy(old, old->n_live), batch);
}

bool id_filter_has(const struct id_filter *f, uint32_t hash)
{
    for (uint32_t i = hash & f->mask;; i = (i + 1) & f->mask) {
        uint32_t slot = load_slot(f, i);
        if (slot == SLOT_EMPTY)
            return false;
        if (slot == hash)
            return true;
    }
}
