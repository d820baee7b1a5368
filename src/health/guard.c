#include "health/guard.h"

#include <string.h>

#define ETCD_PEER_PORT 2380

static const struct config_network denied[] = {
    {false, 16, {169, 254}},           /* link-local (RFC 3927), with the metadata service of most clouds */
    {false, 32, {100, 100, 100, 200}}, /* Alibaba Cloud */
    {false, 32, {168, 63, 129, 16}},   /* Azure */
    {false, 32, {192, 0, 0, 192}},     /* Oracle Cloud */
    {false, 4, {224}},                 /* Multicast also reaches the sockets of this host. */
    {true, 8, {0xff}},
    {true, 10, {0xfe, 0x80}},
    {true, 64, {0xfd, 0x00, 0x0e, 0xc2}},                /* AWS */
    {true, 64, {0xfd, 0x20, 0x00, 0xce}},                /* Google Cloud */
    {true, 64, {0xfd, 0x00, 0x00, 0xc1}},                /* Oracle Cloud */
    {true, 64, {0xfd, 0x00, 0xa9, 0xfe, 0xa9, 0xfe}},    /* Akamai */
    {true, 112, {0, 0x64, 0xff, 0x9b, [12] = 169, 254}}, /* link-local through NAT64 (RFC 6052) */
};

struct in6_addr guard_address(bool is_v6, const void *bytes)
{
    struct in6_addr a = {.s6_addr = {[10] = 0xff, 0xff}};
    memcpy(a.s6_addr + (is_v6 ? 0 : 12), bytes, is_v6 ? 16 : 4);
    return a;
}

static bool contains(const struct config_network *n, const struct in6_addr *a)
{
    const uint8_t *bytes = a->s6_addr + (n->is_v6 ? 0 : 12);
    unsigned whole = n->prefix_len / 8, bits = n->prefix_len % 8;
    return n->is_v6 == !IN6_IS_ADDR_V4MAPPED(a) && memcmp(bytes, n->address, whole) == 0 &&
           (bits == 0 || (bytes[whole] ^ n->address[whole]) >> (8 - bits) == 0);
}

static bool is_unspecified(const struct in6_addr *a)
{
    return IN6_IS_ADDR_UNSPECIFIED(a) || contains(&(struct config_network){.prefix_len = 32}, a);
}

bool guard_is_loopback(const struct in6_addr *a)
{
    return is_unspecified(a) || IN6_IS_ADDR_LOOPBACK(a) || (IN6_IS_ADDR_V4MAPPED(a) && a->s6_addr[12] == 127);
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

/* Only our own listeners are known exactly. A peer is assumed to listen on our ports too, and a peer or etcd member on
 * this host to listen on all of its addresses. */
static bool is_server(const struct guard *g, const struct in6_addr *a, uint16_t port)
{
    const struct guard_endpoint *x = (const void *)g->endpoints.data;
    bool is_own = guard_is_own(g, a), is_our_port = false, is_peer = false;
    for (size_t n = g->endpoints.len / sizeof(*x); n > 0; n--, x++) {
        bool is_port = x->port == port || (x->kind >= GUARD_ETCD && port == ETCD_PEER_PORT);
        bool is_host = x->kind == GUARD_ETCD_NAME || IN6_ARE_ADDR_EQUAL(a, &x->address);
        if (is_own && !is_host)
            is_host = x->kind == GUARD_LISTENER ? is_unspecified(&x->address) || is_unspecified(a)
                                                : guard_is_own(g, &x->address);
        if (is_host && is_port)
            return true;
        is_our_port |= x->kind == GUARD_LISTENER && is_port;
        is_peer |= x->kind == GUARD_PEER && is_host && !is_own;
    }
    return is_peer && is_our_port;
}

const char *guard_denial(const struct guard *g, enum probe_reach reach, const struct in6_addr *a, uint16_t port)
{
    int allowed = g->config.n_allow > 0 ? longest_match(g->config.allow, g->config.n_allow, a) : 0;
    if (allowed < 0)
        return "denied: the address is not in [health] allow";
    if (allowed < longest_match(denied, sizeof(denied) / sizeof(denied[0]), a))
        return "denied: link-local, multicast or metadata address; see [health] allow";
    if (reach < REACH_LOOPBACK && guard_is_loopback(a))
        return "denied: only an admin or a local client may probe loopback";
    if (reach < REACH_SERVERS && is_server(g, a, port))
        return "denied: only an admin may probe rollcall or etcd";
    return NULL;
}
