/* Handles a client's request at a cluster node, for example by proxying a renewal to the node that owns the lease. */
#ifndef MODEL_REGISTRY_CLUSTER_PROXY_H
#define MODEL_REGISTRY_CLUSTER_PROXY_H

#include "model/registry/write/op.h"

/* Returns the text with which a paused node refuses a request. It says whether to try another node. */
const char *proxy_paused_message(const struct registry *r);

/* Starts an operation on a cluster node, and takes ownership of `op`. A request is rejected, waits for the replica to
 * catch up, or starts as on a standalone server (request_start). A renewal of another node's instance is proxied to
 * that node, or takes the instance over. OP_ADOPT and OP_STRAND handle an instance whose node has left. */
void proxy_op_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out);
/* Handles the cluster store's result for an operation: passes on the lease owner's reply, replies with an error, notes
 * that the replica has caught up, or applies the committed write. Returns true if the caller must restart the
 * operation, and false if it is finished. */
bool proxy_op_complete(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
                       struct effects *out);

/* Handles EVENT_SYNC: asks the store to report when this node has all earlier commits, and sync_complete then replies.
 * A standalone or paused registry replies at once. */
void sync_event(struct registry *r, const struct event *ev, struct effects *out);
/* Replies to an EVENT_SYNC that the store has completed, and frees `op`. */
void sync_complete(struct registry *r, struct op *op, const struct store_update *update, struct effects *out);
/* Frees the OP_SYNC operations that are still in flight at shutdown. */
void syncs_free(struct registry *r);

#endif
