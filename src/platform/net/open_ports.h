/* Lists the listening sockets of this network namespace with sock_diag(7). That needs no privilege, and unlike
 * /proc/net/tcp it does not visit the established connections. */
#ifndef PLATFORM_NET_OPEN_PORTS_H
#define PLATFORM_NET_OPEN_PORTS_H

#include "base/buf.h"
#include "model/spec/endpoint.h"

struct open_ports {
    struct buf items;
    int os_errno; /* why the list is incomplete, or 0 */
};

/* Lists the sockets of IPPROTO_TCP that listen, or those of IPPROTO_UDP that have no peer. Call open_ports_fini even
 * after a failure. */
void open_ports_read(struct open_ports *out, int protocol);
void open_ports_fini(struct open_ports *l); /* also for a zeroed list */
/* Returns whether a socket is bound to `at`, or to its port and a wildcard address that includes it. */
bool open_ports_include(const struct open_ports *l, const struct ip_endpoint *at);
/* Returns a socket that has this port at any address, or NULL. */
const struct ip_endpoint *open_ports_find(const struct open_ports *l, uint16_t port);

#endif
