/* Runs one node's cluster store on virtual time, without a registry. The store's updates are recorded as a text trace.
 * The host also tracks each instance's revision and uses it as the base revision of the next write.
 *
 *     host_start(&a, &fixture, "a");
 *     host_put(&a, "web", "x", "10.0.0.1");
 *     cluster_fixture_run(&fixture, 100);                 // milliseconds
 *     host_trace(&a)                                      // "paused, resumed, done web/x" */
#ifndef TESTS_UNIT_CLUSTER_CLUSTER_FIXTURE_H
#define TESTS_UNIT_CLUSTER_CLUSTER_FIXTURE_H

#include "base/buf.h"
#include "cluster/cluster.h"
#include "tests/lib/fakes/etcd_model.h"

#define HOST_TRACKED_MAX 1200 /* Maximum number of instances that a host tracks. */

struct cluster_fixture {
    struct vtime time;
    struct etcd_model *etcd;
};

struct tracked_instance {
    char name[32]; /* "SERVICE/ID", for example "web/x". */
    uint64_t revision;
    struct node_info *owner;
    struct instance_spec *spec;
};

struct host {
    struct peers peers; /* Must be first: callbacks cast it to the host. */
    struct cluster_fixture *fixture;
    const char *name;
    struct vhost vhost;
    struct vtimer tick;
    struct etcd *etcd;
    struct cluster *cluster;
    uint64_t tickets, n_done, n_replicated, n_unknown;
    uint64_t n_logged;        /* Number of log lines written. */
    char submitted[1200][32]; /* Instance name of each submitted operation, indexed by ticket. */
    struct tracked_instance tracked[HOST_TRACKED_MAX];
    size_t n_tracked;
    struct buf trace;
    bool is_quiet;         /* Omit per-instance updates from the trace. */
    bool adopts_orphans;   /* Take over each instance that the store reports as orphaned. */
    struct kv received_kv; /* Key-value pairs received through the store's callback. */
    int peer_code;         /* Result code that simulated peers return to this node. */
    uint64_t boot_ms;      /* Offset from virtual time to the node's monotonic clock. */
};

void cluster_fixture_init(struct cluster_fixture *b, uint64_t seed);
void cluster_fixture_fini(struct cluster_fixture *b);
void cluster_fixture_run(struct cluster_fixture *b, uint64_t ms);

void host_start(struct host *h, struct cluster_fixture *b, const char *name);
void host_kill(struct host *h);         /* Frees the node without leaving the cluster, as in a crash. */
const char *host_trace(struct host *h); /* Returns the updates recorded since the last call. */
/* Each function submits a store operation and returns its ticket. */
uint64_t host_put(struct host *h, const char *service, const char *id, const char *address);
uint64_t host_delete(struct host *h, const char *service, const char *id, uint64_t hold_ms);
uint64_t host_submit(struct host *h, enum store_op_kind kind, const char *service, const char *id);
/* Writes a key-value pair with a string value to the store. Returns 0 or the store's error code. */
int host_set_kv(struct host *h, const char *key, const char *value);
/* Return "KEY=VALUE ..." in a static buffer, listing the pairs received by callback or those currently in the store. */
const char *host_received_kv(const struct host *h);
const char *host_stored_kv(const struct host *h);
/* Returns the tracked instance, or NULL if the host does not know it. */
struct tracked_instance *host_find(struct host *h, const char *service, const char *id);

/* Convenience helpers for tests. */
/* Starts a node, runs until it is ready, and clears its trace. */
void host_join(struct host *h, struct cluster_fixture *b, const char *name);
/* Writes `n` instances of service "web", named `id` followed by 0, 1, and so on. */
void host_put_many(struct host *h, const char *id, unsigned n);
struct cluster_status host_status(const struct host *h);
size_t host_owned(const struct host *h, const char *node); /* Counts the instances that `node` owns, as seen by `h`. */
void host_expect(struct host *h, const char *expected, int line);
#define assert_trace(host, expected) host_expect(host, expected, __LINE__)

#endif
