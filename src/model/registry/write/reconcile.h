/* The queue of an entry's operations, and the changes that the registry starts itself. */
#ifndef MODEL_REGISTRY_WRITE_RECONCILE_H
#define MODEL_REGISTRY_WRITE_RECONCILE_H

#include "model/registry/write/op.h"

/* Starts `op`, or queues it behind the pending one. On ERR_NOMEM nothing changes and the caller still owns `op`. */
int op_submit(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Handles the store's result for an in-flight operation: applies it and replies, or in a cluster may restart it, and
 * then starts the requests queued behind it. A cancelled operation's result is ignored. Returns 0, or ERR_NOMEM without
 * changes. */
int op_complete(struct registry *r, const struct store_update *update, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Restarts a request ahead of those queued behind it, and reconciles the entry. An internal operation, such as an
 * expiry, is dropped instead, and reconciliation decides whether it is still needed. */
void op_restart(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out);
/* Brings an entry up to date: starts the requests queued behind `spare`, starts any change that is due, and rearms the
 * timer or discards the entry. `spare` is a finished operation to reuse or free, or NULL. The caller reserves the
 * effects. On ERR_NOMEM the timer is due immediately, to retry the remaining work. */
int entry_reconcile(struct registry *r, struct entry *e, struct op *spare, uint64_t now_ms, struct effects *out);

/* Handles EVENT_PROBE_RESULT: updates the check, and starts any write that follows from it unless one is pending. An
 * outdated result is ignored. Returns 0 or ERR_NOMEM. */
int probe_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Handles EVENT_TIME: processes a batch of the timers that are due, unless the node is paused. Returns 0 or
 * ERR_NOMEM. */
int time_event(struct registry *r, uint64_t now_ms, struct effects *out) MUST_CHECK;

#endif
