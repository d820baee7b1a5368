/* Confirmation of failed probes by other nodes, for the owner of the instance and for the peers that it asks. */
#ifndef CLUSTER_HEALTH_CONFIRM_H
#define CLUSTER_HEALTH_CONFIRM_H

#include "cluster/health/health.h"

struct confirmer;

/* Copies `deps`, and registers with the core. Returns NULL if out of memory. */
struct confirmer *confirmer_new(const struct shared_health_deps *deps);
void confirmer_free(struct confirmer *c); /* Accepts NULL. */

void confirm_begin(struct confirmer *c); /* Starts and ends the confirmations that are due. */
/* Handles PEER_PROBE and PEER_TAKEOVER. */
void confirm_probe(struct confirmer *c, const struct node *from, const struct proxy_request *q);
void confirm_verdict(struct confirmer *c, const struct proxy_request *q); /* Handles PEER_VERDICT. */
void confirm_status(const struct confirmer *c, struct cluster_status *out);

#endif
