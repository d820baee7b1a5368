/* Reads the host's interfaces, addresses and routes through rtnetlink(7), and subscribes to their changes.
 *
 * Events only say that something has changed; the state always comes from a complete dump. A lost event therefore needs
 * no recovery of its own, and neither do the IPv4 routes that the kernel removes without an event. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/net/hostnet/kernel.h"

#include <errno.h>
#include <linux/rtnetlink.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include "platform/net/netlink.h"

#define EVENTS_PER_CALL 256
#define READ_ATTEMPTS   3
/* A VPN covers the Internet with two /1 routes, or with a list of short prefixes that omits the private networks. */
#define BROAD_PREFIX_MAX 8

/* The destinations whose routes stand for "the Internet": the addresses of a.root-servers.net. Asking the kernel for
 * those routes covers the policy rules of wg-quick and the two /1 routes of OpenVPN without interpreting either. */
static const struct hostnet_ip public_v4 = {4, {198, 41, 0, 4}};
static const struct hostnet_ip public_v6 = {16, {0x20, 0x01, 0x05, 0x03, 0xba, 0x3e, [13] = 0x02, [15] = 0x30}};

/* ── attributes ── */

/* The value of an absent attribute is 0, no address, or the empty string. */
static uint32_t number_of(struct netlink_span value)
{
    uint32_t number = 0;
    if (value.len >= sizeof(number))
        memcpy(&number, value.data, sizeof(number));
    return number;
}

static struct hostnet_ip ip_of(struct netlink_span value)
{
    if (value.len != 4 && value.len != 16)
        return (struct hostnet_ip){.len = 0};
    return hostnet_ip(value.len == 16, value.data);
}

static void copy_text(struct netlink_span value, char *out, size_t size)
{
    out[0] = '\0';
    if (value.len > 0)
        snprintf(out, size, "%.*s", (int)value.len, (const char *)value.data);
}

static bool is_ip_family(unsigned family)
{
    return family == AF_INET || family == AF_INET6;
}

/* ── replies ── */

static int on_link(const struct nlmsghdr *message, void *hostnet)
{
    const struct ifinfomsg *m = mnl_nlmsg_get_payload(message);
    struct netlink_span attributes = netlink_attributes(message, sizeof(*m));
    struct hostnet_link link = {.index = (unsigned)m->ifi_index, .flags = m->ifi_flags};
    link.master = number_of(netlink_find(attributes, IFLA_MASTER));
    link.n_carrier_changes = number_of(netlink_find(attributes, IFLA_CARRIER_CHANGES));
    copy_text(netlink_find(attributes, IFLA_IFNAME), link.name, sizeof(link.name));
    copy_text(netlink_find(netlink_find(attributes, IFLA_LINKINFO), IFLA_INFO_KIND), link.kind, sizeof(link.kind));
    hostnet_add_link(hostnet, &link);
    return MNL_CB_OK;
}

static int on_address(const struct nlmsghdr *message, void *hostnet)
{
    const struct ifaddrmsg *m = mnl_nlmsg_get_payload(message);
    if (!is_ip_family(m->ifa_family))
        return MNL_CB_OK;
    struct netlink_span attributes = netlink_attributes(message, sizeof(*m));
    struct hostnet_address address = {
        .ip = ip_of(netlink_find(attributes, IFA_LOCAL)), /* Where this exists, IFA_ADDRESS may be the other end. */
        .prefix_len = m->ifa_prefixlen,
        .link = m->ifa_index,
        .is_tentative = (m->ifa_flags & IFA_F_TENTATIVE) != 0,
        .is_deprecated = (m->ifa_flags & IFA_F_DEPRECATED) != 0,
        .is_secondary = (m->ifa_flags & IFA_F_SECONDARY) != 0,
    };
    if (address.ip.len == 0)
        address.ip = ip_of(netlink_find(attributes, IFA_ADDRESS));
    if (address.ip.len != 0)
        hostnet_add_address(hostnet, &address);
    return MNL_CB_OK;
}

/* Returns the gateway of a route or next hop. RTA_VIA holds an IPv6 gateway of an IPv4 route, after its family. */
static struct hostnet_ip gateway_of(struct netlink_span attributes)
{
    struct netlink_span via = netlink_find(attributes, RTA_VIA);
    if (via.len > sizeof(struct rtvia))
        return ip_of((struct netlink_span){via.data + sizeof(struct rtvia), via.len - sizeof(struct rtvia)});
    return ip_of(netlink_find(attributes, RTA_GATEWAY));
}

static struct hostnet_route route_of(const struct rtmsg *m, struct netlink_span attributes)
{
    return (struct hostnet_route){
        .is_v6 = m->rtm_family == AF_INET6,
        .link = number_of(netlink_find(attributes, RTA_OIF)),
        .metric = number_of(netlink_find(attributes, RTA_PRIORITY)),
        .gateway = gateway_of(attributes),
        .source = ip_of(netlink_find(attributes, RTA_PREFSRC)),
    };
}

/* Notes that the next hop's interface has a gateway, and keeps the next hop if it belongs to a default route. */
static void add_next_hop(struct hostnet *h, const struct rtmsg *m, const struct hostnet_route *hop)
{
    struct hostnet_link *link = hostnet_find_link(h, hop->link);
    if (link == NULL)
        return;
    if (hop->gateway.len != 0)
        link->has_gateway = true;
    if (m->rtm_dst_len == 0)
        hostnet_add_default(h, hop);
}

/* Adds the live next hops of a multipath route. `hop` has the properties that they share. */
static void add_next_hops(struct hostnet *h, const struct rtmsg *m, struct hostnet_route hop, struct netlink_span hops)
{
    const struct rtnexthop *next = (const void *)hops.data;
    for (int left = (int)hops.len; left >= (int)sizeof(*next) && RTNH_OK(next, left);) {
        const uint8_t *start = (const uint8_t *)next;
        hop.link = (unsigned)next->rtnh_ifindex;
        hop.gateway = gateway_of((struct netlink_span){start + sizeof(*next), next->rtnh_len - sizeof(*next)});
        if ((next->rtnh_flags & RTNH_F_DEAD) == 0)
            add_next_hop(h, m, &hop);
        left -= RTNH_ALIGN(next->rtnh_len);
        next = (const void *)(start + RTNH_ALIGN(next->rtnh_len));
    }
}

static int on_route(const struct nlmsghdr *message, void *hostnet)
{
    const struct rtmsg *m = mnl_nlmsg_get_payload(message);
    if (!is_ip_family(m->rtm_family) || m->rtm_table != RT_TABLE_MAIN || m->rtm_type != RTN_UNICAST)
        return MNL_CB_OK;
    struct netlink_span attributes = netlink_attributes(message, sizeof(*m));
    struct hostnet_route route = route_of(m, attributes);
    struct netlink_span hops = netlink_find(attributes, RTA_MULTIPATH);
    if (hops.len > 0)
        add_next_hops(hostnet, m, route, hops);
    else
        add_next_hop(hostnet, m, &route);
    return MNL_CB_OK;
}

/* Stores the result of a route lookup in the struct hostnet_route `out`, unless the destination is this host. */
static int on_lookup(const struct nlmsghdr *message, void *out)
{
    const struct rtmsg *m = mnl_nlmsg_get_payload(message);
    if (m->rtm_type == RTN_UNICAST)
        *(struct hostnet_route *)out = route_of(m, netlink_attributes(message, sizeof(*m)));
    return MNL_CB_OK;
}

/* ── requests ── */

/* Lists all objects of one type, in all address families. */
static int dump(struct mnl_socket *nl, uint16_t type, mnl_cb_t each, struct hostnet *h)
{
    const struct rtgenmsg body = {.rtgen_family = AF_UNSPEC};
    union netlink_request request;
    netlink_prepare(&request, type, NLM_F_DUMP, &body, sizeof(body));
    return netlink_ask(nl, &request, each, h);
}

/* Returns the route that a packet to `to` would take, as `ip route get` does. Its link is 0 if there is none, which the
 * kernel reports as an error. */
static struct hostnet_route look_up(struct mnl_socket *nl, const struct hostnet_ip *to)
{
    const struct rtmsg body = {.rtm_family = hostnet_ip_is_v6(to) ? AF_INET6 : AF_INET,
                               .rtm_dst_len = (uint8_t)(to->len * 8)};
    union netlink_request request;
    netlink_prepare(&request, RTM_GETROUTE, 0, &body, sizeof(body));
    mnl_attr_put(&request.header, RTA_DST, to->len, to->bytes);
    struct hostnet_route route = {.link = 0};
    (void)netlink_ask(nl, &request, on_lookup, &route);
    return route;
}

static int read_all(struct mnl_socket *nl, struct hostnet *h)
{
    int rc = dump(nl, RTM_GETLINK, on_link, h);
    if (rc == 0)
        rc = dump(nl, RTM_GETADDR, on_address, h);
    if (rc == 0)
        rc = dump(nl, RTM_GETROUTE, on_route, h);
    if (rc != 0)
        return rc;
    h->internet_v4 = look_up(nl, &public_v4);
    h->internet_v6 = look_up(nl, &public_v6);
    if (h->peer.len != 0)
        h->to_peer = look_up(nl, &h->peer);
    return 0;
}

int hostnet_read_netlink(struct hostnet *h)
{
    const struct hostnet_ip peer = h->peer;
    int rc = ERR_MORE;
    for (unsigned i = 0; rc == ERR_MORE && i < READ_ATTEMPTS; i++) {
        hostnet_fini(h);
        h->peer = peer;
        struct mnl_socket *nl = netlink_open(NETLINK_ROUTE); /* The previous one still has the rest of its dump. */
        if (nl == NULL)
            return ERR_IO;
        rc = read_all(nl, h);
        netlink_close(nl);
    }
    return rc;
}

/* ── events ── */

int hostnet_events_open(void)
{
    return netlink_subscribe(NETLINK_ROUTE, RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR | RTMGRP_IPV4_ROUTE |
                                                RTMGRP_IPV6_ROUTE | RTMGRP_IPV4_RULE | 1U << (RTNLGRP_IPV6_RULE - 1));
}

/* Stops at any event but a route to a small network other than the peer's. A routing daemon changes those all the
 * time. */
static int stop_if_relevant(const struct nlmsghdr *message, void *peer)
{
    const struct rtmsg *m = mnl_nlmsg_get_payload(message);
    bool is_route = message->nlmsg_type == RTM_NEWROUTE || message->nlmsg_type == RTM_DELROUTE;
    if (!is_route || m->rtm_dst_len <= BROAD_PREFIX_MAX)
        return MNL_CB_STOP;
    struct hostnet_ip destination = ip_of(netlink_find(netlink_attributes(message, sizeof(*m)), RTA_DST));
    return hostnet_ip_shares_prefix(&destination, peer, m->rtm_dst_len) ? MNL_CB_STOP : MNL_CB_OK;
}

bool hostnet_events_drain(int fd, const struct hostnet_ip *peer)
{
    _Alignas(struct nlmsghdr) uint8_t datagram[NETLINK_DATAGRAM_MAX];
    struct hostnet_ip wanted = *peer;
    bool has_changed = false;
    for (unsigned i = 0; i < EVENTS_PER_CALL; i++) {
        ssize_t len = recv(fd, datagram, sizeof(datagram), 0);
        if (len < 0)
            return has_changed || errno == ENOBUFS;
        has_changed |= mnl_cb_run(datagram, (size_t)len, 0, 0, stop_if_relevant, &wanted) != MNL_CB_OK;
    }
    return has_changed;
}
