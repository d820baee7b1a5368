/* A leaky bucket allows `burst` events in a row, and then one per `gap`. Its state is the time at which it is empty,
 * initially 0. All times have the caller's unit. */
#ifndef BASE_BUCKET_H
#define BASE_BUCKET_H

#include <stdbool.h>
#include <stdint.h>

#include "base/minmax.h"

static inline bool bucket_has_room(uint64_t empty_at, uint64_t gap, unsigned burst, uint64_t now)
{
    return empty_at <= now + (burst - 1) * gap;
}

/* Counts an event and returns true if there is room for it. */
static inline bool bucket_admit(uint64_t *empty_at, uint64_t gap, unsigned burst, uint64_t now)
{
    if (!bucket_has_room(*empty_at, gap, burst, now))
        return false;
    *empty_at = MAX(*empty_at, now) + gap;
    return true;
}

#endif
