/* Reads the host's network without netlink, which a service manager or a container runtime may forbid. getifaddrs(3)
 * is no alternative, because it uses netlink itself. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/net/hostnet/kernel.h"

#include <linux/if_addr.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#define IPV6_FILE    "/proc/net/if_inet6"
#define DISCARD_PORT 9

union ip_socket_address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static struct hostnet_ip ipv4_of(const struct sockaddr *address)
{
    struct sockaddr_in v4;
    memcpy(&v4, address, sizeof(v4));
    return hostnet_ip(false, (const uint8_t *)&v4.sin_addr);
}

/* Adds an address, and its interface if that is new. Skips both if the interface has disappeared meanwhile. */
static int add_address(struct hostnet *h, int fd, const char name[IF_NAMESIZE], struct hostnet_address *address)
{
    struct ifreq request = {.ifr_flags = 0};
    memcpy(request.ifr_name, name, IF_NAMESIZE);
    if (ioctl(fd, SIOCGIFINDEX, &request) != 0)
        return 0;
    address->link = (unsigned)request.ifr_ifindex;
    if (ioctl(fd, SIOCGIFFLAGS, &request) != 0)
        return 0;
    if (hostnet_find_link(h, address->link) == NULL) {
        struct hostnet_link link = {.index = address->link, .flags = (uint16_t)request.ifr_flags};
        memcpy(link.name, name, IF_NAMESIZE);
        int rc = hostnet_add_link(h, &link);
        if (rc != 0)
            return rc;
    }
    return hostnet_add_address(h, address);
}

/* Adds the IPv4 address in one entry of SIOCGIFCONF. */
static int add_ipv4(struct hostnet *h, int fd, struct ifreq *entry)
{
    struct hostnet_address address = {.ip = ipv4_of(&entry->ifr_addr)};
    if (ioctl(fd, SIOCGIFNETMASK, entry) != 0)
        return 0;
    struct hostnet_ip mask = ipv4_of(&entry->ifr_netmask);
    for (size_t i = 0; i < mask.len; i++)
        address.prefix_len = (uint8_t)(address.prefix_len + __builtin_popcount(mask.bytes[i]));
    return add_address(h, fd, entry->ifr_name, &address);
}

static int read_ipv4(struct hostnet *h, int fd)
{
    struct ifconf list = {.ifc_len = 0};
    if (ioctl(fd, SIOCGIFCONF, &list) != 0) /* Without a buffer, this returns the size. */
        return ERR_IO;
    list.ifc_req = calloc(1, (size_t)list.ifc_len + 1); /* never 0 bytes */
    if (list.ifc_req == NULL)
        return ERR_NOMEM;
    int rc = 0;
    if (ioctl(fd, SIOCGIFCONF, &list) != 0)
        rc = ERR_IO;
    for (size_t i = 0; rc == 0 && i < (size_t)list.ifc_len / sizeof(struct ifreq); i++)
        rc = add_ipv4(h, fd, &list.ifc_req[i]);
    free(list.ifc_req);
    return rc;
}

/* Parses the next line of IPV6_FILE: address, interface index, prefix length, scope, flags and interface name. Returns
 * false at the end. */
static bool scan_ipv6(FILE *f, struct hostnet_address *out, char name[IF_NAMESIZE])
{
    unsigned flags;
    *out = (struct hostnet_address){.ip.len = sizeof(out->ip.bytes)};
    for (size_t i = 0; i < out->ip.len; i++)
        if (fscanf(f, "%2hhx", &out->ip.bytes[i]) != 1)
            return false;
    if (fscanf(f, "%*x %hhx %*x %x %15s", &out->prefix_len, &flags, name) != 3)
        return false;
    out->is_tentative = (flags & IFA_F_TENTATIVE) != 0;
    out->is_deprecated = (flags & IFA_F_DEPRECATED) != 0;
    out->is_secondary = (flags & IFA_F_TEMPORARY) != 0;
    return true;
}

static int read_ipv6(struct hostnet *h, int fd)
{
    struct hostnet_address address;
    char name[IF_NAMESIZE] = "";
    FILE *f = fopen(IPV6_FILE, "re");
    if (f == NULL) /* IPv6 is disabled, or /proc/net is hidden. */
        return 0;
    int rc = 0;
    while (rc == 0 && scan_ipv6(f, &address, name))
        rc = add_address(h, fd, name, &address);
    fclose(f);
    return rc;
}

/* Connecting a UDP socket selects the route and sends nothing. */
struct hostnet_ip hostnet_source_towards(const struct hostnet_ip *to, uint16_t port)
{
    union ip_socket_address address;
    socklen_t len = sizeof(address);
    if (hostnet_ip_is_v6(to)) {
        address.v6 = (struct sockaddr_in6){.sin6_family = AF_INET6, .sin6_port = htons(port)};
        memcpy(&address.v6.sin6_addr, to->bytes, sizeof(address.v6.sin6_addr));
    } else {
        address.v4 = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(port)};
        memcpy(&address.v4.sin_addr, to->bytes, sizeof(address.v4.sin_addr));
    }
    int fd = socket(address.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return (struct hostnet_ip){.len = 0};
    bool is_known = connect(fd, &address.any, len) == 0 && getsockname(fd, &address.any, &len) == 0;
    close(fd);
    if (!is_known)
        return (struct hostnet_ip){.len = 0};
    if (hostnet_ip_is_v6(to))
        return hostnet_ip(true, address.v6.sin6_addr.s6_addr);
    return ipv4_of(&address.any);
}

/* Returns the route to `to`, on the assumption that it leaves through the interface that has its source address. */
static struct hostnet_route look_up(const struct hostnet *h, const struct hostnet_ip *to)
{
    struct hostnet_ip source = hostnet_source_towards(to, DISCARD_PORT);
    const struct hostnet_address *address = hostnet_find_address(h, &source);
    bool is_this_host = hostnet_ip_equal(&source, to);
    if (address == NULL || is_this_host)
        return (struct hostnet_route){.link = 0};
    return (struct hostnet_route){.is_v6 = hostnet_ip_is_v6(to), .link = address->link, .source = source};
}

/* Adds the addresses of both families, and their interfaces. */
static int read_addresses(struct hostnet *h)
{
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return ERR_IO;
    int rc = read_ipv4(h, fd);
    if (rc == 0)
        rc = read_ipv6(h, fd);
    close(fd);
    return rc;
}

int hostnet_read_ioctl(struct hostnet *h)
{
    int rc = read_addresses(h);
    if (rc != 0)
        return rc;
    h->internet_v4 = look_up(h, &HOSTNET_PUBLIC_V4);
    h->internet_v6 = look_up(h, &HOSTNET_PUBLIC_V6);
    if (h->peer.len != 0)
        h->to_peer = look_up(h, &h->peer);
    return 0;
}
