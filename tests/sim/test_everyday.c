/* How many requests fail during everyday events, with default settings. Prints a table, with '!' after each figure that
 * exceeds its limit. The last three columns are struct times.
 *
 *     test_everyday                                       each case in each layout, with the sizes in rotation
 *     test_everyday N_SEEDS [PART_OF_A_NAME]              every size in every layout, as means over the seeds
 *     test_everyday SEED PART_OF_A_NAME LAYOUT SIZE       the timeline of one run; the layouts count from 0 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/minmax.h"
#include "base/rng.h"
#include "tests/sim/everyday.h"
#include "tests/sim/requests_judge.h"

#define START_MS         (10 * SECOND) /* All instances are served by then. */
#define DEFAULT_SEEDS    2
#define RUN_S            120
#define SURGE_PERCENT    150
#define DISPUTE_MS       (2 * SECOND)  /* How long the servers may disagree about an instance. */
#define RECOVERY_MS      (15 * SECOND) /* How long a name may be incomplete after all events and the load have ended. */
#define RECOVERY_WAIT_MS (300 * SECOND)

static const unsigned sizes[] = {3, 4, 10};

enum service_kind {
    EQUALS,
    PAIR,      /* Two equal instances, whatever the size. */
    STANDBYS,  /* Most instances are active, and the others have a higher priority value. */
    ROLES_503, /* The applications use the primary's tag. The replicas answer its check with this status. */
    ROLES_429,
};

static const struct everyday_case {
    const char *name;
    script_fn *scripts[2];
    unsigned load;            /* In percent of the capacity of the instances that the name normally has. */
    unsigned limit;           /* Of failed requests, in percent. */
    unsigned wrong_s;         /* If set, limits how long the name may have a broken instance or a former primary. */
    unsigned from_s, until_s; /* If set, only the requests of this period count. */
    enum overload overload;
    enum service_kind service;
    bool needs_cluster;
} cases[] = {
    {"bad reload", {bad_reload}, .load = 20, .limit = 6, .wrong_s = 4},
    {"blue/green", {blue_green}, .load = 20, .limit = 1},
    {"most fail 80 %", {most_are_flaky}, .load = 20, .limit = 20},
    {"load 95 %", .load = 95, .limit = 13, .overload = OVERLOAD_FAILS_CHECK},
    {"load 110 %", .load = 110, .limit = 16, .overload = OVERLOAD_FAILS_CHECK},
    {"load 150 %", .load = 150, .limit = 47, .overload = OVERLOAD_FAILS_CHECK},
    {"load 80 % after a loss", {one_is_lost}, .load = 80, .limit = 1, .from_s = 30, .overload = OVERLOAD_FAILS_CHECK},
    {"flaky checks", {flaky_checks}, .load = 60, .limit = 13},
    {"no check passes", {no_check_passes}, .load = 60, .limit = 5, .until_s = 30},
    {"most hang", {most_hang}, .load = 20, .limit = 10, .wrong_s = 8},
    {"switch after a rollback",
     {switch_after_rollback},
     .load = 20,
     .limit = 8,
     .wrong_s = 4,
     .from_s = 80,
     .until_s = 110,
     .service = PAIR},
    {"draining deployments", {draining_deployments}, .load = 20, .limit = 0},
    {"draining deployments of two", {draining_deployments}, .load = 20, .limit = 0, .service = PAIR},
    {"errors in turn", {errors_in_turn}, .load = 20, .limit = 22, .service = PAIR},
    {"one breaks after a surge",
     {break_after_surge},
     .load = 50,
     .limit = 9,
     .wrong_s = 13,
     .from_s = 30,
     .until_s = 70,
     .overload = OVERLOAD_FAILS_CHECK},

    /* These two errors are accepted. The limits only keep them from growing. */
    {"most checks fail", {most_checks_fail}, .load = 60, .limit = 45, .until_s = 30},
    {"most checks are slow", {most_checks_are_slow}, .load = 60, .limit = 45, .until_s = 30},

    {"quick bad reloads", {quick_bad_reloads}, .load = 20, .limit = 12},
    {"rolling deployment", {rolling_deployment}, .load = 40, .limit = 6, .wrong_s = 4},
    {"rolling deployment of two", {rolling_deployment}, .load = 40, .limit = 8, .wrong_s = 4, .service = PAIR},
    {"crash loop", {crash_loop}, .load = 20, .limit = 15, .wrong_s = 4},
    {"reboots", {reboots}, .load = 40, .limit = 3, .wrong_s = 4},
    {"switchover, 503", {switchovers}, .load = 50, .limit = 10, .wrong_s = 4, .service = ROLES_503},
    {"switchover, 429", {switchovers}, .load = 50, .limit = 10, .wrong_s = 4, .service = ROLES_429},
    {"switchover, no tag", {untagged_switchovers}, .load = 5, .limit = 10},

    {"standbys, bad reload", {bad_reload}, .load = 20, .limit = 6, .wrong_s = 4, .service = STANDBYS},
    {"standbys, load 95 %", .load = 95, .limit = 13, .overload = OVERLOAD_FAILS_CHECK, .service = STANDBYS},
    /* Idle standbys are steady, so a name notices an overload later than it would without them. */
    {"standbys, load 110 %", .load = 110, .limit = 25, .overload = OVERLOAD_FAILS_CHECK, .service = STANDBYS},
    {"shedding, load 150 %", .load = 150, .limit = 45},
    {"queue, load 110 %", .load = 110, .limit = 16, .overload = OVERLOAD_QUEUES},
    {"queue, load 150 %", .load = 150, .limit = 45, .overload = OVERLOAD_QUEUES},
    {"queue, after a surge", {surge}, .load = 80, .limit = 1, .from_s = 35, .overload = OVERLOAD_QUEUES},

    {"bad reload, etcd down", {bad_reload, etcd_down}, .load = 20, .limit = 6, .needs_cluster = true},
    {"bad reload, etcd full", {bad_reload, etcd_full}, .load = 20, .limit = 6, .needs_cluster = true},
    {"bad reload, owner dies", {bad_reload, server_dies}, .load = 20, .limit = 6, .needs_cluster = true},
    {"bad reload, restarts", {bad_reload, servers_restart}, .load = 20, .limit = 6, .wrong_s = 4},
    {"load 110 %, etcd down",
     {etcd_down},
     .load = 110,
     .limit = 16,
     .overload = OVERLOAD_FAILS_CHECK,
     .needs_cluster = true},
    {"load 110 %, etcd full",
     {etcd_full},
     .load = 110,
     .limit = 16,
     .overload = OVERLOAD_FAILS_CHECK,
     .needs_cluster = true},
    {"load 110 %, owner dies",
     {server_dies},
     .load = 110,
     .limit = 16,
     .overload = OVERLOAD_FAILS_CHECK,
     .needs_cluster = true},
    {"load 110 %, restarts", {servers_restart}, .load = 110, .limit = 16, .overload = OVERLOAD_FAILS_CHECK},

    /* Their requests count only while the instances that work could serve them all. */
    {"random mix, load 20 %", {random_mix}, .load = 20, .limit = 12, .overload = OVERLOAD_FAILS_CHECK},
    {"random mix, load 60 %", {random_mix}, .load = 60, .limit = 12, .overload = OVERLOAD_FAILS_CHECK},
};

/* ── one run ── */

struct run {
    enum layout layout;
    unsigned size, seed;
    bool is_verbose;
};

/* The longest times in all runs of a case. */
struct times {
    uint32_t wrong_ms, dispute_ms, recovery_ms;
};

/* Starts the service, and returns the hosts that the applications use while all is well. */
static unsigned populate(struct world *w, const struct everyday_case *c, unsigned size)
{
    struct backend_options active = {
        .service = "web", .overload = c->overload, .denies_role_with_429 = c->service == ROLES_429};
    struct backend_options other = active;
    unsigned all = HOSTS(1, c->service == PAIR ? 2 : size);
    unsigned used = all;
    if (c->service == STANDBYS) {
        used = HOSTS(1, most_of(size));
        other.is_standby = true;
    } else if (c->service == ROLES_503 || c->service == ROLES_429) {
        used = HOST(1);
        active.role = ROLE_PRIMARY;
        other.role = ROLE_REPLICA;
    }
    world_add(w, used, active);
    world_add(w, all & ~used, other);
    world_run(w, START_MS);
    return used;
}

static unsigned working_capacity(const struct world *w)
{
    unsigned capacity = 0;
    for (const struct backend *b = w->backends; b < w->backends + w->n_backends; b++)
        if (backend_works(b) && b->error_percent == 0)
            capacity += CAPACITY;
    return capacity;
}

/* Runs the scripts under load, and then ends all their events. `capacity` is in requests per second. */
static void play(struct requests_judge *j, const struct everyday_case *c, unsigned capacity)
{
    struct world *w = j->world;
    struct conditions current = {.is_surge = false};
    uint32_t end_ms = (c->until_s != 0 ? c->until_s : RUN_S) * SECOND;
    for (struct moment at = {0, w->n_backends, w->seed}; at.ms < end_ms; at.ms += STEP_MS) {
        struct conditions next = {.is_surge = false};
        for (size_t k = 0; k < ARRAY_LEN(c->scripts) && c->scripts[k] != NULL; k++)
            c->scripts[k](at, &next);
        conditions_apply(w, &current, &next);
        current = next;
        unsigned requests_per_s = capacity * (current.is_surge ? SURGE_PERCENT : c->load) / 100;
        bool is_hopeless_mix = c->scripts[0] == random_mix && requests_per_s > working_capacity(w);
        j->is_counting = at.ms >= c->from_s * SECOND && !is_hopeless_mix;
        requests_judge_step(j, requests_per_s);
    }
    conditions_apply(w, &current, &(struct conditions){.is_surge = false});
}

/* Returns how long it takes until each server has returned exactly those hosts. */
static uint32_t await_recovery(struct world *w, const struct name *name, unsigned hosts)
{
    uint32_t begin_ms = w->now_ms;
    for (unsigned s = 0; s < w->n_servers; s++)
        while (name->answers[s] != hosts && w->now_ms < begin_ms + RECOVERY_WAIT_MS)
            world_step(w);
    return w->now_ms - begin_ms;
}

/* Returns the percentage of failed requests. */
static double run_case(const struct everyday_case *c, struct run run, struct times *longest)
{
    struct rng rng = {.state = (run.seed * N_LAYOUTS + run.layout) * HOSTS_MAX + run.size};
    struct world *w = world_new(run.layout, rng_u64(&rng));
    unsigned used = populate(w, c, run.size);
    struct requests_judge j;
    requests_judge_init(&j, w, &w->names[w->n_names - 1]); /* That of the tag, if there is one. */
    play(&j, c, CAPACITY * (unsigned)__builtin_popcount(used));
    uint32_t recovery_ms = await_recovery(w, j.name, used);
    longest->recovery_ms = MAX(longest->recovery_ms, recovery_ms);
    longest->wrong_ms = MAX(longest->wrong_ms, j.wrong.longest_ms);
    longest->dispute_ms = MAX(longest->dispute_ms, j.disputed.longest_ms);
    if (run.is_verbose)
        printf("%s (%s)\n%s", c->name, layout_name(run.layout), buf_cstr(&w->timeline));
    world_free(w);
    return 100.0 * j.n_failed / j.n_requests;
}

/* ── the table: each function that prints returns whether its figures are within their limits ── */

static bool print_figure(double value, double limit)
{
    printf("%5.1f%c", value, value <= limit ? ' ' : '!');
    return value <= limit;
}

static bool print_times(const struct everyday_case *c, const struct times *longest)
{
    bool is_met = print_figure((double)longest->wrong_ms / SECOND, c->wrong_s != 0 ? c->wrong_s : RUN_S);
    is_met &= print_figure((double)longest->dispute_ms / SECOND, (double)DISPUTE_MS / SECOND);
    is_met &= print_figure((double)longest->recovery_ms / SECOND, (double)RECOVERY_MS / SECOND);
    printf("\n");
    return is_met;
}

static bool print_mean(const struct everyday_case *c, struct run run, unsigned n_seeds, struct times *longest)
{
    double sum = 0;
    for (run.seed = 1; run.seed <= n_seeds; run.seed++)
        sum += run_case(c, run, longest);
    return print_figure(sum / n_seeds, c->limit);
}

static bool print_row(const struct everyday_case *c, unsigned n_seeds, bool has_all_sizes)
{
    struct times longest = {0};
    bool is_met = true;
    printf("%-28s%5u |", c->name, c->limit);
    for (enum layout layout = 0; layout < N_LAYOUTS; layout++) {
        bool applies = layout_is_cluster(layout) || !c->needs_cluster;
        size_t turn = ((size_t)(c - cases) + layout) % ARRAY_LEN(sizes);
        for (size_t k = 0; k < ARRAY_LEN(sizes); k++)
            if (applies && (has_all_sizes || k == turn))
                is_met &= print_mean(c, (struct run){.layout = layout, .size = sizes[k]}, n_seeds, &longest);
            else
                printf("%6s", "");
        printf("|");
    }
    return print_times(c, &longest) && is_met;
}

static bool print_timeline(const struct everyday_case *c, struct run run)
{
    struct times longest = {0};
    bool is_met = print_figure(run_case(c, run, &longest), c->limit);
    return print_times(c, &longest) && is_met;
}

static void print_heading(void)
{
    printf("%-34s| standalone, agent|standalone, server|    cluster, agent|   cluster, server| longest, in s\n",
           "failed requests, in %");
    printf("%33s |", "limit");
    for (enum layout layout = 0; layout < N_LAYOUTS; layout++)
        printf("%5u %5u %5u |", sizes[0], sizes[1], sizes[2]);
    printf("wrong disp. recovery\n");
}

int main(int argc, char **argv)
{
    unsigned seeds = argc > 1 ? (unsigned)atoi(argv[1]) : DEFAULT_SEEDS;
    const char *wanted = argc > 2 ? argv[2] : "";
    struct run single = {.size = sizes[0], .seed = seeds, .is_verbose = argc > 4};
    if (single.is_verbose) {
        single.layout = (enum layout)atoi(argv[3]);
        single.size = (unsigned)atoi(argv[4]);
    }
    if (seeds == 0 || single.layout >= N_LAYOUTS || single.size < 2 || single.size > HOSTS_MAX) {
        fprintf(stderr, "usage: test_everyday [N_SEEDS [PART_OF_A_NAME]] | SEED PART_OF_A_NAME LAYOUT SIZE\n");
        return EXIT_FAILURE;
    }
    unsigned n_run = 0;
    unsigned n_failed = 0;
    for (const struct everyday_case *c = cases; c < cases + ARRAY_LEN(cases); c++) {
        if (strstr(c->name, wanted) == NULL)
            continue;
        if (single.is_verbose)
            return print_timeline(c, single) ? EXIT_SUCCESS : EXIT_FAILURE;
        if (n_run++ == 0)
            print_heading();
        n_failed += !print_row(c, seeds, argc > 1);
    }
    printf("%u of %u cases exceed a limit\n", n_failed, n_run);
    return n_run > 0 && n_failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
