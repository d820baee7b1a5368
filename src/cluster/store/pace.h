/* Measures how fast etcd commits this node's writes, and derives how many may be in flight and how long the queued ones
 * will take. See "Overload" in docs/design/cluster.md. */
#ifndef CLUSTER_STORE_PACE_H
#define CLUSTER_STORE_PACE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define PACE_SLOT_MS 100
#define PACE_SLOTS   10 /* They cover one second. */

/* Initialise to zero. */
struct pace {
    uint32_t committed[PACE_SLOTS]; /* Writes per slot, as a ring. */
    uint64_t slot;                  /* The latest slot: the time divided by PACE_SLOT_MS. */
    uint64_t busy_since_ms;         /* Since when writes have been waiting while etcd made progress, or 0. */
};

/* Counts `n` writes that etcd has just processed. `has_backlog` says whether a full batch is waiting to be sent. */
void pace_record(struct pace *p, uint64_t now_ms, size_t n, bool has_backlog);
size_t pace_per_s(struct pace *p, uint64_t now_ms); /* Returns the writes of the last second. */
/* Returns true if etcd has been the bottleneck for a whole second, so that pace_per_s is its capacity. */
bool pace_is_saturated(const struct pace *p, uint64_t now_ms);

#endif
