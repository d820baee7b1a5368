/* Blocks of memory, each twice as large as the one before, cut from the front.
 *
 * The happy path: a small message fits into the first block, which is kept, so that it costs no malloc at all. What can
 * go wrong is said by NULL. */
#include "base/arena.h"

#include <stdint.h>
#include <stdlib.h>

#define ALIGN     _Alignof(max_align_t)
#define BLOCK_MIN 8192

struct scratch_block {
    struct scratch_block *next;
    size_t used, cap;
    _Alignas(max_align_t) uint8_t bytes[];
};

static struct scratch_block *add_block(struct scratch *s, size_t n)
{
    size_t cap = s->blocks != NULL ? 2 * s->blocks->cap : BLOCK_MIN;
    while (cap < n)
        cap *= 2;
    struct scratch_block *b = malloc(sizeof(*b) + cap);
    if (b == NULL)
        return NULL;
    b->next = s->blocks;
    b->used = 0;
    b->cap = cap;
    s->blocks = b;
    return b;
}

void *scratch_take(struct scratch *s, size_t n)
{
    if (n > s->left)
        return NULL;
    n = (n + ALIGN - 1) / ALIGN * ALIGN;
    struct scratch_block *b = s->blocks;
    if (b == NULL || b->cap - b->used < n)
        b = add_block(s, n);
    if (b == NULL)
        return NULL;
    s->left -= n < s->left ? n : s->left;
    b->used += n;
    return b->bytes + b->used - n;
}

void scratch_reset(struct scratch *s, size_t bound)
{
    while (s->blocks != NULL && s->blocks->next != NULL) {
        struct scratch_block *b = s->blocks;
        s->blocks = b->next;
        free(b);
    }
    if (s->blocks != NULL)
        s->blocks->used = 0;
    s->left = bound;
}

void scratch_fini(struct scratch *s)
{
    scratch_reset(s, 0);
    free(s->blocks);
    s->blocks = NULL;
}
