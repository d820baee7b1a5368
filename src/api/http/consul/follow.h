/* Registers instances again when this host's address changes, if the Consul-compatible API registered them without an
 * address of their own.
 *
 * In Consul, a service without an address has that of its agent, whatever that is at the time. Here such an instance is
 * stored with an address and marked with META_AGENT, and is registered again when this host's address changes. */
#ifndef API_HTTP_CONSUL_FOLLOW_H
#define API_HTTP_CONSUL_FOLLOW_H

#include "control/core/core.h"

/* Submits a registration at `address` for each instance whose META_AGENT is `node` and that has another address. The
 * instance keeps its ID. Returns the number of such instances. A registration can fail silently, so repeat the call
 * later until it returns 0. Visits all instances. */
size_t consul_follow_address(struct core *core, const char *node, const char *address, const struct loop_time *t);

#endif
