/* Defines the lists of upstream DNS servers, and the table that says which of them receive the forwarded queries for
 * each domain. The forwarder and the host name resolver share these types. Tables are compared with memcmp, so unused
 * bytes must be zero. */
#ifndef DNS_UPSTREAM_H
#define DNS_UPSTREAM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dns/name.h"

#define FORWARD_SERVERS_MAX 32 /* Limited by the 32-bit mask forward_route.servers. */
#define FORWARD_ROUTES_MAX  64

struct forward_server {
    bool is_v6;
    uint8_t address[16]; /* IPv4 uses the first 4 bytes */
    uint16_t port;
    uint32_t scope; /* interface index of a link-local address, or 0 */
};

struct server_list { /* Servers in order of preference, without duplicates. */
    struct forward_server servers[FORWARD_SERVERS_MAX];
    size_t n;
};

#define SEARCH_DOMAINS_MAX 6

struct search_list { /* The search domains of a resolv.conf file, in lower case. */
    struct dns_name domains[SEARCH_DOMAINS_MAX];
    size_t n;
};

struct forward_route {
    struct dns_name domain;        /* In lower case. The root domain is the default route. */
    struct dns_name remote_domain; /* Lower-case name that the upstreams use for `domain`; empty if the same. */
    uint32_t number;               /* identifies the route in service_policy.failover */
    uint32_t servers;              /* bit i selects forward_table.servers[i]; if 0, queries are refused */
    uint32_t fallback;             /* servers that replace `servers` while all of those forward back to this server */
    /* 1 if another cluster serves this subdomain. Queries to it have RD clear and time out after one second. */
    uint32_t is_cluster;
    uint32_t is_ordered; /* 1 to begin every query at the first server instead of the fastest. */
    uint32_t is_live;    /* 1 to forward every query, and to use the cache only while no server responds. */
};

struct forward_table {
    struct forward_server servers[FORWARD_SERVERS_MAX];
    size_t n_servers;
    struct forward_route routes[FORWARD_ROUTES_MAX];
    size_t n_routes;
};

/* Returns the route with the longest domain that contains the name, or NULL. `exact` is a valid name in wire format,
 * folded by dns_name_fold_exact. */
const struct forward_route *forward_route_find(const struct forward_table *t, const uint8_t *exact, size_t len);
/* Returns true for the address of a well-known public resolver, such as 8.8.8.8. */
bool forward_server_is_public(const struct forward_server *s);

/* Compares the family, address, port and scope. */
bool forward_server_equal(const struct forward_server *a, const struct forward_server *b);
bool server_list_has(const struct server_list *list, const struct forward_server *server);
/* Appends a server, unless the list has it or is full. */
void server_list_add(struct server_list *list, const struct forward_server *server);
/* Calls server_list_add for each server of `other`. */
void server_list_add_all(struct server_list *list, const struct server_list *other);
/* Returns true if the lists have the same servers in the same order. */
bool server_list_equal(const struct server_list *a, const struct server_list *b);

#endif
