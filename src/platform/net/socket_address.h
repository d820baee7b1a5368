/* Converts between IP addresses and socket addresses. The functions are inline, because the client and the relay use
 * them without the rest of this directory. */
#ifndef PLATFORM_NET_SOCKET_ADDRESS_H
#define PLATFORM_NET_SOCKET_ADDRESS_H

#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "model/spec/endpoint.h"
#include "platform/net/sockopt.h"

#ifndef IPV6_PREFER_SRC_PUBLIC
#define IPV6_PREFER_SRC_PUBLIC 0x0002 /* glibc lacks this constant of RFC 5014. */
#endif

union socket_address {
    struct sockaddr_in6 v6; /* The largest member comes first, so that an initializer clears all bytes. */
    struct sockaddr_in v4;
    struct sockaddr any;
};

/* `address` has 4 or 16 bytes. Linux accepts the size of the union as the length of either. */
static inline union socket_address socket_address_of(bool is_v6, const uint8_t *address, uint16_t port)
{
    union socket_address a = {.v6 = {.sin6_family = AF_INET6, .sin6_port = htons(port)}};
    if (is_v6) {
        memcpy(&a.v6.sin6_addr, address, sizeof(a.v6.sin6_addr));
    } else {
        a.v4 = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(port)};
        memcpy(&a.v4.sin_addr, address, sizeof(a.v4.sin_addr));
    }
    return a;
}

/* `address` is a struct sockaddr_in or a struct sockaddr_in6. */
static inline struct ip_endpoint socket_address_endpoint(const void *address)
{
    struct sockaddr_in v4; /* Both types start with the family and the port. */
    memcpy(&v4, address, sizeof(v4));
    struct ip_endpoint at = {.is_v6 = v4.sin_family == AF_INET6, .port = ntohs(v4.sin_port)};
    if (at.is_v6)
        memcpy(at.address, &((const struct sockaddr_in6 *)address)->sin6_addr, sizeof(at.address));
    else
        memcpy(at.address, &v4.sin_addr, sizeof(v4.sin_addr));
    return at;
}

/* Gets the source address of UDP packets to `to`, without sending one. The port of `out` is that of `to`. Returns
 * false, and leaves `out` unchanged, if there is no route. */
static inline bool socket_address_source(union socket_address to, struct ip_endpoint *out)
{
    union socket_address from;
    socklen_t len = sizeof(from);
    int fd = socket(to.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;
    bool has_route = connect(fd, &to.any, sizeof(to)) == 0 && getsockname(fd, &from.any, &len) == 0;
    close(fd);
    if (has_route) {
        *out = socket_address_endpoint(&from);
        out->port = ntohs(to.v4.sin_port);
    }
    return has_route;
}

/* Returns true if no interface of this host has the address. The port does not count. */
static inline bool socket_address_is_missing(union socket_address at)
{
    int fd = socket(at.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;
    at.v4.sin_port = 0;
    bool is_missing = bind(fd, &at.any, sizeof(at)) != 0 && errno == EADDRNOTAVAIL;
    close(fd);
    return is_missing;
}

/* Makes an IPv6 socket avoid temporary source addresses, which last only days (RFC 8981). Call it before connect. */
static inline void socket_prefer_stable_source(int fd)
{
    sockopt_set(fd, IPPROTO_IPV6, IPV6_ADDR_PREFERENCES, IPV6_PREFER_SRC_PUBLIC);
}

/* Returns true if this host has the address. A successful bind does not show that, because ip_nonlocal_bind allows any
 * address. However, IPv4 then finds no route from it, and IPv6 reaches only its own addresses from themselves
 * (RFC 6724, section 5, rule 1). Nothing is sent. */
static inline bool socket_address_is_own(const struct ip_endpoint *at)
{
    const union socket_address own = socket_address_of(at->is_v6, at->address, 0);
    struct ip_endpoint source;
    if (at->is_v6)
        return socket_address_source(own, &source) && memcmp(source.address, at->address, sizeof(at->address)) == 0;
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;
    bool is_own = bind(fd, &own.any, sizeof(own)) == 0 && connect(fd, &own.any, sizeof(own)) == 0;
    close(fd);
    return is_own;
}

#endif
