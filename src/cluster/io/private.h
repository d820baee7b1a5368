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

#define NODE_NAME_MAX 256 /* Size of a host name, including the NUL. */

/* State of the election of the node that reports an etcd outage (reporter.c). */
struct outage_reporter {
    bool is_self, is_probing;      /* This node is the reporter; a probe of another node is in flight. */
    uint64_t probe_ms;             /* Earliest time of the next probe, on the monotonic clock. */
    char after[NODE_NAME_MAX + 1]; /* Sort key of the last node probed. The search continues after it. */
};

struct local_node {
    struct module_env *env;
    struct etcd *etcd;
    struct peers *peers;
    struct cluster *cluster;
    struct command_cluster callbacks;
    const struct loop_time *time;
    const struct config_etcd *config;
    uint64_t log_ms;    /* Time of the next log message while startup waits for etcd. */
    uint64_t loaded_ms; /* When the initial load from etcd completed, or 0 before that. */
    uint64_t stale_since_ms;
    enum answer_db_view view;
    uint64_t certificate_expiry_us;
    bool is_stale, is_leaving;
    struct outage_reporter reporter;
    char address[LISTEN_TEXT_MAX];
    char name[NODE_NAME_MAX];
};

/* Raises or resolves the alerts about etcd and the other nodes. */
void node_self_check(struct local_node *n);
/* Emits the node's metrics. */
void node_collect(const struct local_node *n, struct metric_sink *sink);

#endif
