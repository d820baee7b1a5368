/* One real cluster node, "a", whose etcd, peers and probe targets are scripted. It runs an event loop iteration only
 * when the node has asked for one or receives something, so a missing wakeup shows in the times of the trace.
 *
 * Without a registry, the store's updates are traced and the test submits the writes. With one, the node also runs
 * checks, heartbeats and the overlay. */
#ifndef TESTS_SIM_LONE_NODE_H
#define TESTS_SIM_LONE_NODE_H

#include "cluster/cluster.h"
#include "control/core/core.h"
#include "tests/sim/scripted_etcd.h"

#define LONE_BOOT_MS     1000000 /* The node's clock at the start of a transcript. */
#define LONE_WALL_MS     UINT64_C(1700000000000)
#define LONE_NAME_SIZE   32
#define LONE_NAMES_MAX   64
#define LONE_OUTPUT_MAX  (256 * 1024)
#define LONE_CALLS_MAX   8192
#define LONE_TICKETS_MAX 8192

struct peer_behaviour {
    char name[LONE_NAME_SIZE]; /* A node, or "*" for all others. */
    int code;                  /* The result of a request. ERR_IO applies only to pings. */
    bool is_slow;              /* The result comes only at the timeout. */
};

/* A request to a peer, until its result is delivered. */
struct outstanding {
    uint64_t due_ms;
    int code;
    peer_done_fn *done;
    void *arg;
};

struct running_probe {
    uint64_t probe;
    char id[LONE_NAME_SIZE];
};

struct lone_node {
    struct peers peers;
    struct trace trace;
    struct scripted_etcd etcd;
    struct cluster_options options;
    struct cluster *cluster; /* NULL until lone_node_start. */
    struct loop_time time;
    bool is_woken;
    bool is_in_module; /* See lone_module.h. */
    uint64_t nodes_version;

    struct peer_behaviour behaviours[LONE_NAMES_MAX]; /* The first is that for "*". */
    size_t n_behaviours;
    struct outstanding outstanding[LONE_CALLS_MAX];
    size_t n_outstanding;
    size_t n_flushed;                        /* The module has flushed this many of them. */
    struct proxy_request last_probe_request; /* The latest PEER_PROBE or PEER_TAKEOVER; only its numbers are valid. */
    uint64_t feed_serial;                    /* Of the latest request to a feeder, or search for one. */
    int64_t clock_error_ms;                  /* By how much the host's wall clock is ahead. */

    /* Without a registry. */
    bool is_polling;
    struct kv records; /* A struct known_record for each path, as a registry would remember it. */
    char tickets[LONE_TICKETS_MAX][LONE_NAME_SIZE]; /* The path of each submitted operation. */
    uint64_t n_tickets;

    /* With a registry. */
    struct check_spec *default_check; /* Of all services, or NULL. Owned. */
    struct running_probe probes[LONE_CALLS_MAX];
    size_t n_probes;
    struct registry *registry;
    struct answer_db *answer_db;
    struct publisher *publisher;
    struct health *health;
    struct changelog *changelog;
    struct core *core;
};

struct known_record {
    uint64_t revision;
    struct node_info *owner;
};

void lone_node_init(struct lone_node *n);
void lone_node_fini(struct lone_node *n); /* The caller frees trace.out. */
int lone_node_start(struct lone_node *n, bool has_registry, struct err *e);
int lone_node_start_module(struct lone_node *n, const char *config, struct err *e);

/* Begin and end an iteration, in which the caller may call the node. */
void lone_node_begin(struct lone_node *n);
void lone_node_end(struct lone_node *n);
void lone_node_run(struct lone_node *n, uint64_t until_ms); /* Runs all that is due up to that time. */

struct peer_behaviour *lone_node_set_peer(struct lone_node *n, const char *name); /* Returns a zeroed entry. */
/* Ends the running probes whose instance IDs match `pattern`. Returns their number. A probe runs until this call, so
 * that the times in a transcript do not depend on the scheduler. */
size_t lone_node_end_probes(struct lone_node *n, const char *pattern, enum check_status status, const char *output);
struct known_record lone_node_record(const struct lone_node *n, const char *path);
/* Public revisions are written as "ETCD-REVISION.POSITION". */
const char *lone_node_format_revision(const struct lone_node *n, uint64_t revision, char out[LONE_NAME_SIZE]);
uint64_t lone_node_parse_revision(const struct lone_node *n, const char *text);

#endif
