/* Lets cluster nodes cooperate on health checks: they confirm each other's failed probes, and keep DNS answers current
 * while etcd cannot. confirm.c does the former, and overlay.h the latter ("Health checks" in
 * docs/design/lease-protocol.md). This part uses the store and the membership, which do not know it. */
#ifndef CLUSTER_HEALTH_HEALTH_H
#define CLUSTER_HEALTH_HEALTH_H

#include "cluster/membership/membership.h"
#include "cluster/store/store.h"

struct shared_health;

struct shared_health_deps { /* All pointers are borrowed. */
    struct cluster_context *ctx;
    struct membership *membership;
    struct cluster_store *store;
    struct core *core;
    const struct loop_time *time; /* The core's clock. Times in this part's own state are on that of `ctx`. */
};

/* Makes the new object the core's confirmer. */
struct shared_health *shared_health_new(const struct shared_health_deps *deps);
void shared_health_free(struct shared_health *h); /* Must follow the last callback of a probe. Accepts NULL. */

void shared_health_confirm(struct shared_health *h); /* Starts and ends the confirmations that are due. */
/* Advances the scan that obtains and applies the check results that etcd cannot deliver (the overlay). If
 * `have_nodes_changed`, the result of heartbeat_begin, the next scan starts without the usual delay. */
void shared_health_run_overlay(struct shared_health *h, bool have_nodes_changed);
/* Passes a peer's probe request or verdict to the confirmer, and a PEER_STATE to the overlay. Ignores other kinds. */
void shared_health_receive(struct shared_health *h, const struct node *from, const struct proxy_request *q);
/* Implements cluster_store_failure_fn. */
bool shared_health_keep_failure(struct shared_health *h, const struct store_record *r, bool was_critical);
/* Fills in `confirmations`, `refuted` and `partition`. */
void shared_health_status(const struct shared_health *h, struct cluster_status *out);

#endif
