/* How long to wait before a lost server is tried again: 100 ms, twice as long each time up to 5 s, and half of it by
 * lot, so that a thousand clients of a restarted server do not come at once. */
#ifndef CLI_BACKOFF_H
#define CLI_BACKOFF_H

#include <stdbool.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/rng.h"

#define BACKOFF_MIN_MS 100
#define BACKOFF_MAX_MS 5000

struct backoff {
    struct rng rng;
    uint32_t ms; /* 0: the server was there when it was last tried */
};

static inline struct backoff backoff_new(void)
{
    return (struct backoff){.rng.state = clock_wall_us() ^ ((uint64_t)getpid() << 40)};
}

static inline uint32_t backoff_next_ms(struct backoff *b)
{
    b->ms = b->ms == 0 ? BACKOFF_MIN_MS : 2 * b->ms < BACKOFF_MAX_MS ? 2 * b->ms : BACKOFF_MAX_MS;
    return b->ms / 2 + rng_below(&b->rng, b->ms);
}

#endif
