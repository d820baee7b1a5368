/* Applies RENEW_TIMEOUT while etcd is down. Clients then wander between the nodes, which refuse their renewals. The
 * nodes tell each other whom they have heard, so that each can tell a silent client from a wandering one. */
#ifndef CLUSTER_HEALTH_SILENT_CLIENTS_H
#define CLUSTER_HEALTH_SILENT_CLIENTS_H

#include "base/map.h"
#include "cluster/health/health.h"
#include "model/registry/instance.h"

#define CLIENT_SET_BITS 65536

struct confirmer;

enum client_activity {
    CLIENT_UNKNOWN,
    CLIENT_HEARD,
    CLIENT_SILENT, /* Most clients are heard, and the instance's port is closed or others serve each of its names. */
    CLIENT_LOST,   /* Most clients are heard, the port is closed, and the lease would have expired. */
};

/* Counts distinct clients approximately, by their hashes. */
struct client_set {
    uint8_t bits[CLIENT_SET_BITS / 8];
    uint32_t n;
};

/* Times are on the lease clock, which does not count a stall of this node. */
struct silent_clients {
    const struct shared_health_deps *deps;
    struct map clients;
    bool is_listening;
    uint64_t until_ms;              /* When this node last listened. */
    uint64_t settled_ms;            /* When the verdicts from that time end. */
    struct client_set heard, quiet; /* Those that the current scan has found. */
    bool are_most_heard;            /* In the previous scan. */
};

/* Borrows `deps`. Returns 0 or ERR_NOMEM. Call silent_clients_fini in either case. */
int silent_clients_init(struct silent_clients *s, const struct shared_health_deps *deps) MUST_CHECK;
void silent_clients_fini(struct silent_clients *s);
/* Starts a scan of the registry. When this node or a peer has etcd again, the verdicts last for another `settling_ms`,
 * and CLIENT_LOST for a lease longer, because the owner starts the lease over. */
void silent_clients_begin_scan(struct silent_clients *s, bool lacks_etcd, uint64_t settling_ms);
/* Notes a renewal that this node has refused, and tells the peers. Call it for each instance in each scan. */
void silent_clients_update(struct silent_clients *s, struct instance *i);
/* Probes the instance's port if its client is silent. Call it every few seconds. */
void silent_clients_probe(struct silent_clients *s, struct confirmer *confirmer, const struct instance *i);
void silent_clients_receive(struct silent_clients *s, const struct instance *i); /* Handles PEER_HEARD. */
/* If the servers check the instance, `fails_checks` replaces the probe of its port, and it is never just silent. */
enum client_activity silent_clients_verdict(const struct silent_clients *s, const struct instance *i,
                                            bool fails_checks);

#endif
