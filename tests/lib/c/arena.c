#include "tests/lib/c/arena.h"

#include <stdlib.h>
#include <string.h>

#include "base/must.h"

#define BLOCK_MIN 1000
#define ALIGNMENT 16

struct arena_block {
    struct arena_block *next;
    size_t used, len;
    _Alignas(ALIGNMENT) char bytes[];
};

void *arena_new(struct arena *a, size_t len)
{
    struct arena_block *b = a->blocks;
    len = (len + ALIGNMENT) / ALIGNMENT * ALIGNMENT;
    if (b == NULL || b->len - b->used < len) {
        size_t room = len > BLOCK_MIN ? len : BLOCK_MIN;
        b = calloc(1, sizeof(*b) + room);
        must(b != NULL);
        b->len = room;
        b->next = a->blocks;
        a->blocks = b;
    }
    b->used += len;
    return &b->bytes[b->used - len];
}

char *arena_copy(struct arena *a, const void *bytes, size_t len)
{
    char *copy = arena_new(a, len + 1);
    if (len > 0)
        memcpy(copy, bytes, len);
    return copy;
}

void arena_free(struct arena *a)
{
    for (struct arena_block *b = a->blocks, *next; b != NULL; b = next) {
        next = b->next;
        free(b);
    }
    a->blocks = NULL;
}
