/* Queues the store writes of each instance, and starts those that the registry itself finds due, such as a state change
 * or an expiry. */
#ifndef MODEL_REGISTRY_WRITE_RECONCILE_H
#define MODEL_REGISTRY_WRITE_RECONCILE_H

#include "model/registry/write/op.h"

/* Starts `op`, or queues it behind the pending one. Takes ownership of `op`. */
void op_submit(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out);
/* Handles the store's result for an in-flight operation: applies it and replies, or in a cluster may restart it, and
 * then starts the requests queued behind it. A cancelled operation's result is ignored. */
void op_complete(struct registry *r, const struct store_update *update, uint64_t now_ms, struct effects *out);
/* Restarts a request ahead of those queued behind it, and reconciles the entry. An internal operation, such as an
 * expiry, is dropped instead, and reconciliation decides whether it is still needed. */
void op_restart(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out);
/* Brings an entry up to date: starts any change that is due, and rearms the timer or discards the entry. */
void entry_reconcile(struct registry *r, struct entry *e, uint64_t now_ms, struct effects *out);

/* Handles EVENT_PROBE_RESULT: updates the check, and starts any write that follows from it unless one is pending. An
 * outdated result is ignored. */
void probe_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out);
/* Handles EVENT_TIME: processes a batch of the timers that are due, unless the node is paused. */
void time_event(struct registry *r, uint64_t now_ms, struct effects *out);

#endif
