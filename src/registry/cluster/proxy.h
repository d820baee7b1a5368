/* The rules that a cluster adds to the handling of requests. */
#ifndef REGISTRY_CLUSTER_PROXY_H
#define REGISTRY_CLUSTER_PROXY_H

#include "registry/write/op.h"

/* Like request_start, in a cluster. The operation may first be proxied to the owner, wait for the replica to catch up,
 * or take ownership. It may also be an adoption, which no client has requested. */
int proxy_op_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Handles the cluster store's result for an operation. Returns true if the caller must restart it. */
bool proxy_op_complete(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
                       struct effects *out);

/* Handles EVENT_SYNC: asks the store to report when this node has all earlier commits, and sync_complete then replies.
 * A standalone or paused registry replies at once. Returns 0 or ERR_NOMEM. */
int sync_event(struct registry *r, const struct event *ev, struct effects *out) MUST_CHECK;
/* Replies to an EVENT_SYNC that the store has completed, and frees `op`. */
void sync_complete(struct registry *r, struct op *op, const struct store_update *update, struct effects *out);
/* Frees the OP_SYNC operations that are still in flight at shutdown. */
void syncs_free(struct registry *r);

#endif
