/* How soon every node of a cluster stops serving a failed instance, and what must remove nothing. All settings are the
 * defaults. Each seed shifts the fault relative to the probes, pings and session renewals.
 *
 *     test_cluster_failover [SEEDS [SCENARIO]] */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"
#include "tests/sim/simulation.h"

#define N_BACKENDS 4
#define ALL        0xf /* Sets of backends are bit masks. */
#define SEEDS      4
#define OTHER_HOST NODES_MAX /* A host without a node. */
#define RENEW_MS   2500      /* As in `rollcall run`. */

enum kind { CHECKED, TAGGED, BOUND, RENEWED, CHECKED_AND_RENEWED };

struct fixture {
    struct simulation t;
    unsigned host[N_BACKENDS];
    unsigned node[N_BACKENDS]; /* The node that the backend's client uses. */
    unsigned renewing;         /* Backends whose clients are running. */
    uint64_t renew_us;
    const char *check; /* For CHECKED_AND_RENEWED, and optionally with is_kept. */
    bool is_kept;      /* For RENEWED: each instance has a keeper, and a tag of its own. */
    bool is_patient;   /* For RENEWED: RENEW_TIMEOUT is 30 s instead of 10 s. */
    unsigned hanging, refusing;
    bool is_cut[OTHER_HOST + 1];
    unsigned loss_permille;
    bool has_lost_session, has_blamed_node;
    unsigned required; /* Backends that no node on a connected host may drop even briefly. */
};

static struct node *node(const struct fixture *f, unsigned n)
{
    return f->t.nodes.node[n];
}

static const char *on_probe(void *arg, const struct node *n, const struct probe_job *job)
{
    struct fixture *f = arg;
    unsigned k = job->spec->port - 1U;
    bool is_cut = f->host[k] != n->index && (f->is_cut[f->host[k]] || f->is_cut[n->index]);
    if (is_cut || (f->hanging & 1U << k) != 0 || rng_chance(&f->t.rng, f->loss_permille))
        return PROBE_TIMEOUT;
    if ((f->refusing & 1U << k) != 0)
        return "connection refused";
    return NULL;
}

static void on_change(void *arg, struct node *n, const struct registry_change *x)
{
    const struct fixture *f = arg;
    const struct instance_spec *d = x->old_spec;
    if (d != NULL && !f->is_cut[n->index] && (f->required & 1U << (d->port - 1)) != 0)
        must(instance_state_is_healthy(x->new_state));
}

static void on_log(void *arg, struct node *n, const char *event, const char *subject, const char *reason)
{
    struct fixture *f = arg;
    if (strcmp(event, "node_left") == 0)
        f->has_lost_session = true;
    if (strcmp(event, "instance_unreachable") == 0)
        f->has_blamed_node = true;
}

static void send_register(struct fixture *f, unsigned k, enum kind kind)
{
    struct node *n = node(f, f->node[k]);
    char id[] = {(char)('1' + k), '\0'}, address[IP_ADDRESS_TEXT_MAX];
    char keeper[KEEPER_MAX + 1];
    const char *check = "tcp://";
    snprintf(keeper, sizeof(keeper), "app@10.9.1.%u", k + 1);
    snprintf(address, sizeof(address), "10.9.0.%u", f->host[k] + 1);
    struct spec_input in = {.id = id, .address = address, .port = id, .checks = &check, .n_checks = kind == CHECKED};
    if (kind == TAGGED) {
        check = "tcp:// tag=primary";
        in.n_checks = 1;
    } else if (kind == BOUND) {
        in.node = n->name;
        in.bound = ATTRIBUTE_FLAG_SET;
    } else if (kind == RENEWED) {
        in.lease_ms = 30000;
        in.renew_timeout = f->is_patient ? "30" : "10";
        if (f->is_kept) {
            in.holder = id;
            in.keeper = keeper;
            check = f->check;
            in.n_checks = check != NULL;
        }
    } else if (kind == CHECKED_AND_RENEWED) {
        check = f->check;
        in.n_checks = 1;
        in.lease_ms = 10000;
        in.renew_timeout = "10";
    }
    struct event ev = {.type = EVENT_REGISTER, .service = "web", .id = id};
    must(spec_new(&in, &(struct spec_limits){.checks = 1, .tags = 1}, &ev.u.reg.spec, NULL) == 0);
    n->host.on_wake(&n->host);
    core_event(n->core, &ev, &n->time);
    spec_unref(ev.u.reg.spec);
}

static void run(struct fixture *f, unsigned ms)
{
    uint64_t end_us = f->t.time.now_us + ms * MS;
    while (f->renew_us <= end_us) {
        while (vtime_step(&f->t.time, f->renew_us))
            ;
        for (unsigned k = 0; k < N_BACKENDS; k++)
            if ((f->renewing & 1U << k) != 0 && node(f, f->node[k])->is_up)
                send_register(f, k, RENEWED);
        f->renew_us += RENEW_MS * MS;
    }
    while (vtime_step(&f->t.time, end_us))
        ;
}

static const struct instance *find(const struct fixture *f, unsigned n, unsigned k)
{
    return registry_find(node(f, n)->registry, "web", (char[]){(char)('1' + k), '\0'});
}

static unsigned served(const struct fixture *f, unsigned n)
{
    unsigned backends = 0;
    for (unsigned k = 0; k < N_BACKENDS; k++)
        if (find(f, n, k) != NULL && instance_is_served(find(f, n, k)))
            backends |= 1U << k;
    return backends;
}

static bool is_working(const struct fixture *f, unsigned n)
{
    return node(f, n)->is_up && !f->is_cut[n];
}

static bool serves_after(struct fixture *f, unsigned ms, unsigned backends)
{
    run(f, ms);
    for (unsigned n = 0; n < f->t.nodes.n; n++)
        if (is_working(f, n) && served(f, n) != backends)
            return false;
    return true;
}

static bool keeps_serving(struct fixture *f, unsigned ms, unsigned backends)
{
    for (unsigned at = 0; at < ms; at += 50)
        if (!serves_after(f, 50, backends))
            return false;
    return true;
}

/* Returns the longest time in ms for which a node serves fewer than `min` backends. */
static unsigned longest_shortage(struct fixture *f, unsigned ms, int min)
{
    unsigned longest = 0, current = 0;
    for (unsigned at = 0; at < ms; at += 5) {
        bool is_short = false;
        run(f, 5);
        for (unsigned n = 0; n < f->t.nodes.n; n++)
            is_short |= is_working(f, n) && __builtin_popcount(served(f, n)) < min;
        current = is_short ? current + 5 : 0;
        if (current > longest)
            longest = current;
    }
    return longest;
}

/* Registers backend k on hosts[k], at the node of that host or else at node 0. */
static void begin(struct fixture *f, enum kind kind, const unsigned hosts[N_BACKENDS])
{
    for (unsigned k = 0; k < N_BACKENDS; k++) {
        f->host[k] = hosts[k];
        f->node[k] = hosts[k] % OTHER_HOST;
        send_register(f, k, kind);
    }
    if (kind == RENEWED)
        f->renewing = ALL;
    must(serves_after(f, 10000 + rng_below(&f->t.rng, 6000), ALL));
}

static const unsigned spread[] = {0, 1, 2, 2};
static const unsigned remote[] = {OTHER_HOST, OTHER_HOST, OTHER_HOST, OTHER_HOST};

static void cut(struct fixture *f, unsigned host, bool is_on)
{
    f->is_cut[host] = is_on;
    for (unsigned n = 0; n < f->t.nodes.n; n++)
        f->t.nodes.is_blocked[host][n] = f->t.nodes.is_blocked[n][host] = f->is_cut[host] || f->is_cut[n];
    if (node(f, host)->is_up)
        etcd_model_partition(node(f, host)->etcd, is_on, is_on);
}

static void kill_host(struct fixture *f, unsigned host)
{
    cut(f, host, true);
    node_kill(node(f, host));
}

/* ── failed backends ── */

static void backend_fails(struct fixture *f)
{
    begin(f, CHECKED, remote);
    f->refusing = 1;
    must(serves_after(f, 2500, ALL - 1));
    f->hanging = 2;
    must(serves_after(f, 6000, ALL - 3));
    f->refusing = f->hanging = 0;
    must(serves_after(f, 3000, ALL));
}

/* A refusal is confirmed while the owner repeats it, so the peers add no delay. */
static void confirmation_adds_no_delay(struct fixture *f)
{
    begin(f, CHECKED, remote);
    f->refusing = 1;
    while (find(f, 0, 0)->checks->states[0].fall == 0)
        run(f, 1);
    must(serves_after(f, 250, ALL - 1));
}

static void thousands_of_backends_fail(struct fixture *f)
{
    enum { N_INSTANCES = 3000, INTERVAL_MS = 3300 }; /* The probe budget stretches the interval. */
    const char *check = "tcp://";
    struct node *n = node(f, 0);
    begin(f, CHECKED, remote);
    for (unsigned k = 0; k < N_INSTANCES; k++) {
        char id[16];
        snprintf(id, sizeof(id), "x%u", k);
        const struct spec_input in = {.id = id, .address = "10.9.1.1", .port = "1", .checks = &check, .n_checks = 1};
        struct event ev = {.type = EVENT_REGISTER, .service = "web", .id = id};
        must(spec_new(&in, &(struct spec_limits){.checks = 1}, &ev.u.reg.spec, NULL) == 0);
        n->host.on_wake(&n->host);
        core_event(n->core, &ev, &n->time);
        spec_unref(ev.u.reg.spec);
    }
    run(f, 4000);
    const struct service *web = registry_service(node(f, 1)->registry, "web");
    must(web->n_chosen == N_INSTANCES + N_BACKENDS);
    f->refusing = 1;
    run(f, INTERVAL_MS + 400);
    must(web->n_chosen == N_BACKENDS - 1);
}

static void backends_pause_or_lose_packets(struct fixture *f)
{
    begin(f, CHECKED, remote);
    f->required = ALL;
    f->hanging = ALL;
    run(f, 3000);
    f->hanging = 0;
    f->loss_permille = f->t.nodes.links.lost_permille = 20;
    must(serves_after(f, 120000, ALL));
    for (unsigned k = 0; k < N_BACKENDS; k++)
        must(find(f, 0, k)->remote_owner == NULL);
}

static void owners_time_out_together(struct fixture *f)
{
    begin(f, CHECKED, spread);
    run(f, 1);
    etcd_model_faults(f->t.nodes.etcd)->delay_us = 100000;
    f->hanging = ALL;
    must(longest_shortage(f, 26000, 2) == 0);
    must(served(f, 0) == ALL && serves_after(f, 9000, 0));
}

static void owners_time_out_together_without_etcd(struct fixture *f)
{
    begin(f, CHECKED, spread);
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    f->hanging = ALL - 8;
    must(longest_shortage(f, 26000, 2) == 0 && served(f, 0) == ALL);
    must(serves_after(f, 9000, 8));
}

/* The owners' writes wait in etcd or time out, while the overlay applies their verdicts. */
static void owners_fail_together_while_etcd_stalls(struct fixture *f)
{
    begin(f, CHECKED, spread);
    for (unsigned stall_ms = 1000; stall_ms <= 7000; stall_ms += 1500) {
        f->hanging = ALL;
        run(f, 3500);
        etcd_model_faults(f->t.nodes.etcd)->delay_us = stall_ms * MS;
        run(f, 2500);
        etcd_model_faults(f->t.nodes.etcd)->delay_us = 0;
        run(f, 12000);
        must(longest_shortage(f, 3000, 2) == 0);
        f->hanging = 0;
        must(serves_after(f, 10000, ALL));
    }
}

/* ── failed hosts and nodes ── */

static void expect_dead_host(struct fixture *f, enum kind kind, bool has_etcd)
{
    begin(f, kind, spread);
    f->required = ALL - 1;
    kill_host(f, 0);
    etcd_model_set_quorum(f->t.nodes.etcd, has_etcd);
    must(serves_after(f, 7500, ALL - 1) && keeps_serving(f, 3000, ALL - 1));
    etcd_model_set_quorum(f->t.nodes.etcd, true);
    must(keeps_serving(f, 40000, ALL - 1) && !instance_is_overlaid(find(f, 1, 0)));
    cut(f, 0, false);
    node_start(node(f, 0));
    must(serves_after(f, 3000, ALL));
}

static void host_dies(struct fixture *f)
{
    expect_dead_host(f, CHECKED, true);
}

static void host_dies_with_etcd_leader(struct fixture *f)
{
    expect_dead_host(f, CHECKED, false);
}

static void bound_host_dies(struct fixture *f)
{
    expect_dead_host(f, BOUND, true);
}

static void bound_host_dies_with_etcd_leader(struct fixture *f)
{
    expect_dead_host(f, BOUND, false);
}

static void dead_host_loses_its_tag(struct fixture *f)
{
    begin(f, TAGGED, (unsigned[]){0, OTHER_HOST, 1, 2});
    kill_host(f, 0);
    for (unsigned ms = 0; ms < 7500; ms += 10) {
        run(f, 10);
        must(spec_has_check_tag(find(f, 1, 1)->spec, "primary"));
    }
    must(!spec_has_check_tag(find(f, 1, 0)->spec, "primary"));
}

static void dead_host_has_most_of_a_service(struct fixture *f)
{
    begin(f, BOUND, (unsigned[]){0, 0, 0, 1});
    kill_host(f, 0);
    f->required = 8;
    must(serves_after(f, 7500, 8) && keeps_serving(f, 30000, 8));
}

static void dead_host_has_all_of_a_service(struct fixture *f)
{
    begin(f, BOUND, (unsigned[]){0, 0, 0, 0});
    kill_host(f, 0);
    must(longest_shortage(f, 7500, 2) == 0 && keeps_serving(f, 10000, ALL));
}

static void rebooting_host_stays_out(struct fixture *f)
{
    begin(f, BOUND, spread);
    kill_host(f, 0);
    must(serves_after(f, 7500, ALL - 1));
    cut(f, 0, false);
    must(keeps_serving(f, 20000, ALL - 1));
}

static void crashed_or_stopped_node_keeps_its_grace(struct fixture *f)
{
    begin(f, BOUND, spread);
    f->required = ALL;
    node_kill(node(f, 0));
    run(f, 17000);
    node_start(node(f, 0));
    run(f, 3000);
    node_stop(node(f, 0));
    run(f, 17000);
    node_resume(node(f, 0));
    must(serves_after(f, 10000, ALL));
}

static void backend_crashes_without_its_owner(struct fixture *f)
{
    begin(f, CHECKED, remote);
    f->required = ALL - 1;
    node_kill(node(f, 0));
    f->refusing = 1;
    must(serves_after(f, 2500, ALL - 1) && keeps_serving(f, 10000, ALL - 1));
}

static void expect_pause(struct fixture *f, enum kind kind)
{
    begin(f, kind, spread);
    f->required = ALL;
    uint64_t revision = find(f, 1, 0)->revision;
    cut(f, 0, true);
    run(f, 3000);
    cut(f, 0, false);
    must(serves_after(f, 10000, ALL));
    /* The session can end if the pause swallows two keepalives. Otherwise nothing is written. */
    must(f->has_lost_session || find(f, 1, 0)->revision == revision);
}

static void host_pauses(struct fixture *f)
{
    expect_pause(f, CHECKED);
}

static void bound_host_pauses(struct fixture *f)
{
    expect_pause(f, BOUND);
}

/* Node 0 sees all other hosts and its own backends fail, and must not act on that, even when it returns. */
static void node_is_cut_off(struct fixture *f)
{
    begin(f, CHECKED, (unsigned[]){OTHER_HOST, OTHER_HOST, 1, 2});
    f->required = ALL;
    for (unsigned ms = 4000; ms < 20000; ms *= 2) {
        cut(f, 0, true);
        must(serves_after(f, ms, ALL) && served(f, 0) == ALL);
        cut(f, 0, false);
        must(serves_after(f, 10000, ALL));
    }
}

/* The only node that is left has nobody to confirm its timeouts, so they take the slow path. */
static void expect_lone_survivor(struct fixture *f, enum kind kind)
{
    begin(f, kind, spread);
    f->required = ALL - 3;
    for (unsigned host = 0; host < f->t.nodes.n; host++)
        if (host != 2)
            kill_host(f, host);
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    must(serves_after(f, 40000, ALL - 3) && keeps_serving(f, 10000, ALL - 3));
    etcd_model_set_quorum(f->t.nodes.etcd, true);
    must(keeps_serving(f, 40000, ALL - 3));
}

static void most_hosts_die(struct fixture *f)
{
    expect_lone_survivor(f, CHECKED);
}

static void most_bound_hosts_die(struct fixture *f)
{
    expect_lone_survivor(f, BOUND);
}

static void isolated_node_keeps_what_it_reaches(struct fixture *f)
{
    begin(f, CHECKED, spread);
    cut(f, 0, true);
    must(serves_after(f, 40000, ALL - 1) && served(f, 0) == 1);
    cut(f, 0, false);
    must(serves_after(f, 15000, ALL));
}

static void isolated_node_keeps_what_is_all_elsewhere(struct fixture *f)
{
    begin(f, CHECKED, (unsigned[]){1, 1, 2, 2});
    f->required = ALL;
    cut(f, 0, true);
    must(serves_after(f, 60000, ALL) && served(f, 0) == ALL);
}

/* Node 0 reaches a peer again before its probes have succeeded. Their timeouts must not cause a failover. */
static void isolated_node_returns_with_old_timeouts(struct fixture *f)
{
    begin(f, CHECKED, remote);
    registry_service(node(f, 0)->registry, "web")->policy.failover[0] = 1;
    cut(f, 0, true);
    run(f, 40000);
    must(served(f, 0) == ALL);
    cut(f, 0, false);
    etcd_model_partition(node(f, 0)->etcd, true, true);
    must(longest_shortage(f, 40000, 1) == 0);
    f->hanging = ALL; /* New timeouts do. */
    run(f, 40000);
    must(served(f, 0) == 0);
}

static void one_link_fails(struct fixture *f)
{
    begin(f, BOUND, spread);
    f->required = ALL;
    f->t.nodes.is_blocked[0][1] = f->t.nodes.is_blocked[1][0] = true;
    must(serves_after(f, 30000, ALL));
}

static void cut_host_returns(struct fixture *f)
{
    begin(f, BOUND, spread);
    cut(f, 0, true);
    must(serves_after(f, 7500, ALL - 1));
    cut(f, 0, false);
    must(serves_after(f, 3000, ALL));
}

/* ── nodes that reach etcd but not each other ── */

/* Renews every backend once per second, each time at the next node. */
static void renew_in_turn(struct fixture *f, unsigned seconds)
{
    for (unsigned s = 0; s < seconds; s++) {
        for (unsigned k = 0; k < N_BACKENDS; k++) {
            f->node[k] = (f->node[k] + 1) % f->t.nodes.n;
            send_register(f, k, CHECKED_AND_RENEWED);
        }
        run(f, 1000);
    }
}

static void block_all_links(struct fixture *f)
{
    for (unsigned a = 0; a < f->t.nodes.n; a++)
        for (unsigned b = 0; b < f->t.nodes.n; b++)
            f->t.nodes.is_blocked[a][b] = a != b;
}

/* The first nodes that meet again agree that the others were offline, but only because both were isolated. */
static void links_return_one_by_one(struct fixture *f)
{
    begin(f, BOUND, spread);
    f->required = ALL;
    block_all_links(f);
    run(f, 10000);
    f->t.nodes.is_blocked[0][1] = f->t.nodes.is_blocked[1][0] = false;
    run(f, 1500);
    cut(f, 2, false);
    must(serves_after(f, 10000, ALL));
}

static void part_all_nodes(struct fixture *f, const char *check)
{
    f->check = check;
    for (unsigned k = 0; k < N_BACKENDS; k++)
        f->host[k] = OTHER_HOST;
    renew_in_turn(f, 5);
    block_all_links(f);
    f->required = ALL;
    renew_in_turn(f, 30);
    f->required = ALL - 3;
}

static void renewals_are_spread_over_parted_nodes(struct fixture *f)
{
    part_all_nodes(f, "tcp://");
    f->hanging = 1;
    renew_in_turn(f, 6);
    must(serves_after(f, 0, ALL - 1));
    f->refusing = 2;
    renew_in_turn(f, 2);
    must(serves_after(f, 0, ALL - 3));
    f->hanging = f->refusing = 0;
    renew_in_turn(f, 4);
    must(serves_after(f, 0, ALL));
    f->required = 0;
    must(serves_after(f, 14000, 0)); /* The leases still end. */
}

static void slow_checks_outlast_spread_renewals(struct fixture *f)
{
    part_all_nodes(f, "tcp:// interval=10s timeout=5s fall=3 rise=2");
    f->hanging = 1;
    renew_in_turn(f, 38);
    must(serves_after(f, 0, ALL - 1));
    f->hanging = 0;
    renew_in_turn(f, 40);
    must(serves_after(f, 0, ALL));
}

/* The peers may reach a host that has just returned before the owner's next probe does. */
static void recovery_raises_no_alert(struct fixture *f)
{
    begin(f, CHECKED, remote);
    for (unsigned k = 0; k < 10; k++) {
        f->hanging = 1;
        must(serves_after(f, 10000 + rng_below(&f->t.rng, 10000), ALL - 1));
        f->hanging = 0;
        must(serves_after(f, 15000, ALL));
    }
    must(!f->has_blamed_node);
}

/* ── clients without checks ── */

static void client_falls_silent(struct fixture *f)
{
    begin(f, RENEWED, spread);
    f->renewing = ALL - 1;
    must(keeps_serving(f, 10000 - RENEW_MS - 100, ALL) && serves_after(f, RENEW_MS + 200, ALL - 1));
    f->renewing = ALL;
    must(serves_after(f, RENEW_MS + 100, ALL));
    f->renewing = 0;
    must(longest_shortage(f, 25000, 1) == 0 && served(f, 0) == ALL);
}

static void client_dies_with_its_node(struct fixture *f)
{
    begin(f, RENEWED, spread);
    kill_host(f, 0);
    must(serves_after(f, 10700, ALL - 1));
}

static void client_fails_over(struct fixture *f)
{
    begin(f, RENEWED, remote);
    f->required = ALL;
    kill_host(f, 0);
    run(f, 5000);
    for (unsigned k = 0; k < N_BACKENDS; k++)
        f->node[k] = 1;
    must(serves_after(f, 30000, ALL));
}

static void downtime_does_not_count(struct fixture *f)
{
    begin(f, RENEWED, spread);
    f->required = ALL;
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    run(f, 25000);
    etcd_model_set_quorum(f->t.nodes.etcd, true);
    run(f, 20000);
    for (unsigned n_restarts = 0; n_restarts < 2; n_restarts++) { /* The first one moves the instance to a peer. */
        node_leave(node(f, 0));
        run(f, 20000);
        node_start(node(f, 0));
        must(serves_after(f, 10000, ALL));
    }
}

static void host_dies_without_etcd(struct fixture *f)
{
    f->is_kept = true;
    begin(f, RENEWED, remote);
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    run(f, 5000);
    f->renewing = 8;
    f->hanging = 1;
    must(serves_after(f, 13000, ALL - 1) && keeps_serving(f, 20000, ALL - 1)); /* Two are only silent. */
    f->hanging = 3;
    must(serves_after(f, 7000, 8));
    f->hanging = 1;
    must(serves_after(f, 3000, ALL - 1));
    etcd_model_set_quorum(f->t.nodes.etcd, true);
    must(keeps_serving(f, 60000, ALL - 1));
}

/* The servers are more likely to be cut off than all hosts to have died. */
static void all_clients_fall_silent_without_etcd(struct fixture *f)
{
    f->is_kept = true;
    begin(f, RENEWED, remote);
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    run(f, 10000);
    f->renewing = 0;
    f->hanging = ALL;
    must(keeps_serving(f, 60000, ALL));
}

/* After an election, only half of a lease may remain, which is less than this RENEW_TIMEOUT. */
static void silent_clients_outlast_elections(struct fixture *f)
{
    f->is_kept = f->is_patient = true;
    begin(f, RENEWED, remote);
    f->renewing = 0;
    for (unsigned k = 0; k < 50; k++) {
        etcd_model_set_quorum(f->t.nodes.etcd, false);
        run(f, 1000 + rng_below(&f->t.rng, 1500));
        etcd_model_set_quorum(f->t.nodes.etcd, true);
        run(f, 15000 + rng_below(&f->t.rng, 10000));
    }
    must(serves_after(f, 30000, ALL));
}

/* The restart stops the RENEW_TIMEOUT, so only the lease shows that the clients are silent. */
static void silent_clients_outlast_a_restart_and_an_election(struct fixture *f)
{
    f->is_kept = true;
    begin(f, RENEWED, remote);
    f->renewing = 0;
    node_leave(node(f, 0));
    run(f, 3000);
    node_start(node(f, 0));
    must(serves_after(f, 3000, ALL));
    must(keeps_serving(f, 7000 + rng_below(&f->t.rng, 20000), ALL));
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    must(keeps_serving(f, 3000, ALL));
    etcd_model_set_quorum(f->t.nodes.etcd, true);
    must(keeps_serving(f, 60000, ALL));
}

/* No scan runs in between, so nothing has probed the port again. */
static void verdict_ends_once_it_is_stored(struct fixture *f)
{
    f->is_kept = true;
    begin(f, RENEWED, remote);
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    f->renewing = ALL - 1;
    f->hanging = 1;
    must(serves_after(f, 40000, ALL - 1));
    etcd_model_set_quorum(f->t.nodes.etcd, true);
    run(f, 20000);
    f->renewing = ALL;
    f->hanging = 0;
    must(serves_after(f, 3000, ALL));
    f->required = ALL;
    kill_host(f, 0);
    for (unsigned k = 0; k < N_BACKENDS; k++)
        f->node[k] = 1;
    must(serves_after(f, 15000, ALL));
}

static void last_checked_host_dies_without_etcd(struct fixture *f)
{
    f->is_kept = true;
    f->check = "tcp://";
    begin(f, RENEWED, remote);
    f->refusing = ALL - 1;
    must(serves_after(f, 5000, 1));
    etcd_model_set_quorum(f->t.nodes.etcd, false);
    f->renewing = ALL - 1;
    must(keeps_serving(f, 40000, 1));
    f->hanging = 1;
    must(serves_after(f, 35000, 0));
}

#define SCENARIO(name)                                                                                                 \
    {                                                                                                                  \
#name, name                                                                                                    \
    }
static const struct scenario {
    const char *name;
    void (*run)(struct fixture *f);
} scenarios[] = {
    SCENARIO(backend_fails),
    SCENARIO(confirmation_adds_no_delay),
    SCENARIO(thousands_of_backends_fail),
    SCENARIO(backends_pause_or_lose_packets),
    SCENARIO(owners_time_out_together),
    SCENARIO(owners_time_out_together_without_etcd),
    SCENARIO(owners_fail_together_while_etcd_stalls),
    SCENARIO(host_dies),
    SCENARIO(host_dies_with_etcd_leader),
    SCENARIO(bound_host_dies),
    SCENARIO(bound_host_dies_with_etcd_leader),
    SCENARIO(dead_host_loses_its_tag),
    SCENARIO(dead_host_has_most_of_a_service),
    SCENARIO(dead_host_has_all_of_a_service),
    SCENARIO(rebooting_host_stays_out),
    SCENARIO(crashed_or_stopped_node_keeps_its_grace),
    SCENARIO(backend_crashes_without_its_owner),
    SCENARIO(host_pauses),
    SCENARIO(bound_host_pauses),
    SCENARIO(node_is_cut_off),
    SCENARIO(most_hosts_die),
    SCENARIO(most_bound_hosts_die),
    SCENARIO(isolated_node_keeps_what_it_reaches),
    SCENARIO(isolated_node_keeps_what_is_all_elsewhere),
    SCENARIO(isolated_node_returns_with_old_timeouts),
    SCENARIO(one_link_fails),
    SCENARIO(cut_host_returns),
    SCENARIO(links_return_one_by_one),
    SCENARIO(renewals_are_spread_over_parted_nodes),
    SCENARIO(slow_checks_outlast_spread_renewals),
    SCENARIO(client_falls_silent),
    SCENARIO(client_dies_with_its_node),
    SCENARIO(client_fails_over),
    SCENARIO(downtime_does_not_count),
    SCENARIO(host_dies_without_etcd),
    SCENARIO(all_clients_fall_silent_without_etcd),
    SCENARIO(silent_clients_outlast_elections),
    SCENARIO(silent_clients_outlast_a_restart_and_an_election),
    SCENARIO(verdict_ends_once_it_is_stored),
    SCENARIO(last_checked_host_dies_without_etcd),
    SCENARIO(recovery_raises_no_alert),
};

static void play(const struct scenario *s, uint64_t seed)
{
    struct simulation_options o = {.n_nodes = 3,
                                   .session_ms = 6000,
                                   .max_staleness_ms = 2000,
                                   .rebalance_threshold = 100,
                                   .has_ideal_network = true};
    struct fixture *f = calloc(1, sizeof(*f));
    must(f != NULL);
    if (seed % 2 == 0)
        o.n_nodes = NODES_MAX;
    fprintf(stderr, "%s, seed %" PRIu64 ", %u nodes\n", s->name, seed, o.n_nodes);
    simulation_init(&f->t, &o, seed);
    f->t.nodes.options.grace_ms = 15000;
    f->t.nodes.registry.allow_permanent = true;
    f->t.nodes.registry.max_instances = 10000;
    f->t.nodes.callbacks = (struct node_callbacks){.arg = f, .change = on_change, .log = on_log, .probe = on_probe};
    simulation_start(&f->t);
    run(f, 3000);
    s->run(f);
    simulation_fini(&f->t);
    free(f);
}

int main(int argc, char **argv)
{
    uint64_t n_seeds = SEEDS;
    if (argc > 1)
        n_seeds = strtoull(argv[1], NULL, 10);
    for (size_t k = 0; k < sizeof(scenarios) / sizeof(scenarios[0]); k++)
        for (uint64_t seed = 1; seed <= n_seeds && (argc < 3 || strcmp(argv[2], scenarios[k].name) == 0); seed++)
            play(&scenarios[k], seed);
    return 0;
}
