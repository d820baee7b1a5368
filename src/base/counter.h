/* Counters that one thread increments and any thread may read. A single writer needs no atomic read-modify-write. */
#ifndef BASE_COUNTER_H
#define BASE_COUNTER_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

static inline void counter_add(_Atomic uint64_t *c, uint64_t n) /* Only one thread may write the counter. */
{
    if (n != 0)
        atomic_store_explicit(c, atomic_load_explicit(c, memory_order_relaxed) + n, memory_order_relaxed);
}

static inline uint64_t counter_get(const _Atomic uint64_t *c) /* Safe to call from any thread. */
{
    return atomic_load_explicit(c, memory_order_relaxed);
}

/* Adds `part` to `total`. Both are structs of `size` bytes that consist only of counters. */
static inline void counters_accumulate(void *total, const void *part, size_t size)
{
    for (size_t i = 0; i < size / sizeof(uint64_t); i++)
        counter_add((_Atomic uint64_t *)total + i, counter_get((const _Atomic uint64_t *)part + i));
}

#endif
