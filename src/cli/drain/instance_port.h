/* Tests the port of a listed instance from this host, for `rollcall drain --wait`. Nothing here changes what DNS
 * serves. */
#ifndef CLI_DRAIN_INSTANCE_PORT_H
#define CLI_DRAIN_INSTANCE_PORT_H

#include "client/reply.h"
#include "control/health/io/port_check.h"

#define INSTANCE_PORT_TIMEOUT_MS 250 /* a round trip to another region */

/* Prepares the check of the instance's TCP port. Returns false if port_check_init does, if the port is declared as UDP,
 * or if the address is a loopback or bridge address of another host, which would lead elsewhere from here.
 * `is_server_here` says that the server which has listed the instance runs on this host. */
bool instance_port_init(struct port_check *p, const struct reply *instance, bool is_server_here);
/* Returns true if no check of the instance passes, and its TCP port refuses a connection. A missing reply is no
 * refusal. `instance` must come from its owner, who alone lists the outputs of checks. */
bool instance_port_is_closed(const struct reply *instance, bool is_server_here);

#endif
