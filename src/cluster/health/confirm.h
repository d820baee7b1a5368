/* Confirmation of failed probes by other nodes, for the owner of the instance and for the peers that it asks. */
#ifndef CLUSTER_HEALTH_CONFIRM_H
#define CLUSTER_HEALTH_CONFIRM_H

#include "cluster/health/health.h"

struct confirmer;
struct instance;

struct port_listener {
    void (*on_result)(void *arg, const struct instance *i, const struct probe_result *result);
    void *arg;
};

/* Copies `deps`, and registers with the core. */
struct confirmer *confirmer_new(const struct shared_health_deps *deps);
void confirmer_free(struct confirmer *c);

/* Ends the confirmations that have timed out and starts queued ones, in periodic batches. Also ends an expired
 * partition alert, which lets rebalancing resume. */
void confirm_begin(struct confirmer *c);
/* Handles PEER_PROBE and PEER_TAKEOVER: starts the probe, or replies with CHECK_NONE at once if it cannot run. */
void confirm_probe(struct confirmer *c, const struct node *from, const struct proxy_request *q);
/* Probes the instance's port once from this node. The listener is not called if the probe cannot run, or if the
 * instance has moved or gone meanwhile. */
void confirm_probe_port(struct confirmer *c, const struct instance *i, struct port_listener listener);
/* Handles PEER_VERDICT, a peer's probe result. A success ends the confirmation and replaces the withheld failure, if
 * any. The last unsuccessful verdict confirms the failure. A verdict that matches no running confirmation is
 * ignored. */
void confirm_verdict(struct confirmer *c, const struct proxy_request *q);
void confirm_suspicion(struct confirmer *c, const struct proxy_request *q); /* Handles PEER_SUSPICION. */
/* Fills in `confirmations`, `refuted` and `partition`. */
void confirm_status(const struct confirmer *c, struct cluster_status *out);

#endif
