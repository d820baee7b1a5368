/* Who answers the clients of a region when too few instances there are well: the plan of spilling over. Pure, integers
 * only, so that all nodes of a cluster that see the same registry make the same plan.
 *
 * Clients are taken to ask in proportion to the weight that is expected in their region. While at least `threshold`
 * percent of it are served all of them stay at home. Below that what is left at home is loaded by 100/threshold of
 * normal and no more: so the share that stays falls to 0 with what is served, without a step. What spills goes to near
 * regions up to the same load, and the rest to all, the least loaded first.
 *
 * So no region's load per served weight exceeds
 *
 *     max(100 / threshold, all expected weight / all served weight)
 *
 * of normal: home and near regions are filled to the first at most, and the rest raises the lowest level, which passes
 * the first only when all regions stand at it, and then it is the second. Shares are told in slots, and rounding them
 * adds at most a slot of the largest region for each of the others, borne by all that is served. (Beyond 2^28 of weight
 * in all, regions that are a 2^-28th of it are rounded as well.) */
#ifndef ANSWER_DB_SPILLOVER_H
#define ANSWER_DB_SPILLOVER_H

#include <stddef.h>
#include <stdint.h>

#define SPILL_WHOLE       64 /* slots: all questions of a region's clients */
#define SPILL_REGIONS_MAX 64

struct spill_region {
    uint64_t expected;   /* summed weight that should be served; at least `healthy` is assumed */
    uint64_t healthy;    /* summed weight that is served */
    const uint8_t *near; /* numbers of regions to spill to, the nearest first */
    size_t n_near;
};

/* Fills shares[from * n + to]: how many of SPILL_WHOLE questions by clients of `from` are answered with instances of
 * `to`. Each row has SPILL_WHOLE in all. `threshold`: 1 to 100. The order of regions matters to rounding: it must be
 * the same everywhere.
 *
 * Nobody knows how much the clients of a region ask where nothing is expected. They are spread by served weight over
 * their near regions, or over all if nothing is served there, and not counted. While nothing is served at all everybody
 * stays at home. */
void spill_plan(const struct spill_region *regions, size_t n, unsigned threshold, uint8_t *shares);

static inline unsigned spill_percent(uint8_t slots)
{
    return (slots * 100U + SPILL_WHOLE / 2) / SPILL_WHOLE;
}

/* How much is normal in one region: the largest weight that was there for SPILL_STEADY_MS at a stretch in the last
 * SPILL_MEMORY_MS. An instance whose lease has ended is no longer in the registry, and yet its clients still ask; but
 * one that was started anew under another id is there twice for a while. While nobody is left, nor for SPILL_MEMORY_MS
 * after that, nothing is forgotten. All 0: nothing is known. */
struct spill_memory {
    uint64_t normal, normal_ms; /* the weight, and when it was there; 0: not known yet */
    uint64_t present, seen_ms;  /* as spill_saw was told last */
    uint64_t least, since_ms;   /* of what was there since then */
};
#define SPILL_STEADY_MS (5 * 60 * 1000)
#define SPILL_MEMORY_MS (60 * 60 * 1000)

/* Weight that is there from now on, whether it is served or not. */
void spill_saw(struct spill_memory *m, uint64_t present, uint64_t now_ms);
/* Some of it is taken away for good. */
void spill_taken(struct spill_memory *m, uint64_t weight);
/* `now->expected` has what is there. */
uint64_t spill_expected(const struct spill_memory *m, const struct spill_region *now);

#endif
