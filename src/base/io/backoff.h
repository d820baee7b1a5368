/* The backoff of a client that reconnects or repeats a request: from 100 ms up to 5 s, with jitter. */
#ifndef BASE_IO_BACKOFF_H
#define BASE_IO_BACKOFF_H

#include <poll.h>
#include <stdbool.h>
#include <unistd.h>

#include "base/backoff.h"
#include "base/io/clock.h"

#define BACKOFF_MIN_MS 100
#define BACKOFF_MAX_MS 5000

struct backoff {
    struct rng rng;
    uint32_t ms; /* current delay before jitter; the caller resets it to 0 after a success */
};

static inline struct backoff backoff_new(void) /* Seeds the jitter from the time and the process ID. */
{
    return (struct backoff){.rng.state = clock_wall_us() ^ ((uint64_t)getpid() << 40)};
}

/* Returns the delay before the next attempt. Call it once per failure. */
static inline uint32_t backoff_next_ms(struct backoff *b)
{
    b->ms = backoff_double(b->ms, BACKOFF_MIN_MS, BACKOFF_MAX_MS);
    return (uint32_t)backoff_jitter(&b->rng, b->ms);
}

/* Returns true once the delay has reached its maximum, after about 11 s of waiting. A command that is expected to end
 * then gives up. */
static inline bool backoff_is_exhausted(const struct backoff *b)
{
    return b->ms == BACKOFF_MAX_MS;
}

/* Sleeps until the next attempt. Call it once per failure. */
static inline void backoff_sleep(struct backoff *b)
{
    (void)poll(NULL, 0, (int)backoff_next_ms(b));
}

#endif
