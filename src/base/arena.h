/* An arena: many small allocations that are freed together. A zeroed struct is an empty arena without a limit.
 *
 *     struct arena a = {0};
 *     arena_reset(&a, 1 << 20); // optional: a limit for input that declares its own sizes
 *     struct thing *t = arena_alloc(&a, sizeof(*t));
 *     arena_fini(&a);
 *
 * Allocations are aligned for any type and valid until arena_reset or arena_fini. The allocating functions return NULL
 * only if memory or the limit is exhausted; a size of 0 is allowed. */
#ifndef BASE_ARENA_H
#define BASE_ARENA_H

#include <stddef.h>

struct arena {
    struct arena_block *blocks; /* newest first */
    size_t used, limit;         /* Bytes allocated, and their limit (0 for unlimited). */
};

void *arena_alloc(struct arena *a, size_t size);                  /* Returns uninitialised memory. */
void *arena_zalloc(struct arena *a, size_t size);                 /* Returns zeroed memory. */
char *arena_copy(struct arena *a, const void *bytes, size_t len); /* Returns a NUL-terminated copy. */
/* Invalidates all allocations, and sets the limit in bytes (0 for none) for the following ones. Keeps the first
 * block. */
void arena_reset(struct arena *a, size_t limit);
/* Frees all memory. The arena is then empty and can be used again. */
void arena_fini(struct arena *a);

#endif
