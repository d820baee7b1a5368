#include "platform/net/open_ports.h"

#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define DUMP_PART_MAX 8192 /* The kernel fills no more than this, unless the reader offers more. */

static void add(struct open_ports *l, bool is_v6, const void *address, uint16_t port)
{
    const struct ip_endpoint at = ip_endpoint_of(is_v6, address, port);
    buf_append(&l->items, &at, sizeof(at));
}

static bool is_v6_only(struct nlmsghdr *message)
{
    int len = (int)NLMSG_PAYLOAD(message, sizeof(struct inet_diag_msg));
    struct rtattr *a = (void *)((struct inet_diag_msg *)NLMSG_DATA(message) + 1);
    for (; RTA_OK(a, len); a = RTA_NEXT(a, len))
        if (a->rta_type == INET_DIAG_SKV6ONLY)
            return *(const uint8_t *)RTA_DATA(a) != 0;
    return false;
}

/* Adds a socket. One of IPv6 also serves IPv4 if its address is mapped, or is the wildcard without IPV6_V6ONLY. */
static void add_socket(struct open_ports *l, struct nlmsghdr *message)
{
    const struct inet_diag_msg *found = NLMSG_DATA(message);
    uint16_t port = ntohs(found->id.idiag_sport);
    struct in6_addr address;
    memcpy(&address, found->id.idiag_src, sizeof(address));
    bool is_v6 = found->idiag_family == AF_INET6;
    add(l, is_v6, &address, port);
    bool is_dual_stack = IN6_IS_ADDR_UNSPECIFIED(&address) && !is_v6_only(message);
    if (is_v6 && (is_dual_stack || IN6_IS_ADDR_V4MAPPED(&address)))
        add(l, false, &found->id.idiag_src[3], port);
}

/* Adds the sockets of one address family. Returns 0 or an errno value. A dump is needed, because a lookup misses
 * sockets that are bound to a device, and cannot tell a missing socket from a kernel without udp_diag. */
static int dump(struct open_ports *l, int fd, uint8_t family, int protocol)
{
    const struct {
        struct nlmsghdr header;
        struct inet_diag_req_v2 body;
    } request = {
        .header = {.nlmsg_len = sizeof(request),
                   .nlmsg_type = SOCK_DIAG_BY_FAMILY,
                   .nlmsg_flags = NLM_F_REQUEST | NLM_F_DUMP},
        .body = {.sdiag_family = family,
                 .sdiag_protocol = (uint8_t)protocol,
                 .idiag_states = 1U << (protocol == IPPROTO_TCP ? TCP_LISTEN : TCP_CLOSE)},
    };
    if (send(fd, &request, sizeof(request), 0) < 0)
        return errno;

    for (;;) {
        struct nlmsghdr part[DUMP_PART_MAX / sizeof(struct nlmsghdr)];
        ssize_t len = recv(fd, part, sizeof(part), 0); /* The previous call has made the kernel prepare it. */
        if (len < 0)
            return errno;
        for (struct nlmsghdr *message = part; NLMSG_OK(message, (size_t)len); message = NLMSG_NEXT(message, len)) {
            if (message->nlmsg_type == NLMSG_DONE || message->nlmsg_type == NLMSG_ERROR)
                return -*(const int *)NLMSG_DATA(message);
            add_socket(l, message);
        }
    }
}

void open_ports_read(struct open_ports *out, int protocol)
{
    *out = (struct open_ports){.os_errno = 0};
    int fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_SOCK_DIAG);
    if (fd < 0) {
        out->os_errno = errno;
        return;
    }
    out->os_errno = dump(out, fd, AF_INET, protocol);
    if (out->os_errno == 0)
        out->os_errno = dump(out, fd, AF_INET6, protocol);
    close(fd);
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
