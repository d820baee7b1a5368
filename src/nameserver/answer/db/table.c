/* Implements the hash table of published DNS names, which worker threads read without locks.
 *
 * A lookup selects a shard, probes its slots linearly and compares a 16-bit fingerprint before it dereferences a node,
 * so the first node that it reads is nearly always the right one.
 *
 * The writer never moves entries that readers may be probing. Insertion fills an empty slot or a tombstone, and removal
 * leaves a tombstone. An overfull shard is replaced by a copy without tombstones and retired. A concurrent reader sees
 * either the old or the new value of a slot.
 *
 * The key is the whole name, because a tree of labels would cost two cache misses for each label. */
#include "nameserver/answer/db/table.h"

#include <string.h>

#include "base/must.h"
#include "base/xalloc.h"

#define SLOT_EMPTY     UINT64_C(0)
#define SLOT_TOMBSTONE UINT64_C(1)
#define SLOT_OWN       UINT64_C(2) /* Set unless the node is_of_zone, so that table_each skips those cheaply. */
#define POINTER_MASK   ((UINT64_C(1) << 48) - 1)
#define SHARD_SHIFT    58 /* The top bits of a hash select one of TABLE_SHARDS. */
#define SLOTS_MIN      16
#define GROW_AHEAD     16 /* Prefetch distance in slots when rehashing, which reads every node's hash. */

static const struct table_shard *shard_of(const struct table *t, uint64_t hash)
{
    return &t->shards[hash >> SHARD_SHIFT];
}

static uint64_t fingerprint(uint64_t hash)
{
    return hash << 16 & ~POINTER_MASK; /* The fingerprint is bits 32..47 of the hash. */
}

static struct answer_node *slot_node(uint64_t slot)
{
    return (struct answer_node *)(uintptr_t)(slot & POINTER_MASK & ~SLOT_OWN);
}

static uint64_t load64(const uint8_t *p)
{
    uint64_t v;
    memcpy(&v, p, sizeof(v));
    return v;
}

/* Compares short byte strings inline, avoiding a memcmp call: the first 8 bytes, the last 8, then any in between. */
static inline bool is_same(const uint8_t *a, const uint8_t *b, size_t len)
{
    if (len < sizeof(uint64_t)) {
        while (len > 0 && a[len - 1] == b[len - 1])
            len--;
        return len == 0;
    }
    size_t last = len - sizeof(uint64_t);
    uint64_t differs = (load64(a) ^ load64(b)) | (load64(a + last) ^ load64(b + last));
    for (size_t at = sizeof(uint64_t); at < last; at += sizeof(uint64_t))
        differs |= load64(a + at) ^ load64(b + at);
    return differs == 0;
}

/* Compares the first n_loose bytes of the node's name with a name's loose form, and the rest with its exact form. */
static inline bool node_matches(const struct answer_node *n, const uint8_t *loose, const uint8_t *exact, size_t len)
{
    return n->len == len && is_same(n->name, loose, n->n_loose) &&
           is_same(n->name + n->n_loose, exact + n->n_loose, len - n->n_loose);
}

void table_init(struct table *t)
{
    memset(t, 0, sizeof(*t));
}

void table_prefetch_slots(const struct table *t, uint64_t hash)
{
    const struct table_slots *s = atomic_load_explicit(&shard_of(t, hash)->slots, memory_order_acquire);
    if (s != NULL)
        __builtin_prefetch(&s->slots[(uint32_t)hash & s->mask]);
}

/* Iterates over the candidate nodes for a hash: those whose slots have its fingerprint. */
struct table_cursor {
    const struct table_slots *slots; /* NULL if the shard is empty. */
    uint64_t fingerprint;
    uint32_t at;
};

static inline struct table_cursor probe_begin(const struct table *t, uint64_t hash)
{
    const struct table_slots *s = atomic_load_explicit(&shard_of(t, hash)->slots, memory_order_acquire);
    return (struct table_cursor){.slots = s, .fingerprint = fingerprint(hash), .at = (uint32_t)hash};
}

/* Returns the next candidate node, or NULL at the end of the probe sequence. */
static inline struct answer_node *probe_next(struct table_cursor *p)
{
    const struct table_slots *s = p->slots;
    if (s == NULL)
        return NULL;
    for (;;) {
        uint64_t slot = atomic_load_explicit(&s->slots[p->at++ & s->mask], memory_order_acquire);
        if (slot == SLOT_EMPTY)
            return NULL;
        if ((slot & ~POINTER_MASK) == p->fingerprint && slot != SLOT_TOMBSTONE)
            return slot_node(slot);
    }
}

const struct answer_node *table_guess(const struct table *t, uint64_t hash)
{
    struct table_cursor p = probe_begin(t, hash);
    const struct answer_node *n = probe_next(&p);
    if (n != NULL) {
        __builtin_prefetch(n);
        __builtin_prefetch((const uint8_t *)n + 64); /* The name extends into the second cache line. */
    }
    return n;
}

bool table_guess_matches(const struct answer_node *n, const uint8_t *loose, const uint8_t *exact, size_t len)
{
    return node_matches(n, loose, exact, len) && node_template(n) != NULL;
}

const struct answer_node *table_find(const struct table *t, uint64_t hash, const uint8_t *loose, const uint8_t *exact,
                                     size_t len)
{
    struct table_cursor p = probe_begin(t, hash);
    const struct answer_node *empty = NULL;
    for (const struct answer_node *n = probe_next(&p); n != NULL; n = probe_next(&p)) {
        if (!node_matches(n, loose, exact, len))
            continue;
        if (node_template(n) != NULL)
            return n;
        if (empty == NULL || node_is_static(n))
            empty = n;
    }
    return empty;
}

void table_each_hash(const struct table *t, uint64_t hash, void (*each)(void *arg, struct answer_node *n), void *arg)
{
    struct table_cursor p = probe_begin(t, hash);
    for (struct answer_node *n = probe_next(&p); n != NULL; n = probe_next(&p))
        if (n->hash == hash)
            each(arg, n);
}

struct answer_node *table_get(const struct table *t, uint64_t hash, const struct dns_name *name, uint8_t n_loose)
{
    struct table_cursor p = probe_begin(t, hash);
    for (struct answer_node *n = probe_next(&p); n != NULL; n = probe_next(&p)) {
        if (n->hash != hash || n->n_loose != n_loose)
            continue;
        if (n->len == name->len && memcmp(n->name, name->wire, n->len) == 0)
            return n;
    }
    return NULL;
}

static uint64_t slot_for(const struct answer_node *n)
{
    uint64_t pointer = (uint64_t)(uintptr_t)n;
    must((pointer & ~POINTER_MASK) == 0);
    return fingerprint(n->hash) | pointer | (n->is_of_zone ? 0 : SLOT_OWN);
}

/* Stores the node in a free slot, which must exist. Returns true if the slot was empty rather than a tombstone. */
static bool slots_put(struct table_slots *s, struct answer_node *n)
{
    uint32_t i = (uint32_t)n->hash & s->mask;
    while (atomic_load_explicit(&s->slots[i], memory_order_relaxed) > SLOT_TOMBSTONE)
        i = (i + 1) & s->mask;
    bool was_empty = atomic_load_explicit(&s->slots[i], memory_order_relaxed) == SLOT_EMPTY;
    atomic_store_explicit(&s->slots[i], slot_for(n), memory_order_release);
    return was_empty;
}

/* Returns an empty slot array that is sized for `n_live` nodes. */
static struct table_slots *slots_new(uint32_t n_live)
{
    uint32_t cap = SLOTS_MIN;
    while (cap < 3 * (uint64_t)n_live) /* Leave the resized shard at most a third full. */
        cap *= 2;
    struct table_slots *s = xcalloc(1, sizeof(*s) + cap * sizeof(s->slots[0]));
    s->mask = cap - 1;
    return s;
}

/* Replaces the shard's slots by a copy without tombstones that has room for one more node. Retires the old slots to
 * `batch`. */
static void shard_grow(struct table_shard *shard, struct retire_batch *batch)
{
    struct table_slots *old = atomic_load_explicit(&shard->slots, memory_order_relaxed);
    struct table_slots *s = slots_new(shard->n_live + 1);
    for (uint32_t i = 0; old != NULL && i <= old->mask; i++) {
        uint64_t slot = atomic_load_explicit(&old->slots[i], memory_order_relaxed);
        uint32_t ahead = (i + GROW_AHEAD) & old->mask;
        __builtin_prefetch(slot_node(atomic_load_explicit(&old->slots[ahead], memory_order_relaxed)));
        if (slot > SLOT_TOMBSTONE)
            slots_put(s, slot_node(slot));
    }
    shard->n_used = shard->n_live;
    atomic_store_explicit(&shard->slots, s, memory_order_release);
    if (old != NULL)
        retire(batch, &old->retired);
}

void table_reserve(struct table *t, const struct table *like)
{
    for (size_t k = 0; k < TABLE_SHARDS; k++) {
        must(atomic_load_explicit(&t->shards[k].slots, memory_order_relaxed) == NULL);
        struct table_slots *s = slots_new(like->shards[k].n_live);
        atomic_store_explicit(&t->shards[k].slots, s, memory_order_release);
    }
}

void table_insert(struct table *t, struct answer_node *n, struct retire_batch *batch)
{
    struct table_shard *shard = &t->shards[n->hash >> SHARD_SHIFT];
    struct table_slots *s = atomic_load_explicit(&shard->slots, memory_order_relaxed);
    bool has_room = s != NULL && 10 * ((uint64_t)shard->n_used + 1) <= 6 * ((uint64_t)s->mask + 1); /* 60% full. */
    if (!has_room) {
        shard_grow(shard, batch);
        s = atomic_load_explicit(&shard->slots, memory_order_relaxed);
    }
    bool was_empty = slots_put(s, n);
    if (was_empty)
        shard->n_used++;
    shard->n_live++;
}

/* Returns the slot of a node that is in the table. */
static _Atomic uint64_t *slot_of(struct table *t, const struct answer_node *n)
{
    struct table_slots *s = atomic_load_explicit(&shard_of(t, n->hash)->slots, memory_order_relaxed);
    for (uint32_t i = (uint32_t)n->hash & s->mask;; i = (i + 1) & s->mask) {
        uint64_t slot = atomic_load_explicit(&s->slots[i], memory_order_relaxed);
        must(slot != SLOT_EMPTY);
        if (slot_node(slot) == n)
            return &s->slots[i];
    }
}

void table_remove(struct table *t, struct answer_node *n)
{
    atomic_store_explicit(slot_of(t, n), SLOT_TOMBSTONE, memory_order_release);
    t->shards[n->hash >> SHARD_SHIFT].n_live--;
}

void table_replace(struct table *t, const struct answer_node *old, struct answer_node *n)
{
    atomic_store_explicit(slot_of(t, old), slot_for(n), memory_order_release);
}

void table_each_in(const struct table *t, size_t shard, void (*each)(void *arg, struct answer_node *n), void *arg)
{
    struct table_slots *s = atomic_load_explicit(&t->shards[shard].slots, memory_order_relaxed);
    for (uint32_t i = 0; s != NULL && i <= s->mask; i++) {
        uint64_t slot = atomic_load_explicit(&s->slots[i], memory_order_relaxed);
        uint64_t ahead = atomic_load_explicit(&s->slots[(i + 4 * GROW_AHEAD) & s->mask], memory_order_relaxed);
        if ((ahead & SLOT_OWN) != 0)
            __builtin_prefetch(&slot_node(ahead)->n_loose);
        if ((slot & SLOT_OWN) != 0)
            each(arg, slot_node(slot));
    }
}

void table_each(const struct table *t, void (*each)(void *arg, struct answer_node *n), void *arg)
{
    for (size_t k = 0; k < TABLE_SHARDS; k++)
        table_each_in(t, k, each, arg);
}

void table_retire(struct table *t, struct retire_batch *batch)
{
    for (size_t k = 0; k < TABLE_SHARDS; k++) {
        struct table_slots *s = atomic_load_explicit(&t->shards[k].slots, memory_order_relaxed);
        if (s != NULL)
            retire(batch, &s->retired);
    }
}
