/* An arena: many small allocations that are freed together. A zeroed struct is an empty arena.
 *
 *     struct arena a = {0};
 *     struct thing *t = arena_alloc(&a, sizeof(*t));
 *     arena_fini(&a);
 *
 * Allocations are aligned for any type and valid until arena_reset or arena_fini. A size of 0 is allowed. */
#ifndef BASE_ARENA_H
#define BASE_ARENA_H

#include <stddef.h>

#include "base/xalloc.h"

struct arena {
    struct arena_block *blocks; /* newest first */
    size_t used;                /* bytes allocated */
};

void *arena_alloc(struct arena *a, size_t size) NEVER_NULL;                  /* Returns uninitialised memory. */
void *arena_zalloc(struct arena *a, size_t size) NEVER_NULL;                 /* Returns zeroed memory. */
char *arena_copy(struct arena *a, const void *bytes, size_t len) NEVER_NULL; /* Returns a NUL-terminated copy. */
/* Invalidates all allocations. Keeps the first block. */
void arena_reset(struct arena *a);
/* Frees all memory. The arena is then empty and can be used again. */
void arena_fini(struct arena *a);

#endif
