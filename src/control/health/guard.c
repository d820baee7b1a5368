#include "control/health/guard.h"

#include <string.h>

#include "model/spec/address.h"

#define ETCD_PEER_PORT 2380
#define MAPPED_V4_AT   12 /* offset of the IPv4 address in ::ffff:a.b.c.d */

struct in6_addr guard_address(bool is_v6, const void *bytes)
{
    struct in6_addr a = {.s6_addr = {[10] = 0xff, 0xff}};
    if (is_v6)
        memcpy(a.s6_addr, bytes, sizeof(struct in6_addr));
    else
        memcpy(a.s6_addr + MAPPED_V4_AT, bytes, sizeof(struct in_addr));
    return a;
}

/* Returns whether the address is in the network. An IPv4-mapped address matches only IPv4 networks. */
static bool contains(const struct config_network *network, const struct in6_addr *a)
{
    bool is_v6 = !IN6_IS_ADDR_V4MAPPED(a);
    if (network->is_v6 != is_v6)
        return false;
    const uint8_t *bytes = a->s6_addr;
    if (!is_v6)
        bytes += MAPPED_V4_AT;
    return address_has_prefix(bytes, network->address, network->prefix_len);
}

static bool is_unspecified(const struct in6_addr *a)
{
    static const struct config_network v4_unspecified = {.prefix_len = 32}; /* 0.0.0.0 */
    return IN6_IS_ADDR_UNSPECIFIED(a) || contains(&v4_unspecified, a);
}

/* Returns true also for the unspecified address, because a connection to it reaches this host. */
static bool guard_is_loopback(const struct in6_addr *a)
{
    bool is_v4_loopback = IN6_IS_ADDR_V4MAPPED(a) && a->s6_addr[MAPPED_V4_AT] == IN_LOOPBACKNET;
    return is_v4_loopback || IN6_IS_ADDR_LOOPBACK(a) || is_unspecified(a);
}

bool guard_is_own(const struct guard *g, const struct in6_addr *a)
{
    for (size_t at = 0; at < g->own.len; at += sizeof(*a))
        if (memcmp(g->own.data + at, a, sizeof(*a)) == 0)
            return true;
    return guard_is_loopback(a);
}

/* Returns the length of the longest matching prefix, or -1. */
static int longest_match(const struct config_network *list, size_t n, const struct in6_addr *a)
{
    int longest = -1;
    for (size_t i = 0; i < n; i++)
        if (list[i].prefix_len > longest && contains(&list[i], a))
            longest = list[i].prefix_len;
    return longest;
}

/* Returns whether a connection to `a` may arrive at the host of `x`, which is one of our listeners, a peer or etcd.
 * `is_own` says that `a` is on this host. An etcd member that is known only by name may be at any address, and a peer
 * or etcd member on this host may listen on all of its addresses. */
static bool reaches_host(const struct guard *g, const struct guard_endpoint *x, const struct in6_addr *a, bool is_own)
{
    if (x->kind == GUARD_ETCD_NAME || IN6_ARE_ADDR_EQUAL(a, &x->address))
        return true;
    if (!is_own)
        return false;
    if (x->kind == GUARD_LISTENER)
        return is_unspecified(&x->address) || is_unspecified(a);
    return guard_is_own(g, &x->address);
}

/* Returns whether the endpoint listens on `port`. An etcd member is assumed to listen on its peer port too. */
static bool reaches_port(const struct guard_endpoint *x, uint16_t port)
{
    bool is_etcd = x->kind >= GUARD_ETCD; /* or GUARD_ETCD_NAME */
    return x->port == port || (is_etcd && port == ETCD_PEER_PORT);
}

/* Returns whether this server, a peer or etcd may listen at the address. A peer is assumed to use our ports too. */
static bool may_reach_server(const struct guard *g, const struct in6_addr *a, uint16_t port)
{
    const struct guard_endpoint *endpoints = (const void *)g->endpoints.data;
    size_t n_endpoints = g->endpoints.len / sizeof(*endpoints);
    bool is_own = guard_is_own(g, a);
    bool is_our_port = false;
    bool is_remote_peer = false;
    for (size_t i = 0; i < n_endpoints; i++) {
        const struct guard_endpoint *x = &endpoints[i];
        bool is_port = reaches_port(x, port);
        bool is_host = reaches_host(g, x, a, is_own);
        if (is_host && is_port)
            return true;
        if (x->kind == GUARD_LISTENER && is_port)
            is_our_port = true;
        if (x->kind == GUARD_PEER && is_host && !is_own)
            is_remote_peer = true;
    }
    return is_remote_peer && is_our_port;
}

const char *guard_denial(const struct guard *g, enum probe_reach reach, const struct in6_addr *a, uint16_t port)
{
    int allowed_bits = 0; /* An empty list allows everything, like a prefix of length 0. */
    if (g->config.n_allow > 0)
        allowed_bits = longest_match(g->config.allow, g->config.n_allow, a);
    if (allowed_bits < 0)
        return "denied: the address is not in [health] allow";
    bool is_v6 = !IN6_IS_ADDR_V4MAPPED(a);
    int denied_bits = address_restricted_bits(is_v6, is_v6 ? a->s6_addr : a->s6_addr + MAPPED_V4_AT);
    if (allowed_bits < denied_bits)
        return "denied: link-local, multicast or metadata address; see [health] allow";
    if (reach < REACH_LOOPBACK && guard_is_loopback(a))
        return "denied: only an admin or a local client may probe loopback";
    if (reach < REACH_SERVERS && may_reach_server(g, a, port))
        return "denied: only an admin may probe rollcall or etcd";
    return NULL;
}
