/* The length of fixed arrays, and the growth of arrays on the heap. */
#ifndef BASE_ARRAY_H
#define BASE_ARRAY_H

#include <stdint.h>
#include <stdlib.h>

#include "base/xalloc.h"

/* The number of elements. The compiler warns if `array` is a pointer. */
#define ARRAY_LEN(array) (sizeof(array) / sizeof((array)[0]))

/* Makes room for one more item of `size` bytes in an array that holds `n`. The capacity starts at `first_cap` and
 * doubles. Returns the array, which may have moved. */
static inline NEVER_NULL void *array_reserve(void *items, size_t size, size_t n, size_t *cap, size_t first_cap)
{
    if (n < *cap)
        return items;
    *cap = *cap == 0 ? first_cap : 2 * *cap;
    return xreallocarray(items, *cap, size);
}

/* Frees `n` strings and the array that holds them. */
static inline void array_free_texts(char **texts, size_t n)
{
    for (size_t i = 0; i < n; i++)
        free(texts[i]);
    free(texts);
}

#endif
