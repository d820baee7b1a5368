/* An arena allocator, which serves small allocations from blocks that are freed together.
 *
 * Each block is at least twice as large as the previous one. A reset keeps the first block, so an arena that is reused
 * for small messages does not call malloc. */
#include "base/arena.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"

#define ALIGN     _Alignof(max_align_t)
#define BLOCK_MIN 8192
#define BLOCK_MAX (SIZE_MAX / 8) /* keeps the size calculations from overflowing */

struct arena_block {
    struct arena_block *next;
    size_t used, cap;
    _Alignas(max_align_t) uint8_t bytes[];
};

/* Makes a new block of at least `size` bytes the arena's current one. Returns it. */
static struct arena_block *add_block(struct arena *a, size_t size)
{
    size_t cap = BLOCK_MIN;
    if (a->blocks != NULL)
        cap = 2 * a->blocks->cap;
    while (cap < size)
        cap *= 2;
    struct arena_block *b = xmalloc(sizeof(*b) + cap);
    *b = (struct arena_block){.next = a->blocks, .cap = cap};
    a->blocks = b;
    return b;
}

void *arena_alloc(struct arena *a, size_t size)
{
    if (size > BLOCK_MAX)
        exit_out_of_memory();
    size = (size + ALIGN - 1) / ALIGN * ALIGN;
    struct arena_block *b = a->blocks;
    if (b == NULL || b->cap - b->used < size)
        b = add_block(a, size);
    a->used += size;
    b->used += size;
    return b->bytes + b->used - size;
}

void *arena_zalloc(struct arena *a, size_t size)
{
    return memset(arena_alloc(a, size), 0, size);
}

char *arena_copy(struct arena *a, const void *bytes, size_t len)
{
    char *copy = arena_zalloc(a, len + 1);
    if (len > 0)
        memcpy(copy, bytes, len);
    return copy;
}

void arena_reset(struct arena *a)
{
    while (a->blocks != NULL && a->blocks->next != NULL) {
        struct arena_block *b = a->blocks;
        a->blocks = b->next;
        free(b);
    }
    if (a->blocks != NULL)
        a->blocks->used = 0;
    a->used = 0;
}

void arena_fini(struct arena *a)
{
    arena_reset(a);
    free(a->blocks);
    a->blocks = NULL;
}
