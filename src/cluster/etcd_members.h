/* Polls the status of each etcd member, for status output and quota warnings. */
#ifndef CLUSTER_ETCD_MEMBERS_H
#define CLUSTER_ETCD_MEMBERS_H

#include "cluster/context.h"

#define ETCD_MEMBERS_MAX     16
#define ETCD_MEMBERS_POLL_MS 10000

/* Initialise to zero, apart from `ctx`. */
struct etcd_members {
    struct cluster_context *ctx;
    struct cluster_member members[ETCD_MEMBERS_MAX];
    size_t n;
    size_t current; /* Index of the member that is polled now or next. A round starts at 0. */
    bool is_pending;
    uint64_t sent_ms;
    uint64_t round_ms; /* When the next round is due. */
};

/* Requests the status of the next member, unless a request is in flight. A round of all members starts every 10 s. */
void etcd_members_begin(struct etcd_members *m);

#endif
