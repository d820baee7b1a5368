/* Builds the spec of a new registration, whichever interface it came through, and completes it with what only the
 * server knows: the node to which the instance belongs, its default region, and the rank of its host. */
#ifndef CONTROL_CORE_REGISTRATION_H
#define CONTROL_CORE_REGISTRATION_H

#include "model/registry/registry.h"

/* Wraps spec_new for an instance that registers with this server. If neither its attributes nor its address give
 * a region, the instance keeps its previous region or gets this server's. In a cluster, NODE, BOUND and OWN_ADDRESS
 * are inferred unless `in` names a node, or "" for none. May modify `in`. */
int registration_spec_new(const struct registry *r, const char *service, struct spec_input *in,
                          struct instance_spec **out, struct err *e) MUST_CHECK;

#endif
