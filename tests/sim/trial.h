/* A cluster on virtual time with its clients and its bad days, under the eyes of the truth: what random runs and
 * written stories share.
 *
 *     struct trial t;
 *     trial_init(&t, &options, seed);
 *     trial_start(&t);
 *     trial_ask(&t, &(struct trial_request){.type = EVENT_REGISTER, .cell = 0, .node = t.nodes.node[1]});
 *     trial_fault(&t, FAULT_KILL, t.nodes.node[1], NULL, true);
 *     while (trial_step(&t, end_us))
 *         ;
 *     trial_fini(&t);                                       // t.truth.wrong: what was not as promised */
#ifndef TESTS_SIM_TRIAL_H
#define TESTS_SIM_TRIAL_H

#include "tests/sim/truth.h"

#define MS     UINT64_C(1000) /* in µs */
#define SECOND (1000 * MS)

struct trial_options {
    unsigned n_nodes;
    uint32_t session_ms, freshness_ms, compact_ms, uneven; /* struct cluster_options */
    enum node_broken broken;
    /* now and then a watch leaves something out, as etcd's did for a while: little can be checked then */
    bool is_lossy;
    bool is_quiet; /* messages are quick, and none is lost or repeated */
};

struct trial {
    struct trial_options options;
    struct rng rng;
    struct vtime time;
    struct nodes nodes;
    struct truth truth;
    struct list errands; /* requests on their way */
    struct list heals;   /* faults that end by themselves */
    bool is_healed;      /* there are none any more */
    struct description *descs[TRUTH_CELLS][TRUTH_VARIANTS];
};

void trial_init(struct trial *t, const struct trial_options *o, uint64_t seed);
void trial_fini(struct trial *t);
void trial_start(struct trial *t); /* all nodes */
/* False: it is `until_us`, or something is wrong. */
bool trial_step(struct trial *t, uint64_t until_us);
struct node *trial_any_node(struct trial *t);

/* ── clients ── */

struct trial_request {
    enum event_type type; /* EVENT_SYNC: LIST CONSISTENT */
    unsigned cell;        /* of the truth */
    struct node *node;
    unsigned variant;         /* REGISTER */
    uint32_t hold_ms;         /* DEREGISTER */
    bool is_off;              /* DRAIN */
    enum check_status status; /* REPORT, of each third cell: those have a ttl check */
};

/* It is sent now. Returns its number. */
uint64_t trial_ask(struct trial *t, const struct trial_request *r);

/* ── faults ── */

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

/* It begins or ends, now. `other`: of FAULT_NODES_CUT, whom `node` cannot reach. */
void trial_fault(struct trial *t, enum fault fault, struct node *node, const struct node *other, bool is_on);
/* It begins now, and ends within `most_us`. */
void trial_strike(struct trial *t, enum fault fault, struct node *node, uint32_t most_us);
/* All faults end, all nodes run, and no message is late or lost any more. */
void trial_heal(struct trial *t);

/* ── tests/sim/trial_faults.c, for trial.c ── */
void trial_set_messages(struct trial *t, bool is_bad);
void trial_forget_faults(struct trial *t);

#endif
