/* Lets an instance that a Consul client has registered without a check leave and return with its host.
 *
 * Nothing renews or probes such a *follower*. The leased instances that its host has registered at the host's own
 * address are its *neighbours*: when they stop replying, it gets their finding. It keeps that after they have expired,
 * until the host connects or registers again. See "Instances without a check" in docs/design/registry.md. */
#ifndef MODEL_REGISTRY_LEASE_FOLLOWERS_H
#define MODEL_REGISTRY_LEASE_FOLLOWERS_H

#include "model/registry/host.h"

/* Returns the address of the host that an instance with this spec follows, or NULL. `d` may be NULL. */
const char *followed_host(const struct instance_spec *d);
/* Call these after a change of the spec or the verdict of an instance that has `kept`. That must still have the
 * client of `old`. */
void followers_set_spec(struct registry *r, struct instance *i, const struct instance_spec *old);
void followers_set_state(struct registry *r, const struct instance *i, enum instance_state old);
void followers_revive(struct registry *r, const char *host); /* The host has shown life. Accepts NULL. */
void followers_fini(struct map *groups);

#endif
