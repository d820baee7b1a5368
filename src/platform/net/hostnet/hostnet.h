/* The host's network at one moment: its interfaces, their addresses and its default routes. The hostnet module owns the
 * server's copy and keeps it current. Nothing here makes a system call. */
#ifndef PLATFORM_NET_HOSTNET_HOSTNET_H
#define PLATFORM_NET_HOSTNET_HOSTNET_H

#include <net/if.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "platform/config/config.h"

#define HOSTNET_KIND_MAX 16

struct hostnet_ip {
    uint8_t len;       /* 4 for IPv4, 16 for IPv6, or 0 if there is no address */
    uint8_t bytes[16]; /* The unused bytes are zero. */
};

struct hostnet_link {
    unsigned index;
    unsigned master;            /* index of the bridge or bond of which it is a port, or 0 */
    unsigned flags;             /* IFF_* */
    bool has_gateway;           /* Some route of the main table leads to a router on this interface. */
    uint32_t n_carrier_changes; /* since it was created, or 0 if unknown */
    char name[IF_NAMESIZE];
    char kind[HOSTNET_KIND_MAX]; /* the type as `ip link add` names it, such as "veth"; empty for hardware */
};

struct hostnet_address {
    struct hostnet_ip ip;
    uint8_t prefix_len;
    unsigned link;      /* index of the interface */
    bool is_tentative;  /* Duplicate address detection has not succeeded (RFC 4862), so bind(2) fails. */
    bool is_deprecated; /* Its preferred lifetime has ended (RFC 4862). */
    bool is_secondary;  /* A further IPv4 address in the same network, or a temporary IPv6 address (RFC 8981). */
};

/* One next hop of a route. */
struct hostnet_route {
    bool is_v6;
    unsigned link; /* index of the interface, or 0 if there is no route */
    uint32_t metric;
    struct hostnet_ip gateway, source; /* Either may be absent. */
};

struct hostnet { /* initially zero */
    struct hostnet_link *links;
    struct hostnet_address *addresses; /* only those of interfaces that are up */
    struct hostnet_route *defaults;    /* the default routes of the main table, one entry per next hop */
    size_t n_links, n_addresses, n_defaults;
    size_t cap_links, cap_addresses, cap_defaults;

    /* The routes that the kernel selects, after policy rules and more specific routes. */
    struct hostnet_route internet_v4, internet_v6; /* to a public address */
    struct hostnet_route to_peer;                  /* to `peer` */
    struct hostnet_ip peer;                        /* a remote server that this host talks to; may be absent */
};

enum hostnet_role {
    HOSTNET_LOOPBACK,
    HOSTNET_UPLINK, /* may connect the host to its LAN */
    HOSTNET_TUNNEL, /* a VPN or an overlay network */
    HOSTNET_BRIDGE, /* a bridge with only virtual ports, whose name does not tell where they lead */
    HOSTNET_GUEST,  /* leads only to containers or virtual machines on this host */
};

/* ── IP addresses ── */

struct hostnet_ip hostnet_ip(bool is_v6, const uint8_t *bytes);
/* Parses one IP address. The result is absent for any other text. */
struct hostnet_ip hostnet_ip_parse(const char *text);
bool hostnet_ip_is_v6(const struct hostnet_ip *ip);
bool hostnet_ip_equal(const struct hostnet_ip *a, const struct hostnet_ip *b);
/* Returns true if both are of one family and agree in their first `prefix_len` bits. */
bool hostnet_ip_shares_prefix(const struct hostnet_ip *a, const struct hostnet_ip *b, unsigned prefix_len);
/* Returns false for an absent, a loopback or a link-local address, which other hosts cannot use. */
bool hostnet_ip_is_routable(const struct hostnet_ip *ip);
bool hostnet_ip_is_private(const struct hostnet_ip *ip); /* RFC 1918, RFC 4193 and RFC 6598 */
/* Formats an address that is present. Returns `out`. */
char *hostnet_ip_text(const struct hostnet_ip *ip, char out[ADDRESS_TEXT_MAX]);

/* ── building ── */

/* Each of these appends a copy. Add the interfaces first: an address is dropped unless its interface is known and
 * up. */
void hostnet_add_link(struct hostnet *h, const struct hostnet_link *link);
void hostnet_add_address(struct hostnet *h, const struct hostnet_address *address);
void hostnet_add_default(struct hostnet *h, const struct hostnet_route *route);
/* Frees the contents, and leaves `h` zero. */
void hostnet_fini(struct hostnet *h);

/* ── queries ── */

/* These return a pointer into `h`, or NULL if there is no such entry. */
struct hostnet_link *hostnet_find_link(const struct hostnet *h, unsigned index);
const struct hostnet_address *hostnet_find_address(const struct hostnet *h, const struct hostnet_ip *ip);

/* Returns true if an interface that is up has the address. An IPv4 address is 4 bytes long. */
bool hostnet_has_address(const struct hostnet *h, bool is_v6, const uint8_t *bytes);
/* Returns the directly connected network of an address. */
struct config_network hostnet_network(const struct hostnet_address *address);
enum hostnet_role hostnet_role(const struct hostnet *h, const struct hostnet_link *link);
/* Returns true if the address is in the network of an interface that has the role HOSTNET_GUEST. */
bool hostnet_is_guest(const struct hostnet *h, const struct hostnet_ip *ip);
/* Returns true if an interface with this index exists and has the role HOSTNET_TUNNEL. */
bool hostnet_is_tunnel(const struct hostnet *h, unsigned index);

/* Returns a hash that changes when an address appears, disappears, moves to another interface or stops being tentative.
 * It ignores the link-local addresses of HOSTNET_GUEST and HOSTNET_BRIDGE, because containers add them. */
uint64_t hostnet_addresses_digest(const struct hostnet *h);
/* Returns a hash that changes when traffic to the Internet takes another path, or when any default route or the carrier
 * of its interface changes. The uplink's route counts even while a tunnel outranks it, because the upstreams may be
 * outside the tunnel. */
uint64_t hostnet_route_digest(const struct hostnet *h);

#endif
