/* Internal interface between the parts of the module in module.h. */
#ifndef CONTROL_NOTIFY_IO_ALERTING_H
#define CONTROL_NOTIFY_IO_ALERTING_H

#include "control/notify/io/module.h"

/* An upgrade replaces the store, so the pointer must not be kept. */
static inline struct store *alerting_store(const struct alerting *n)
{
    return core_deps(n->deps.core)->store;
}

static inline bool alerting_is_clustered(const struct alerting *n)
{
    return n->deps.nodes != NULL;
}

/* ── saved_state.c ── */

/* What alerting_restore loads besides the silences. */
struct restore_scope {
    bool has_history;
    uint64_t notifiers; /* mask of those whose delivery state is loaded */
};

/* Queues a value for the store, with the version line in front, or the deletion of the key if `len` is 0. Saves neither
 * delivery state nor history while the store has some of an unknown format version. */
void alerting_save(void *arg, const char *key, const void *value, size_t len);
/* Reads the silences and the values in `scope` from the store. If reading fails, logs a
 * warning and applies what has been read. */
void alerting_restore(struct alerting *n, struct restore_scope scope);
/* Deletes the delivery state of the notifiers that no node has any more. If one of them came back, it would take
 * today's alerts for those that it sent long ago. */
void alerting_delete_orphans(struct alerting *n);

/* ── role.c ── */

/* Tells the scheduler whether this node leads, and through which notifiers it sends. Loads the history at the first
 * call and whenever the node becomes the leader, and the delivery state of the notifiers that it takes over. The first
 * call also rebuilds the alerts of instances and services from the history. */
void alerting_update_role(struct alerting *n);
/* Exchanges alerts and notifiers with the other nodes, and takes over or gives up notifiers accordingly. */
void alerting_coordinate(struct alerting *n);

/* ── self_checks.c ── */

/* Reports the condition of a certificate. In a cluster, the subject names the node, because each has its own.
 * A name with an endpoint is that of another program's certificate, which the node has only seen. */
void alerting_report_certificate(void *arg, const struct condition *c);
/* Checks the store and the hosts, and has the other modules check themselves and, when due, their certificates. A call
 * within SELF_CHECK_MS of the last check only sets is_check_pending. Every state change wakes the event loop, so an
 * idle server needs no periodic check. */
void alerting_check_self(struct alerting *n);

#endif
