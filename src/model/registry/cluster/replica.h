/* Handles the registry's events that occur only in a cluster, such as updates from etcd. */
#ifndef MODEL_REGISTRY_CLUSTER_REPLICA_H
#define MODEL_REGISTRY_CLUSTER_REPLICA_H

#include "model/registry/registry.h"

/* Handles EVENT_STORE in a cluster: the result of an operation, another node's write, an instance whose node has left,
 * or the start or end of a pause, during which the replica may be stale. */
void replica_store_event(struct registry *r, const struct store_update *update, uint64_t now_ms, struct effects *out);
/* Handles EVENT_OVERLAY: gives an instance another state on this node only, without a write, and reports the change.
 * Ignores an unknown instance. */
void overlay_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out);
/* Handles EVENT_STAND_IN: starts or stops running the checks of an instance that another node owns, and ignores any
 * other instance. Running checks only get the new interval. The results have no effect in the registry until this node
 * takes ownership. */
void stand_in_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out);

#endif
