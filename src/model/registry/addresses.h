/* Says which IP addresses of an instance get the server's SYNs, and which of them are served. The addresses are those
 * of its spec, or those that this node has resolved for its host name. Results are valid until the next step. */
#ifndef MODEL_REGISTRY_ADDRESSES_H
#define MODEL_REGISTRY_ADDRESSES_H

#include "model/registry/instance.h"

/* Returns all addresses that the instance has with `spec`, which is its own or one for the same endpoint. */
struct address_set instance_addresses(const struct instance *i, const struct instance_spec *spec);
/* Returns the same if they get SYNs. There are none if the instance is exempt, or if a check or its client watches its
 * only address. */
struct address_set instance_tried_addresses(const struct instance *i, const struct instance_spec *spec);
/* Returns whether a check or the client watches the port, and so decides whether the whole instance has failed. */
bool instance_port_is_watched(const struct instance *i, const struct instance_spec *spec);

/* Returns the latest results (syn_results.h) as far as they apply to `spec` and the present addresses, or else 0. */
uint32_t instance_syns(const struct instance *i, const struct instance_spec *spec);
/* Returns them with a new result for one of the tried addresses. */
uint32_t instance_syns_with(const struct instance *i, unsigned address, enum syn_result result);
/* Returns the results by which this node serves the instance. They follow the latest once they are stored. */
uint32_t instance_shown_syns(const struct instance *i);

struct served_addresses { /* room for the result of the next function */
    struct address_set set;
    uint8_t v4[SYN_ADDRESSES_MAX][4], v6[SYN_ADDRESSES_MAX][16];
};
/* Like registry_addresses, but without those that have left alone. Returns NULL if the spec's addresses apply, or if
 * the host name has none. The result may point into `room`, and then has no reference count. */
const struct address_set *instance_served_addresses(const struct instance *i, struct served_addresses *room);
/* Returns the index in instance_addresses of the first that is served, which the server's checks use. */
unsigned instance_first_served(const struct instance *i);
/* Writes the first served address, or the instance's host name. Returns `out`. */
char *instance_served_target(const struct instance *i, char out[ADDRESS_TEXT_MAX]);

/* Returns a set that borrows one address of `set`. */
struct address_set address_set_at(const struct address_set *set, unsigned address);

#endif
