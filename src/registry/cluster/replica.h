/* The events that only the registry of a cluster node receives. */
#ifndef REGISTRY_CLUSTER_REPLICA_H
#define REGISTRY_CLUSTER_REPLICA_H

#include "registry/registry.h"

/* Handles EVENT_STORE in a cluster: operation results, replicated writes, orphans and pauses. */
int replica_store_event(struct registry *r, const struct store_update *update, uint64_t now_ms,
                        struct effects *out) MUST_CHECK;
/* Handles EVENT_OVERLAY. */
int overlay_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* The results of a stand-in's checks have no effect in the registry until this node takes ownership. */
int stand_in_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;

#endif
