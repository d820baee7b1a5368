#include "config.h" /* _GNU_SOURCE */

#include "net/netconf.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <string.h>

/* Returns the bytes of an IPv4 or IPv6 address, or NULL for any other family. */
static const uint8_t *address_bytes(const struct sockaddr *a)
{
    if (a == NULL)
        return NULL;
    if (a->sa_family == AF_INET6)
        return ((const struct sockaddr_in6 *)(const void *)a)->sin6_addr.s6_addr;
    if (a->sa_family == AF_INET)
        return (const uint8_t *)&((const struct sockaddr_in *)(const void *)a)->sin_addr;
    return NULL;
}

int netconf_networks(void (*each)(void *arg, const struct config_network *network, const uint8_t *address), void *arg)
{
    struct ifaddrs *all;
    if (getifaddrs(&all) != 0)
        return ERR_IO;
    for (const struct ifaddrs *i = all; i != NULL; i = i->ifa_next) {
        const uint8_t *address = address_bytes(i->ifa_addr), *mask = address_bytes(i->ifa_netmask);
        if (address == NULL || mask == NULL || (i->ifa_flags & IFF_UP) == 0)
            continue;
        struct config_network network = {.is_v6 = i->ifa_addr->sa_family == AF_INET6};
        for (size_t k = 0; k < (network.is_v6 ? 16 : 4); k++) {
            network.address[k] = address[k] & mask[k];
            network.prefix_len = (uint8_t)(network.prefix_len + __builtin_popcount(mask[k]));
        }
        each(arg, &network, address);
    }
    freeifaddrs(all);
    return 0;
}

/* For IPv6, this tests only the first byte, so it also matches the rest of ::/8 and fe00::/8. */
static bool is_loopback_or_link_local(bool is_v6, const uint8_t *address)
{
    if (is_v6)
        return address[0] == 0 || address[0] == 0xfe;
    bool is_link_local = address[0] == 169 && address[1] == 254;
    return is_link_local || address[0] == IN_LOOPBACKNET;
}

/* Keeps, as text in `arg`, the first IPv4 address that other hosts can reach, or else the first such IPv6 address. */
static void offer_address(void *arg, const struct config_network *network, const uint8_t *address)
{
    char *best = arg;
    if (is_loopback_or_link_local(network->is_v6, address))
        return;
    bool is_first = best[0] == '\0';
    bool replaces_v6 = !network->is_v6 && strchr(best, ':') != NULL;
    if (is_first || replaces_v6)
        inet_ntop(network->is_v6 ? AF_INET6 : AF_INET, address, best, ADDRESS_TEXT_MAX);
}

char *netconf_host_address(char out[ADDRESS_TEXT_MAX])
{
    out[0] = '\0';
    int rc = netconf_networks(offer_address, out);
    if (rc != 0 || out[0] == '\0')
        strcpy(out, "127.0.0.1");
    return out;
}
