/* Reads the host's network from the kernel. No function needs a privilege, waits for the network or sends a packet. */
#ifndef PLATFORM_NET_HOSTNET_KERNEL_H
#define PLATFORM_NET_HOSTNET_KERNEL_H

#include "platform/net/hostnet/hostnet.h"

/* The destinations whose routes stand for "the Internet": the addresses of a.root-servers.net. */
#define HOSTNET_PUBLIC_V4 ((struct hostnet_ip){4, {198, 41, 0, 4}})
#define HOSTNET_PUBLIC_V6 ((struct hostnet_ip){16, {0x20, 0x01, 0x05, 0x03, 0xba, 0x3e, [13] = 0x02, [15] = 0x30}})

/* Fills `h`, which must be zero except for `peer`, through rtnetlink(7). The caller calls hostnet_fini even after a
 * failure. Returns 0, ERR_NOMEM, ERR_MORE if the network changed during the read, or ERR_IO with errno set. */
int hostnet_read_netlink(struct hostnet *h) MUST_CHECK;
/* The same for a process that may not use netlink. It finds neither the kinds of the interfaces nor `defaults` nor
 * gateways nor changes of carrier. Returns 0, ERR_NOMEM, or ERR_IO with errno set. */
int hostnet_read_ioctl(struct hostnet *h) MUST_CHECK;
/* Returns the source address of UDP packets to this address and port, which is absent if there is no route. */
struct hostnet_ip hostnet_source_towards(const struct hostnet_ip *to, uint16_t port);

/* Returns a non-blocking socket that becomes readable when an interface, an address, a route or a policy rule changes,
 * or -1 with errno set. */
int hostnet_events_open(void);
/* Discards the pending events, up to a limit. Returns true if they may have changed what hostnet_read_netlink finds for
 * this peer, or if the kernel has dropped some. */
bool hostnet_events_drain(int fd, const struct hostnet_ip *peer);

#endif
