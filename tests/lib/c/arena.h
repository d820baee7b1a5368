/* Memory that is given back all at once: for what is built of many small pieces and read only. Aborts when there is
 * none.
 *
 *     struct arena a = {0};
 *     char *name = arena_copy(&a, "web", 3);              // ends in a NUL that does not count
 *     arena_free(&a); */
#ifndef TESTS_LIB_C_ARENA_H
#define TESTS_LIB_C_ARENA_H

#include <stddef.h>

struct arena_block;

struct arena {
    struct arena_block *blocks;
};

void *arena_new(struct arena *a, size_t len); /* zeroed, aligned for anything */
char *arena_copy(struct arena *a, const void *bytes, size_t len);
void arena_free(struct arena *a);

#endif
