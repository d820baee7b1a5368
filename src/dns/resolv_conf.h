/* Parses resolv.conf(5). As in glibc, a keyword must start its line, the last `search` or `domain` applies, and
 * invalid lines are ignored. Parsing accepts any input and never fails. The input is modified but not retained. */
#ifndef DNS_RESOLV_CONF_H
#define DNS_RESOLV_CONF_H

#include <stdbool.h>
#include <stddef.h>

#include "dns/upstream.h"

/* `rollcall resolver` writes this file, with lines such as "server 10.0.0.1 53", "domain service.local" and "served
 * service.consul". It exists for as long as the local resolver is enabled. */
#define RESOLVER_ROUTES ROLLCALL_CONFIG_DIR "/resolver/routes"

#define RESOLVED_STUB "127.0.0.53" /* of systemd-resolved */

#define RESOLV_SERVERS_MAX  FORWARD_SERVERS_MAX /* further servers are ignored */
#define RESOLV_SERVERS_USED 3                   /* glibc queries only the first three */
#define RESOLV_ADDRESS_MAX  64

/* `rollcall resolver enable` puts this before the lines of the host's own name servers. */
#define RESOLV_OWN_SERVER_MARK "#rollcall: "

struct resolv_conf {
    char servers[RESOLV_SERVERS_MAX][RESOLV_ADDRESS_MAX]; /* as written, such as "fe80::1%eth0" */
    struct forward_server addresses[RESOLV_SERVERS_MAX];  /* the same servers, parsed; the scope is 0 */
    size_t n_servers;
    char invalid[RESOLV_ADDRESS_MAX]; /* the last server that is not a valid address, or "" */
    char search[1024];                /* domains enclosed in spaces: " corp.example service.local " */
    unsigned ndots;
    unsigned timeout_s;          /* 0 if it is not set */
    bool rotates;                /* lookups begin with each server in turn */
    bool is_from_networkmanager; /* a comment mentions NetworkManager */
};

/* Parses a whole file and applies the defaults of glibc: ndots is 1, and the server is 127.0.0.1 if none is listed. */
void resolv_conf_read(char *text, struct resolv_conf *out);
/* Adds one line to `r`, which is initially zeroed. Applies no defaults. */
void resolv_conf_read_line(char *line, struct resolv_conf *r);
/* Parses an IP address into a server with port 53, and ignores the %scope of an IPv6 one. Returns false for other
 * text. */
bool resolv_conf_parse_server(const char *text, struct forward_server *out);
/* Returns true for the addresses of the local resolver; see rollcall-resolver(8). */
bool resolv_conf_is_local_resolver(const struct forward_server *server);

#endif
