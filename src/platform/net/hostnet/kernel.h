/* Reads the host's interfaces, addresses and routes from the kernel, and reports when they change. No function needs a
 * privilege, waits for the network or sends a packet. */
#ifndef PLATFORM_NET_HOSTNET_KERNEL_H
#define PLATFORM_NET_HOSTNET_KERNEL_H

#include "base/err.h"
#include "platform/net/hostnet/hostnet.h"

/* Fills `h`, which must be zero except for `peer`, through rtnetlink(7). The caller calls hostnet_fini even after a
 * failure. Returns 0, ERR_MORE if the network has changed during each of a few attempts, or another error with errno
 * set. */
int hostnet_read_netlink(struct hostnet *h) MUST_CHECK;

/* Returns a non-blocking socket that becomes readable when an interface, an address, a route or a policy rule changes,
 * or -1 with errno set. */
int hostnet_events_open(void);
/* Discards the pending events, up to a limit. Returns true if they may have changed what hostnet_read_netlink finds for
 * this peer, or if the kernel has dropped some. */
bool hostnet_events_drain(int fd, const struct hostnet_ip *peer);

#endif
