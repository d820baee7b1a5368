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
#ifndef TESTS_SIM_TRIAL_H
#define TESTS_SIM_TRIAL_H

#include "tests/sim/truth.h"

#define MS     UINT64_C(1000) /* One millisecond of virtual time, which is counted in microseconds. */
#define SECOND (1000 * MS)

struct trial_options {
    unsigned n_nodes;
    uint32_t session_ms, freshness_ms, compact_ms, uneven; /* Copied into struct cluster_options. */
    enum node_broken broken;
    /* Watches occasionally skip events, as some etcd versions did. Most invariants cannot be checked in this mode. */
    bool is_lossy;
    bool is_quiet; /* Messages have minimal latency and are never lost or repeated. */
};

struct trial {
    struct trial_options options;
    struct rng rng;
    struct vtime time;
    struct nodes nodes;
    struct truth truth;
    struct list errands; /* Client requests that have not reached their nodes yet. */
    struct list heals;   /* Active faults, each with a timer that ends it. */
    bool is_healed;      /* simulation_heal has cleared all faults. */
    struct description *descs[TRUTH_CELLS][TRUTH_VARIANTS];
};

void trial_init(struct trial *t, const struct trial_options *o, uint64_t seed);
void trial_fini(struct trial *t);
void trial_start(struct trial *t); /* Starts all nodes. */
/* Runs the next event and checks the invariants. Returns false once `until_us` is reached or an invariant has been
 * violated. */
bool trial_step(struct trial *t, uint64_t until_us);
struct node *trial_any_node(struct trial *t);

/* ── clients ── */

struct trial_request {
    enum event_type type; /* EVENT_SYNC stands for the command LIST CONSISTENT. */
    unsigned cell;        /* Target instance, as an index into invariants.instances. */
    struct node *node;
    unsigned variant;         /* For REGISTER: selects the instance spec with port 8000 + variant. */
    uint32_t hold_ms;         /* For DEREGISTER: how long re-registration is blocked. */
    bool is_off;              /* For DRAIN: stop draining instead of starting. */
    enum check_status status; /* For REPORT. Only every third instance has a TTL check to report on. */
};

/* Sends a client request to r->node and returns its request id. */
uint64_t trial_ask(struct trial *t, const struct trial_request *r);

/* ── fault injection ── */

enum fault {
    FAULT_CUT,
    FAULT_CUT_BACK,
    FAULT_NODES_CUT,
    FAULT_ALONE,
    FAULT_KILL,
    FAULT_LEAVE,
    FAULT_STOP,
    FAULT_MAJORITY,
    FAULT_LEADER,
    FAULT_COMPACT,
    FAULT_MESSAGES,
    FAULT_REPLACE,
    FAULT_RESTORE,
    N_FAULTS
};

/* Starts or ends a fault. For FAULT_PEER_PARTITION, `other` is the node that `node` cannot reach. */
void trial_fault(struct trial *t, enum fault fault, struct node *node, const struct node *other, bool is_on);
/* Starts a fault that ends automatically after a random time of up to `max_us`. */
void trial_strike(struct trial *t, enum fault fault, struct node *node, uint32_t most_us);
/* Ends all faults, restarts or resumes all nodes, and disables slow and lost messages. */
void trial_heal(struct trial *t);

/* ── internal, defined in tests/sim/simulation_faults.c ── */
void trial_set_messages(struct trial *t, bool is_bad);
void trial_forget_faults(struct trial *t);

#endif
