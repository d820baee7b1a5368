#include "config.h" /* _GNU_SOURCE */

#include "nameserver/forward/io/reach.h"

#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "platform/net/dns_socket.h"
#include "platform/net/socket_address.h"

#define LOOPBACK_NET 127 /* The first byte of an IPv4 loopback address. */

/* Returns true if the interface has a default route and is not a tunnel. */
static bool is_lan(const struct hostnet *h, unsigned link)
{
    for (size_t i = 0; i < h->n_defaults; i++)
        if (h->defaults[i].link == link)
            return hostnet_role(h, hostnet_find_link(h, link)) == HOSTNET_UPLINK;
    return false;
}

enum defaults_reach upstream_reach(const struct hostnet *h, const struct forward_server *server)
{
    struct hostnet_ip ip = hostnet_ip(server->is_v6, server->address);
    enum defaults_reach reach = REACH_ROUTED;
    for (const struct hostnet_address *a = h->addresses; a != h->addresses + h->n_addresses; a++) {
        if (!hostnet_ip_shares_prefix(&ip, &a->ip, a->prefix_len))
            continue;
        if (is_lan(h, a->link))
            return REACH_LAN;
        if (hostnet_is_tunnel(h, a->link))
            reach = REACH_TUNNEL;
        else
            reach = REACH_CONNECTED;
    }

    /* A tunnel may carry all traffic, but a global address remains reachable without it. */
    if (reach != REACH_ROUTED || !hostnet_ip_is_private(&ip))
        return reach;

    struct ip_endpoint from;
    if (!socket_address_source(socket_address_of(server->is_v6, server->address, server->port), &from))
        return REACH_ROUTED;
    const struct hostnet_ip source_ip = hostnet_ip(from.is_v6, from.address);
    const struct hostnet_address *source = hostnet_find_address(h, &source_ip);
    if (source != NULL && hostnet_is_tunnel(h, source->link))
        return REACH_TUNNEL;
    return REACH_ROUTED;
}

static bool is_loopback(const struct forward_server *server)
{
    if (server->is_v6)
        return memcmp(server->address, &in6addr_loopback, sizeof(in6addr_loopback)) == 0;
    return server->address[0] == LOOPBACK_NET;
}

bool upstream_is_closed_here(const struct hostnet *h, const struct forward_server *server)
{
    if (!is_loopback(server) && !hostnet_has_address(h, server->is_v6, server->address))
        return false;
    static const uint8_t query[] = "\0\0\0\0\0\1\0\0\0\0\0\0\11localhost\0\0\1\0\1"; /* localhost IN A, without RD */
    int fd = name_server_ask(server, false, query, sizeof(query) - 1, 0);
    if (fd < 0) /* These errors mean that IPv6 is disabled. */
        return errno == EAFNOSUPPORT || errno == EADDRNOTAVAIL || errno == ENETUNREACH;
    /* Within one host, the ICMP error arrives before send returns. */
    char byte;
    bool is_closed = recv(fd, &byte, sizeof(byte), 0) < 0 && errno == ECONNREFUSED;
    close(fd);
    return is_closed;
}
