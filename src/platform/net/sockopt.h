/* Sets the options of TCP connections, such as keepalives, and defines the size of a datagram's ancillary data. */
#ifndef PLATFORM_NET_SOCKOPT_H
#define PLATFORM_NET_SOCKOPT_H

#include <netinet/in.h>
#include <stdbool.h>
#include <sys/socket.h>

/* Size in bytes of the ancillary data that holds a datagram's local address. Requires _GNU_SOURCE. */
#define PKTINFO_CONTROL_MAX CMSG_SPACE(sizeof(struct in6_pktinfo))

/* Sets an option whose value is an int. Returns the result of setsockopt. */
static inline int sockopt_set(int fd, int level, int name, int value)
{
    return setsockopt(fd, level, name, &value, sizeof(value));
}

/* While `is_on`, closing the socket sends a reset, and discards what the peer has not received. */
static inline void sockopt_reset_on_close(int fd, bool is_on)
{
    const struct linger reset = {.l_onoff = is_on};
    (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
}

/* Enables TCP_NODELAY, and keepalives that detect a dead peer within two minutes. Harmless on a Unix socket. */
void tune_connection(int fd);
/* Prepares a TCP socket that has not connected yet to test a port without the listening program's notice. The last ACK
 * of the handshake is delayed, and closing the socket at once sends a reset in its place, so accept never returns. */
void hide_connection(int fd);
/* Returns whether a TCP socket has sent segments, but received none. After ECONNREFUSED, that means an ICMP error,
 * such as a firewall sends, instead of the reset of a closed port. Returns false for any other socket. */
bool connection_is_unanswered(int fd);

#endif
