/* Applies health check results to a cluster node's DNS answers while etcd cannot deliver them. That happens when etcd
 * accepts no writes, this node cannot read it, or the owner of the instance has failed and still has its session. */
#ifndef CLUSTER_HEALTH_OVERLAY_H
#define CLUSTER_HEALTH_OVERLAY_H

#include "cluster/health/health.h"

struct confirmer;
struct overlay;

struct overlay *overlay_new(const struct shared_health_deps *deps); /* Copies `deps`. */
void overlay_free(struct overlay *o);

/* Starts a scan of the registry if one is needed and due, and continues it for one slice. The scan starts and stops the
 * checks of other nodes' instances, reports this node's results to its peers, and applies what is known. It waits while
 * too many messages are unanswered. */
void overlay_begin(struct overlay *o, struct confirmer *confirmer);
void overlay_scan_now(struct overlay *o); /* Starts the next scan without the usual delay. */
void overlay_receive(struct overlay *o, const struct proxy_request *q); /* Handles an owner's report, PEER_STATE. */
/* Implements cluster_store_failure_fn. */
bool overlay_keep_failure(struct overlay *o, const struct store_record *r, bool was_critical);

#endif
