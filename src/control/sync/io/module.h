/* Imports instances from etcd and exports them to it, over one shared client. */
#ifndef CONTROL_SYNC_IO_MODULE_H
#define CONTROL_SYNC_IO_MODULE_H

#include "control/core/core.h"
#include "control/notify/io/module.h"
#include "platform/sys/module.h"

struct etcdsync;

struct etcdsync_module_deps {
    struct ev_loop *loop;
    struct main_loop *main_loop;
    const struct loop_time *time;
    struct daemon_callbacks daemon;
    const struct lifecycle *lifecycle;
    const struct cluster_role *role;
    struct core *core;
    struct registry *registry;
    struct answer_db *answer_db;
    struct alerting *alerting;
    bool is_cluster;
};

extern const struct module etcdsync_module;
int etcdsync_module_start(struct etcdsync *s, const struct etcdsync_module_deps *deps,
                          const struct module_settings *settings, struct err *e) MUST_CHECK;
extern const struct metric_table import_metrics, export_metrics;

#endif
