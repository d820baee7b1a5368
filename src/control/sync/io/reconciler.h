/* Registers and deregisters the instances imported from etcd or Consul, so that the registry matches their source. One
 * cluster node or a standalone server does this. Each instance has a marker in its metadata.
 *
 * A changed key queues its instance. At the end of the event loop iteration, the reconciler compares the key with the
 * registry and issues REGISTER or DEREGISTER if they differ. That also handles a leader change, a rejected request and
 * a manual deregistration. A direct registration with the same ID takes precedence. */
#ifndef CONTROL_SYNC_IO_RECONCILER_H
#define CONTROL_SYNC_IO_RECONCILER_H

#include "control/core/core.h"
#include "control/sync/import.h"
#include "platform/sys/loop.h"

struct reconciler {
    /* The caller sets these members. All are borrowed. */
    struct core *core;
    struct main_loop *main_loop;
    const struct loop_time *time;
    const char *marker;          /* The metadata key that identifies this source's instances. */
    const struct import *import; /* If NULL, there are no keys. */
    /* If set, it may replace *desired, a reference to the key's spec. `existing` and *desired may be NULL. */
    void (*amend)(void *arg, const char *service, const struct instance *existing, struct instance_spec **desired);
    void *arg;

    uint64_t request;    /* Request ID (event.request) shared by all events that the import submits. */
    struct list pending; /* Instances to reconcile with the registry (struct pending_import). */
    uint64_t rescan_ms;  /* Time of the next full reconciliation, or UINT64_MAX if none is needed. */
    uint64_t log_ms;     /* Earliest time to log another rejected request. */
    bool is_active;
};

void reconciler_init(struct reconciler *m); /* Uses up one of the core's reply handlers. */
/* Queues an instance, unless the reconciler is inactive. */
void reconciler_enqueue(struct reconciler *m, const char *service, const char *id);
void reconciler_retry(struct reconciler *m); /* Schedules a full reconciliation, after a failure. */
void reconciler_change(struct reconciler *m,
                       const struct registry_change *change); /* Call for every registry change. */
/* Reconciles a batch of queued instances, if this process may write them. On becoming active, it queues all. */
void reconciler_tick(struct reconciler *m, bool is_active);
/* Returns when reconciler_tick is next due: 0 for immediately, or UINT64_MAX for never. */
uint64_t reconciler_next_ms(const struct reconciler *m);
void reconciler_stop(struct reconciler *m); /* Makes it inactive until the next tick, and frees the queue. */

#endif
