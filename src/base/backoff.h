/* Computes the delays between retries, with exponential backoff and jitter. Clients use it through
 * base/io/backoff.h. */
#ifndef BASE_BACKOFF_H
#define BASE_BACKOFF_H

#include "base/minmax.h"
#include "base/rng.h"

/* Returns the delay that follows `ms`, which is 0 before the first failure. */
static inline uint32_t backoff_double(uint32_t ms, uint32_t min_ms, uint32_t max_ms)
{
    return ms == 0 ? min_ms : MIN(2 * ms, max_ms);
}

/* Returns 50 % to 150 % of `ms`, so that those who failed together do not retry together. */
static inline uint64_t backoff_jitter(struct rng *rng, uint64_t ms)
{
    return ms / 2 + rng_below(rng, (uint32_t)ms + 1);
}

#endif
