#include "platform/net/open_ports.h"

#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>

#include "platform/net/netlink.h"

static void add(struct open_ports *l, bool is_v6, const void *address, uint16_t port)
{
    const struct ip_endpoint at = ip_endpoint_of(is_v6, address, port);
    buf_append(&l->items, &at, sizeof(at));
}

static bool is_v6_only(const struct nlmsghdr *message)
{
    struct netlink_span value =
        netlink_find(netlink_attributes(message, sizeof(struct inet_diag_msg)), INET_DIAG_SKV6ONLY);
    return value.len > 0 && value.data[0] != 0;
}

/* Adds a socket. One of IPv6 also serves IPv4 if its address is mapped, or is the wildcard without IPV6_V6ONLY. */
static int add_socket(const struct nlmsghdr *message, void *l)
{
    const struct inet_diag_msg *found = mnl_nlmsg_get_payload(message);
    uint16_t port = ntohs(found->id.idiag_sport);
    struct in6_addr address;
    memcpy(&address, found->id.idiag_src, sizeof(address));
    bool is_v6 = found->idiag_family == AF_INET6;
    add(l, is_v6, &address, port);
    bool is_dual_stack = IN6_IS_ADDR_UNSPECIFIED(&address) && !is_v6_only(message);
    if (is_v6 && (is_dual_stack || IN6_IS_ADDR_V4MAPPED(&address)))
        add(l, false, &found->id.idiag_src[3], port);
    return MNL_CB_OK;
}

/* Adds the sockets of one address family. Returns false with errno set. A dump is needed, because a lookup misses
 * sockets that are bound to a device, and cannot tell a missing socket from a kernel without udp_diag. */
static bool dump(struct open_ports *l, struct mnl_socket *nl, uint8_t family, int protocol)
{
    const struct inet_diag_req_v2 body = {.sdiag_family = family,
                                          .sdiag_protocol = (uint8_t)protocol,
                                          .idiag_states = 1U << (protocol == IPPROTO_TCP ? TCP_LISTEN : TCP_CLOSE)};
    union netlink_request request;
    netlink_prepare(&request, SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, &body, sizeof(body));
    return netlink_ask(nl, &request, add_socket, l) == 0;
}

void open_ports_read(struct open_ports *out, int protocol)
{
    *out = (struct open_ports){.os_errno = 0};
    struct mnl_socket *nl = netlink_open(NETLINK_SOCK_DIAG);
    if (nl == NULL || !dump(out, nl, AF_INET, protocol) || !dump(out, nl, AF_INET6, protocol))
        out->os_errno = errno;
    netlink_close(nl);
}

void open_ports_fini(struct open_ports *l)
{
    buf_fini(&l->items);
}

bool open_ports_include(const struct open_ports *l, const struct ip_endpoint *at)
{
    const struct ip_endpoint wildcard = {.is_v6 = at->is_v6, .port = at->port};
    const struct ip_endpoint *items = (const void *)l->items.data;
    for (size_t i = 0; i < l->items.len / sizeof(*items); i++)
        if (ip_endpoint_is_equal(&items[i], at) || ip_endpoint_is_equal(&items[i], &wildcard))
            return true;
    return false;
}

const struct ip_endpoint *open_ports_find(const struct open_ports *l, uint16_t port)
{
    const struct ip_endpoint *items = (const void *)l->items.data;
    for (size_t i = 0; i < l->items.len / sizeof(*items); i++)
        if (items[i].port == port)
            return &items[i];
    return NULL;
}
