/* Lookups of names that nobody waits for any more. getaddrinfo cannot be stopped: when a probe ends, by its timeout,
 * its thread goes on until the resolver gives up. While name servers are silent there would be ten of them for each
 * check, and soon no thread or descriptor for anybody. So probes remember when the last ones must have ended, and none
 * that needs a name begins while that are too many. */
#ifndef HEALTH_IO_LOOKUPS_H
#define HEALTH_IO_LOOKUPS_H

#include <stdbool.h>
#include <stdint.h>

#define LOOKUPS_LEFT_MAX 256
#define LOOKUP_MS        30000 /* the resolver's patience: by default two servers are asked twice, 5 s each time */

struct lookups {                       /* zeroed at first */
    uint64_t end_ms[LOOKUPS_LEFT_MAX]; /* of the last ones, a ring */
    unsigned next;
};

static inline void lookups_leave(struct lookups *l, uint64_t now_ms)
{
    l->end_ms[l->next] = now_ms + LOOKUP_MS;
    l->next = (l->next + 1) % LOOKUPS_LEFT_MAX;
}

static inline bool lookups_are_too_many(const struct lookups *l, uint64_t now_ms)
{
    return l->end_ms[l->next] > now_ms; /* the oldest */
}

#endif
