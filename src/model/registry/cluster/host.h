/* Detects that a cluster node no longer has the IP address of an instance that is bound to it. A host-bound instance is
 * judged by checks that say nothing about its address, so one that has OWN_ADDRESS is critical while its node lacks
 * that address. */
#ifndef MODEL_REGISTRY_CLUSTER_HOST_H
#define MODEL_REGISTRY_CLUSTER_HOST_H

#include "model/registry/registry.h"

#define LOST_ADDRESS_REASON "the node of this instance no longer has its address"

/* Returns whether the address of the spec is one of this host's; see registry_set_host. */
bool registry_has_address(const struct registry *r, const struct instance_spec *d);

/* Returns whether the spec is host-bound and has OWN_ADDRESS. */
bool spec_needs_own_address(const struct instance_spec *d);

/* Returns whether `d`, the current or the next spec of the instance, binds it to this node at an address that the node
 * has lost. */
bool instance_has_lost_address(const struct instance *i, const struct instance_spec *d);

#endif
