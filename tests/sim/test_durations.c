/* Compares each time and duration in the history with the random schedule of faults that has caused it. Servers restart
 * in the middle of some faults. `test_durations SEED` repeats one schedule. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/minmax.h"
#include "base/rng.h"
#include "base/text/cstr.h"
#include "control/alerts/notice.h"
#include "tests/sim/world.h"

#define SEEDS      24
#define N_FAULTS   3
#define NOTICE_MS  (7 * SECOND)   /* The probes find a failure or a recovery within this time. */
#define RESTART_MS (3 * SECOND)   /* A server is down for this long, */
#define SETTLE_MS  (20 * SECOND)  /* and has found its place again after this. */
#define QUIET_MS   (120 * SECOND) /* between two faults, so that no instance counts as flapping */
#define LONGEST_MS (90 * SECOND)

/* The service `db` has one instance, whose alert waits while it is a last resort. `web` has two. */
static const struct victim {
    const char *service;
    unsigned host;
} victims[] = {{"db", HOST(1)}, {"web", HOST(2)}};

struct outage {
    const struct victim *victim;
    uint32_t begin_ms, end_ms;
};

struct trial {
    struct world *world;
    struct outage outages[N_FAULTS];
    bool has_failed;
};

static void complain(struct trial *t, const struct outage *outage, const char *what, int64_t found_ms)
{
    const struct world *w = t->world;
    printf("seed %" PRIu64 ", %s: %s failed from %u to %u ms, but %s is %" PRId64 "\n%s", w->seed,
           layout_name(w->layout), outage->victim->service, outage->begin_ms, outage->end_ms, what, found_ms,
           buf_cstr(&t->world->timeline));
    t->has_failed = true;
}

static void expect_near(struct trial *t, const struct outage *outage, const char *what, uint64_t us, uint32_t cause_ms)
{
    int64_t found_ms = world_ms_of(t->world, us);
    if (found_ms < cause_ms || found_ms > cause_ms + NOTICE_MS)
        complain(t, outage, what, found_ms);
}

static bool is_recovery(const struct alert_event *event)
{
    return event->kind == ALERT_PASSING || event->kind == ALERT_SERVICE_UP || notice_is(event, NOTICE_RECOVERED);
}

static bool is_failure(const struct alert_event *event)
{
    return alert_kind_is_failure(event->kind) || notice_is(event, NOTICE_FAILING);
}

static void judge_outage(struct trial *t, const struct alert_tracker *history, const struct outage *outage)
{
    unsigned n_failures = 0, n_recoveries = 0;
    const struct alert_event *event = alert_history_next(history, 0);
    for (; event != NULL; event = alert_history_next(history, event->number)) {
        int64_t at_ms = world_ms_of(t->world, event->wall_us);
        bool is_during = at_ms >= outage->begin_ms && at_ms < outage->end_ms + QUIET_MS;
        if (!is_during || !cstr_equal(event->service, outage->victim->service))
            continue;

        if (is_failure(event) || is_recovery(event))
            expect_near(t, outage, "the onset", alert_event_onset(event), outage->begin_ms);
        if (is_recovery(event))
            expect_near(t, outage, "the recovery", event->wall_us, outage->end_ms);
        n_failures += is_failure(event) && event->subject != NULL;
        n_recoveries += is_recovery(event) && event->subject != NULL;
    }
    if (n_failures == 0)
        complain(t, outage, "the number of failures", n_failures);
    if (n_recoveries != 1)
        complain(t, outage, "the number of recoveries", n_recoveries);
}

static void restart_server(struct world *w, struct rng *rng)
{
    const struct fault restart = {rng_below(rng, 2) == 0 ? SERVER_STOPS : SERVER_CRASHES,
                                  SERVER(1 + rng_below(rng, w->n_servers))};
    world_begin(w, restart);
    world_run(w, RESTART_MS);
    world_end(w, restart);
    world_run(w, SETTLE_MS);
}

static struct outage cause_outage(struct world *w, struct rng *rng)
{
    struct outage outage = {.victim = &victims[rng_below(rng, ARRAY_LEN(victims))], .begin_ms = w->now_ms};
    const struct fault fault = {rng_below(rng, 2) == 0 ? BACKEND_CRASHES : BACKEND_FAILS, outage.victim->host};
    world_begin(w, fault);
    world_run(w, NOTICE_MS + SECOND + rng_below(rng, LONGEST_MS / 2 / SECOND) * SECOND);
    if (rng_below(rng, 2) == 0)
        restart_server(w, rng);
    world_end(w, fault);
    outage.end_ms = w->now_ms;
    world_run(w, QUIET_MS);
    return outage;
}

static bool run_schedule(uint64_t seed)
{
    struct rng rng = {seed};
    struct trial t = {.world = world_new((enum layout)(seed % N_LAYOUTS), seed)};
    world_add(t.world, HOST(1), (struct backend_options){.service = "db"});
    world_add(t.world, HOSTS(2, 3), (struct backend_options){.service = "web"});
    world_run(t.world, QUIET_MS);
    for (size_t i = 0; i < N_FAULTS; i++)
        t.outages[i] = cause_outage(t.world, &rng);

    for (unsigned server = 0; server < t.world->n_servers; server++)
        for (size_t i = 0; i < N_FAULTS && !t.has_failed; i++)
            judge_outage(&t, world_history(t.world, server), &t.outages[i]);
    world_free(t.world);
    return !t.has_failed;
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 10) : 1;
    uint64_t last = argc > 1 ? first : SEEDS;
    unsigned n_failed = 0;
    for (uint64_t seed = first; seed <= last; seed++)
        n_failed += !run_schedule(seed);
    printf("%" PRIu64 " passed, %u failed\n", last - first + 1 - n_failed, n_failed);
    return n_failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
