/* Access to netfilter, which needs CAP_NET_ADMIN. Changes go through the programs nft and conntrack, because their
 * libraries are under the GPL. */
#ifndef CLI_VIRTUAL_NETFILTER_H
#define CLI_VIRTUAL_NETFILTER_H

#include "cli/virtual/table.h"

#define NETFILTER_PROBES_MAX 64

/* A former target to which connections lead. */
struct former_target {
    struct ip_endpoint virtual, at;
    bool has_pending, has_established;
    int probe_fd;
    uint64_t deadline_ms;
};

struct netfilter_probes { /* Initially zero. */
    struct former_target items[NETFILTER_PROBES_MAX];
    size_t n;
};

/* Runs nft with this input, which takes effect completely or not at all. Returns 0 or ERR_UNAVAILABLE. */
int netfilter_load(const struct buf *rules, struct err *e) MUST_CHECK;
/* Returns a number that changes whenever our table is created again, or 0 if there is no such table. */
uint64_t netfilter_table_handle(void);
/* Returns a socket that becomes readable when any nftables rule changes, or -1. The caller closes it. */
int netfilter_subscribe(void);
/* Discards the notifications on that socket. Returns true if there were any. */
bool netfilter_has_changed(int fd);
/* Returns 0 if this host has the rules of a virtual address, ERR_NOTFOUND if not, or ERR_IO if it has no route to the
 * address. Needs no privileges, and works in a container too. */
int netfilter_check_rules(const struct ip_endpoint *virtual) MUST_CHECK;
/* Moves the pending connections of entries with has_lost_target from former targets to current ones. Starts to probe
 * the former targets that have established connections. Returns 0, or ERR_UNAVAILABLE if conntrack fails. */
int netfilter_move_pending(const struct virtual_table *t, struct netfilter_probes *probes, struct err *e) MUST_CHECK;
/* Moves the pending connections that began while the rules were missing. Returns as netfilter_move_pending does. */
int netfilter_move_untranslated(const struct virtual_table *t, struct err *e) MUST_CHECK;
/* Ends the probes that have a result, and resets the connections to targets whose host is dead. Does not wait. */
void netfilter_reset_dead(const struct virtual_table *t, struct netfilter_probes *probes);

#endif
