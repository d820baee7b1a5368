/* Classifies and describes the errors of a connection attempt. It is separate from platform/net/dial.h because the
 * client has no event loop. */
#ifndef PLATFORM_NET_DIAL_ERROR_H
#define PLATFORM_NET_DIAL_ERROR_H

#include <stdbool.h>
#include <sys/socket.h>

/* Takes the place of errno when an ICMP error, rather than a TCP reset, has caused ECONNREFUSED, or when a
 * firewall has caused EHOSTUNREACH. */
#define DIAL_REJECTED (-1)

/* Lets dial_result tell firewalld's rejection from a dead host, which has the same errno in IPv4. Only for a socket
 * that is closed once it has connected, because a stray ICMP error would end its connection. */
void dial_keep_icmp_errors(int fd);

/* Returns the outcome of a non-blocking connect whose socket is ready: 0, ECONNREFUSED for a reset, DIAL_REJECTED, or
 * another errno value. Only the first call sees an error. */
int dial_result(int fd);
/* Returns whether an errno value means that this host has run out of descriptors, ports or memory. */
bool dial_is_local_error(int os_errno);
/* Returns true for an IPv6 address that this host has no source address for, such as ::1 where IPv6 is disabled. A
 * connection to it fails as if no port were free, which must not hide the result of a name's other addresses. */
bool dial_lacks_ipv6_source(const struct sockaddr *to);
/* Returns a static description of an errno value for use inside a message, such as "connection refused". */
const char *dial_strerror(int os_errno);

#endif
