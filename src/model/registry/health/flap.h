/* Flap suppression, which excludes an instance from DNS while its health changes too often. */
#ifndef MODEL_REGISTRY_HEALTH_FLAP_H
#define MODEL_REGISTRY_HEALTH_FLAP_H

#include "model/registry/entry.h"

/* Returns whether flap suppression is in effect for the entry. */
static inline bool entry_is_suppressed(const struct entry *e, uint64_t now_ms)
{
    const struct instance_checks *c = e->pub.checks;
    return c != NULL && c->suppressed_until_ms > now_ms && service_of(e)->registry->options.flap_changes > 0;
}

/* Returns the verdict to write next, which is normally entry_desired_verdict. If flap suppression is enabled, it counts
 * a change that takes the instance out of its service's name or back; after too many, it starts a suppression and
 * returns STATE_SUPPRESSED. */
struct verdict flap_next_verdict(struct registry *r, struct entry *e, uint64_t now_ms);

#endif
