/* Randomized cluster simulation on virtual time. 3 to 7 nodes share one etcd while clients register, renew and read at
 * random nodes. Messages are delayed and lost, links are partitioned, and processes are stopped and killed. The
 * cluster's guarantees are checked throughout (tests/sim/invariants.h). Finally all faults are cleared. Renewed
 * instances must then stay on every node without any write to etcd, and all others must have expired.
 *
 *     test_cluster                 runs 500 seeds, then verifies that disabling each protocol rule is detected
 *     test_cluster SEED            runs one seed and prints its trace
 *     test_cluster FROM TO         runs a range of seeds
 *     test_cluster --without RULE [SEED]    disables freshness, slack, swap, fence or undecided */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "tests/sim/trial.h"

#define CHAOS   (45 * SECOND)
#define HEALING (45 * SECOND) /* Time allowed for the cluster to converge after the faults end. */
/* Time allowed to converge if watches lose events. Nodes detect that only by auditing their replicas, about once a
 * minute. */
#define AUDITS (150 * SECOND)
#define STEADY (10 * SECOND)

/* Sanitizer builds are slow, and fewer seeds are enough to find memory errors. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define SEEDS    100
#define IS_SHORT true
#else
#define SEEDS    500
#define IS_SHORT false
#endif
#define BROKEN_SEEDS 2000

struct run {
    struct trial trial;
    struct vtimer client, fault, strike;
    struct node *struck;
    struct lazy {
        struct vtimer timer;
        struct run *run;
    } lazy[TRUTH_CELLS];
    uint32_t pause_us; /* Mean interval between injected faults. */
    bool has_restores;
    bool is_lazy; /* Clients renew just before or just after their leases expire. */
};

/* ── clients ── */

static void ask(struct run *r, enum event_type type, unsigned cell)
{
    struct rng *rng = &r->trial.rng;
    const struct trial_request request = {
        .type = type,
        .cell = cell,
        .node = trial_any_node(&r->trial),
        .variant = rng_below(rng, TRUTH_VARIANTS),
        .is_off = rng_chance(rng, 500),
        .hold_ms = rng_chance(rng, 200) ? 3000 : 0,
        .status = (enum check_status)(CHECK_PASSING + rng_below(rng, 3)),
    };
    (void)trial_ask(&r->trial, &request);
}

static void on_client(struct vtimer *t)
{
    static const enum event_type types[] = {EVENT_REGISTER,   EVENT_REGISTER, EVENT_REGISTER, EVENT_RENEW,
                                            EVENT_RENEW,      EVENT_RENEW,    EVENT_RENEW,    EVENT_RENEW,
                                            EVENT_DEREGISTER, EVENT_DRAIN,    EVENT_SYNC,     EVENT_REPORT};
    struct run *r = CONTAINER_OF(t, struct run, client);
    struct rng *rng = &r->trial.rng;
    bool is_calm = r->trial.is_healed;
    unsigned cell = rng_below(rng, is_calm ? 2 : TRUTH_CELLS);
    enum event_type type = is_calm ? EVENT_RENEW : types[rng_below(rng, 12)];
    if (type == EVENT_REPORT && cell % 3 != 2)
        type = EVENT_RENEW;
    if (r->is_lazy && !is_calm && type == EVENT_RENEW)
        type = EVENT_SYNC;
    ask(r, type, cell);
    uint32_t pause_us = r->is_lazy && !is_calm ? 2000000 : 500000;
    vtimer_arm(t, rng_below(rng, rng_chance(rng, 300) ? 5000 : pause_us));
}

/* ── fault injection ── */

static void on_fault(struct vtimer *t)
{
    struct run *r = CONTAINER_OF(t, struct run, fault);
    struct rng *rng = &r->trial.rng;
    uint32_t n = r->has_restores && rng_chance(rng, 300) ? N_FAULTS : FAULT_RESTORE;
    if (r->trial.is_healed)
        return;
    trial_strike(&r->trial, (enum fault)rng_below(rng, n), trial_any_node(&r->trial),
                 rng_chance(rng, 500) ? 1500000 : 15000000);
    vtimer_arm(t, rng_below(rng, 2 * r->pause_us));
}

/* Sends renewals to random nodes, and sometimes injects a fault at the owner, around the time a lease expires. This
 * race depends on all rules of the lease protocol. */
static void on_lazy(struct vtimer *t)
{
    static const enum fault strikes[] = {FAULT_CUT, FAULT_CUT_BACK, FAULT_ALONE, FAULT_KILL, FAULT_KILL, FAULT_STOP};
    struct lazy *l = CONTAINER_OF(t, struct lazy, timer);
    struct run *r = l->run;
    struct rng *rng = &r->trial.rng;
    const struct nodes *nodes = &r->trial.nodes;
    const struct truth_cell *c = &r->trial.truth.cells[l - r->lazy];
    uint64_t end_us = c->until_us + nodes->registry.lease_slack_ms * MS + SECOND / 5;
    uint64_t in_us = end_us > r->trial.time.now_us ? end_us - r->trial.time.now_us : 0;
    if (r->trial.is_healed)
        return;
    if (in_us < SECOND / 2) {
        if (rng_chance(rng, 200))
            trial_strike(&r->trial, strikes[rng_below(rng, 6)], nodes->node[c->owner], SECOND);
        ask(r, rng_chance(rng, 800) ? EVENT_RENEW : EVENT_REGISTER, (unsigned)(l - r->lazy));
        in_us = rng_below(rng, 2 * nodes->options.freshness_ms) * MS;
    } else {
        in_us -= rng_below(rng, SECOND / 2);
    }
    vtimer_arm(t, in_us);
}

/* Kills, stops or partitions a node that has just sent a delete, while the outcome is still unknown. */
static void on_strike(struct vtimer *t)
{
    static const enum fault strikes[] = {FAULT_KILL, FAULT_KILL, FAULT_KILL, FAULT_ALONE, FAULT_CUT_BACK, FAULT_STOP};
    struct run *r = CONTAINER_OF(t, struct run, strike);
    if (!r->trial.is_healed)
        trial_strike(&r->trial, strikes[rng_below(&r->trial.rng, 6)], r->struck, SECOND);
}

static void look_for_deletes(struct run *r)
{
    struct node *n = r->trial.nodes.deleting;
    r->trial.nodes.deleting = NULL;
    if (n == NULL || !r->is_lazy || !rng_chance(&r->trial.rng, 200))
        return;
    r->struck = n;
    vtimer_arm(&r->strike, rng_below(&r->trial.rng, 2000));
}

/* ── running one seed ── */

static void begin(struct run *r, uint64_t seed, enum node_broken broken)
{
    struct rng rng = {seed};
    const struct trial_options o = {
        .n_nodes = 3 + rng_below(&rng, 5),
        .session_ms = 2000 + 1000 * rng_below(&rng, 5),
        .freshness_ms = 1000 + 500 * rng_below(&rng, 3),
        .compact_ms = rng_chance(&rng, 500) ? 10000 : 0,
        /* With so few instances, a threshold of 1 enables rebalancing and 100 disables it. */
        .uneven = rng_chance(&rng, 500) ? 1 : 100,
        .broken = broken,
        .is_lossy = rng_chance(&rng, 50),
    };
    trial_init(&r->trial, &o, rng_u64(&rng));
    r->pause_us = 300000 + rng_below(&rng, 6000000);
    r->has_restores = rng_chance(&rng, 250);
    r->is_lazy = rng_chance(&rng, 500);
    vtimer_init(&r->client, &r->trial.time, NULL, on_client);
    vtimer_init(&r->fault, &r->trial.time, NULL, on_fault);
    vtimer_init(&r->strike, &r->trial.time, NULL, on_strike);
    vtimer_arm(&r->client, SECOND);
    vtimer_arm(&r->fault, rng_below(&rng, 5 * SECOND));
    for (unsigned c = 0; c < TRUTH_CELLS; c++) {
        r->lazy[c].run = r;
        vtimer_init(&r->lazy[c].timer, &r->trial.time, NULL, on_lazy);
        if (r->is_lazy)
            vtimer_arm(&r->lazy[c].timer, 2 * SECOND);
    }
}

static void end(struct run *r)
{
    for (unsigned c = 0; c < TRUTH_CELLS; c++)
        vtimer_disarm(&r->lazy[c].timer);
    vtimer_disarm(&r->client);
    vtimer_disarm(&r->fault);
    vtimer_disarm(&r->strike);
    trial_fini(&r->trial);
}

static void pass(struct run *r, uint64_t us)
{
    uint64_t end_us = r->trial.time.now_us + us;
    while (trial_step(&r->trial, end_us))
        look_for_deletes(r);
}

static struct truth_counts all; /* Sums over all runs, used to verify that each case is exercised. */

static void add(struct truth_counts *to, const struct truth_counts *c)
{
    to->acknowledged += c->acknowledged;
    to->refused += c->refused;
    to->lost += c->lost;
    to->expired += c->expired;
    to->adopted += c->adopted;
    to->reads += c->reads;
    to->waited_us = c->waited_us > to->waited_us ? c->waited_us : to->waited_us;
    to->late_us = c->late_us > to->late_us ? c->late_us : to->late_us;
    to->alone_us = c->alone_us > to->alone_us ? c->alone_us : to->alone_us;
}

static void print_counts(void)
{
    printf("%u requests acknowledged, %u refused, %u lost; %u consistent reads; %u leases ended, %u instances changed "
           "owners\n"
           "longest: %" PRIu64 " ms for a reply, %" PRIu64 " ms past a lease, %" PRIu64 " ms without an owner\n",
           all.acknowledged, all.refused, all.lost, all.reads, all.expired, all.adopted, all.waited_us / MS,
           all.late_us / MS, all.alone_us / MS);
}

enum telling { TELL_RESULT, TELL_WRONG, TELL_ALL };

/* Runs the simulation for one seed. Returns true if no invariant was violated. */
static bool run(uint64_t seed, enum node_broken broken, enum telling telling)
{
    struct run *r = calloc(1, sizeof(*r));
    must(r != NULL);
    struct truth *truth = &r->trial.truth;
    begin(r, seed, broken);
    trial_start(&r->trial);
    pass(r, CHAOS);
    trial_heal(&r->trial);
    pass(r, r->trial.options.is_lossy ? AUDITS : HEALING);
    size_t n = etcd_model_store(r->trial.nodes.etcd)->n;
    truth_tell(truth, "!", "nothing is written any more");
    pass(r, STEADY);
    truth_steady(truth, n);
    truth_settled(truth);
    bool is_good = truth->wrong[0] == '\0';
    if (telling == TELL_ALL || (!is_good && telling == TELL_WRONG))
        printf("%s", buf_cstr(&truth->story));
    if (!is_good)
        printf("seed %" PRIu64 ": %s\n", seed, truth->wrong);
    add(&all, &truth->counts);
    end(r);
    free(r);
    return is_good;
}

static const char *const rules[N_BROKEN] = {"", "freshness", "slack", "swap", "fence", "undecided"};

/* Returns true if some seed fails with the given rule disabled, which proves that the simulation can detect the
 * violation. */
static bool is_noticed(enum node_broken broken)
{
    for (uint64_t seed = 1; seed <= BROKEN_SEEDS; seed++)
        if (!run(seed, broken, TELL_RESULT)) {
            printf("as it must, without %s\n", rules[broken]);
            return true;
        }
    printf("without %s: nobody notices\n", rules[broken]);
    return false;
}

static int run_without(const char *rule, const char *seed)
{
    for (enum node_broken broken = BROKEN_NONE + 1; broken < N_BROKEN; broken++)
        if (strcmp(rule, rules[broken]) == 0)
            return seed != NULL ? !run(strtoull(seed, NULL, 10), broken, TELL_ALL) : !is_noticed(broken);
    fprintf(stderr, "there is no rule \"%s\"\n", rule);
    return 2;
}

static int run_all(void)
{
    bool is_good = true;
    for (uint64_t seed = 1; is_good && seed <= SEEDS; seed++)
        is_good = run(seed, BROKEN_NONE, TELL_WRONG);
    print_counts();
    if (IS_SHORT)
        return !is_good;
    is_good = is_good && all.reads > 1000 && all.expired > 1000 && all.adopted > 1000;
    for (enum node_broken broken = BROKEN_NONE + 1; is_good && broken < N_BROKEN; broken++)
        is_good = is_noticed(broken);
    return !is_good;
}

int main(int argc, char **argv)
{
    if (argc == 1)
        return run_all();
    if (argc > 2 && strcmp(argv[1], "--without") == 0)
        return run_without(argv[2], argv[3]);
    uint64_t from = strtoull(argv[1], NULL, 10), to = argc > 2 ? strtoull(argv[2], NULL, 10) : from;
    for (uint64_t seed = from; seed <= to; seed++)
        if (!run(seed, BROKEN_NONE, from == to ? TELL_ALL : TELL_WRONG))
            return 1;
    print_counts();
    return 0;
}
