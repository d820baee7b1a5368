/* The overlay applies check results that etcd cannot deliver, because it accepts no writes, this node cannot read it,
 * or the owner of the instance has failed and still has its session. */
#ifndef CLUSTER_HEALTH_OVERLAY_H
#define CLUSTER_HEALTH_OVERLAY_H

#include "cluster/health/health.h"

struct overlay;

struct overlay *overlay_new(const struct shared_health_deps *deps); /* Copies `deps`. NULL if out of memory. */
void overlay_free(struct overlay *o);                               /* Accepts NULL. */

/* Starts a scan of the registry if one is needed and due, and continues it for one slice. The scan sends check results
 * to peers and applies the recorded ones. It waits while too many messages are unanswered. */
void overlay_begin(struct overlay *o);
void overlay_scan_now(struct overlay *o); /* Starts the next scan without the usual delay. */
/* Handles a peer's check result (PEER_STATE, PEER_STAND_IN), its request for results (PEER_BEHIND), or its report of a
 * newer revision (PEER_AHEAD). */
void overlay_receive(struct overlay *o, const struct node *from, const struct proxy_request *q);
void overlay_restore_failure(struct overlay *o, const struct store_record *r); /* Records a critical result for `r`. */

#endif
