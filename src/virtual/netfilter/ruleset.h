/* Loads the nftables rules for the services' virtual IP addresses, and finds out whether they are still there. That
 * needs CAP_NET_ADMIN. */
#ifndef VIRTUAL_NETFILTER_RULESET_H
#define VIRTUAL_NETFILTER_RULESET_H

#include "virtual/table.h"

/* Runs nft with this input, which takes effect completely or not at all. Returns 0 or ERR_UNAVAILABLE. */
int netfilter_load(const struct buf *rules, struct err *e) MUST_CHECK;
/* Returns whether netfilter_load would succeed, and changes nothing. */
bool netfilter_accepts(const struct buf *rules);
/* Returns a number that changes whenever our table is created again, or 0 if there is no such table. */
uint64_t netfilter_table_handle(void);
bool netfilter_has_chain(const char *name); /* in our table */
/* Returns a socket that becomes readable when any nftables rule changes, or -1. The caller closes it. */
int netfilter_subscribe(void);

#endif
