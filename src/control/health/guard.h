/* Decides which addresses a probe may connect to, so that a check cannot serve as a proxy. See "Restrict health checks"
 * in docs/security.md. All addresses are IPv6, with IPv4 mapped. */
#ifndef CONTROL_HEALTH_GUARD_H
#define CONTROL_HEALTH_GUARD_H

#include <netinet/in.h>

#include "control/health/options.h"

struct guard_endpoint {
    struct in6_addr address;
    uint16_t port;
    enum { GUARD_LISTENER, GUARD_PEER, GUARD_ETCD, GUARD_ETCD_NAME /* The address is unknown. */ } kind;
};

/* The owner zeroes the struct, fills it, and releases the buffers. */
struct guard {
    struct config_health config; /* Only `allow` is used. */
    struct buf own;              /* of struct in6_addr: the addresses of this host's interfaces */
    struct buf endpoints;        /* of struct guard_endpoint */
};

/* Converts the bytes of an IPv6 or IPv4 address to an in6_addr. IPv4 becomes ::ffff:a.b.c.d. */
struct in6_addr guard_address(bool is_v6, const void *bytes);
bool guard_is_own(const struct guard *g, const struct in6_addr *a); /* loopback, or an interface address */
/* Returns NULL if the probe may connect, or else a static message for the check's output. */
const char *guard_denial(const struct guard *g, enum probe_reach reach, const struct in6_addr *a, uint16_t port);

#endif
