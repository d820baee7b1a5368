#include "config.h" /* _GNU_SOURCE */

#include "platform/net/hostnet/hostnet.h"

#include <arpa/inet.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"

#define FIRST_CAP 8

static const char *const tunnel_kinds[] = {"tun", "wireguard", "amneziawg", "ovpn*",  "ppp",    "xfrm",  "vti*", "ipip",
                                           "sit", "gre*",      "ip6gre*",   "ip6tnl", "geneve", "vxlan", NULL};
/* The names are the only evidence for drivers that report no kind. */
static const char *const tunnel_names[] = {"tun*", "tap*", "wg*", "ppp*", "vpn*", "tailscale*", "zt*", NULL};
static const char *const guest_names[] = {"docker*", "br-????????????", "podman*",  "cni*",   "virbr*",
                                          "lxcbr*",  "lxdbr*",          "incusbr*", "cali*",  "cilium_*",
                                          "kube-*",  "nodelocaldns",    "vboxnet*", "vmnet*", NULL};
/* The kinds of interface through which a container or a virtual machine is attached to a bridge. */
static const char *const guest_port_kinds[] = {"veth", "tun", NULL};

/* ── IP addresses ── */

struct hostnet_ip hostnet_ip(bool is_v6, const uint8_t *bytes)
{
    struct hostnet_ip ip = {.len = is_v6 ? 16 : 4};
    memcpy(ip.bytes, bytes, ip.len);
    return ip;
}

struct hostnet_ip hostnet_ip_parse(const char *text)
{
    uint8_t bytes[16];
    bool is_v6 = strchr(text, ':') != NULL;
    if (inet_pton(is_v6 ? AF_INET6 : AF_INET, text, bytes) != 1)
        return (struct hostnet_ip){.len = 0};
    return hostnet_ip(is_v6, bytes);
}

bool hostnet_ip_is_v6(const struct hostnet_ip *ip)
{
    return ip->len == 16;
}

bool hostnet_ip_equal(const struct hostnet_ip *a, const struct hostnet_ip *b)
{
    return memcmp(a, b, sizeof(*a)) == 0;
}

/* Returns the address with all bits after the first `prefix_len` cleared. */
static struct hostnet_ip masked(const struct hostnet_ip *ip, unsigned prefix_len)
{
    struct hostnet_ip out = *ip;
    for (unsigned at = prefix_len / 8; at < ip->len; at++)
        out.bytes[at] &= at == prefix_len / 8 ? (uint8_t)(0xff00 >> prefix_len % 8) : 0;
    return out;
}

bool hostnet_ip_shares_prefix(const struct hostnet_ip *a, const struct hostnet_ip *b, unsigned prefix_len)
{
    struct hostnet_ip network_a = masked(a, prefix_len);
    struct hostnet_ip network_b = masked(b, prefix_len);
    return hostnet_ip_equal(&network_a, &network_b);
}

bool hostnet_ip_is_routable(const struct hostnet_ip *ip)
{
    static const struct {
        struct hostnet_ip network;
        unsigned prefix_len;
    } local[] = {{{4, {127}}, 8}, {{4, {169, 254}}, 16}, {{16, {[15] = 1}}, 128}, {{16, {0xfe, 0x80}}, 10}};
    for (size_t i = 0; i < ARRAY_LEN(local); i++)
        if (hostnet_ip_shares_prefix(ip, &local[i].network, local[i].prefix_len))
            return false;
    return ip->len != 0;
}

bool hostnet_ip_is_private(const struct hostnet_ip *ip)
{
    static const struct {
        struct hostnet_ip ip;
        unsigned prefix_len;
    } networks[] = {
        {{4, {10}}, 8}, {{4, {172, 16}}, 12}, {{4, {192, 168}}, 16}, {{4, {100, 64}}, 10}, {{16, {0xfc}}, 7},
    };
    for (size_t i = 0; i < ARRAY_LEN(networks); i++)
        if (hostnet_ip_shares_prefix(ip, &networks[i].ip, networks[i].prefix_len))
            return true;
    return false;
}

char *hostnet_ip_text(const struct hostnet_ip *ip, char out[ADDRESS_TEXT_MAX])
{
    int family = hostnet_ip_is_v6(ip) ? AF_INET6 : AF_INET;
    inet_ntop(family, ip->bytes, out, ADDRESS_TEXT_MAX);
    return out;
}

/* ── building ── */

void hostnet_add_link(struct hostnet *h, const struct hostnet_link *link)
{
    h->links = array_reserve(h->links, sizeof(*link), h->n_links, &h->cap_links, FIRST_CAP);
    h->links[h->n_links++] = *link;
}

void hostnet_add_address(struct hostnet *h, const struct hostnet_address *address)
{
    const struct hostnet_link *link = hostnet_find_link(h, address->link);
    if (link == NULL || (link->flags & IFF_UP) == 0)
        return;
    h->addresses = array_reserve(h->addresses, sizeof(*address), h->n_addresses, &h->cap_addresses, FIRST_CAP);
    h->addresses[h->n_addresses++] = *address;
}

void hostnet_add_default(struct hostnet *h, const struct hostnet_route *route)
{
    h->defaults = array_reserve(h->defaults, sizeof(*route), h->n_defaults, &h->cap_defaults, FIRST_CAP);
    h->defaults[h->n_defaults++] = *route;
}

void hostnet_fini(struct hostnet *h)
{
    free(h->links);
    free(h->addresses);
    free(h->defaults);
    memset(h, 0, sizeof(*h));
}

/* ── queries ── */

struct hostnet_link *hostnet_find_link(const struct hostnet *h, unsigned index)
{
    for (size_t i = 0; i < h->n_links; i++)
        if (h->links[i].index == index)
            return &h->links[i];
    return NULL;
}

const struct hostnet_address *hostnet_find_address(const struct hostnet *h, const struct hostnet_ip *ip)
{
    for (size_t i = 0; i < h->n_addresses; i++)
        if (hostnet_ip_equal(&h->addresses[i].ip, ip))
            return &h->addresses[i];
    return NULL;
}

bool hostnet_has_address(const struct hostnet *h, bool is_v6, const uint8_t *bytes)
{
    struct hostnet_ip ip = hostnet_ip(is_v6, bytes);
    return hostnet_find_address(h, &ip) != NULL;
}

struct config_network hostnet_network(const struct hostnet_address *address)
{
    struct hostnet_ip ip = masked(&address->ip, address->prefix_len);
    struct config_network network = {.is_v6 = hostnet_ip_is_v6(&ip), .prefix_len = address->prefix_len};
    memcpy(network.address, ip.bytes, sizeof(network.address));
    return network;
}

/* Returns true if `text` matches one of the shell patterns in a NULL-terminated list. */
static bool matches_any(const char *text, const char *const *patterns)
{
    for (size_t i = 0; patterns[i] != NULL; i++)
        if (fnmatch(patterns[i], text, 0) == 0)
            return true;
    return false;
}

/* Returns true for a bridge whose ports, if it has any, are all of the kinds that guests use. */
static bool is_virtual_bridge(const struct hostnet *h, const struct hostnet_link *link)
{
    if (strcmp(link->kind, "bridge") != 0)
        return false;
    for (size_t i = 0; i < h->n_links; i++) {
        const struct hostnet_link *port = &h->links[i];
        if (port->master == link->index && !matches_any(port->kind, guest_port_kinds))
            return false;
    }
    return true;
}

enum hostnet_role hostnet_role(const struct hostnet *h, const struct hostnet_link *link)
{
    if ((link->flags & IFF_LOOPBACK) != 0)
        return HOSTNET_LOOPBACK;
    bool is_guest_port = link->master != 0 && matches_any(link->kind, guest_port_kinds);
    if (is_guest_port)
        return HOSTNET_GUEST;
    if (matches_any(link->kind, tunnel_kinds) || matches_any(link->name, tunnel_names))
        return HOSTNET_TUNNEL;
    if (matches_any(link->name, guest_names))
        return HOSTNET_GUEST;
    if (is_virtual_bridge(h, link))
        return HOSTNET_BRIDGE;
    return HOSTNET_UPLINK;
}

bool hostnet_is_guest(const struct hostnet *h, const struct hostnet_ip *ip)
{
    for (size_t i = 0; i < h->n_addresses; i++) {
        const struct hostnet_address *a = &h->addresses[i];
        if (hostnet_ip_shares_prefix(&a->ip, ip, a->prefix_len) &&
            hostnet_role(h, hostnet_find_link(h, a->link)) == HOSTNET_GUEST)
            return true;
    }
    return false;
}

bool hostnet_is_tunnel(const struct hostnet *h, unsigned index)
{
    const struct hostnet_link *link = hostnet_find_link(h, index);
    if (link == NULL)
        return false;
    return hostnet_role(h, link) == HOSTNET_TUNNEL;
}

/* ── digests ── */

static bool is_guest_link_local(const struct hostnet *h, const struct hostnet_address *a)
{
    if (!hostnet_ip_is_v6(&a->ip) || hostnet_ip_is_routable(&a->ip))
        return false;
    enum hostnet_role role = hostnet_role(h, hostnet_find_link(h, a->link));
    return role == HOSTNET_GUEST || role == HOSTNET_BRIDGE;
}

/* The digests are sums, so that they do not depend on the order in which the kernel lists the entries. */
uint64_t hostnet_addresses_digest(const struct hostnet *h)
{
    uint64_t digest = 0;
    for (size_t i = 0; i < h->n_addresses; i++) {
        const struct hostnet_address *a = &h->addresses[i];
        const unsigned properties[] = {a->link, a->prefix_len, a->is_tentative};
        if (!is_guest_link_local(h, a))
            digest += hash_bytes(&a->ip, sizeof(a->ip), hash_bytes(properties, sizeof(properties), 0));
    }
    return digest;
}

/* Two networks whose routers have the same address are told apart by the IPv4 source, or else by the loss of carrier
 * between them. An IPv6 source is left out, because temporary addresses change daily within one network. */
static uint64_t hash_route(const struct hostnet *h, const struct hostnet_route *r)
{
    uint64_t hash = hash_bytes(&r->gateway, sizeof(r->gateway), r->link);
    const struct hostnet_link *link = hostnet_find_link(h, r->link);
    if (link != NULL)
        hash = hash_bytes(&link->n_carrier_changes, sizeof(link->n_carrier_changes), hash);
    if (r->is_v6)
        return hash;
    return hash_bytes(&r->source, sizeof(r->source), hash);
}

uint64_t hostnet_route_digest(const struct hostnet *h)
{
    uint64_t digest = hash_route(h, &h->internet_v4) + hash_route(h, &h->internet_v6);
    for (size_t i = 0; i < h->n_defaults; i++)
        digest += hash_route(h, &h->defaults[i]);
    return digest;
}
