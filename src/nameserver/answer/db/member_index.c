/* Implements the hash index that finds an instance by its DNS name.
 *
 * The index uses open addressing, in blocks that grow by three fifths. Entries never move while readers can see them:
 * removal leaves a tombstone, and a full block is replaced by a copy. */
#include "nameserver/answer/db/member_index.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "base/hash.h"
#include "base/must.h"

#define KEY_BITS     19 /* Hash bits stored in a word; the other bits select the shard. */
#define POINTER_BITS 45 /* A 48-bit pointer without its 3 low bits; malloc aligns to 16 bytes. */
#define EMPTY        0
#define TOMBSTONE    1
#define SHRINK_MIN   64 /* Blocks of at least this many words shrink when seven eighths empty. */

_Static_assert(MEMBER_INDEX_SHARDS == 1U << (32 - KEY_BITS), "shard and key are the whole hash");

struct index_block {
    struct retired retired;
    uint32_t cap, n_live, n_used; /* n_used includes tombstones. Readers may access only cap. */
    _Atomic uint64_t words[];
};

/* ── packing a key and a pointer into a word ── */

/* Packs a key and a 16-byte-aligned pointer into one word of the table. */
static uint64_t word_of(uint32_t key, const void *to)
{
    uint64_t pointer = (uintptr_t)to;
    must((pointer & 15) == 0 && pointer >> (POINTER_BITS + 3) == 0);
    return (uint64_t)key << POINTER_BITS | pointer >> 3;
}

static uint32_t key_of(uint64_t word)
{
    return (uint32_t)(word >> POINTER_BITS);
}

static void *pointer_of(uint64_t word)
{
    uint64_t bits = word & ((UINT64_C(1) << POINTER_BITS) - 1);
    return (void *)(uintptr_t)(bits << 3);
}

/* Returns true if the word is neither empty nor a tombstone. */
static bool is_live(uint64_t word)
{
    return word > TOMBSTONE;
}

static uint64_t load(const _Atomic uint64_t *word)
{
    return atomic_load_explicit(word, memory_order_acquire);
}

/* ── hash table blocks ── */

/* Returns the slot at which the probe sequence of a key starts. */
static uint32_t home_slot(const struct index_block *b, uint32_t key)
{
    return (uint32_t)((uint64_t)key * b->cap >> KEY_BITS);
}

static uint32_t next_slot(const struct index_block *b, uint32_t at)
{
    if (at + 1 == b->cap)
        return 0;
    return at + 1;
}

/* Iterates over the words of a block that have one key. */
struct index_cursor {
    struct index_block *block; /* May be NULL. */
    uint32_t key, at;
};

static inline struct index_cursor probe_begin(struct index_block *b, uint32_t key)
{
    if (b == NULL)
        return (struct index_cursor){.block = NULL};
    return (struct index_cursor){.block = b, .key = key, .at = home_slot(b, key)};
}

/* Returns the next word with the key, or NULL at the end of the probe sequence. */
static inline _Atomic uint64_t *probe_next(struct index_cursor *p)
{
    if (p->block == NULL)
        return NULL;
    for (;;) {
        _Atomic uint64_t *found = &p->block->words[p->at];
        uint64_t word = load(found);
        if (word == EMPTY)
            return NULL;
        p->at = next_slot(p->block, p->at);
        if (word != TOMBSTONE && key_of(word) == p->key)
            return found;
    }
}

/* Inserts a word. The block must have an empty slot or a tombstone. */
static void block_insert(struct index_block *b, uint64_t word)
{
    uint32_t at = home_slot(b, key_of(word));
    while (is_live(load(&b->words[at])))
        at = next_slot(b, at);
    if (load(&b->words[at]) == EMPTY)
        b->n_used++;
    b->n_live++;
    atomic_store_explicit(&b->words[at], word, memory_order_release);
}

/* Copies `old` (may be NULL) into a block with room for over `n` words and retires it. */
static struct index_block *block_copy(struct index_block *old, uint32_t n, struct retire_batch *batch)
{
    size_t cap = (size_t)n + (size_t)n * 3 / 5 + 1;
    struct index_block *b = xcalloc(1, sizeof(*b) + cap * sizeof(b->words[0]));
    b->cap = (uint32_t)cap;
    if (old == NULL)
        return b;
    for (uint32_t i = 0; i < old->cap; i++) {
        uint64_t word = load(&old->words[i]);
        if (is_live(word))
            block_insert(b, word);
    }
    retire(batch, &old->retired);
    return b;
}

/* Returns `b` or a replacement that has room for one more word. */
static struct index_block *block_reserve(struct index_block *b, struct retire_batch *batch)
{
    if (b == NULL)
        return block_copy(NULL, 1, batch);
    bool has_room = 4 * ((uint64_t)b->n_used + 1) <= 3 * (uint64_t)b->cap; /* At most three quarters full. */
    if (has_room)
        return b;
    return block_copy(b, b->n_live + 1, batch);
}

/* Removes a word. Returns the block to use from now on: `b`, a smaller copy, or NULL if no words remain. */
static struct index_block *block_remove(struct index_block *b, _Atomic uint64_t *word, struct retire_batch *batch)
{
    atomic_store_explicit(word, TOMBSTONE, memory_order_release);
    b->n_live--;
    if (b->n_live == 0) {
        retire(batch, &b->retired);
        return NULL;
    }
    if (b->cap < SHRINK_MIN || 8 * (uint64_t)b->n_live > b->cap)
        return b;
    return block_copy(b, b->n_live, batch);
}

/* ── public interface ── */

void member_index_fini(struct member_index *a)
{
    for (size_t s = 0; s < MEMBER_INDEX_SHARDS; s++)
        free(atomic_load_explicit(&a->shards[s], memory_order_relaxed));
}

uint32_t member_index_hash(const void *bytes, size_t len, uint64_t key)
{
    return (uint32_t)hash_bytes(bytes, len, key);
}

static uint32_t key_in_shard(uint32_t hash)
{
    return hash & ((1U << KEY_BITS) - 1);
}

void member_index_add(struct member_index *a, uint32_t hash, const struct member *m, struct retire_batch *batch)
{
    _Atomic(struct index_block *) *shard = &a->shards[hash >> KEY_BITS];
    struct index_block *b = atomic_load_explicit(shard, memory_order_relaxed);
    b = block_reserve(b, batch);
    atomic_store_explicit(shard, b, memory_order_release);
    block_insert(b, word_of(key_in_shard(hash), m));
}

void member_index_replace(struct member_index *a, uint32_t hash, const struct member *old, const struct member *next,
                          struct retire_batch *batch)
{
    _Atomic(struct index_block *) *shard = &a->shards[hash >> KEY_BITS];
    struct index_block *b = atomic_load_explicit(shard, memory_order_relaxed);
    struct index_cursor probe = probe_begin(b, key_in_shard(hash));
    _Atomic uint64_t *word;
    do {
        word = probe_next(&probe);
        must(word != NULL);
    } while (pointer_of(load(word)) != old);

    if (next != NULL)
        atomic_store_explicit(word, word_of(key_in_shard(hash), next), memory_order_release);
    else
        atomic_store_explicit(shard, block_remove(b, word, batch), memory_order_release);
}

static struct index_block *block_of(const struct member_index *a, uint32_t hash)
{
    return atomic_load_explicit(&a->shards[hash >> KEY_BITS], memory_order_acquire);
}

void member_index_each(const struct member_index *a, uint32_t hash, bool (*each)(void *arg, const struct member *m),
                       void *arg)
{
    struct index_cursor probe = probe_begin(block_of(a, hash), key_in_shard(hash));
    for (const _Atomic uint64_t *found = probe_next(&probe); found != NULL; found = probe_next(&probe)) {
        uint64_t word = load(found);
        if (word == TOMBSTONE) /* The control thread has removed the entry since probe_next read it. */
            continue;
        if (!each(arg, pointer_of(word)))
            return;
    }
}

size_t member_index_guess(const struct member_index *a, const uint32_t *hashes, size_t n, const struct member **out)
{
    for (size_t i = 0; i < n; i++)
        __builtin_prefetch(block_of(a, hashes[i]));
    for (size_t i = 0; i < n; i++) {
        const struct index_block *b = block_of(a, hashes[i]);
        if (b != NULL)
            __builtin_prefetch(&b->words[home_slot(b, key_in_shard(hashes[i]))]);
    }

    size_t n_found = 0;
    for (size_t i = 0; i < n; i++) {
        struct index_cursor probe = probe_begin(block_of(a, hashes[i]), key_in_shard(hashes[i]));
        const _Atomic uint64_t *found = probe_next(&probe);
        if (found == NULL)
            continue;
        uint64_t word = load(found);
        if (word != TOMBSTONE)
            out[n_found++] = pointer_of(word);
    }
    return n_found;
}
