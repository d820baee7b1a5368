/* The length of fixed arrays, the growth of arrays on the heap, and the search in sorted ones. */
#ifndef BASE_ARRAY_H
#define BASE_ARRAY_H

#include <stdbool.h>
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

/* Returns the position of the first of `n` sorted items that is not before `key`, or `n` if all are. */
static inline size_t array_lower_bound(const void *items, size_t size, size_t n, uint64_t key,
                                       bool (*is_before)(const void *item, uint64_t key))
{
    size_t low = 0, high = n;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (is_before((const char *)items + middle * size, key))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Frees `n` strings and the array that holds them. */
static inline void array_free_texts(char **texts, size_t n)
{
    for (size_t i = 0; i < n; i++)
        free(texts[i]);
    free(texts);
}

#endif
