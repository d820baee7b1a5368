/* Lists the remote clusters to which a DNS query fails over when its name has no local instance to serve. The list is
 * read by forward_submit. See "Cross-cluster failover" in docs/design/forwarding.md. */
#ifndef NAMESERVER_ANSWER_DB_FAILOVER_H
#define NAMESERVER_ANSWER_DB_FAILOVER_H

#include "model/registry/registry.h"

struct failover_list {
    uint8_t clusters[FAILOVER_MAX]; /* The clusters to try, copied from service_policy.failover. */
    uint32_t ttl_s;       /* Caps the TTL of remote answers, so that clients soon return to local instances. */
    uint32_t apex_len;    /* Wire length of the local domain in which the name lies. */
    bool has_failed_here; /* A local instance has failed, as opposed to being drained, starting or unresolved. */
    bool may_be_foreign;  /* A search list may have produced the name, so an unreachable cluster must not fail it. */
};

#endif
