/* A simulated cluster on virtual time, with clients, fault injection and an invariant checker. Both the randomized
 * tests and the scripted scenarios use it.
 *
 *     struct simulation t;
 *     simulation_init(&t, &options, seed);
 *     simulation_start(&t);
 *     simulation_send(&t, &(struct simulation_request){.type = EVENT_REGISTER, .node = t.nodes.node[1]});
 *     simulation_set_fault(&t, FAULT_KILL, t.nodes.node[1], NULL, true);
 *     while (simulation_step(&t, end_us))
 *         ;
 *     simulation_fini(&t);                  // t.invariants.violation describes the first violation, if any */
#ifndef TESTS_SIM_SIMULATION_H
#define TESTS_SIM_SIMULATION_H

#include "tests/sim/invariants.h"

#define MS     UINT64_C(1000) /* One millisecond of virtual time, which is counted in microseconds. */
#define SECOND (1000 * MS)

struct simulation_options {
    unsigned n_nodes;
    uint32_t session_ms, max_staleness_ms, compact_ms, rebalance_threshold; /* Copied into struct cluster_options. */
    enum disabled_rule disabled_rule;
    /* Watches occasionally skip events, as some etcd versions did. Most invariants cannot be checked in this mode. */
    bool has_lossy_watches;
    bool has_mixed_timing;  /* See struct nodes. */
    bool has_ideal_network; /* Messages have minimal latency and are never lost or repeated. */
};

struct simulation {
    struct simulation_options options;
    struct rng rng;
    struct vtime time;
    struct nodes nodes;
    struct invariants invariants;
    struct list in_flight;    /* Client requests that have not reached their nodes yet. */
    struct list timed_faults; /* Active faults, each with a timer that ends it. */
    bool is_healed;           /* simulation_heal has cleared all faults. */
    struct instance_spec *specs[TRACKED_INSTANCES][TRACKED_VARIANTS];
};

void simulation_init(struct simulation *t, const struct simulation_options *o, uint64_t seed);
void simulation_fini(struct simulation *t);
void simulation_start(struct simulation *t); /* Starts all nodes. */
/* Runs the next event and checks the invariants. Returns false once `until_us` is reached or an invariant has been
 * violated. */
bool simulation_step(struct simulation *t, uint64_t until_us);
struct node *simulation_random_node(struct simulation *t);

/* ── clients ── */

struct simulation_request {
    enum event_type type; /* EVENT_SYNC stands for the command LIST CONSISTENT. */
    unsigned instance;    /* Target instance, as an index into invariants.instances. */
    struct node *node;
    unsigned variant;         /* For REGISTER: selects the instance spec with port 8000 + variant. */
    uint32_t hold_ms;         /* For DEREGISTER: how long re-registration is blocked. */
    bool is_off;              /* For DRAIN: stop draining instead of starting. */
    enum check_status status; /* For REPORT. Only every third instance has a TTL check to report on. */
};

/* Sends a client request to r->node and returns its request id. */
uint64_t simulation_send(struct simulation *t, const struct simulation_request *r);

/* ── fault injection ── */

enum fault {
    FAULT_ETCD_PARTITION,
    FAULT_ETCD_NO_RESPONSES,
    FAULT_PEER_PARTITION,
    FAULT_ISOLATE,
    FAULT_KILL,
    FAULT_LEAVE,
    FAULT_STOP,
    FAULT_QUORUM_LOSS,
    FAULT_ELECTION,
    FAULT_COMPACT,
    FAULT_DEGRADED_NETWORK,
    FAULT_REPLACE,
    FAULT_RESTORE,
    N_FAULTS
};

/* Starts or ends a fault. For FAULT_PEER_PARTITION, `other` is the node that `node` cannot reach. */
void simulation_set_fault(struct simulation *t, enum fault fault, struct node *node, const struct node *other,
                          bool is_on);
/* Starts a fault that ends automatically after a random time of up to `max_us`. */
void simulation_inject(struct simulation *t, enum fault fault, struct node *node, uint32_t max_us);
/* Ends all faults, restarts or resumes all nodes, and disables slow and lost messages. */
void simulation_heal(struct simulation *t);

/* ── internal, defined in tests/sim/simulation_faults.c ── */
void simulation_set_network(struct simulation *t, bool is_degraded);
void simulation_cancel_fault_timers(struct simulation *t);

#endif
