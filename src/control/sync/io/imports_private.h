/* Shared by imports.c (common code and standalone servers) and imports_cluster.c (cluster nodes). */
#ifndef CONTROL_SYNC_IO_IMPORTS_PRIVATE_H
#define CONTROL_SYNC_IO_IMPORTS_PRIVATE_H

#include "base/list.h"
#include "base/map.h"
#include "control/sync/io/imports.h"
#include "control/sync/io/module.h"

struct imports {
    struct etcdsync_module_deps deps;
    uint64_t startup_ms; /* Deadline for the initial import, or 0 if startup is not waiting for it. */
    const struct loop_time *time;
    struct import *import;
    struct effects effects;
    bool is_complete;         /* The completion of the initial import has been logged. */
    char error[ERR_TEXT_MAX]; /* Current etcd error, or "". */

    /* The remaining members are used only in a cluster. */
    uint64_t request;    /* Request ID (event.request) shared by all events that the import submits. */
    struct list pending; /* Instances to reconcile with the registry (struct pending_import). */
    uint64_t rescan_ms;  /* Time of the next full reconciliation, or UINT64_MAX if none is needed. */
    bool is_leader;      /* This node is the leader and has started its first full reconciliation. */
    uint64_t log_ms;     /* Earliest time to log another rejected request. */
};

/* ── imports_cluster.c ── */
/* The import_sink.add of a cluster node. On the leader, queues the instance for reconciliation.
 * Other nodes do nothing. Returns 0 or ERR_NOMEM. */
int imports_cluster_add(void *arg, const struct import_instance *i, const char *key, struct err *e) MUST_CHECK;
/* The import_sink.withdraw of a cluster node. On the leader, queues the instance for reconciliation, which decides
 * whether to register or deregister it. Other nodes do nothing. Returns 0 or ERR_NOMEM. */
int imports_cluster_withdraw(void *arg, const struct import_instance *i) MUST_CHECK;
/* On the leader, once all sources are read, reconciles the queued instances with the registry until the core is full. A
 * new leader, or a due rescan, queues all instances first. Any other node empties the queue. */
void imports_cluster_tick(struct imports *m);
/* Returns when imports_cluster_tick is next due: 0 for immediately, or UINT64_MAX for never. */
uint64_t imports_cluster_next_ms(const struct imports *m);
/* Empties the queue of instances to reconcile. */
void imports_cluster_clear(struct imports *m);

#endif
