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
#include <unistd.h>

#include "base/array.h"

#define DATAGRAM_MAX    32768 /* The kernel puts at most this many bytes into one part of a dump. */
#define EVENTS_PER_CALL 256
#define READ_ATTEMPTS   3
/* A VPN covers the Internet with two /1 routes, or with a list of short prefixes that omits the private networks. */
#define BROAD_PREFIX_MAX 8

/* The destinations whose routes stand for "the Internet": the addresses of a.root-servers.net. Asking the kernel for
 * those routes covers the policy rules of wg-quick and the two /1 routes of OpenVPN without interpreting either. */
static const struct hostnet_ip public_v4 = {4, {198, 41, 0, 4}};
static const struct hostnet_ip public_v6 = {16, {0x20, 0x01, 0x05, 0x03, 0xba, 0x3e, [13] = 0x02, [15] = 0x30}};

/* Bytes that remain to be parsed. */
struct netlink_span {
    const uint8_t *data;
    size_t len;
};

/* Handles the payload of one message of a reply. */
typedef void reply_fn(void *arg, struct netlink_span payload);

/* ── parsing ── */

/* Removes `len` bytes and their padding from the front. Messages, attributes and next hops are aligned alike. */
static void skip(struct netlink_span *s, size_t len)
{
    size_t n = NLMSG_ALIGN(len);
    if (n > s->len)
        n = s->len;
    s->data += n;
    s->len -= n;
}

/* Copies a header of `size` bytes from the front, and removes it. Returns false if the span is too short. */
static bool take_header(struct netlink_span *s, void *header, size_t size)
{
    if (s->len < size)
        return false;
    memcpy(header, s->data, size);
    skip(s, size);
    return true;
}

/* Removes the payload that follows a header, whose length field `total` includes the header's `size`. Returns false if
 * that length is impossible. */
static bool take_payload(struct netlink_span *s, size_t total, size_t size, struct netlink_span *payload)
{
    if (total < size || total - size > s->len)
        return false;
    *payload = (struct netlink_span){s->data, total - size};
    skip(s, payload->len);
    return true;
}

static bool take_message(struct netlink_span *s, struct nlmsghdr *header, struct netlink_span *payload)
{
    return take_header(s, header, sizeof(*header)) && take_payload(s, header->nlmsg_len, sizeof(*header), payload);
}

/* Returns the value of an attribute, or an empty span if it is absent. */
static struct netlink_span attribute(struct netlink_span attributes, unsigned type)
{
    struct rtattr header;
    struct netlink_span value;
    while (take_header(&attributes, &header, sizeof(header))) {
        if (!take_payload(&attributes, header.rta_len, sizeof(header), &value))
            break;
        if ((header.rta_type & NLA_TYPE_MASK) == (int)type)
            return value;
    }
    return (struct netlink_span){NULL, 0};
}

/* The value of an absent attribute is 0, no address, or the empty string. */
static uint32_t number_of(struct netlink_span value)
{
    uint32_t number = 0;
    take_header(&value, &number, sizeof(number));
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

static void on_link(void *hostnet, struct netlink_span payload)
{
    struct ifinfomsg m;
    if (!take_header(&payload, &m, sizeof(m)))
        return;
    struct hostnet_link link = {
        .index = (unsigned)m.ifi_index, .flags = m.ifi_flags, .master = number_of(attribute(payload, IFLA_MASTER))};
    link.n_carrier_changes = number_of(attribute(payload, IFLA_CARRIER_CHANGES));
    copy_text(attribute(payload, IFLA_IFNAME), link.name, sizeof(link.name));
    copy_text(attribute(attribute(payload, IFLA_LINKINFO), IFLA_INFO_KIND), link.kind, sizeof(link.kind));
    hostnet_add_link(hostnet, &link);
}

static void on_address(void *hostnet, struct netlink_span payload)
{
    struct ifaddrmsg m;
    if (!take_header(&payload, &m, sizeof(m)) || !is_ip_family(m.ifa_family))
        return;
    struct hostnet_address address = {
        .ip = ip_of(attribute(payload, IFA_LOCAL)), /* Where this exists, IFA_ADDRESS may be the other end. */
        .prefix_len = m.ifa_prefixlen,
        .link = m.ifa_index,
        .is_tentative = (m.ifa_flags & IFA_F_TENTATIVE) != 0,
        .is_deprecated = (m.ifa_flags & IFA_F_DEPRECATED) != 0,
        .is_secondary = (m.ifa_flags & IFA_F_SECONDARY) != 0,
    };
    if (address.ip.len == 0)
        address.ip = ip_of(attribute(payload, IFA_ADDRESS));
    if (address.ip.len == 0)
        return;
    hostnet_add_address(hostnet, &address);
}

/* Returns the gateway of a route or next hop. RTA_VIA holds an IPv6 gateway of an IPv4 route, after its family. */
static struct hostnet_ip gateway_of(struct netlink_span attributes)
{
    struct netlink_span via = attribute(attributes, RTA_VIA);
    if (via.len > sizeof(struct rtvia))
        return ip_of((struct netlink_span){via.data + sizeof(struct rtvia), via.len - sizeof(struct rtvia)});
    return ip_of(attribute(attributes, RTA_GATEWAY));
}

static struct hostnet_route route_of(const struct rtmsg *m, struct netlink_span attributes)
{
    return (struct hostnet_route){
        .is_v6 = m->rtm_family == AF_INET6,
        .link = number_of(attribute(attributes, RTA_OIF)),
        .metric = number_of(attribute(attributes, RTA_PRIORITY)),
        .gateway = gateway_of(attributes),
        .source = ip_of(attribute(attributes, RTA_PREFSRC)),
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
    struct rtnexthop header;
    struct netlink_span attributes;
    while (take_header(&hops, &header, sizeof(header))) {
        if (!take_payload(&hops, header.rtnh_len, sizeof(header), &attributes))
            break;
        if ((header.rtnh_flags & RTNH_F_DEAD) != 0)
            continue;
        hop.link = (unsigned)header.rtnh_ifindex;
        hop.gateway = gateway_of(attributes);
        add_next_hop(h, m, &hop);
    }
}

static void on_route(void *hostnet, struct netlink_span payload)
{
    struct rtmsg m;
    if (!take_header(&payload, &m, sizeof(m)) || !is_ip_family(m.rtm_family))
        return;
    if (m.rtm_table != RT_TABLE_MAIN || m.rtm_type != RTN_UNICAST)
        return;
    struct hostnet_route route = route_of(&m, payload);
    struct netlink_span hops = attribute(payload, RTA_MULTIPATH);
    if (hops.len > 0)
        add_next_hops(hostnet, &m, route, hops);
    else
        add_next_hop(hostnet, &m, &route);
}

/* Stores the result of a route lookup in the struct hostnet_route `out`, unless the destination is this host. */
static void on_lookup(void *out, struct netlink_span payload)
{
    struct rtmsg m;
    if (take_header(&payload, &m, sizeof(m)) && m.rtm_type == RTN_UNICAST)
        *(struct hostnet_route *)out = route_of(&m, payload);
}

/* ── requests ── */

/* Returns the result in an NLMSG_DONE or NLMSG_ERROR message: 0, or ERR_IO with errno set. */
static int result_of(struct netlink_span payload)
{
    int error = (int)number_of(payload);
    if (error >= 0)
        return 0;
    errno = -error;
    return ERR_IO;
}

/* Sends a request, and passes each message of the reply to `each`. The kernel queues every part of the reply during the
 * system call before it, so this never waits. Returns 0, ERR_MORE, or ERR_IO with errno set. */
static int exchange(int fd, const struct nlmsghdr *request, reply_fn *each, void *arg)
{
    uint8_t datagram[DATAGRAM_MAX];
    if (send(fd, request, request->nlmsg_len, 0) < 0)
        return ERR_IO;
    for (;;) {
        ssize_t len = recv(fd, datagram, sizeof(datagram), 0);
        if (len <= 0)
            return ERR_IO;
        struct netlink_span rest = {datagram, (size_t)len}, payload;
        struct nlmsghdr header;
        while (take_message(&rest, &header, &payload)) {
            if ((header.nlmsg_flags & NLM_F_DUMP_INTR) != 0)
                return ERR_MORE;
            if (header.nlmsg_type == NLMSG_DONE || header.nlmsg_type == NLMSG_ERROR)
                return result_of(payload);
            each(arg, payload);
        }
    }
}

/* Lists all objects of one type, in all address families. */
static int dump(int fd, uint16_t type, reply_fn *each, struct hostnet *h)
{
    const struct {
        struct nlmsghdr header;
        struct rtgenmsg body;
    } request = {
        .header = {.nlmsg_len = NLMSG_LENGTH(sizeof(struct rtgenmsg)),
                   .nlmsg_type = type,
                   .nlmsg_flags = NLM_F_REQUEST | NLM_F_DUMP},
        .body.rtgen_family = AF_UNSPEC,
    };
    return exchange(fd, &request.header, each, h);
}

/* Returns the route that a packet to `to` would take, as `ip route get` does. Its link is 0 if there is none. */
static struct hostnet_route look_up(int fd, const struct hostnet_ip *to)
{
    struct {
        struct nlmsghdr header;
        struct rtmsg body;
        struct rtattr destination;
        uint8_t bytes[sizeof(to->bytes)];
    } request = {
        .header = {.nlmsg_len = (uint32_t)(NLMSG_LENGTH(sizeof(struct rtmsg)) + RTA_LENGTH(to->len)),
                   .nlmsg_type = RTM_GETROUTE,
                   .nlmsg_flags = NLM_F_REQUEST | NLM_F_ACK},
        .body = {.rtm_family = hostnet_ip_is_v6(to) ? AF_INET6 : AF_INET, .rtm_dst_len = (uint8_t)(to->len * 8)},
        .destination = {.rta_len = (uint16_t)RTA_LENGTH(to->len), .rta_type = RTA_DST},
    };
    memcpy(request.bytes, to->bytes, sizeof(request.bytes));
    struct hostnet_route route = {.link = 0};
    (void)exchange(fd, &request.header, on_lookup, &route); /* The kernel reports a missing route as an error. */
    return route;
}

static int read_all(int fd, struct hostnet *h)
{
    int rc = dump(fd, RTM_GETLINK, on_link, h);
    if (rc == 0)
        rc = dump(fd, RTM_GETADDR, on_address, h);
    if (rc == 0)
        rc = dump(fd, RTM_GETROUTE, on_route, h);
    if (rc != 0)
        return rc;
    h->internet_v4 = look_up(fd, &public_v4);
    h->internet_v6 = look_up(fd, &public_v6);
    if (h->peer.len != 0)
        h->to_peer = look_up(fd, &h->peer);
    return 0;
}

static int open_socket(void)
{
    return socket(AF_NETLINK, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_ROUTE);
}

static void close_keeping_errno(int fd)
{
    int saved = errno;
    close(fd);
    errno = saved;
}

int hostnet_read_netlink(struct hostnet *h)
{
    const struct hostnet_ip peer = h->peer;
    int rc = ERR_MORE;
    for (unsigned i = 0; rc == ERR_MORE && i < READ_ATTEMPTS; i++) {
        hostnet_fini(h);
        h->peer = peer;
        int fd = open_socket(); /* The previous one still has the rest of its dump. */
        if (fd < 0)
            return ERR_IO;
        rc = read_all(fd, h);
        close_keeping_errno(fd);
    }
    return rc;
}

/* ── events ── */

int hostnet_events_open(void)
{
    static const unsigned groups[] = {RTNLGRP_LINK,       RTNLGRP_IPV4_IFADDR, RTNLGRP_IPV6_IFADDR, RTNLGRP_IPV4_ROUTE,
                                      RTNLGRP_IPV6_ROUTE, RTNLGRP_IPV4_RULE,   RTNLGRP_IPV6_RULE};
    struct sockaddr_nl address = {.nl_family = AF_NETLINK};
    for (size_t i = 0; i < ARRAY_LEN(groups); i++)
        address.nl_groups |= 1u << (groups[i] - 1);
    int fd = open_socket();
    if (fd < 0)
        return -1;
    if (bind(fd, (const struct sockaddr *)&address, sizeof(address)) != 0) {
        close_keeping_errno(fd);
        return -1;
    }
    return fd;
}

/* Returns false for a route to a small network other than the peer's. A routing daemon changes those all the time. */
static bool is_relevant(const struct nlmsghdr *header, struct netlink_span payload, const struct hostnet_ip *peer)
{
    struct rtmsg m;
    bool is_route = header->nlmsg_type == RTM_NEWROUTE || header->nlmsg_type == RTM_DELROUTE;
    if (!is_route || !take_header(&payload, &m, sizeof(m)))
        return true;
    if (m.rtm_dst_len <= BROAD_PREFIX_MAX)
        return true;
    struct hostnet_ip destination = ip_of(attribute(payload, RTA_DST));
    return hostnet_ip_shares_prefix(&destination, peer, m.rtm_dst_len);
}

bool hostnet_events_drain(int fd, const struct hostnet_ip *peer)
{
    uint8_t datagram[DATAGRAM_MAX];
    bool has_changed = false;
    for (unsigned i = 0; i < EVENTS_PER_CALL; i++) {
        ssize_t len = recv(fd, datagram, sizeof(datagram), 0);
        if (len < 0)
            return has_changed || errno == ENOBUFS;
        struct netlink_span rest = {datagram, (size_t)len}, payload;
        struct nlmsghdr header;
        while (take_message(&rest, &header, &payload))
            if (is_relevant(&header, payload, peer))
                has_changed = true;
    }
    return has_changed;
}
