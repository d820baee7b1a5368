/* Confirmation and the overlay on virtual time. Each scenario runs with several seeds on three nodes, and compares the
 * instances that each node serves with the simulated backends. Node 0 registers them first. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"
#include "tests/sim/simulation.h"

#define N_NODES    3
#define N_BACKENDS 4
#define ALL        0xf /* Sets of backends are bit masks. */
#define SEEDS      2
#define DETECT_S   7 /* Three probes, the timeout of the last, a confirmation and two scans. */
#define RESUME_S   15

struct fixture {
    struct simulation t;
    unsigned dead, refusing,
        cut[NODES_MAX];           /* Backends that time out, refuse connections, or are cut off from a node. */
    unsigned required;            /* Backends that no node may drop even briefly. */
    unsigned rejected[NODES_MAX]; /* Backends that seem to refuse the connections of a node. */
    unsigned n_probes[NODES_MAX];
    const char *refusal; /* Probe output of a refusing backend. */
};

static const char *on_probe(void *arg, const struct node *n, const struct probe_job *job)
{
    struct fixture *f = arg;
    unsigned bit = 1U << (job->spec->port - 1);
    f->n_probes[n->index]++;
    if (((f->dead | f->cut[n->index]) & bit) != 0)
        return PROBE_TIMEOUT;
    if (((f->refusing | f->rejected[n->index]) & bit) != 0)
        return f->refusal;
    return NULL;
}

static void on_change(void *arg, struct node *n, const struct registry_change *x)
{
    const struct instance_spec *d = x->old_spec;
    if (d != NULL && ((struct fixture *)arg)->required & 1U << (d->port - 1))
        must(instance_state_is_healthy(x->new_state));
}

static void run(struct fixture *f, unsigned seconds)
{
    for (uint64_t end_us = f->t.time.now_us + seconds * SECOND; vtime_step(&f->t.time, end_us);)
        ;
}

/* Counts the requests between nodes, apart from the regular pings. */
static uint64_t count_messages(const struct fixture *f)
{
    return f->t.nodes.n_peer_calls - f->t.nodes.n_pings;
}

struct view {
    unsigned registered, served, owned, overlaid;
};

static struct view view(const struct fixture *f, unsigned node)
{
    struct view v = {0};
    for (unsigned k = 0; k < N_BACKENDS; k++) {
        const struct instance *i = registry_find(f->t.nodes.node[node]->registry, "web", (char[]){(char)('1' + k), 0});
        if (i == NULL)
            continue;
        v.registered |= 1U << k;
        v.served |= (unsigned)instance_is_served(i) << k;
        v.owned |= (unsigned)(i->remote_owner == NULL) << k;
        v.overlaid |= (unsigned)(instance_is_overlaid(i)) << k;
    }
    return v;
}

static bool serves_after(struct fixture *f, unsigned seconds, unsigned backends)
{
    run(f, seconds);
    for (unsigned n = 0; n < f->t.nodes.n; n++)
        if (f->t.nodes.node[n]->is_up && view(f, n).served != backends)
            return false;
    return true;
}

static void register_backend(struct node *n, unsigned k, const char *check)
{
    const char id[] = {(char)('1' + k), '\0'};
    const struct spec_input in = {.id = id, .address = "10.0.0.1", .port = id, .checks = &check, .n_checks = 1};
    struct event ev = {.type = EVENT_REGISTER, .service = "web", .id = id};
    must(spec_new(&in, &(struct spec_limits){.checks = 1}, &ev.u.reg.spec, NULL) == 0);
    core_event(n->core, &ev, &n->time);
    spec_unref(ev.u.reg.spec);
}

static void register_all(struct fixture *f, const char *check)
{
    struct node *n = f->t.nodes.node[0];
    n->host.on_wake(&n->host);
    for (unsigned k = 0; k < N_BACKENDS; k++)
        register_backend(n, k, check);
}

#define PLAIN    "tcp://:80 interval=1s"
#define REMOVING PLAIN " remove=5s"

static void begin(struct fixture *f, const char *check)
{
    register_all(f, check);
    must(serves_after(f, 3, ALL));
}

static void isolate(struct fixture *f, bool is_on)
{
    for (unsigned n = 1; n < f->t.nodes.n; n++)
        f->t.nodes.is_blocked[0][n] = f->t.nodes.is_blocked[n][0] = is_on;
}

/* ── confirmation ── */

static void healthy_backends_cause_no_messages(struct fixture *f)
{
    uint64_t n_calls = count_messages(f);
    begin(f, PLAIN);
    must(serves_after(f, 20, ALL) && count_messages(f) == n_calls);
}

static void expect_rejection(struct fixture *f, const char *check, const char *output)
{
    begin(f, check);
    f->refusal = output;
    f->required = f->rejected[0] = ALL;
    must(serves_after(f, 20, ALL) && view(f, 0).owned == 0);
    f->required = ALL - 1;
    f->refusing = 1;
    must(serves_after(f, 4, ALL - 1));
    must(serves_after(f, 7, ALL - 1) && view(f, 0).registered == ALL - 1);
}

static void a_firewall_rejects_one_node(struct fixture *f)
{
    expect_rejection(f, "tcp://:80 remove=5s", "connection refused");
}

static void a_proxy_denies_one_node(struct fixture *f)
{
    expect_rejection(f, "http://:80/ interval=1s fall=1 remove=5s", "HTTP 403: denied");
}

static void a_proxy_intercepts_tls(struct fixture *f)
{
    expect_rejection(f, "https://:443/ interval=1s remove=5s", "certificate is not trusted");
}

/* The backends start to listen between the owner's probe and those of its peers. */
static void a_recovery_is_no_partition(struct fixture *f)
{
    f->refusing = ALL;
    register_all(f, PLAIN);
    while (f->n_probes[0] < N_BACKENDS)
        must(vtime_step(&f->t.time, f->t.time.now_us + SECOND));
    f->refusing = 0;
    must(serves_after(f, 5, ALL) && view(f, 0).owned == ALL);
    struct cluster_status status;
    cluster_status(f->t.nodes.node[0]->cluster, &status);
    must(status.refuted == N_BACKENDS && status.partition[0] == '\0');
}

static bool reports_partition(const struct fixture *f, unsigned node)
{
    struct cluster_status status;
    cluster_status(f->t.nodes.node[node]->cluster, &status);
    return status.partition[0] != '\0';
}

static void a_partition_is_reported_but_a_crash_is_not(struct fixture *f)
{
    begin(f, PLAIN);
    isolate(f, true);
    run(f, 12);
    must(reports_partition(f, 0) && reports_partition(f, 1));
    isolate(f, false);
    run(f, 3);
    node_kill(f->t.nodes.node[0]);
    for (unsigned s = 0; s < 30; s++) {
        must(!reports_partition(f, 1));
        run(f, 1);
    }
}

static void loopback_checks_stay_local(struct fixture *f)
{
    begin(f, "tcp://127.0.0.1:80 interval=1s");
    f->cut[0] = 1;
    must(serves_after(f, DETECT_S, ALL - 1) && f->n_probes[1] + f->n_probes[2] == 0);
}

static void takeover_and_cooldown(struct fixture *f)
{
    begin(f, REMOVING);
    f->required = f->cut[0] = f->cut[1] = ALL;
    must(serves_after(f, DETECT_S, ALL) && view(f, 2).owned == ALL);
    f->cut[0] = 0;
    f->cut[2] = ALL;
    must(serves_after(f, 50, ALL) && view(f, 2).owned == ALL);
    must(serves_after(f, 20, ALL) && view(f, 0).owned == ALL);
}

static bool tags_after(struct fixture *f, unsigned seconds, unsigned backends)
{
    run(f, seconds);
    for (unsigned n = 0; n < f->t.nodes.n; n++) {
        for (unsigned k = 0; f->t.nodes.node[n]->is_up && k < N_BACKENDS; k++) {
            const char id[] = {(char)('1' + k), '\0'};
            bool is_tagged = registry_find(f->t.nodes.node[n]->registry, "web", id)->spec->n_check_tags > 0;
            if (is_tagged != ((backends & 1U << k) != 0))
                return false;
        }
    }
    return true;
}

static void tags_are_confirmed_and_taken_over(struct fixture *f)
{
    begin(f, PLAIN " tag=primary");
    f->required = f->cut[0] = ALL;
    f->dead = 1;
    for (unsigned s = 0; s < DETECT_S; s++)
        must(tags_after(f, 1, ALL) || tags_after(f, 0, ALL - 1));
    must(tags_after(f, DETECT_S, ALL - 1) && view(f, 0).owned == 1);
}

static void one_peer_is_dead(struct fixture *f)
{
    begin(f, REMOVING);
    node_kill(f->t.nodes.node[1]);
    f->cut[0] = ALL;
    f->dead = 1;
    f->required = ALL - 1;
    must(serves_after(f, DETECT_S, ALL - 1));
    must(serves_after(f, 7, ALL - 1) && view(f, 2).registered == ALL - 1);
}

static void registration_at_a_node_that_is_cut_off(struct fixture *f)
{
    f->cut[0] = ALL;
    begin(f, REMOVING);
    must(view(f, 0).owned == 0);
}

static void recovery_behind_a_partition(struct fixture *f)
{
    begin(f, PLAIN " timeout=100ms");
    f->dead = f->cut[0] = 1;
    must(serves_after(f, 30, ALL - 1) && f->n_probes[1] <= 30);
    /* The worst case is a recovery just after both peers have probed. */
    for (unsigned n = f->n_probes[1]; f->n_probes[1] == n || f->n_probes[2] != f->n_probes[1];)
        must(vtime_step(&f->t.time, f->t.time.now_us + DETECT_S * SECOND));
    f->dead = 0;
    must(serves_after(f, 3, ALL));
}

static void an_isolated_node_removes_nothing(struct fixture *f)
{
    begin(f, REMOVING);
    isolate(f, true);
    f->cut[0] = 3;
    f->refusing = 12;
    run(f, 60);
    must(view(f, 0).served == 0 && view(f, 1).served == 3 && view(f, 1).registered == ALL);
    isolate(f, false);
    f->refusing = 8;
    must(serves_after(f, 40, 7) && view(f, 1).registered == 7);
}

/* ── the overlay ── */

static void fail_and_recover(struct fixture *f)
{
    static const unsigned steps[] = {2, 6, 4, ALL, 3};
    for (size_t k = 0; k < sizeof(steps) / sizeof(steps[0]); k++) {
        f->dead = steps[k];
        must(serves_after(f, DETECT_S + 2, ALL - f->dead));
    }
}

static void outage(struct fixture *f, bool is_quota)
{
    begin(f, PLAIN);
    f->dead = 1;
    must(serves_after(f, DETECT_S, ALL - 1));
    etcd_model_set_quorum(f->t.nodes.etcd, is_quota);
    etcd_model_faults(f->t.nodes.etcd)->is_full = is_quota;
    fail_and_recover(f);
    etcd_model_set_quorum(f->t.nodes.etcd, true);
    etcd_model_faults(f->t.nodes.etcd)->is_full = false;
    f->required = ALL - f->dead;
    for (unsigned s = 0; s < 2 * RESUME_S; s++)
        must(serves_after(f, 1, f->required));
    must((view(f, 0).overlaid | view(f, 1).overlaid) == 0);
}

static void no_quorum(struct fixture *f)
{
    outage(f, false);
}

static void quota(struct fixture *f)
{
    outage(f, true);
}

static void begin_overlay(struct fixture *f, const char *check)
{
    begin(f, check);
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    f->refusing = 1;
    must(serves_after(f, DETECT_S, ALL - 1));
}

static void partition_and_lost_messages_during_an_outage(struct fixture *f)
{
    begin_overlay(f, REMOVING);
    isolate(f, true);
    f->refusing = 2;
    run(f, 30);
    isolate(f, false);
    must(serves_after(f, 3, ALL - 2));
    f->required = f->cut[0] = ALL - 2;
    must(serves_after(f, 20, ALL - 2) && view(f, 0).registered == ALL);
}

static void the_owner_dies(struct fixture *f)
{
    begin_overlay(f, PLAIN);
    node_kill(f->t.nodes.node[0]);
    must(serves_after(f, 30, ALL - 1));
    etcd_model_set_quorum(f->t.nodes.etcd, true);
    for (unsigned s = 0; s < RESUME_S; s++)
        must(serves_after(f, 1, ALL - 1));
    must(view(f, 1).overlaid == 0);
}

static void the_owner_restarts(struct fixture *f)
{
    begin_overlay(f, PLAIN);
    node_kill(f->t.nodes.node[0]);
    node_start(f->t.nodes.node[0]);
    f->refusing = 0;
    etcd_model_set_quorum(f->t.nodes.etcd, true);
    must(serves_after(f, RESUME_S, ALL));
}

/* Backend k reports to node k every second. From `settled_s` on, all nodes must serve exactly these backends. */
static void report_for(struct fixture *f, unsigned seconds, unsigned settled_s, unsigned backends)
{
    for (unsigned s = 1; s <= seconds; s++) {
        for (unsigned k = 0; k < N_BACKENDS; k++) {
            struct node *n = f->t.nodes.node[k % N_NODES];
            struct event ev = {.type = EVENT_REPORT, .service = "web", .id = (char[]){(char)('1' + k), 0}};
            ev.u.report.status = CHECK_PASSING;
            n->host.on_wake(&n->host);
            if (backends & 1U << k)
                core_event(n->core, &ev, &n->time);
        }
        must(serves_after(f, 1, backends) || s < settled_s);
    }
}

static void ttl_checks_during_an_outage(struct fixture *f)
{
    register_all(f, "ttl 5s");
    report_for(f, 4, 4, ALL);
    f->required = ALL - 3;
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    report_for(f, 15, DETECT_S, ALL - 3);
    report_for(f, 5, 2, ALL - 1);
    etcd_model_set_quorum(f->t.nodes.etcd, true);
    report_for(f, RESUME_S, 0, ALL - 1);
    must(view(f, 1).overlaid == 0);
}

static void one_node_loses_etcd(struct fixture *f)
{
    begin(f, PLAIN);
    etcd_model_partition(simulation_random_node(&f->t)->etcd, true, true);
    for (f->refusing = 1; f->refusing < ALL; f->refusing <<= 1)
        must(serves_after(f, DETECT_S, ALL - f->refusing));
}

static void the_last_node_filters_for_dead_owners(struct fixture *f)
{
    begin(f, PLAIN);
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    node_kill(f->t.nodes.node[0]);
    node_kill(f->t.nodes.node[1]);
    f->dead = 1;
    f->refusing = 2;
    f->required = ALL - 3;
    must(serves_after(f, 2 * DETECT_S, ALL - 3));
    f->refusing = 0;
    must(serves_after(f, DETECT_S, ALL - 1));
    etcd_model_set_quorum(f->t.nodes.etcd, true);
    for (unsigned s = 0; s < 2 * RESUME_S; s++)
        must(serves_after(f, 1, ALL - 1));
    must(view(f, 2).overlaid == 0 && view(f, 2).owned == ALL);
}

static void refusals_empty_a_service(struct fixture *f)
{
    begin_overlay(f, PLAIN);
    f->refusing = ALL;
    must(serves_after(f, DETECT_S, 0));
    node_kill(f->t.nodes.node[0]);
    f->refusing = ALL - 2;
    must(serves_after(f, DETECT_S, 2));
}

static void a_firewall_removes_nothing(struct fixture *f)
{
    begin(f, PLAIN);
    f->cut[1] = f->required = ALL;
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    must(serves_after(f, 40, ALL));
    node_kill(f->t.nodes.node[0]);
    must(serves_after(f, 40, ALL));
}

/* Node 1 has never reached the backends, and at the end no peer can tell it that they work. */
static void a_rejecting_firewall_does_not_empty_a_service(struct fixture *f)
{
    begin(f, PLAIN);
    f->rejected[1] = ALL;
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    must(serves_after(f, 20, ALL));
    node_kill(f->t.nodes.node[0]);
    node_kill(f->t.nodes.node[2]);
    must(serves_after(f, 40, ALL));
}

static void leave_only_node_1(struct fixture *f)
{
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    node_kill(f->t.nodes.node[0]);
    node_kill(f->t.nodes.node[2]);
}

/* Node 1 has never reached the first backend, which could be behind a firewall. The others are better. */
static void a_backend_that_died_first_does_not_return(struct fixture *f)
{
    begin(f, "tcp://");
    leave_only_node_1(f);
    f->refusing = 1;
    must(serves_after(f, 2 * DETECT_S, ALL - 1) && serves_after(f, 40, ALL - 1));
}

/* Node 1 loses etcd, its peers and all backends but the first. */
static void expect_cut_off_region(struct fixture *f, const char *check, unsigned seconds)
{
    begin(f, check);
    leave_only_node_1(f);
    f->cut[1] = ALL - 1;
    f->required = 1;
    must(serves_after(f, seconds, 1));
}

static void a_region_is_cut_off(struct fixture *f)
{
    expect_cut_off_region(f, "tcp://", 35);
}

static void a_region_with_fixed_timing_is_cut_off(struct fixture *f)
{
    expect_cut_off_region(f, PLAIN, 10);
}

/* Node 1 owns as many adaptive checks as its budget allows, and stands in for as many again. */
static void own_checks_keep_their_interval(struct fixture *f)
{
    const char *check = "tcp://";
    for (unsigned k = 0; k < 2 * 1400; k++) {
        struct node *n = f->t.nodes.node[k % 2];
        char id[16];
        snprintf(id, sizeof(id), "%u", k);
        const struct spec_input in = {.id = id, .address = "10.0.0.1", .port = "1", .checks = &check, .n_checks = 1};
        struct event ev = {.type = EVENT_REGISTER, .service = "web", .id = id};
        must(spec_new(&in, &(struct spec_limits){.checks = 1}, &ev.u.reg.spec, NULL) == 0);
        n->host.on_wake(&n->host);
        core_event(n->core, &ev, &n->time);
        spec_unref(ev.u.reg.spec);
    }
    run(f, 3);
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    run(f, 5);
    struct health_counts counts;
    health_counts(f->t.nodes.node[1]->health, &counts);
    must(counts.checks == 2 * 1400 && counts.interval_ms == CHECK_ADAPTIVE_INTERVAL_MS);
}

static void loopback_checks_during_an_outage(struct fixture *f)
{
    begin(f, "tcp://127.0.0.1:80 interval=1s");
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    f->cut[0] = 1;
    must(serves_after(f, DETECT_S, ALL - 1));
}

/* Runs on NODES_MAX nodes. An outage causes few messages, and about ten probes of a backend per second. */
static void large_cluster(struct fixture *f)
{
    begin(f, "tcp://:80 interval=200ms");
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    run(f, 5);
    uint64_t n_calls = count_messages(f);
    unsigned n_probes = f->n_probes[1];
    must(serves_after(f, 20, ALL) && count_messages(f) - n_calls <= NODES_MAX * 20);
    n_probes = f->n_probes[1] - n_probes;
    must(n_probes > 0 && n_probes * NODES_MAX <= 11 * 20 * N_BACKENDS);
    etcd_model_partition(f->t.nodes.node[1]->etcd, true, true);
    etcd_model_set_quorum(f->t.nodes.etcd, true);
    run(f, RESUME_S);
    f->refusing = 1;
    must(serves_after(f, DETECT_S + 2, ALL - 1));
}

/* More changes than there are revisions between two etcd transactions. */
static void watchers_keep_their_history(struct fixture *f)
{
    const struct node *n = f->t.nodes.node[1];
    begin_overlay(f, PLAIN " rise=1 fall=1");
    for (unsigned k = 0; k < 50; k++) {
        f->refusing ^= 7;
        must(serves_after(f, 2, ALL - f->refusing));
    }
    uint64_t revision = registry_revision(n->registry);
    etcd_model_set_quorum(f->t.nodes.etcd, true);
    must(serves_after(f, RESUME_S, ALL - 1) && view(f, 1).overlaid == 0 &&
         changelog_complete_after(n->changelog) <= revision);
}

int main(int argc, char **argv)
{
    static void (*const scenarios[])(struct fixture *) = {
        healthy_backends_cause_no_messages,
        a_firewall_rejects_one_node,
        a_proxy_denies_one_node,
        a_proxy_intercepts_tls,
        a_recovery_is_no_partition,
        a_partition_is_reported_but_a_crash_is_not,
        loopback_checks_stay_local,
        takeover_and_cooldown,
        tags_are_confirmed_and_taken_over,
        one_peer_is_dead,
        registration_at_a_node_that_is_cut_off,
        recovery_behind_a_partition,
        an_isolated_node_removes_nothing,
        no_quorum,
        quota,
        partition_and_lost_messages_during_an_outage,
        the_owner_dies,
        the_owner_restarts,
        ttl_checks_during_an_outage,
        one_node_loses_etcd,
        the_last_node_filters_for_dead_owners,
        refusals_empty_a_service,
        a_firewall_removes_nothing,
        a_rejecting_firewall_does_not_empty_a_service,
        a_backend_that_died_first_does_not_return,
        a_region_is_cut_off,
        a_region_with_fixed_timing_is_cut_off,
        own_checks_keep_their_interval,
        loopback_checks_during_an_outage,
        watchers_keep_their_history,
        large_cluster,
    };
    struct simulation_options o = {
        .session_ms = 6000, .max_staleness_ms = 2000, .rebalance_threshold = 100, .has_ideal_network = true};
    for (uint64_t seed = 1; seed <= (argc > 1 ? strtoull(argv[1], NULL, 10) : SEEDS); seed++) {
        fprintf(stderr, "seed %" PRIu64 "\n", seed);
        for (size_t k = 0; k < sizeof(scenarios) / sizeof(scenarios[0]); k++) {
            struct fixture *f = calloc(1, sizeof(*f));
            must(f != NULL);
            f->refusal = "connection refused";
            o.n_nodes = scenarios[k] == large_cluster ? NODES_MAX : N_NODES;
            simulation_init(&f->t, &o, seed);
            f->t.nodes.registry.allow_permanent = true;
            f->t.nodes.registry.max_instances = 3000;
            f->t.nodes.callbacks = (struct node_callbacks){.arg = f, .change = on_change, .probe = on_probe};
            simulation_start(&f->t);
            run(f, 3);
            scenarios[k](f);
            simulation_fini(&f->t);
            free(f);
        }
    }
    return 0;
}
