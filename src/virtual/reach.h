/* Probes whether the host of an instance behind a virtual IP address is alive, and checks this host's routes to both
 * addresses. */
#ifndef VIRTUAL_REACH_H
#define VIRTUAL_REACH_H

#include "base/err.h"
#include "model/spec/endpoint.h"

/* Neither probe alone reaches every live host. A kernel ignores a SYN while the port's accept queue is full, and a
 * strict firewall drops an ACK that belongs to no connection. */
enum reach_probe { REACH_ACK, REACH_SYN, N_REACH_PROBES };

/* Sends a probe. Returns a socket that the caller closes, or -1 if this host cannot send it. */
int reach_probe_start(const struct ip_endpoint *at, enum reach_probe kind);
/* Returns true if the target's kernel has answered the probe by now. */
bool reach_probe_is_answered(int fd);
/* Gets the source address of a direct connection to `at`. Leaves *out unchanged if there is no route. */
void reach_source(const struct ip_endpoint *at, struct ip_endpoint *out);
/* Returns 0 if this host has the rules of a virtual address, ERR_NOTFOUND if not, or ERR_IO if it has no route to the
 * address. Needs no privileges, and works in a container too. */
int reach_check_rules(const struct ip_endpoint *virtual) MUST_CHECK;

#endif
