/* Computes the margin by which a lease outlasts its deadline in a cluster, to allow for delays and clock drift between
 * nodes. */
#ifndef MODEL_REGISTRY_LEASE_SLACK_H
#define MODEL_REGISTRY_LEASE_SLACK_H

#include "model/registry/entry.h"

#define DRIFT_DIVISOR 1000 /* The clock rates of two nodes are assumed to differ by less than 1/1000. */

/* Returns the milliseconds for which a lease outlasts its acknowledged deadline, to allow for delays and clock drift
 * between nodes (rule 4 of docs/design/lease-protocol.md). It is 0 for a standalone server. */
static inline uint64_t lease_slack(const struct registry *r, const struct entry *e)
{
    if (!r->options.is_shared)
        return 0;
    return r->options.lease_slack_ms + e->pub.spec->lease_ms / DRIFT_DIVISOR;
}

/* Returns how much of a lease or of a TTL check's duration is guaranteed to remain when a pause of this node ends. */
static inline uint64_t remainder_after_pause_ms(uint64_t duration_ms)
{
    return duration_ms / 2;
}

#endif
