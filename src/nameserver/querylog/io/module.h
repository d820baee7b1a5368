/* Moves logged DNS responses from the worker threads' ring buffers to the query log and to dnstap. Workers log only
 * while either needs it. Also collects the callers of services, which the workers always report. */
#ifndef NAMESERVER_QUERYLOG_IO_MODULE_H
#define NAMESERVER_QUERYLOG_IO_MODULE_H

#include "nameserver/querylog/caller_feed.h"
#include "nameserver/querylog/querylog.h"
#include "nameserver/querylog/ring.h"
#include "platform/sys/module.h"

struct querylog_state;

struct querylog_module_deps {
    struct main_loop *main_loop;
    const struct loop_time *time;
    const struct lifecycle *lifecycle;
    const struct registry *registry;
    const char *node_name;
    unsigned n_workers;
};

extern const struct module querylog_module;
/* Creates a ring for each worker, and starts dnstap if it is configured. Returns 0 or ERR_IO. */
int querylog_module_start(struct querylog_state *s, const struct querylog_module_deps *deps,
                          const struct module_settings *settings, struct err *e) MUST_CHECK;
/* Returns the query log, which is valid until the module stops. */
struct querylog *querylog_module_log(struct querylog_state *s);
/* Returns the rings to which the workers write, one for each. They are valid until the module stops. */
struct query_ring *const *querylog_module_rings(const struct querylog_state *s);
struct caller_feed *const *querylog_module_feeds(const struct querylog_state *s); /* Likewise. */

extern const struct metric_table querylog_metrics;

#endif
