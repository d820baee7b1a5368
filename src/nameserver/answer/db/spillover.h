/* Plans regional spillover: which regions serve a region's clients when too few local instances are healthy. The
 * calculation is pure and uses only integers, so cluster nodes with the same registry compute the same plan.
 *
 * A region's query volume is assumed to be proportional to its expected weight. While at least `threshold` percent of
 * that weight is healthy, all queries stay local. Below that, the remaining local instances take at most 100/threshold
 * times their normal load, so the local share falls smoothly to 0. The excess goes to the fallback regions up to the
 * same load, and the remainder to all regions, least loaded first.
 *
 * As a result, no region's load per unit of healthy weight exceeds
 *
 *     max(100 / threshold, total expected weight / total healthy weight)
 *
 * times normal. Local and fallback regions are filled at most to the first term. The remainder raises the lowest load
 * level, which exceeds the first term only once all regions have reached it, and then equals the second. Shares are
 * rounded to slots, which adds at most one slot of the largest region for each other region, spread over all healthy
 * weight. (Above a total weight of 2^28, weights are also rounded to about 2^-28 of the total.) */
#ifndef NAMESERVER_ANSWER_DB_SPILLOVER_H
#define NAMESERVER_ANSWER_DB_SPILLOVER_H

#include <stddef.h>
#include <stdint.h>

#include "base/rng.h"

#define SPILLOVER_SLOTS       64 /* A region's queries are divided into this many equal slots. */
#define SPILLOVER_REGIONS_MAX 64

struct spillover_region {
    uint64_t expected;       /* Total instance weight that the region should have; treated as at least `healthy`. */
    uint64_t healthy;        /* Total weight of the region's healthy instances. */
    const uint8_t *fallback; /* Zero-based indexes of the fallback regions, in order of preference. */
    size_t n_fallback;
};

/* Sets shares[from * n + to] to the number of queries, out of SPILLOVER_SLOTS from clients in region `from`, that are
 * answered with instances in region `to`. `threshold` is 1 to 100 percent. Rounding depends on the order of the
 * regions, which must therefore be the same on all nodes.
 *
 * The query volume of a region without expected weight is unknown and does not count as load. It is spread by healthy
 * weight over the fallback regions, or over all regions if those have none. If no region has healthy instances, all
 * queries stay local. */
void spillover_plan(const struct spillover_region *regions, size_t n, unsigned threshold, uint8_t *shares);

/* Chooses the region that serves one query from region `client`, by the shares. Both are numbered from 1. */
static inline uint8_t spillover_pick(const uint8_t *shares, size_t n, uint8_t client, struct rng *rng)
{
    const uint8_t *row = &shares[(client - 1U) * n];
    uint8_t to = 0;
    if (row[client - 1] == SPILLOVER_SLOTS)
        return client;
    for (uint64_t slot = rng_u64(rng) % SPILLOVER_SLOTS; slot >= row[to]; to++)
        slot -= row[to];
    return (uint8_t)(to + 1);
}

/* Converts a share in slots to a rounded percentage. */
static inline unsigned spillover_percent(uint8_t slots)
{
    return (slots * 100U + SPILLOVER_SLOTS / 2) / SPILLOVER_SLOTS;
}

/* Tracks a region's normal weight: the largest weight that lasted for SPILLOVER_STEADY_MS within the last
 * SPILLOVER_MEMORY_MS. The registry alone is misleading: an expired instance is gone although its clients remain, and
 * one restarted under a new id briefly counts twice. The baseline does not decay while the region is empty, nor for
 * SPILLOVER_MEMORY_MS afterwards. Initialise to zero. */
struct spillover_baseline {
    uint64_t normal, normal_ms; /* The baseline weight (0 if not known yet) and when it was last confirmed. */
    uint64_t present, seen_ms;  /* Weight and time passed to the latest spillover_observe. */
    uint64_t lowest, since_ms;  /* Lowest weight observed since since_ms. */
};
#define SPILLOVER_STEADY_MS (5 * 60 * 1000)
#define SPILLOVER_MEMORY_MS (60 * 60 * 1000)

/* Records the region's current registered weight, healthy or not. A weight that has lasted for SPILLOVER_STEADY_MS
 * becomes the baseline (normal weight), unless a larger one is still remembered. */
void spillover_observe(struct spillover_baseline *m, uint64_t present, uint64_t now_ms);
/* Lowers the registered weight and the baseline (normal weight), if there is one, by weight that was removed on
 * purpose, as by a deregistration. The baseline stays at least as high as the weight that remains. */
void spillover_remove(struct spillover_baseline *m, uint64_t weight);
/* Returns the weight to plan with: the baseline (normal weight), but at least `now->healthy`. Without a baseline,
 * returns the registered weight in `now->expected`. */
uint64_t spillover_expected(const struct spillover_baseline *m, const struct spillover_region *now);

#endif
