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

/* Returns the state to write next, which is normally entry_desired_state. If flap suppression is enabled, it counts a
 * transition between served and critical; after too many, it starts a suppression and returns STATE_HELD. */
enum instance_state flap_next_state(struct registry *r, struct entry *e, uint64_t now_ms);

#endif
