/* Detects clients that have stopped renewing their leases while etcd accepts no writes. At other times,
 * model/registry/lease/silent.h does that. During such an outage, clients wander between the nodes, which refuse their
 * renewals. Each node reports the renewals that it receives to its peers, so that they can distinguish a silent client
 * from a wandering one. */
#ifndef CLUSTER_HEALTH_SILENT_CLIENTS_H
#define CLUSTER_HEALTH_SILENT_CLIENTS_H

#include "cluster/health/health.h"
#include "model/registry/host.h"

struct confirmer;

/* Times are on the lease clock, which does not count a stall of this node. */
struct silent_clients {
    const struct shared_health_deps *deps;
    uint32_t outage; /* How often this node has begun to listen. */
    bool is_listening;
    bool has_etcd;         /* It is only full, so the live nodes still renew the leases that they own. */
    bool is_deaf;          /* This node has started since, without a session, so it receives no reports from peers. */
    bool has_failed_nodes; /* Several, on which a client can lose more time than RENEW_TIMEOUT allows for. */
    uint64_t until_ms;     /* When this node last listened. */
    uint64_t settled_ms;   /* When the evidence from that time is dropped. */
    uint64_t blind_ms;     /* When it last had several remote clients and heard none, or 0. */
    bool hears_any;        /* The current scan has found a remote client that is heard. */
};

/* Starts a scan of the registry. When this node or a peer can write again, the evidence lasts for another
 * `settling_ms`, in which the owners gather their own. */
void silent_clients_begin_scan(struct silent_clients *s, bool lacks_etcd, uint64_t settling_ms);
/* Notes a renewal that this node has received, and notifies the peers. Call it for each instance in each scan. */
void silent_clients_update(struct silent_clients *s, struct instance *i);
/* Probes the instance's port if its client is about to be silent. Call it every few seconds. */
void silent_clients_probe(struct silent_clients *s, struct confirmer *confirmer, const struct instance *i);
void silent_clients_receive(struct silent_clients *s, const struct instance *i); /* Handles PEER_HEARD. */
/* Returns whether this node has evidence about the instance's client. */
bool silent_clients_know(const struct silent_clients *s, const struct instance *i);
/* Returns whether the agent has reported a refused connection to this node, which has since found the port open and
 * cannot hear the owner. The agent reports the recovery only until some node accepts it. */
bool silent_clients_missed_restart(const struct silent_clients *s, const struct instance *i);
/* Returns what the nodes have heard of the client, and what this one has seen of the port. Requires
 * silent_clients_know. */
struct client_observation silent_clients_observe(const struct silent_clients *s, const struct instance *i);

#endif
