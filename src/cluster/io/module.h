/* Runs the server as a cluster node.
 *
 *     etcd/io/client ───┬──► cluster/cluster ──► the core's store
 *     cluster/io/peers ─┘
 */
#ifndef CLUSTER_IO_MODULE_H
#define CLUSTER_IO_MODULE_H

#include "sys/module.h"

extern const struct module cluster_module;
extern const struct metric_table cluster_metrics;

#endif
