/* The data comes from the kernel and from files that DHCP clients, systemd-resolved or administrators may rewrite. */
#include "config.h" /* _GNU_SOURCE */

#include "net/netconf.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <limits.h>
#include <net/if.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/hash.h"
#include "dns/resolv_conf.h"

#define RESOLVED_FILE "/run/systemd/resolve/resolv.conf" /* lists the upstreams of systemd-resolved */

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

/* Reads up to `cap` name servers from a resolv.conf file. Returns their number, or ERR_IO. The default server of glibc,
 * 127.0.0.1, is not applied, because it is usually this server. */
static int read_name_servers(const char *path, struct forward_server *out, size_t cap)
{
    struct resolv_conf conf = {.n_servers = 0};
    char *line = NULL;
    size_t line_cap = 0, n;
    FILE *f = fopen(path, "re");
    if (f == NULL)
        return ERR_IO;
    while (getline(&line, &line_cap, f) >= 0)
        resolv_conf_read_line(line, &conf);
    bool is_read = feof(f) && !ferror(f);
    free(line);
    fclose(f);
    for (n = 0; n < cap && n < conf.n_servers; n++) {
        const char *scope = strchr(conf.servers[n], '%');
        out[n] = conf.addresses[n];
        out[n].scope = 0;
        if (scope != NULL)
            out[n].scope = if_nametoindex(scope + 1);
    }
    if (!is_read)
        return ERR_IO;
    return (int)n;
}

/* Returns true for 127.0.0.53, the stub listener of systemd-resolved. */
static bool is_systemd_resolved(const struct forward_server *s)
{
    return !s->is_v6 && memcmp(s->address, (const uint8_t[]){127, 0, 0, 53}, 4) == 0;
}

/* systemd-resolved is bypassed because it sends us queries for many names besides our domains. Using it as an upstream
 * would create a forwarding loop. */
int netconf_name_servers(const char *path, struct forward_server *out, size_t cap)
{
    int n = read_name_servers(path, out, cap);
    if (n != 1 || !is_systemd_resolved(&out[0]))
        return n;
    int n_upstreams = read_name_servers(RESOLVED_FILE, out, cap);
    if (n_upstreams < 0) /* The failed attempt may have overwritten `out`. */
        return read_name_servers(path, out, cap);
    return n_upstreams;
}

int netconf_save_name_servers(const char *path, const struct forward_server *servers, size_t n)
{
    char temporary[PATH_MAX], address[ADDRESS_TEXT_MAX], interface[IF_NAMESIZE];
    snprintf(temporary, sizeof(temporary), "%s.new", path);
    (void)unlink(temporary);
    FILE *f = fopen(temporary, "wxe");
    if (f == NULL)
        return ERR_IO;
    for (const struct forward_server *s = servers; s < servers + n; s++) {
        bool has_scope = s->scope != 0 && if_indextoname(s->scope, interface) != NULL;
        inet_ntop(s->is_v6 ? AF_INET6 : AF_INET, s->address, address, sizeof(address));
        if (has_scope)
            fprintf(f, "nameserver %s%%%s\n", address, interface);
        else
            fprintf(f, "nameserver %s\n", address);
    }
    bool is_written = fflush(f) == 0 && fsync(fileno(f)) == 0;
    bool is_closed = fclose(f) == 0;
    if (!is_written || !is_closed)
        return ERR_IO;
    if (rename(temporary, path) != 0)
        return ERR_IO;
    return 0;
}

uint64_t netconf_name_servers_digest(const char *path)
{
    return netconf_file_digest(path) + netconf_file_digest(RESOLVED_FILE);
}

uint64_t netconf_file_digest(const char *path)
{
    struct stat st;
    if (stat(path, &st) != 0)
        return 0;
    const uint64_t fields[] = {st.st_dev, st.st_ino, (uint64_t)st.st_size, (uint64_t)st.st_mtim.tv_sec,
                               (uint64_t)st.st_mtim.tv_nsec};
    return hash_bytes(fields, sizeof(fields), 0);
}
