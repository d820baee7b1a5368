/* Serves the instances of a running Consul together with the registered ones; see "Imported instances" in
 * docs/design/registry.md. It also runs without [consul] import, to remove what an earlier import has left. */
#ifndef CONTROL_SYNC_IO_CONSUL_MODULE_H
#define CONTROL_SYNC_IO_CONSUL_MODULE_H

#include "control/notify/io/module.h"

struct consul_import;

struct consul_module_deps {
    struct ev_loop *loop;
    struct main_loop *main_loop;
    const struct loop_time *time;
    struct daemon_callbacks daemon;
    const struct lifecycle *lifecycle;
    const struct cluster_role *role;
    const struct node_list *nodes; /* NULL on a standalone server */
    struct core *core;
    struct answer_db *answer_db;
    struct alerting *alerting;
};

extern const struct module consul_module;
int consul_module_start(struct consul_import *m, const struct consul_module_deps *deps,
                        const struct module_settings *settings, struct err *e) MUST_CHECK;
extern const struct metric_table consul_metrics;

#endif
