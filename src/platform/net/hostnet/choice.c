/* Chooses the host's default IP address, at which other hosts reach the programs on this one. Each step of the rule
 * gives addresses a cost, and the lowest cost wins.
 *
 * A tunnel counts only if it has its own route to etcd, as a mesh network does, or if the host has no uplink. In a tie
 * the previous address stays, because refusing to start would leave the host without DNS. The listeners decide only if
 * none is in the network of the default route; otherwise a web page on a VPN would move the services there. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/net/hostnet/choice.h"

#include <string.h>

/* What counts against an address when it is compared with the others on its interface. */
enum {
    FLAW_SECONDARY = 1 << 0,
    FLAW_UNIQUE_LOCAL = 1 << 1, /* fc00::/7 (RFC 4193) */
    FLAW_OFF_GATEWAY = 1 << 2,  /* The gateway is not in its network. */
    FLAW_DEPRECATED = 1 << 3,
    FLAW_IPV6 = 1 << 4, /* Many clients ask only for A records. */
};

/* What counts against an interface or its route. The low 32 bits of a cost are the route's metric. */
#define COST_TUNNEL     UINT64_C(1)
#define COST_IPV6       (UINT64_C(1) << 32)
#define COST_NO_CARRIER (UINT64_C(1) << 33)

struct address_candidates {
    const struct hostnet *h;
    const struct hostnet_ip *previous;
    const struct hostnet_address *best, *alternative; /* NULL if there is none */
    uint64_t cost;                                    /* of both */
};

static bool is_usable(const struct hostnet_address *a)
{
    return a != NULL && !a->is_tentative && hostnet_ip_is_routable(&a->ip);
}

/* ── comparing candidates ── */

/* Decides between two addresses of equal cost. Without a previous choice, an interface with a router is more likely to
 * be the uplink: a VPN that replaces the default route leaves a route to its own server there. */
static bool wins_tie(const struct address_candidates *c, const struct hostnet_address *a)
{
    if (hostnet_ip_equal(&c->best->ip, c->previous))
        return false;
    if (hostnet_ip_equal(&a->ip, c->previous))
        return true;
    return hostnet_find_link(c->h, a->link)->has_gateway && !hostnet_find_link(c->h, c->best->link)->has_gateway;
}

static void offer(struct address_candidates *c, const struct hostnet_address *a, uint64_t cost)
{
    if (c->best == NULL || cost < c->cost) {
        c->best = a;
        c->alternative = NULL;
        c->cost = cost;
        return;
    }
    if (cost > c->cost || hostnet_ip_equal(&a->ip, &c->best->ip))
        return;
    if (wins_tie(c, a)) {
        c->alternative = c->best;
        c->best = a;
    } else {
        c->alternative = a;
    }
}

/* ── the address of an interface or a route ── */

static unsigned flaws_of(const struct hostnet_address *a, const struct hostnet_ip *gateway)
{
    static const struct hostnet_ip unique_local = {16, {0xfc}};
    unsigned flaws = 0;
    if (a->is_secondary)
        flaws |= FLAW_SECONDARY;
    if (hostnet_ip_shares_prefix(&a->ip, &unique_local, 7))
        flaws |= FLAW_UNIQUE_LOCAL;
    if (!hostnet_ip_shares_prefix(&a->ip, gateway, a->prefix_len))
        flaws |= FLAW_OFF_GATEWAY;
    if (a->is_deprecated)
        flaws |= FLAW_DEPRECATED;
    if (hostnet_ip_is_v6(&a->ip))
        flaws |= FLAW_IPV6;
    return flaws;
}

/* Returns the best usable address on the route's interface, or NULL. */
static const struct hostnet_address *address_of_link(const struct address_candidates *c, const struct hostnet_route *r)
{
    struct address_candidates on_link = {.h = c->h, .previous = c->previous};
    for (size_t i = 0; i < c->h->n_addresses; i++) {
        const struct hostnet_address *a = &c->h->addresses[i];
        if (a->link == r->link && is_usable(a))
            offer(&on_link, a, flaws_of(a, &r->gateway));
    }
    return on_link.best;
}

/* Returns the source address that the route names, or NULL if it names none, or one that will not last. */
static const struct hostnet_address *lasting_source(const struct hostnet *h, const struct hostnet_route *r)
{
    const struct hostnet_address *a = hostnet_find_address(h, &r->source);
    if (!is_usable(a))
        return NULL;
    bool is_temporary = hostnet_ip_is_v6(&a->ip) && a->is_secondary;
    if (is_temporary)
        return NULL;
    return a;
}

/* Returns the address that a default route stands for, or NULL. An IPv6 route yields its interface's IPv4 address if
 * there is one, so that the result stays the same when a VPN replaces only the IPv4 route. */
static const struct hostnet_address *address_of_route(const struct address_candidates *c, const struct hostnet_route *r)
{
    const struct hostnet_address *source = lasting_source(c->h, r);
    const struct hostnet_address *on_link = address_of_link(c, r);
    bool has_ipv4_instead = r->is_v6 && on_link != NULL && !hostnet_ip_is_v6(&on_link->ip);
    if (source == NULL || has_ipv4_instead)
        return on_link;
    return source;
}

static uint64_t cost_of(const struct hostnet_link *link, bool is_v6)
{
    uint64_t cost = 0;
    if (is_v6)
        cost |= COST_IPV6;
    if ((link->flags & IFF_RUNNING) == 0)
        cost |= COST_NO_CARRIER;
    return cost;
}

/* ── the steps ── */

/* Returns true if packets to the peer enter a tunnel only because that has taken over the default route. */
static bool is_peer_captured(const struct hostnet *h, const struct hostnet_address *source)
{
    const struct hostnet_route *internet = &h->internet_v4;
    if (h->to_peer.is_v6)
        internet = &h->internet_v6;
    if (h->to_peer.link != internet->link || !hostnet_is_tunnel(h, internet->link))
        return false;
    return !hostnet_ip_shares_prefix(&source->ip, &h->peer, source->prefix_len);
}

static void offer_peer_source(struct address_candidates *c)
{
    const struct hostnet_address *source = lasting_source(c->h, &c->h->to_peer);
    if (source == NULL)
        source = address_of_link(c, &c->h->to_peer);
    if (source != NULL && !is_peer_captured(c->h, source))
        offer(c, source, 0);
}

static void offer_route(struct address_candidates *c, const struct hostnet_route *r, uint32_t metric)
{
    const struct hostnet_link *link = hostnet_find_link(c->h, r->link);
    const struct hostnet_address *a = address_of_route(c, r);
    if (link != NULL && a != NULL && !hostnet_is_tunnel(c->h, r->link))
        offer(c, a, cost_of(link, r->is_v6) | metric);
}

/* The kernel's own selection comes last. It matters if the default route is in another table than the main one, or if
 * the routes cannot be listed. */
static void offer_default_routes(struct address_candidates *c)
{
    for (size_t i = 0; i < c->h->n_defaults; i++)
        offer_route(c, &c->h->defaults[i], c->h->defaults[i].metric);
    offer_route(c, &c->h->internet_v4, UINT32_MAX);
    offer_route(c, &c->h->internet_v6, UINT32_MAX);
}

/* Offers the best address of each interface with this role. Returns false if there is no such interface at all. */
static bool offer_links(struct address_candidates *c, enum hostnet_role role)
{
    bool has_role = false;
    for (size_t i = 0; i < c->h->n_links; i++) {
        const struct hostnet_link *link = &c->h->links[i];
        if (hostnet_role(c->h, link) != role)
            continue;
        has_role = true;
        const struct hostnet_address *a = address_of_link(c, &(struct hostnet_route){.link = link->index});
        if (a != NULL)
            offer(c, a, cost_of(link, hostnet_ip_is_v6(&a->ip)));
    }
    return has_role;
}

/* Runs the steps until one has a winner, and returns that step. */
static enum hostnet_basis run_steps(struct address_candidates *c)
{
    offer_peer_source(c);
    if (c->best != NULL)
        return HOSTNET_BY_PEER;
    offer_default_routes(c);
    if (c->best != NULL)
        return HOSTNET_BY_ROUTE;
    bool has_uplink = offer_links(c, HOSTNET_UPLINK);
    if (c->best != NULL)
        return HOSTNET_BY_UPLINK;
    offer_links(c, HOSTNET_LOOPBACK);
    if (c->best == NULL && !has_uplink) /* as in a system container that has bridged its veth device */
        offer_links(c, HOSTNET_BRIDGE);
    if (c->best == NULL && !has_uplink) /* as in a rootless container, whose only interface is a TAP device */
        offer_links(c, HOSTNET_TUNNEL);
    if (c->best != NULL)
        return HOSTNET_BY_FALLBACK;
    if (c->previous->len != 0)
        return HOSTNET_BY_MEMORY;
    return HOSTNET_BY_NOTHING;
}

/* Returns the address of a bridge that may or may not lead to other hosts, or NULL. */
static const struct hostnet_address *doubtful_address(const struct address_candidates *c)
{
    struct address_candidates bridges = {.h = c->h, .previous = c->previous};
    offer_links(&bridges, HOSTNET_BRIDGE);
    return bridges.best;
}

struct hostnet_choice hostnet_choose(const struct hostnet *h, const struct hostnet_ip *previous)
{
    struct address_candidates c = {.h = h, .previous = previous};
    struct hostnet_choice choice = {.basis = run_steps(&c), .ip = {4, {127, 0, 0, 1}}};
    if (c.best != NULL) {
        choice.ip = c.best->ip;
        choice.link = c.best->link;
    }
    if (choice.basis == HOSTNET_BY_MEMORY)
        choice.ip = *previous;
    if (choice.basis == HOSTNET_BY_NOTHING)
        c.alternative = doubtful_address(&c);
    if (c.alternative != NULL)
        choice.alternative = c.alternative->ip;
    return choice;
}

/* ── listeners ── */

/* A dummy interface has addresses that several hosts share (anycast), or that are for this host alone. */
static bool leads_to_other_hosts(const struct hostnet *h, const struct hostnet_link *link)
{
    enum hostnet_role role = hostnet_role(h, link);
    return role == HOSTNET_TUNNEL || (role == HOSTNET_UPLINK && strcmp(link->kind, "dummy") != 0);
}

/* Returns this host's address in a listener's network, or NULL. The listener's own address may be a virtual one that
 * moves between hosts. Among equally good addresses it returns `preferred`. */
static const struct hostnet_address *address_beside(const struct hostnet *h, const struct hostnet_ip *listener,
                                                    const struct hostnet_ip *preferred)
{
    const struct address_candidates c = {.h = h, .previous = preferred};
    for (const struct hostnet_address *a = h->addresses; a < h->addresses + h->n_addresses; a++) {
        if (!is_usable(a) || !hostnet_ip_shares_prefix(&a->ip, listener, a->prefix_len))
            continue;
        if (!leads_to_other_hosts(h, hostnet_find_link(h, a->link)))
            continue;
        struct hostnet_route to_listener = {.link = a->link};
        bool is_network = a->prefix_len < 8 * a->ip.len; /* A /32 stands for its interface. */
        if (is_network)
            to_listener.gateway = *listener;
        return address_of_link(&c, &to_listener);
    }
    return NULL;
}

bool hostnet_follow_listeners(const struct hostnet *h, struct hostnet_listeners listeners,
                              const struct hostnet_ip *previous, struct hostnet_choice *choice)
{
    struct address_candidates c = {.h = h, .previous = previous};
    bool is_previous_away = false;
    for (const struct config_listen *at = listeners.at; at < listeners.at + listeners.n; at++) {
        if (config_listen_is_local(at))
            continue;
        const struct hostnet_ip ip = hostnet_ip(at->is_v6, at->address), wildcard = {.len = ip.len};
        const struct hostnet_address *a = address_beside(h, &ip, &choice->ip);
        if (hostnet_ip_equal(&ip, &wildcard) || (a != NULL && hostnet_ip_equal(&a->ip, &choice->ip)))
            return true;
        if (a != NULL)
            offer(&c, a,
                  (hostnet_ip_is_v6(&a->ip) ? COST_IPV6 : 0) | (hostnet_is_tunnel(h, a->link) ? COST_TUNNEL : 0));
        else if (hostnet_ip_equal(&ip, previous))
            is_previous_away = true;
    }

    if (c.best == NULL) {
        if (is_previous_away)
            *choice = (struct hostnet_choice){.basis = HOSTNET_BY_MEMORY, .ip = *previous};
        return is_previous_away;
    }
    *choice = (struct hostnet_choice){.basis = HOSTNET_BY_LISTENER, .ip = c.best->ip, .link = c.best->link};
    if (c.alternative != NULL)
        choice->alternative = c.alternative->ip;
    return true;
}
