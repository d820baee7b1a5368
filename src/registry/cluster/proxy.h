/* The rules that a cluster adds to the handling of requests. */
#ifndef REGISTRY_CLUSTER_PROXY_H
#define REGISTRY_CLUSTER_PROXY_H

#include "registry/write/op.h"

/* Applies the cluster rules before an operation starts. Returns 1 if it took ownership of `op`, 0 if the operation
 * proceeds as in standalone mode, or ERR_NOMEM. */
int proxy_op_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Handles the cluster store's result for an operation. Returns true if the caller must restart it. */
bool proxy_op_complete(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
                       struct effects *out);

/* Handles EVENT_SYNC. */
int sync_event(struct registry *r, const struct event *ev, struct effects *out) MUST_CHECK;
/* Replies to an EVENT_SYNC that the store has completed, and frees `op`. */
void sync_complete(struct registry *r, struct op *op, const struct store_update *update, struct effects *out);
/* Frees the OP_SYNC operations that are still in flight at shutdown. */
void syncs_free(struct registry *r);

#endif
