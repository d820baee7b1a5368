/* Derives an instance's health state (its verdict) from the evidence of its checks, and decides when to store it. */
#ifndef MODEL_REGISTRY_HEALTH_VERDICT_H
#define MODEL_REGISTRY_HEALTH_VERDICT_H

#include "model/registry/entry.h"

/* Returns the verdict of the evidence for an instance that has `spec`, or is about to get it. Its state is starting,
 * passing, warning, critical or held. It has nothing that another node of the cluster would not know. */
struct verdict verdict_build(const struct instance *i, const struct instance_spec *spec, const struct evidence *ev,
                             uint64_t now_ms);
/* Returns `v` with the evidence that it implies, if it has none of its own. */
struct verdict verdict_complete(const struct instance *i, struct verdict v);
/* Returns the verdict for an instance whose node is down, so that none of its checks has a result. */
struct verdict verdict_of_dead_node(const struct instance *i);

/* Returns the verdict of the entry's evidence. If another node owns the instance, it is critical while that node is
 * down, and otherwise starting, or passing if it has no health check. */
struct verdict entry_health(const struct entry *e, uint64_t now_ms);
/* Returns the verdict that the instance should have now: lost if it already is; else draining if it is drained;
 * else the result of entry_health, unless that is a recovery that the quota postpones. */
struct verdict entry_desired_verdict(const struct entry *e, uint64_t now_ms);
/* Returns whether `v` needs a write: its state or its finding differs from the stored one, or so does the outcome of a
 * check that is not noisy. */
bool verdict_needs_write(const struct entry *e, struct verdict v, uint64_t now_ms);
/* Returns whether entry_desired_verdict needs a write. */
bool entry_is_outdated(const struct entry *e, uint64_t now_ms);

#endif
