/* Lists and ends the connections to virtual IP addresses that the kernel tracks, which needs CAP_NET_ADMIN. */
#ifndef VIRTUAL_NETFILTER_CONNTRACK_H
#define VIRTUAL_NETFILTER_CONNTRACK_H

#include "virtual/table.h"

enum tracked_state { TRACKED_PENDING, TRACKED_OPEN };

/* A TCP connection that the kernel tracks. */
struct tracked_connection {
    struct ip_endpoint client, virtual;
    struct ip_endpoint at; /* Where it leads. That equals `virtual` if it is not translated. */
    enum tracked_state state;
    uint64_t n_received; /* Packets from `at`. */
};

/* Appends a struct tracked_connection for each translated connection of a family or, with `is_pending`, for each
 * pending one. Returns 0 or ERR_UNAVAILABLE. */
int netfilter_list(bool is_v6, bool is_pending, struct buf *out, struct err *e) MUST_CHECK;
/* Deletes the entries of all connections with the same addresses `virtual` and `at`, or only of the pending ones if `c`
 * is pending. A pending connection then chooses a target again, and an open one is reset at its next packet. */
void netfilter_forget(const struct tracked_connection *c);
/* Aborts the sockets that this host's programs have for these connections. Returns 0 or ERR_UNAVAILABLE. */
int netfilter_abort(const struct tracked_connection *all, size_t n, struct err *e) MUST_CHECK;

#endif
