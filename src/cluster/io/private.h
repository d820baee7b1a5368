/* The state of the cluster module, shared by module.c, metrics.c and reporter.c. */
#ifndef CLUSTER_IO_PRIVATE_H
#define CLUSTER_IO_PRIVATE_H

#include "answer/db/db.h"
#include "cluster/cluster.h"
#include "cluster/io/module.h"
#include "cluster/io/peers.h"
#include "etcd/io/client.h"
#include "etcd/options.h"
#include "net/listen.h"
#include "protocol/command.h"

#define NODE_NAME_MAX 256 /* a host's name with its NUL */

struct speaker {
    bool is_found, is_asking;      /* found: it is this node */
    uint64_t ask_ms;               /* mono_ms: not before */
    char after[NODE_NAME_MAX + 1]; /* who stands there in the line, and before, cannot be reached */
};

struct local_node {
    struct module_env *env;
    struct etcd *etcd;
    struct peers *peers;
    struct cluster *cluster;
    struct command_cluster hooks;
    const struct loop_time *time;
    const struct config_etcd *config;
    uint64_t tell_ms;   /* of a start that waits: the next line */
    uint64_t copied_ms; /* when the first copy was complete; 0: it is not */
    uint64_t stale_since_ms;
    enum answers_view view;
    uint64_t certificate_expiry_us;
    bool is_stale, is_leaving;
    struct speaker speaker;
    char address[LISTEN_TEXT_MAX];
    char name[NODE_NAME_MAX];
};

/* Raises or resolves the alerts about etcd and the other nodes. */
void node_self_check(struct local_node *n);
void node_collect(const struct local_node *n, struct metric_sink *sink);

#endif
