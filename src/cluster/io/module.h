/* Runs the server as a cluster node.
 *
 *     etcd/io/client ───┬──► cluster/cluster ──► the core's store
 *     cluster/io/peers ─┘
 */
#ifndef CLUSTER_IO_MODULE_H
#define CLUSTER_IO_MODULE_H

#include "control/core/core.h"
#include "platform/net/hostnet/hostnet.h"
#include "platform/net/sockets.h"
#include "control/notify/io/module.h"
#include "api/resp/io/module.h"
#include "platform/sys/module.h"

struct local_node;

struct cluster_module_deps {
    struct ev_loop *loop;
    struct main_loop *main_loop;
    const struct loop_time *time;
    struct daemon_callbacks daemon;
    const struct lifecycle *lifecycle;
    const struct sockets *sockets;
    const struct hostnet *hostnet;
};

/* The objects that are created after the module has started, because they need its store. */
struct cluster_module_late_deps {
    struct core *core;
    struct registry *registry;
    struct publisher *publisher;
    struct answer_db *answer_db;
    struct alerting *alerting;
    const struct protocol_state *protocol; /* for the TLS settings of connections to other nodes */
};

/* What the module provides to the daemon and to other modules. All of it is valid until `fini`. */
struct cluster_module_outputs {
    struct store *store;
    const char *name;
    const char *ip; /* The address that other nodes connect to. */
    const struct cluster_role *role;
    const struct node_list *nodes;
    const struct command_cluster *commands;
    const char *(*next_node_address)(void *node, const void **cursor); /* See struct probes_module_deps. */
    void (*set_ns_offer)(struct local_node *n, const char *offer);     /* See cluster_set_ns_offer. */
};

extern const struct module cluster_module;
/* Creates the etcd client, the peer connections and the cluster node, and fills in `out`. The node joins later, from
 * the event loop. Returns 0 or an error, after which the module's `fini` frees what was created. */
int cluster_module_start(struct local_node *n, const struct cluster_module_deps *deps,
                         const struct module_settings *settings, struct cluster_module_outputs *out,
                         struct err *e) MUST_CHECK;
/* Completes the startup. Call it before the first event. */
void cluster_module_connect(struct local_node *n, const struct cluster_module_late_deps *deps);

extern const struct metric_table cluster_metrics;

#endif
