/* The server as a node of a cluster: the store that etcd keeps, and the connections to the other nodes.
 *
 *     etcd/io/client ───┐
 *                       ├─► cluster/cluster ──► the store of the core
 *     cluster/io/peers ─┘        ▲
 *                                └── the beginning of each turn: is this node's view still fresh?
 *
 * Control thread only. */
#ifndef CLUSTER_IO_MODULE_H
#define CLUSTER_IO_MODULE_H

#include <stdbool.h>
#include <stdint.h>

#include "answer/db/db.h"
#include "base/buf.h"
#include "base/metrics.h"
#include "cluster/cluster.h"
#include "cluster/io/peers.h"
#include "protocol/command.h"
#include "sys/loop.h"

struct inputs;
struct node; /* this server, as the others see it */

struct node_parts { /* borrowed */
    struct ev_loop *loop;
    struct turn *turn;
    const struct inputs *inputs; /* what the server was started with */
    const char *address;         /* where other nodes reach it */
    uint64_t seed;
    kept_visit *kept; /* another node has kept a value; see cluster/cluster.h */
    void *kept_arg;
};

/* Nothing is sent before the first turn. ERR_NOMEM, ERR_BADARG, ERR_IO (a certificate). */
int node_new(const struct node_parts *parts, struct node **out, struct err *e) MUST_CHECK;
struct cluster *node_cluster(struct node *n);
/* For the connections of other nodes. */
const struct command_cluster *node_hooks(const struct node *n);

enum node_news {
    NODE_GOES_ON,
    NODE_IS_READY,      /* told once: all that is registered is known */
    NODE_IS_SUPERSEDED, /* another process has this node's name: this one must end */
};
/* At the beginning of each turn. Tells `answers`, the log and the supervisor what they should know. */
enum node_news node_begin(struct node *n, struct answers *answers);
bool node_is_ready(const struct node *n);
/* Each turn without etcd: whether this node is the one that tells people of that (reporter.c). */
bool node_speaks(struct node *n);
const char *node_name(const struct node *n); /* in the cluster */
/* At the end of each turn. */
void node_flush(struct node *n);
/* On the clock of turns (mono_ms): when there is work without an event. */
uint64_t node_next_ms(const struct node *n);

/* After the registry, before the loop. What is on its way goes without a word. NULL is allowed. */
void node_free(struct node *n);

extern const struct metric_table cluster_metrics;
void node_collect(const struct node *n, struct metric_sink *sink);

#endif
