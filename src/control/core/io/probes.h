/* Defines the server module that runs the scheduled health probes and returns their results to the core. */
#ifndef CONTROL_CORE_IO_PROBES_H
#define CONTROL_CORE_IO_PROBES_H

#include "control/core/core.h"
#include "control/health/scheduler.h"
#include "model/registry/store.h"
#include "platform/net/hostnet/hostnet.h"
#include "platform/net/sockets.h"
#include "platform/sys/module.h"

struct probes;

struct probes_module_deps {
    struct ev_loop *loop;
    const struct loop_time *time;
    const struct lifecycle *lifecycle;
    const struct sockets *sockets;
    const struct hostnet *hostnet;
    struct core *core;
    const struct node_list *nodes; /* NULL on a standalone server */
    size_t max_idle_connections;   /* number of connections that may stay open between probes */
    /* Returns the next cluster node's address, "" if it is unknown, or NULL past the end. *cursor starts as NULL. The
     * callback is NULL on a standalone server. */
    const char *(*next_node_address)(void *node_arg, const void **cursor);
    void *node_arg;
};

extern const struct module probes_module;
/* Creates the prober, and makes the registry reject registrations whose checks have a denied target. */
int probes_module_start(struct probes *p, const struct probes_module_deps *deps, const struct module_settings *settings,
                        struct err *e) MUST_CHECK;

/* Implements core_callbacks.probe. If the probe cannot start, reports CHECK_NONE to the core before it returns. */
void probes_run(struct probes *p, const struct probe_job *job);

#endif
