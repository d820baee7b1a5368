/* Randomized cluster simulation on virtual time. 3 to 7 nodes share one etcd while clients register, renew and read at
 * random nodes. Messages are delayed and lost, links are partitioned, and processes are stopped and killed. The
 * cluster's guarantees are checked throughout (tests/sim/invariants.h). Finally all faults are cleared. Renewed
 * instances must then stay on every node without any write to etcd, and all others must have expired.
 *
 *     test_cluster                 runs 500 seeds, then verifies that disabling each protocol rule is detected
 *     test_cluster SEED            runs one seed and prints its trace
 *     test_cluster FROM TO         runs a range of seeds
 *     test_cluster --without RULE [SEED]    disables freshness, slack, swap, fence, undecided or announcement
 *
 * Renewals and crashes are concentrated around lease expiry, because 500 seeds do not detect a missing fence
 * otherwise.
 *
 * The simulation has only six instances. It does not cover sockets, TLS, files, the etcd client, the peer wire
 * format, DNS queries or violations of the protocol's clock assumptions. When it simulates watches that lose events,
 * as in etcd before 3.4.31, it checks only the state after the nodes' own audit. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "tests/sim/simulation.h"

#define CHAOS_US    (45 * SECOND)
#define RECOVERY_US (45 * SECOND) /* Time allowed for the cluster to converge after the faults end. */
/* Time allowed to converge if watches lose events. Nodes detect that only by auditing their replicas, about once a
 * minute. */
#define AUDIT_RECOVERY_US (150 * SECOND)
#define STEADY_US         (10 * SECOND)

/* Sanitizer and unoptimized builds are slow, and fewer seeds are enough to find memory errors. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__) || !defined(__OPTIMIZE__)
#define SEEDS    100
#define IS_SHORT true
#else
#define SEEDS    500
#define IS_SHORT false
#endif
#define DISABLED_RULE_SEEDS 2000

struct run {
    struct simulation sim;
    struct vtimer client, fault, delete_fault;
    struct node *victim;
    struct late_renewal {
        struct vtimer timer;
        struct run *run;
    } late_renewals[TRACKED_INSTANCES];
    uint32_t fault_interval_us; /* Mean interval between injected faults. */
    bool has_restores;
    bool renews_late; /* Clients renew just before or just after their leases expire. */
};

/* ── clients ── */

static void send_request(struct run *r, enum event_type type, unsigned instance)
{
    struct rng *rng = &r->sim.rng;
    const struct simulation_request request = {
        .type = type,
        .instance = instance,
        .node = simulation_random_node(&r->sim),
        .variant = rng_below(rng, TRACKED_VARIANTS),
        .is_off = rng_chance(rng, 500),
        .hold_ms = rng_chance(rng, 200) ? 3000 : 0,
        .status = (enum check_status)(CHECK_PASSING + rng_below(rng, 3)),
    };
    (void)simulation_send(&r->sim, &request);
}

static void on_client(struct vtimer *t)
{
    static const enum event_type types[] = {EVENT_REGISTER,   EVENT_REGISTER, EVENT_REGISTER, EVENT_RENEW,
                                            EVENT_RENEW,      EVENT_RENEW,    EVENT_RENEW,    EVENT_RENEW,
                                            EVENT_DEREGISTER, EVENT_DRAIN,    EVENT_SYNC,     EVENT_REPORT};
    struct run *r = CONTAINER_OF(t, struct run, client);
    struct rng *rng = &r->sim.rng;
    bool is_fault_free = r->sim.is_healed;
    unsigned instance = rng_below(rng, is_fault_free ? 2 : TRACKED_INSTANCES);
    enum event_type type = is_fault_free ? EVENT_RENEW : types[rng_below(rng, 12)];
    if (type == EVENT_REPORT && instance % 3 != 2)
        type = EVENT_RENEW;
    if (r->renews_late && !is_fault_free && type == EVENT_RENEW)
        type = EVENT_SYNC;
    send_request(r, type, instance);
    uint32_t pause_us = r->renews_late && !is_fault_free ? 2000000 : 500000;
    vtimer_arm(t, rng_below(rng, rng_chance(rng, 300) ? 5000 : pause_us));
}

/* ── fault injection ── */

static void on_fault(struct vtimer *t)
{
    struct run *r = CONTAINER_OF(t, struct run, fault);
    struct rng *rng = &r->sim.rng;
    uint32_t n = r->has_restores && rng_chance(rng, 300) ? N_FAULTS : FAULT_RESTORE;
    if (r->sim.is_healed)
        return;
    simulation_inject(&r->sim, (enum fault)rng_below(rng, n), simulation_random_node(&r->sim),
                      rng_chance(rng, 500) ? 1500000 : 15000000);
    if (r->sim.options.has_mixed_timing) {
        struct node *reloaded = simulation_random_node(&r->sim);
        if (reloaded->is_up)
            node_change_timing(reloaded);
    }
    vtimer_arm(t, rng_below(rng, 2 * r->fault_interval_us));
}

/* Sends renewals to random nodes, and sometimes injects a fault at the owner, around the time a lease expires. This
 * race depends on all rules of the lease protocol. */
static void on_late_renewal(struct vtimer *t)
{
    static const enum fault faults[] = {
        FAULT_ETCD_PARTITION, FAULT_ETCD_NO_RESPONSES, FAULT_ISOLATE, FAULT_KILL, FAULT_KILL, FAULT_STOP};
    struct late_renewal *l = CONTAINER_OF(t, struct late_renewal, timer);
    struct run *r = l->run;
    struct rng *rng = &r->sim.rng;
    const struct nodes *nodes = &r->sim.nodes;
    const struct tracked_instance *c = &r->sim.invariants.instances[l - r->late_renewals];
    uint64_t end_us = c->lease_end_us + nodes->registry.lease_slack_ms * MS + SECOND / 5;
    uint64_t delay_us = end_us > r->sim.time.now_us ? end_us - r->sim.time.now_us : 0;
    if (r->sim.is_healed)
        return;
    if (delay_us < SECOND / 2) {
        if (rng_chance(rng, 200))
            simulation_inject(&r->sim, faults[rng_below(rng, 6)], nodes->node[c->owner], SECOND);
        send_request(r, rng_chance(rng, 800) ? EVENT_RENEW : EVENT_REGISTER, (unsigned)(l - r->late_renewals));
        delay_us = rng_below(rng, 2 * nodes->options.max_staleness_ms) * MS;
    } else {
        delay_us -= rng_below(rng, SECOND / 2);
    }
    vtimer_arm(t, delay_us);
}

/* Kills, stops or partitions a node that has just sent a delete, while the outcome is still unknown. */
static void on_delete_fault(struct vtimer *t)
{
    static const enum fault faults[] = {FAULT_KILL, FAULT_KILL, FAULT_KILL, FAULT_ISOLATE, FAULT_ETCD_NO_RESPONSES,
                                        FAULT_STOP};
    struct run *r = CONTAINER_OF(t, struct run, delete_fault);
    if (!r->sim.is_healed)
        simulation_inject(&r->sim, faults[rng_below(&r->sim.rng, 6)], r->victim, SECOND);
}

static void schedule_delete_fault(struct run *r)
{
    struct node *n = r->sim.nodes.last_deleter;
    r->sim.nodes.last_deleter = NULL;
    if (n == NULL || !r->renews_late || !rng_chance(&r->sim.rng, 200))
        return;
    r->victim = n;
    vtimer_arm(&r->delete_fault, rng_below(&r->sim.rng, 2000));
}

/* ── running one seed ── */

static void run_init(struct run *r, uint64_t seed, enum disabled_rule disabled)
{
    struct rng rng = {seed};
    const struct simulation_options o = {
        .n_nodes = 3 + rng_below(&rng, 5),
        .session_ms = 2000 + 1000 * rng_below(&rng, 5),
        .max_staleness_ms = 1000 + 500 * rng_below(&rng, 3),
        .compact_ms = rng_chance(&rng, 500) ? 10000 : 0,
        /* With so few instances, a threshold of 1 enables rebalancing and 100 disables it. */
        .rebalance_threshold = rng_chance(&rng, 500) ? 1 : 100,
        .disabled_rule = disabled,
        .has_lossy_watches = rng_chance(&rng, 50),
        .has_mixed_timing = seed % 3 == 0 && (disabled == DISABLE_NONE || disabled == DISABLE_ANNOUNCEMENT),
    };
    simulation_init(&r->sim, &o, rng_u64(&rng));
    r->fault_interval_us = 300000 + rng_below(&rng, 6000000);
    r->has_restores = rng_chance(&rng, 250);
    r->renews_late = rng_chance(&rng, 500);
    vtimer_init(&r->client, &r->sim.time, NULL, on_client);
    vtimer_init(&r->fault, &r->sim.time, NULL, on_fault);
    vtimer_init(&r->delete_fault, &r->sim.time, NULL, on_delete_fault);
    vtimer_arm(&r->client, SECOND);
    vtimer_arm(&r->fault, rng_below(&rng, 5 * SECOND));
    for (unsigned c = 0; c < TRACKED_INSTANCES; c++) {
        r->late_renewals[c].run = r;
        vtimer_init(&r->late_renewals[c].timer, &r->sim.time, NULL, on_late_renewal);
        if (r->renews_late)
            vtimer_arm(&r->late_renewals[c].timer, 2 * SECOND);
    }
}

static void run_fini(struct run *r)
{
    for (unsigned c = 0; c < TRACKED_INSTANCES; c++)
        vtimer_disarm(&r->late_renewals[c].timer);
    vtimer_disarm(&r->client);
    vtimer_disarm(&r->fault);
    vtimer_disarm(&r->delete_fault);
    simulation_fini(&r->sim);
}

static void advance(struct run *r, uint64_t us)
{
    uint64_t end_us = r->sim.time.now_us + us;
    while (simulation_step(&r->sim, end_us))
        schedule_delete_fault(r);
}

static struct invariants_counts totals; /* Sums over all runs, used to verify that each case is exercised. */

static void add_counts(struct invariants_counts *to, const struct invariants_counts *c)
{
    to->acknowledged += c->acknowledged;
    to->refused += c->refused;
    to->lost += c->lost;
    to->expired += c->expired;
    to->adopted += c->adopted;
    to->reads += c->reads;
    to->max_wait_us = c->max_wait_us > to->max_wait_us ? c->max_wait_us : to->max_wait_us;
    to->max_overdue_us = c->max_overdue_us > to->max_overdue_us ? c->max_overdue_us : to->max_overdue_us;
    to->max_orphan_us = c->max_orphan_us > to->max_orphan_us ? c->max_orphan_us : to->max_orphan_us;
}

static void print_counts(void)
{
    printf("%u requests acknowledged, %u refused, %u lost; %u consistent reads; %u leases ended, %u instances changed "
           "owners\n"
           "longest: %" PRIu64 " ms for a reply, %" PRIu64 " ms past a lease, %" PRIu64 " ms without an owner\n",
           totals.acknowledged, totals.refused, totals.lost, totals.reads, totals.expired, totals.adopted,
           totals.max_wait_us / MS, totals.max_overdue_us / MS, totals.max_orphan_us / MS);
}

enum verbosity { TRACE_NEVER, TRACE_ON_FAILURE, TRACE_ALWAYS };

/* Runs the simulation for one seed. Returns true if no invariant was violated. */
static bool run(uint64_t seed, enum disabled_rule disabled, enum verbosity verbosity)
{
    struct run *r = calloc(1, sizeof(*r));
    must(r != NULL);
    struct invariants *invariants = &r->sim.invariants;
    run_init(r, seed, disabled);
    simulation_start(&r->sim);
    advance(r, CHAOS_US);
    simulation_heal(&r->sim);
    advance(r, r->sim.options.has_lossy_watches ? AUDIT_RECOVERY_US : RECOVERY_US);
    size_t n = etcd_model_store(r->sim.nodes.etcd)->n;
    invariants_trace(invariants, "!", "nothing is written any more");
    advance(r, STEADY_US);
    invariants_check_no_writes(invariants, n);
    invariants_check_converged(invariants);
    bool ok = invariants->violation[0] == '\0';
    if (verbosity == TRACE_ALWAYS || (!ok && verbosity == TRACE_ON_FAILURE))
        printf("%s", buf_cstr(&invariants->trace));
    if (!ok)
        printf("seed %" PRIu64 ": %s\n", seed, invariants->violation);
    add_counts(&totals, &invariants->counts);
    run_fini(r);
    free(r);
    return ok;
}

static const char *const rules[N_DISABLED_RULES] = {"",      "freshness", "slack",       "swap",
                                                    "fence", "undecided", "announcement"};

/* Returns true if some seed fails with the given rule disabled, which proves that the simulation can detect the
 * violation. */
static bool is_detected(enum disabled_rule disabled)
{
    for (uint64_t seed = 1; seed <= DISABLED_RULE_SEEDS; seed++)
        if (!run(seed, disabled, TRACE_NEVER)) {
            printf("expected violation found with rule %s disabled\n", rules[disabled]);
            return true;
        }
    printf("no violation found with rule %s disabled\n", rules[disabled]);
    return false;
}

static int run_without(const char *rule, const char *seed)
{
    for (enum disabled_rule disabled = DISABLE_NONE + 1; disabled < N_DISABLED_RULES; disabled++)
        if (strcmp(rule, rules[disabled]) == 0)
            return seed != NULL ? !run(strtoull(seed, NULL, 10), disabled, TRACE_ALWAYS) : !is_detected(disabled);
    fprintf(stderr, "there is no rule \"%s\"\n", rule);
    return 2;
}

static int run_all(void)
{
    bool ok = true;
    for (uint64_t seed = 1; ok && seed <= SEEDS; seed++)
        ok = run(seed, DISABLE_NONE, TRACE_ON_FAILURE);
    print_counts();
    if (IS_SHORT)
        return !ok;
    ok = ok && totals.reads > 1000 && totals.expired > 1000 && totals.adopted > 1000;
    /* DISABLE_ANNOUNCEMENT takes hundreds of seeds to detect, so it runs only on request. */
    for (enum disabled_rule disabled = DISABLE_NONE + 1; ok && disabled < DISABLE_ANNOUNCEMENT; disabled++)
        ok = is_detected(disabled);
    return !ok;
}

int main(int argc, char **argv)
{
    if (argc == 1)
        return run_all();
    if (argc > 2 && strcmp(argv[1], "--without") == 0)
        return run_without(argv[2], argv[3]);
    uint64_t from = strtoull(argv[1], NULL, 10), to = argc > 2 ? strtoull(argv[2], NULL, 10) : from;
    for (uint64_t seed = from; seed <= to; seed++)
        if (!run(seed, DISABLE_NONE, from == to ? TRACE_ALWAYS : TRACE_ON_FAILURE))
            return 1;
    print_counts();
    return 0;
}
