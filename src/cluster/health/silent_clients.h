/* Applies RENEW_TIMEOUT while etcd is down. Clients then wander between the nodes, which refuse their renewals. The
 * nodes tell each other whom they have heard, so that each can tell a silent client from a wandering one. */
#ifndef CLUSTER_HEALTH_SILENT_CLIENTS_H
#define CLUSTER_HEALTH_SILENT_CLIENTS_H

#include "base/map.h"
#include "cluster/health/health.h"
#include "model/registry/instance.h"

#define CLIENT_SET_BITS 65536

enum client_activity { CLIENT_UNKNOWN, CLIENT_HEARD, CLIENT_SILENT };

/* Counts distinct clients approximately, by their hashes. */
struct client_set {
    uint8_t bits[CLIENT_SET_BITS / 8];
    uint32_t n;
};

/* Times are on the lease clock, which does not count a stall of this node. */
struct silent_clients {
    const struct shared_health_deps *deps;
    struct map renewals;
    bool is_listening;
    uint64_t since_ms, until_ms;    /* The period in which this node has listened, or 0 if there is none. */
    struct client_set heard, quiet; /* Those that the current scan has found. */
    bool are_most_heard;            /* In the previous scan. */
};

/* Borrows `deps`. Returns 0 or ERR_NOMEM. Call silent_clients_fini in either case. */
int silent_clients_init(struct silent_clients *s, const struct shared_health_deps *deps) MUST_CHECK;
void silent_clients_fini(struct silent_clients *s);
/* Starts a scan of the registry. When etcd is back, the verdicts stay as they are while `is_settling`. */
void silent_clients_begin_scan(struct silent_clients *s, bool lacks_etcd, bool is_settling);
/* Notes a renewal that this node has refused, and tells the peers. Call it for each instance in each scan. */
void silent_clients_update(struct silent_clients *s, struct instance *i);
void silent_clients_receive(struct silent_clients *s, const struct instance *i); /* Handles PEER_HEARD. */
/* Returns CLIENT_SILENT only if most clients are heard, and if other instances serve each of the instance's tags. */
enum client_activity silent_clients_verdict(const struct silent_clients *s, const struct instance *i);

#endif
