/* Loads nftables rules and manages the kernel's tracked connections for the services' virtual IP addresses, which needs
 * CAP_NET_ADMIN. Changes go through the programs nft, conntrack and ss, because their libraries are under the GPL. */
#ifndef VIRTUAL_NETFILTER_H
#define VIRTUAL_NETFILTER_H

#include "virtual/table.h"

enum tracked_state { TRACKED_PENDING, TRACKED_OPEN };

/* A TCP connection that the kernel tracks. */
struct tracked_connection {
    struct ip_endpoint client, virtual;
    struct ip_endpoint at; /* Where it leads. That equals `virtual` if it is not translated. */
    enum tracked_state state;
    uint64_t n_received; /* Packets from `at`. */
};

/* Runs nft with this input, which takes effect completely or not at all. Returns 0 or ERR_UNAVAILABLE. */
int netfilter_load(const struct buf *rules, struct err *e) MUST_CHECK;
/* Returns whether netfilter_load would succeed, and changes nothing. */
bool netfilter_accepts(const struct buf *rules);
/* Returns a number that changes whenever our table is created again, or 0 if there is no such table. */
uint64_t netfilter_table_handle(void);
bool netfilter_has_chain(const char *name); /* in our table */
/* Returns a socket that becomes readable when any nftables rule changes, or -1. The caller closes it. */
int netfilter_subscribe(void);
/* The same for the routes. */
int netfilter_subscribe_routes(void);
/* Discards the notifications on either socket. Returns true if there were any. */
bool netfilter_has_changed(int fd);
/* Appends a struct tracked_connection for each translated connection of a family or, with `is_pending`, for each
 * pending one. Returns 0 or ERR_UNAVAILABLE. */
int netfilter_list(bool is_v6, bool is_pending, struct buf *out, struct err *e) MUST_CHECK;
/* Deletes the entries of all connections with the same addresses `virtual` and `at`, or only of the pending ones if `c`
 * is pending. A pending connection then chooses a target again, and an open one is reset at its next packet. */
void netfilter_forget(const struct tracked_connection *c);
/* Aborts the sockets that this host's programs have for these connections. Returns 0 or ERR_UNAVAILABLE. */
int netfilter_abort(const struct tracked_connection *all, size_t n, struct err *e) MUST_CHECK;

#endif
