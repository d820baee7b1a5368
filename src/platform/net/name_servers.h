/* The host's name servers: those in a resolv.conf file, and those that its network software has on record. */
#ifndef PLATFORM_NET_NAME_SERVERS_H
#define PLATFORM_NET_NAME_SERVERS_H

#include <stdio.h>

#include "base/buf.h"
#include "base/err.h"
#include "dns/search_suffix.h"
#include "dns/upstream.h"

#define SYSTEM_RESOLV_CONF    "/etc/resolv.conf"
#define NAME_SERVERS_PATH_MAX 128

/* Reads the name servers of a resolv.conf(5) file, in order, and skips invalid lines as libc does. If the only server
 * is systemd-resolved, reads its upstreams instead. The host's own servers, if they are on record as marked comments,
 * take the place of the local resolver. Returns 0, or ERR_IO and an empty list if the file is unreadable. */
int name_servers_read(const char *path, struct server_list *out) MUST_CHECK;
/* Returns true if systemd-resolved asks other name servers beside the local resolver, which may know more names. */
bool name_servers_has_several_sources(void);
/* Reads the first valid search domains of such a file, except the root. The list is empty if it is unreadable. */
void name_servers_read_search(const char *path, struct search_list *out);
/* Returns how long such a file lets a client wait for a name server, up to the default of 5 s. */
uint32_t name_servers_read_timeout_ms(const char *path);
/* Returns true if systemd-resolved caches the responses of the local resolver. */
bool name_servers_has_resolved_cache(void);
/* Adds the domains in RESOLVER_ROUTES that the servers serve, and do not merely forward. */
void name_servers_read_private_domains(struct private_domains *out);

/* Appends an address such as "192.0.2.1" or "fe80::1%eth0", with port 53. Ignores other text. */
void name_servers_add(struct server_list *list, const char *text);
/* Appends a line with `keyword` and the address for each server. */
void name_servers_print(struct buf *out, const char *keyword, const struct server_list *list);

struct name_servers_record {
    struct server_list list;
    char path[NAME_SERVERS_PATH_MAX]; /* The file that names the first server, or "". */
};

struct name_servers_records {
    struct name_servers_record vpn;    /* Of tunnels and local resolvers, where the host records them separately. */
    struct name_servers_record uplink; /* Of all other interfaces. */
};

struct name_servers_host {
    const char *root; /* Precedes the paths of the records; "" except in tests. */
    void *arg;
    bool (*is_this_server)(void *arg, const struct forward_server *server);
    bool (*has_address)(void *arg, const struct forward_server *address);
};

/* Takes each record from the first of these that names a server other than this one: NetworkManager, resolvconf,
 * openresolv, dhcpcd, systemd-networkd, systemd-resolved and dhclient. Skips unreadable files. */
void name_servers_read_records(const struct name_servers_host *host, struct name_servers_records *out);
/* Calls `each` with a path in every directory that may hold records. */
void name_servers_each_record_path(void (*each)(void *arg, const char *path), void *arg);

#endif
