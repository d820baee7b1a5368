/* Random schedules of up to three faults, under the judge of names_judge.h. A seed chooses the layout and the faults.
 *
 *     test_names_random FIRST_SEED LAST_SEED     prints each schedule that differs from names_known.c, and the totals
 *     test_names_random SEED                     prints that schedule in any case
 *     test_names_random                          tests the judge itself, with true and with falsified observations
 *
 * `make check-names` accepts one error in any schedule: a name is empty because a firewall has blocked the server's
 * own checks of all its working instances for at least 25 s, while their clients are heard. Any other error fails
 * unless names_known.c lists it, and so does a row there whose error no longer occurs. That list covers only the
 * default seeds. With others in NAMES_SEEDS, compare the totals before and after a change. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/minmax.h"
#include "base/rng.h"
#include "tests/sim/names_judge.h"
#include "tests/sim/names_known.h"

#define N_HOSTS    4
#define ALL_HOSTS  HOSTS(1, N_HOSTS)
#define FAULTS_MAX 3
#define START_MS   (10 * SECOND) /* All instances are served by then. */
#define SPREAD_MS  (45 * SECOND) /* The faults begin within this time, so that most of them overlap. */
#define SHORT_MS   (3 * SECOND)
#define LONG_MS    (70 * SECOND)
#define TAIL_MS    (60 * SECOND) /* A schedule goes on for this long after its last event. */
#define NO_END     0

struct timed_fault {
    struct fault fault;
    uint32_t begin_ms, end_ms;
};

struct schedule {
    enum layout layout;
    struct timed_fault faults[2 * FAULTS_MAX]; /* A death may bring a stranger with it. */
    unsigned n_faults;
};

/* Changes an observation before the judge sees it. */
typedef void falsify_fn(const struct world *w, struct name *name);

static void populate(struct world *w)
{
    world_add(w, HOSTS(1, 3), (struct backend_options){.service = "web", .tag = "v1"});
    world_add(w, HOST(4), (struct backend_options){.service = "web", .tag = "v2"});
    world_add(w, HOST(1), (struct backend_options){.service = "db", .role = ROLE_PRIMARY});
    world_add(w, HOST(2), (struct backend_options){.service = "db", .role = ROLE_REPLICA});
    world_add(w, HOST(3), (struct backend_options){.service = "cron"});
}

/* ── choosing a schedule ── */

static uint32_t choose_time(struct rng *rng, uint32_t min_ms, uint32_t max_ms)
{
    return min_ms + rng_below(rng, (max_ms - min_ms) / STEP_MS + 1) * STEP_MS;
}

/* One victim, all of them, and any other set are equally likely. */
static unsigned choose_victims(struct rng *rng, unsigned n)
{
    unsigned all = (1U << n) - 1;
    const unsigned one = 1U << rng_below(rng, n);
    const unsigned some = 1 + rng_below(rng, all);
    const unsigned choices[] = {one, some, all};
    return choices[rng_below(rng, ARRAY_LEN(choices))];
}

static struct timed_fault choose_fault(struct rng *rng, enum layout layout)
{
    bool is_cluster = layout_is_cluster(layout);
    struct timed_fault f = {.fault.kind = rng_below(rng, is_cluster ? N_FAULT_KINDS : ETCD_DOWN)};
    f.begin_ms = choose_time(rng, START_MS, START_MS + SPREAD_MS);
    f.end_ms = f.begin_ms + choose_time(rng, SHORT_MS, LONG_MS);
    bool is_server_fault = f.fault.kind == SERVER_STOPS || f.fault.kind == SERVER_CRASHES;
    if (is_server_fault)
        f.fault.victims = choose_victims(rng, is_cluster ? SERVERS_MAX : 1);
    else if (f.fault.kind < SERVER_STOPS)
        f.fault.victims = choose_victims(rng, N_HOSTS);
    bool is_permanent = rng_below(rng, 3) == 0;
    if (is_permanent && !is_server_fault)
        f.end_ms = NO_END;
    return f;
}

static struct schedule choose_schedule(uint64_t seed)
{
    struct rng rng = {.state = seed};
    struct schedule s = {.layout = seed % N_LAYOUTS};
    for (unsigned n_left = 1 + rng_below(&rng, FAULTS_MAX); n_left > 0; n_left--) {
        struct timed_fault f = choose_fault(&rng, s.layout);
        if (f.fault.kind == STRANGER_ARRIVES) {
            s.faults[s.n_faults++] = (struct timed_fault){{HOST_DIES, f.fault.victims}, f.begin_ms, NO_END};
            f.begin_ms += choose_time(&rng, SHORT_MS, SPREAD_MS);
            f.end_ms = NO_END;
        }
        s.faults[s.n_faults++] = f;
    }
    return s;
}

/* ── running it ── */

static uint32_t last_event_ms(const struct schedule *s)
{
    uint32_t last_ms = 0;
    for (const struct timed_fault *f = s->faults; f < s->faults + s->n_faults; f++)
        last_ms = MAX(last_ms, MAX(f->begin_ms, f->end_ms));
    return last_ms;
}

static void apply_due_faults(struct world *w, const struct schedule *s)
{
    for (const struct timed_fault *f = s->faults; f < s->faults + s->n_faults; f++)
        if (f->begin_ms == w->now_ms)
            world_begin(w, f->fault);
    for (const struct timed_fault *f = s->faults; f < s->faults + s->n_faults; f++)
        if (f->end_ms == w->now_ms)
            world_end(w, f->fault);
}

/* Returns the judge, whose world the caller frees. `falsify` may be NULL. */
static struct names_judge run_schedule(const struct schedule *s, uint64_t seed, falsify_fn *falsify)
{
    struct world *w = world_new(s->layout, seed);
    struct names_judge judge = {.world = w};
    populate(w);
    for (uint32_t end_ms = last_event_ms(s) + TAIL_MS; w->now_ms < end_ms;) {
        world_step(w);
        for (unsigned k = 0; falsify != NULL && k < w->n_names; k++)
            falsify(w, &w->names[k]);
        names_judge_step(&judge);
        apply_due_faults(w, s);
    }
    return judge;
}

static unsigned error_set(const struct names_judge *judge)
{
    unsigned errors = 0;
    for (enum name_error error = 0; error < N_NAME_ERRORS; error++)
        if (judge->error_ms[error] > 0)
            errors |= 1U << error;
    return errors;
}

struct totals {
    unsigned n_passed, n_failed;
    unsigned n_schedules[N_NAME_ERRORS][N_LAYOUTS];
    uint64_t error_ms[N_NAME_ERRORS];
};

static void run_seed(uint64_t seed, bool is_verbose, struct totals *totals)
{
    const struct schedule s = choose_schedule(seed);
    const struct names_judge judge = run_schedule(&s, seed, NULL);
    for (enum name_error error = 0; error < N_NAME_ERRORS; error++) {
        totals->n_schedules[error][s.layout] += judge.error_ms[error] > 0;
        totals->error_ms[error] += judge.error_ms[error];
    }
    bool has_passed = names_known_match(&judge);
    totals->n_passed += has_passed;
    totals->n_failed += !has_passed;
    if (!has_passed || is_verbose)
        printf("seed %" PRIu64 " (%s)\n%s\n", seed, layout_name(s.layout), buf_cstr(&judge.world->timeline));
    world_free(judge.world);
}

static bool run_seeds(uint64_t first, uint64_t last)
{
    struct totals totals = {.n_failed = 0};
    for (uint64_t seed = first; seed <= last; seed++)
        run_seed(seed, first == last, &totals);
    printf("   standalone       cluster\n agent server  agent server  seconds\n");
    for (enum name_error error = 0; error < N_NAME_ERRORS; error++) {
        for (enum layout layout = 0; layout < N_LAYOUTS; layout++)
            printf("%6u ", totals.n_schedules[error][layout]);
        printf("%8" PRIu64 "  %s\n", totals.error_ms[error] / SECOND, name_error_text(error));
    }
    printf("%u passed, %u failed\n", totals.n_passed, totals.n_failed);
    return totals.n_failed == 0;
}

/* ── the judge's own tests ── */

static void never_remove(const struct world *w, struct name *name)
{
    for (const struct backend *b = w->backends; b < w->backends + w->n_backends; b++)
        if (backend_belongs_to(b, name))
            name->answers[0] |= b->host;
}

static void remove_the_unheard(const struct world *w, struct name *name)
{
    for (const struct backend *b = w->backends; b < w->backends + w->n_backends; b++)
        if (!backend_is_heard(b))
            name->answers[0] &= ~b->host;
}

static void remove_the_unprobed(const struct world *w, struct name *name)
{
    for (const struct backend *b = w->backends; b < w->backends + w->n_backends; b++)
        if (!backend_is_probeable(b))
            name->answers[0] &= ~b->host;
}

static void never_page(const struct world *w, struct name *name)
{
    name->is_paging = false;
}

#define ERROR(error) (1U << (error))

static bool test_the_judge(void)
{
    static const struct timed_fault death = {{HOST_DIES, HOST(3)}, START_MS, NO_END};
    static const struct timed_fault block = {{PORT_BLOCKED, ALL_HOSTS}, START_MS, NO_END};
    static const struct timed_fault firewall = {{PROBES_DROPPED, HOST(3)}, START_MS, NO_END};
    static const struct timed_fault early_stranger = {{STRANGER_ARRIVES, HOST(3)}, START_MS + 5 * SECOND, NO_END};
    static const struct timed_fault late_stranger = {{STRANGER_ARRIVES, HOST(3)}, START_MS + 39 * SECOND, NO_END};
    const struct {
        const char *name;
        struct schedule schedule;
        falsify_fn *falsify;
        unsigned errors;
    } cases[] = {
        {"the server handles a death", {STANDALONE_AGENT, {death}, 1}, NULL, 0},
        {"a cluster handles a death", {CLUSTER_SERVER, {death}, 1}, NULL, 0},
        {"the server handles a block", {STANDALONE_AGENT, {block}, 1}, NULL, 0},
        {"a dead host stays",
         {STANDALONE_AGENT, {death}, 1},
         never_remove,
         ERROR(DEAD_BESIDE_WORKING) | ERROR(DEAD_ALONE)},
        {"a late stranger stays",
         {STANDALONE_AGENT, {death, late_stranger}, 2},
         never_remove,
         ERROR(DEAD_BESIDE_WORKING) | ERROR(STRANGER_SERVED)},
        {"an early stranger stays", {STANDALONE_AGENT, {death, early_stranger}, 2}, never_remove, 0},
        {"blocked hosts leave", {STANDALONE_AGENT, {block}, 1}, remove_the_unheard, ERROR(EMPTY_NAME)},
        {"a firewall fails a check", {STANDALONE_SERVER, {firewall}, 1}, NULL, ERROR(EMPTY_BEHIND_FIREWALL)},
        {"a firewall empties a name at once",
         {STANDALONE_SERVER, {firewall}, 1},
         remove_the_unprobed,
         ERROR(EMPTY_NAME) | ERROR(EMPTY_BEHIND_FIREWALL)},
        {"a firewall overrules an agent", {STANDALONE_AGENT, {firewall}, 1}, remove_the_unprobed, ERROR(EMPTY_NAME)},
        {"nothing pages", {STANDALONE_AGENT, {death}, 1}, never_page, ERROR(MISSING_PAGE)},
    };
    bool has_passed = true;
    for (size_t k = 0; k < ARRAY_LEN(cases); k++) {
        const struct names_judge judge = run_schedule(&cases[k].schedule, 1, cases[k].falsify);
        bool is_right = error_set(&judge) == cases[k].errors;
        printf("%s: %s\n", is_right ? "ok" : "FAIL", cases[k].name);
        if (!is_right)
            printf("%s", buf_cstr(&judge.world->timeline));
        has_passed &= is_right;
        world_free(judge.world);
    }
    return has_passed;
}

int main(int argc, char **argv)
{
    if (argc == 1)
        return test_the_judge() ? EXIT_SUCCESS : EXIT_FAILURE;
    uint64_t first = strtoull(argv[1], NULL, 10);
    uint64_t last = argc > 2 ? strtoull(argv[2], NULL, 10) : first;
    return first <= last && run_seeds(first, last) ? EXIT_SUCCESS : EXIT_FAILURE;
}
