/* The state of a cluster node, shared by module.c, metrics.c and reporter.c. */
#ifndef CLUSTER_IO_PRIVATE_H
#define CLUSTER_IO_PRIVATE_H

#include "cluster/io/module.h"
#include "config/config.h"
#include "etcd/io/client.h"
#include "net/listen.h"

#define NODE_NAME_MAX 256 /* a host's name with its NUL */

struct speaker {
    bool is_found, is_asking;      /* found: it is this node */
    uint64_t ask_ms;               /* mono_ms: not before */
    char after[NODE_NAME_MAX + 1]; /* who stands there in the line, and before, cannot be reached */
};

struct node {
    struct etcd *etcd;
    struct peers *peers;
    struct cluster *cluster;
    struct command_cluster hooks;
    const struct loop_time *time;
    const struct config *config;
    uint64_t tell_ms;   /* of a start that waits: the next line */
    uint64_t copied_ms; /* when the first copy was complete; 0: it is not */
    uint64_t stale_since_ms;
    enum answers_view view;
    bool is_ready, is_stale;
    struct speaker speaker;
    char address[LISTEN_TEXT_MAX];
    char name[NODE_NAME_MAX];
};

#endif
