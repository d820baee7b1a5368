/* Tests the probe scheduler on virtual time, driven by a real registry. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/must.h"
#include "control/health/scheduler.h"
#include "tests/lib/c/sample_result.h"

#define BATCH 64

static struct fixture {
    struct registry *registry;
    struct health *health;
    struct registry_options options;
    uint64_t now_ms;
    const char *service, *author; /* Of the instances that put_at registers. */
} f;

static const struct service_policy policy = {.ttl_s = 5, .max_answers = 8};

static void start(uint32_t max_probes)
{
    memset(&f, 0, sizeof(f));
    f.now_ms = 1000;
    f.service = "web";
    f.options = (struct registry_options){
        .lease_default_ms = 30000,
        .lease_min_ms = 1000,
        .lease_max_ms = 86400000,
        .allow_permanent = true,
        .max_services = 100,
        .max_instances = 20000,
        .expiry_slice = 1000,
    };
    f.registry = registry_new(&f.options, &policy, 1, 7, f.now_ms);
    f.health = health_new(max_probes, 42, f.now_ms);
}

static int teardown(void **state)
{
    health_free(f.health);
    registry_free(f.registry);
    return 0;
}

/* ── registry helpers ── */

static void apply_effects(struct effects *x)
{
    for (size_t i = 0; i < x->n; i++) {
        if (x->items[i].type == EFFECT_REPLY && x->items[i].u.reply.code != 0)
            fail_msg("%s", x->items[i].u.reply.text);
        health_effect(f.health, &x->items[i], f.now_ms);
        if (x->items[i].type != EFFECT_PERSIST)
            continue;
        const struct store_update update = {.kind = UPDATE_DONE, .ticket = x->items[i].u.persist.ticket};
        struct event done = {.type = EVENT_STORE, .u.update = &update};
        struct effects after;
        effects_init(&after);
        registry_step(f.registry, &done, f.now_ms, &after);
        apply_effects(&after);
        effects_fini(&after);
    }
}

static void feed(const struct event *ev)
{
    struct effects x;
    effects_init(&x);
    registry_step(f.registry, ev, f.now_ms, &x);
    apply_effects(&x);
    effects_fini(&x);
}

/* Registers a permanent instance of f.service on port 80 with the given checks. */
static void put_at(const char *id, const char *address, const char *const *checks, size_t n_checks)
{
    struct spec_input in = {.id = id, .address = address, .port = "80", .checks = checks, .n_checks = n_checks};
    in.author = f.author;
    struct instance_spec *d;
    struct err e;
    if (spec_new(&in, &spec_default_limits, &d, &e) != 0)
        fail_msg("%s", e.text);
    feed(&(struct event){.type = EVENT_REGISTER, .request = 1, .service = f.service, .id = id, .u.reg = {.spec = d}});
    spec_unref(d);
}

static void put(const char *id, const char *check)
{
    put_at(id, "10.0.0.1", &check, check != NULL ? 1 : 0);
}

static void drop(const char *id)
{
    feed(&(struct event){.type = EVENT_DEREGISTER, .request = 1, .service = "web", .id = id});
}

static void set_service_check(const char *check)
{
    struct check_spec spec;
    char strings[CHECK_STRINGS_MAX];
    struct service_section web = {.name = "web", .policy = policy};
    if (check != NULL) {
        assert_int_equal(check_spec_parse(check, strings, &spec, NULL), 0);
        web.policy.check = &spec;
    }
    struct effects x;
    effects_init(&x);
    assert_int_equal(registry_configure(f.registry, &f.options, &policy, &web, 1, f.now_ms, &x), 0);
    apply_effects(&x);
    effects_fini(&x);
}

/* ── fake prober ── */

/* Returns the probe that is due now, or NULL. Asserts that at most one is due. */
static const struct probe_job *due(void)
{
    static struct probe_job job[2];
    size_t n = health_due(f.health, f.now_ms, job, 2);
    assert_true(n <= 1);
    return n == 1 ? &job[0] : NULL;
}

static uint64_t must_start(void)
{
    const struct probe_job *job = due();
    assert_non_null(job);
    return job->probe;
}

static bool end_probe(uint64_t probe, enum check_status status, const char *summary, struct event *ev)
{
    const struct probe_result result = sample_result(status, summary);
    return health_done(f.health, probe, &result, f.now_ms, ev);
}

static bool done(uint64_t probe)
{
    struct event ev;
    return end_probe(probe, CHECK_PASSING, "fine", &ev);
}

/* Advances time until a probe is due and returns the elapsed milliseconds, accurate to one timing wheel tick. Fails the
 * test after `limit_ms`. */
static uint64_t wait_due(uint64_t limit_ms, uint64_t *probe)
{
    uint64_t begin = f.now_ms;
    for (;;) {
        const struct probe_job *job = due();
        if (job != NULL) {
            *probe = job->probe;
            return f.now_ms - begin;
        }
        uint64_t next_ms = health_next_ms(f.health);
        assert_true(next_ms != UINT64_MAX);
        f.now_ms = next_ms > f.now_ms ? next_ms : f.now_ms + 1;
        assert_true(f.now_ms - begin <= limit_ms);
    }
}

/* ── tests ── */

/* An immediate retry would keep the control thread busy for as long as a name has no address. */
static void postponed_probe_is_offered_again_after_a_pause(void **state)
{
    uint64_t probe;
    start(10);
    put("a", "tcp:// interval=1h");
    health_postpone(f.health, must_start(), f.now_ms);
    assert_in_range(wait_due(10000, &probe), 100, 10000);
}

static void first_probe_is_due_immediately(void **state)
{
    start(10);
    assert_true(health_next_ms(f.health) == UINT64_MAX);
    put("a", "http://:8080/healthz interval=10s timeout=1s");
    assert_true(health_next_ms(f.health) <= f.now_ms);
    const struct probe_job *job = due();
    assert_non_null(job);
    assert_string_equal(job->service, "web");
    assert_string_equal(job->id, "a");
    assert_string_equal(job->check_spec->path, "/healthz");
    assert_int_equal(job->spec->port, 80);
    assert_int_equal(job->check, 0);
    assert_null(due()); /* A running probe is not returned again. */
}

static void result_becomes_an_event(void **state)
{
    start(10);
    put_at("a", "10.0.0.1", (const char *const[]){"ttl 30s", "tcp:// interval=10s"}, 2);
    uint64_t probe = must_start();
    struct event ev;
    assert_true(end_probe(probe, CHECK_WARNING, "so so", &ev));
    assert_int_equal(ev.type, EVENT_PROBE_RESULT);
    assert_string_equal(ev.service, "web");
    assert_string_equal(ev.id, "a");
    assert_int_equal(ev.u.probe.check, 1);
    assert_int_equal(ev.u.probe.result.status, CHECK_WARNING);
    assert_string_equal(ev.u.probe.result.summary, "so so");
    struct instance *i = registry_instance(registry_service(f.registry, "web"), "a");
    assert_int_equal(ev.u.probe.epoch, i->checks->epoch);
    feed(&ev);
    assert_int_equal(i->checks->states[1].status, CHECK_WARNING);
}

static void ttl_checks_are_not_probed(void **state)
{
    start(10);
    put("a", "ttl 30s");
    put("b", NULL);
    assert_null(due());
    assert_true(health_next_ms(f.health) == UINT64_MAX);
}

static void interval_has_jitter_of_ten_percent(void **state)
{
    start(10);
    put("a", "tcp:// interval=10s");
    uint64_t probe = must_start(), least = UINT64_MAX, most = 0, sum = 0;
    for (int i = 0; i < 1000; i++) {
        done(probe);
        uint64_t ms = wait_due(20000, &probe);
        least = ms < least ? ms : least;
        most = ms > most ? ms : most;
        sum += ms;
    }
    assert_in_range(least, 9000, 9100);
    assert_in_range(most, 10900, 11000 + WHEEL_TICK_MS);
    assert_in_range(sum / 1000, 9950, 10050);
}

/* ufw allows five connections in 30 s and counts a rejected one twice, so three intervals must span that time. */
static void critical_check_is_never_probed_before_its_interval(void **state)
{
    start(10);
    put("a", "tcp:// interval=10s");
    uint64_t probe = must_start();
    for (int i = 0; i < 100; i++) {
        struct event ev;
        assert_true(end_probe(probe, CHECK_CRITICAL, "timeout", &ev));
        feed(&ev);
        uint64_t ms = wait_due(20000, &probe);
        if (i > 0) /* The first result made it critical. */
            assert_in_range(ms, 10000, 11000 + WHEEL_TICK_MS);
    }
}

static void interval_counts_from_the_start(void **state)
{
    start(10);
    put("a", "tcp:// interval=10s");
    uint64_t probe = must_start();
    f.now_ms += 3000; /* The probe takes 3 s. */
    assert_true(done(probe));
    assert_in_range(wait_due(20000, &probe), 6000, 8000 + WHEEL_TICK_MS);
}

static void overrun_does_not_overlap_probes(void **state)
{
    start(10);
    put("a", "tcp:// interval=1s");
    uint64_t probe = must_start();
    f.now_ms += 5000;
    assert_null(due());
    assert_true(done(probe));
    assert_int_equal(wait_due(1000, &probe), 0); /* One probe starts immediately; missed ones are skipped. */
    assert_true(done(probe));
    assert_in_range(wait_due(2000, &probe), 900, 1100 + WHEEL_TICK_MS);
}

static void short_intervals_work(void **state)
{
    start(10);
    put("a", "tcp:// interval=100ms");
    uint64_t probe = must_start();
    for (int i = 0; i < 100; i++) {
        assert_true(done(probe));
        assert_in_range(wait_due(200, &probe), 90, 110 + WHEEL_TICK_MS);
    }
}

/* Ten checks are always due, but only three probes may run at once. No check runs again before all others have run. */
static void queued_probes_start_in_fifo_order(void **state)
{
    start(3);
    unsigned probed[10] = {0};
    for (int i = 0; i < 10; i++)
        put((char[]){'i', (char)('0' + i), '\0'}, "tcp:// interval=100ms");
    struct probe_job jobs[BATCH];
    struct health_counts counts;
    for (int round = 0; round < 200; round++) {
        size_t n = health_due(f.health, f.now_ms, jobs, BATCH);
        assert_int_equal(n, 3);
        assert_int_equal(health_due(f.health, f.now_ms, jobs + n, BATCH - n), 0);
        health_counts(f.health, &counts);
        assert_int_equal(counts.running, 3);
        assert_int_equal(counts.waiting + counts.running, 10);
        f.now_ms += 1000;
        for (size_t i = 0; i < n; i++) {
            probed[jobs[i].id[1] - '0']++;
            assert_true(done(jobs[i].probe));
        }
        unsigned least = UINT32_MAX, most = 0;
        for (int i = 0; i < 10; i++) {
            least = probed[i] < least ? probed[i] : least;
            most = probed[i] > most ? probed[i] : most;
        }
        assert_true(most - least <= 1);
    }
    assert_true(counts.late_max_ms > 0);
}

static void max_probes_can_change(void **state)
{
    start(1);
    for (int i = 0; i < 4; i++)
        put((char[]){'i', (char)('0' + i), '\0'}, "tcp:// interval=1s");
    struct probe_job jobs[BATCH];
    assert_int_equal(health_due(f.health, f.now_ms, jobs, BATCH), 1);
    assert_true(health_next_ms(f.health) > f.now_ms);
    health_set_max_probes(f.health, 3);
    assert_true(health_next_ms(f.health) <= f.now_ms);
    assert_int_equal(health_due(f.health, f.now_ms, jobs + 1, BATCH), 2);
    health_set_max_probes(f.health, 1);
    assert_true(done(jobs[0].probe));
    assert_true(done(jobs[1].probe));
    assert_int_equal(health_due(f.health, f.now_ms, jobs, BATCH), 0);
    assert_true(done(jobs[2].probe));
    assert_int_equal(health_due(f.health, f.now_ms, jobs, BATCH), 1);
}

static void result_of_removed_instance_is_dropped(void **state)
{
    start(10);
    put("a", "tcp:// interval=1s");
    const struct probe_job *job = due();
    struct probe_job saved = *job;
    drop("a");
    put("b", NULL); /* The next registry event frees the removed instance. */
    assert_string_equal(saved.service, "web");
    assert_string_equal(saved.id, "a");
    assert_int_equal(saved.check_spec->type, CHECK_TCP);
    struct health_counts counts;
    health_counts(f.health, &counts);
    assert_int_equal(counts.running, 1);
    assert_false(done(saved.probe));
    health_counts(f.health, &counts);
    assert_int_equal(counts.running, 0);
    assert_true(health_next_ms(f.health) == UINT64_MAX);
}

static void removal_cancels_pending_probes(void **state)
{
    start(1);
    put("a", "tcp:// interval=1s");
    put("b", "tcp:// interval=1s");
    put("c", "tcp:// interval=1s");
    struct probe_job jobs[BATCH];
    assert_int_equal(health_due(f.health, f.now_ms, jobs, BATCH), 1);
    drop("b"); /* Its probe is queued for a free slot. */
    assert_true(done(jobs[0].probe));
    drop("a"); /* Its next probe is not due yet. */
    assert_int_equal(health_due(f.health, f.now_ms, jobs, BATCH), 1);
    assert_string_equal(jobs[0].id, "c");
    struct health_counts counts;
    health_counts(f.health, &counts);
    assert_int_equal(counts.waiting, 0);
}

static void same_checks_keep_their_schedule(void **state)
{
    start(10);
    put("a", "tcp:// interval=10s");
    uint64_t probe = must_start();
    /* An identical registration is only a renewal. */
    put_at("a", "10.0.0.1", (const char *const[]){"tcp:// interval=10s"}, 1);
    struct spec_input in = {.id = "a", .address = "10.0.0.1", .port = "80", .weight = "7"};
    in.checks = (const char *const[]){"tcp:// interval=10s"};
    in.n_checks = 1;
    struct instance_spec *d;
    assert_int_equal(spec_new(&in, &spec_default_limits, &d, NULL), 0);
    feed(&(struct event){.type = EVENT_REGISTER, .request = 1, .service = "web", .id = "a", .u.reg = {.spec = d}});
    spec_unref(d);
    assert_null(due());
    assert_true(done(probe));
    assert_in_range(wait_due(20000, &probe), 9000, 11000 + WHEEL_TICK_MS);
}

static void changed_checks_restart_schedule(void **state)
{
    start(10);
    put("a", "tcp:// interval=10s");
    uint64_t before = must_start();
    put("a", "http:///x interval=10s");
    const struct probe_job *job = due();
    assert_non_null(job);
    assert_int_equal(job->check_spec->type, CHECK_HTTP);
    uint64_t now = job->probe;
    assert_false(done(before));
    assert_true(done(now));
}

static void changed_address_is_probed_immediately(void **state)
{
    start(10);
    put("a", "tcp:// interval=10s");
    uint64_t before = must_start();
    put_at("a", "10.0.0.2", (const char *const[]){"tcp:// interval=10s"}, 1);
    const struct probe_job *job = due();
    assert_non_null(job);
    assert_int_equal(job->spec->v4[3], 2);
    uint64_t now = job->probe;
    assert_false(done(before)); /* The result for the old address is discarded. */
    assert_true(done(now));
    assert_true(health_next_ms(f.health) > f.now_ms);
}

static void draining_is_still_checked(void **state)
{
    start(10);
    put("a", "tcp:// interval=10s");
    uint64_t probe = must_start();
    feed(&(struct event){.type = EVENT_DRAIN, .request = 1, .service = "web", .id = "a"});
    assert_null(due());
    assert_true(done(probe));
    assert_in_range(wait_due(20000, &probe), 9000, 11000 + WHEEL_TICK_MS);
}

static void service_check_follows_reloads(void **state)
{
    start(10);
    put("a", NULL);
    assert_null(due());
    set_service_check("tcp:// interval=10s");
    const struct probe_job *job = due();
    assert_non_null(job);
    assert_int_equal(job->check_spec->type, CHECK_TCP);
    uint64_t probe = job->probe;
    set_service_check("http:///healthz interval=10s");
    assert_int_equal(job->check_spec->interval_ms, 10000); /* The running job's old spec remains valid. */
    job = due();
    assert_int_equal(job->check_spec->type, CHECK_HTTP);
    assert_false(done(probe));
    probe = job->probe;
    set_service_check(NULL);
    assert_false(done(probe));
    assert_true(health_next_ms(f.health) == UINT64_MAX);
}

static void unstarted_probe_produces_no_event(void **state)
{
    start(10);
    put("a", "tcp:// interval=10s");
    uint64_t probe = must_start();
    struct event ev;
    assert_false(end_probe(probe, CHECK_NONE, "too many open files", &ev));
    assert_in_range(wait_due(20000, &probe), 9000, 11000 + WHEEL_TICK_MS);
    struct health_counts counts;
    health_counts(f.health, &counts);
    assert_int_equal(counts.failed, 1);
    assert_int_equal(counts.started, 2);
}

/* Runs 10,000 checks with a 10 s interval for one minute. Each probe takes 20 ms and at most 256 run concurrently. No
 * probe may be late or skipped. */
static void ten_thousand_checks_run_on_time(void **state)
{
    start(256);
    char id[16];
    for (int i = 0; i < 10000; i++) {
        snprintf(id, sizeof(id), "i%d", i);
        put(id, "tcp:// interval=10s");
    }
    static struct probe_job running[256];
    uint64_t end_ms = f.now_ms + 60000, started = 0;
    struct health_counts counts;
    while (f.now_ms < end_ms) {
        size_t n = 0;
        do
            n += health_due(f.health, f.now_ms, running + n, 256 - n);
        while (n < 256 && health_next_ms(f.health) <= f.now_ms);
        started += n;
        f.now_ms += 20;
        for (size_t i = 0; i < n; i++)
            assert_true(done(running[i].probe));
        if (f.now_ms == end_ms - 51100)
            assert_int_equal(started, 10000); /* At 8.9 s, each check has run once; none repeats before 9 s. */
    }
    health_counts(f.health, &counts);
    assert_int_equal(counts.started, started);
    assert_in_range(started, 60000 - 10000 * 6 / 10, 60000 + 10000 * 6 / 10);
    assert_in_range(counts.late_max_ms, 0, 20 + WHEEL_TICK_MS); /* This includes each check's first probe. */
    assert_int_equal(counts.skipped, 0);
    assert_int_equal(counts.checks, 10000);
}

/* A burst of 1000 new checks does not delay an existing check. */
static void new_checks_are_paced(void **state)
{
    start(10000);
    static struct probe_job jobs[2000];
    char id[16];
    put("old", "tcp:// interval=1s");
    assert_true(done(must_start()));
    f.now_ms += 850;
    assert_int_equal(health_due(f.health, f.now_ms, jobs, 1), 0);
    for (int i = 0; i < 1000; i++) {
        snprintf(id, sizeof(id), "i%d", i);
        put(id, "tcp:// interval=10s");
    }
    assert_int_equal(health_due(f.health, f.now_ms, jobs, 2000), 64);
    size_t started = 64;
    bool has_old = false;
    for (uint64_t end_ms = f.now_ms + 480; f.now_ms < end_ms;) {
        f.now_ms += WHEEL_TICK_MS;
        size_t n = health_due(f.health, f.now_ms, jobs, 2000);
        assert_in_range(n, 0, 4 * WHEEL_TICK_MS);
        for (size_t i = 0; i < n; i++)
            has_old |= strcmp(jobs[i].id, "old") == 0 && jobs[i].late_ms <= WHEEL_TICK_MS;
        started += n;
    }
    assert_int_equal(started, 1001);
    assert_true(has_old);
    put("alone", "tcp:// interval=10s");
    assert_non_null(due()); /* After the burst, a new check starts immediately. */
}

/* A time jump makes 20,000 checks due at once. Each call handles at most HEALTH_BATCH of them, in order. While more
 * remain, the scheduler requests another call, even if no probe slot is free. */
static void due_checks_are_handled_in_batches(void **state)
{
    enum { N = 20000 };
    static uint64_t first_probes[N];
    start(2 * N);
    char id[16];
    for (int i = 0; i < N; i++) {
        snprintf(id, sizeof(id), "i%d", i);
        put(id, "tcp:// interval=1s");
        f.now_ms++;
        first_probes[i] = must_start();
    }
    for (int i = 0; i < N; i++) { /* They overrun their interval, so each is due again when it ends. */
        f.now_ms++;
        assert_true(done(first_probes[i]));
    }
    health_set_max_probes(f.health, 1);
    f.now_ms += 60000;
    uint64_t probe, taken = 1, late_ms = UINT64_MAX;
    wait_due(100, &probe); /* The timing wheel must cascade first. */
    struct health_counts counts;
    for (;;) {
        health_counts(f.health, &counts);
        uint64_t all = counts.waiting + counts.running;
        assert_in_range(all - taken, 0, HEALTH_BATCH);
        taken = all;
        if (health_next_ms(f.health) > f.now_ms)
            break;
        assert_null(due());
    }
    assert_int_equal(taken, N);
    for (int i = 1; i < N; i++) {
        assert_true(done(probe));
        const struct probe_job *job = due();
        assert_non_null(job);
        assert_true(job->late_ms <= late_ms || job->late_ms - late_ms < WHEEL_TICK_MS);
        late_ms = job->late_ms;
        probe = job->probe;
    }
    assert_true(done(probe));
}

/* When hung targets occupy all probe slots, the metrics record each queued probe's delay and its skipped intervals. */
static void late_starts_are_counted(void **state)
{
    start(1);
    put("a", "tcp:// interval=1s");
    put("b", "tcp:// interval=1s");
    uint64_t probe = must_start();
    f.now_ms += 3500;
    assert_null(due());
    assert_true(done(probe));
    const struct probe_job *job = due();
    assert_non_null(job);
    assert_int_equal(job->late_ms, 3500);
    struct health_counts counts;
    health_counts(f.health, &counts);
    assert_int_equal(counts.skipped, 3);
    for (size_t i = 0; i < HEALTH_LATE_BUCKETS; i++)
        assert_int_equal(counts.late[i], 1);
    assert_true(done(job->probe));
    assert_int_equal(counts.checks, 2);
    drop("a");
    drop("b");
    health_counts(f.health, &counts);
    assert_int_equal(counts.checks, 0);
}

/* ── the budget ── */

static void put_many(const char *prefix, unsigned n, const char *check)
{
    char id[32];
    for (unsigned i = 0; i < n; i++) {
        snprintf(id, sizeof(id), "%s%u", prefix, i);
        put(id, check);
    }
}

static uint64_t interval_in_effect_ms(void)
{
    struct health_counts counts;
    health_counts(f.health, &counts);
    return counts.interval_ms;
}

/* Lets every probe pass for `seconds`, and returns the number of probes per second. */
static unsigned probe_rate(unsigned seconds, enum probe_cost cost)
{
    struct probe_job jobs[BATCH];
    unsigned total = 0;
    for (uint64_t end_ms = f.now_ms + seconds * 1000; f.now_ms < end_ms; f.now_ms += 5) {
        size_t n = health_due(f.health, f.now_ms, jobs, BATCH);
        for (size_t i = 0; i < n; i++) {
            health_set_cost(f.health, jobs[i].probe, cost);
            done(jobs[i].probe);
        }
        total += (unsigned)n;
    }
    return total / seconds;
}

static void checks_slow_down_beyond_the_budget(void **state)
{
    start(1000);
    put_many("a", 1500, "tcp://");
    assert_int_equal(interval_in_effect_ms(), 1500);
    put_many("b", 2500, "tcp://");
    assert_int_equal(interval_in_effect_ms(), 4000);
    put_many("c", 5000, "tcp:// fall=5"); /* These take half of the budget at their own 10 s. */
    assert_int_equal(interval_in_effect_ms(), 8000);
    put_many("d", 6000, "udp://");
    assert_int_equal(interval_in_effect_ms(), 15000);
    probe_rate(15, PROBE_COST_PLAIN);
    assert_in_range(probe_rate(60, PROBE_COST_PLAIN), 950, 1050);
    put_many("d", 6000, NULL);
    put_many("c", 5000, NULL);
    assert_int_equal(interval_in_effect_ms(), 4000);
}

static void explicit_intervals_are_outside_the_budget(void **state)
{
    start(1000);
    put_many("a", 3000, "tcp:// interval=1s");
    assert_int_equal(interval_in_effect_ms(), 1500);
    put_many("b", 2000, "tcp://");
    probe_rate(5, PROBE_COST_PLAIN);
    assert_in_range(probe_rate(10, PROBE_COST_PLAIN), 3900, 4100);
}

static void repeated_handshakes_cost_more(void **state)
{
    start(1000);
    put_many("a", 500, "https://");
    probe_rate(1, PROBE_COST_HANDSHAKE);
    assert_int_equal(interval_in_effect_ms(), 1500);
    probe_rate(10, PROBE_COST_HANDSHAKE);
    assert_int_equal(interval_in_effect_ms(), 5000);
    probe_rate(10, PROBE_COST_PLAIN);
    assert_int_equal(interval_in_effect_ms(), 1500);
}

static void closed_connection_hastens_the_checks_of_its_endpoint(void **state)
{
    struct probe_job jobs[BATCH];
    start(10);
    put("a", "http://:81/a");
    put("b", "http://10.0.0.1:81/b");
    put("other", "http://:82/");
    put("fixed", "http://:81/ interval=10s");
    assert_int_equal(health_due(f.health, f.now_ms, jobs, BATCH), 4);
    uint64_t endpoint = jobs[0].endpoint;
    for (size_t i = 0; i < 4; i++)
        done(jobs[i].probe);
    f.now_ms += 100;
    health_connection_closed(f.health, endpoint, f.now_ms);
    f.now_ms += WHEEL_TICK_MS;
    assert_int_equal(health_due(f.health, f.now_ms, jobs, BATCH), 2);
    assert_true(strlen(jobs[0].id) == 1 && strlen(jobs[1].id) == 1);
    drop("a");
    drop("b");
    health_connection_closed(f.health, endpoint, f.now_ms);
    assert_null(due());
}

/* ── check tags ── */

static void finish(uint64_t probe, enum check_status status)
{
    struct event ev;
    assert_true(end_probe(probe, status, "HTTP 503", &ev));
    feed(&ev);
}

static bool is_primary(const char *id)
{
    return spec_has_check_tag(registry_find(f.registry, "web", id)->spec, "primary");
}

static void report_gainer(enum check_status status)
{
    feed(&(struct event){
        .type = EVENT_REPORT, .request = 1, .service = "web", .id = "gainer", .u.report.status = status});
}

/* Registers a holder of the tag, and another instance that can claim it with a report. */
static void start_with_primary(const char *check)
{
    start(10);
    put("old", check);
    finish(must_start(), CHECK_PASSING);
    put("gainer", "ttl 1h tag=primary");
    assert_true(is_primary("old"));
    f.now_ms += 100;
}

static void new_holder_hastens_only_the_holders_of_its_tag(void **state)
{
    uint64_t probe;
    start_with_primary("tcp:// tag=primary interval=1h");
    put("standby", "tcp:// tag=primary interval=1h");
    wait_due(50, &probe);
    finish(probe, CHECK_CRITICAL);
    put("other", "tcp:// tag=replica interval=1h");
    wait_due(50, &probe);
    finish(probe, CHECK_PASSING);
    report_gainer(CHECK_PASSING);
    for (int n_failures = 0; n_failures < 3; n_failures++) {
        assert_true(is_primary("old"));
        wait_due(150, &probe);
        finish(probe, CHECK_CRITICAL);
    }
    assert_false(is_primary("old"));
    f.now_ms += 60000;
    assert_null(due());
}

static void holder_that_passes_keeps_its_tag_and_its_timing(void **state)
{
    uint64_t probe;
    start_with_primary("tcp:// tag=primary interval=10s");
    report_gainer(CHECK_PASSING);
    wait_due(50, &probe);
    finish(probe, CHECK_PASSING);
    assert_true(wait_due(11100, &probe) >= 9000);
    finish(probe, CHECK_CRITICAL);
    assert_true(wait_due(11100, &probe) >= 9000);
    assert_true(is_primary("old"));
}

static void probe_from_before_the_claim_is_repeated(void **state)
{
    uint64_t probe;
    start_with_primary("tcp:// tag=primary interval=10s");
    wait_due(11100, &probe);
    f.now_ms += 10;
    report_gainer(CHECK_PASSING);
    finish(probe, CHECK_PASSING);
    wait_due(50, &probe);
}

static void flapping_tag_holder_causes_few_probes(void **state)
{
    unsigned n_probes = 0;
    start_with_primary("tcp:// tag=primary interval=1h");
    for (uint64_t end_ms = f.now_ms + 10000; f.now_ms < end_ms;) {
        report_gainer(CHECK_PASSING);
        report_gainer(CHECK_CRITICAL);
        f.now_ms += 50;
        for (const struct probe_job *job = due(); job != NULL; job = due(), n_probes++)
            finish(job->probe, CHECK_PASSING);
    }
    assert_in_range(n_probes, 10, 13);
}

/* A health check of the only instance would have to fail for 30 s. */
static void last_instance_loses_its_tag_quickly(void **state)
{
    uint64_t probe;
    start(10);
    put("old", "http:// tag=primary");
    finish(must_start(), CHECK_PASSING);
    for (int n_failures = 0; n_failures < 3; n_failures++) {
        wait_due(n_failures == 0 ? 1700 : 150, &probe);
        finish(probe, CHECK_CRITICAL);
    }
    assert_false(is_primary("old"));
}

/* ── several tokens ── */

static void act_as(const char *author, const char *service)
{
    f.author = author;
    f.service = service;
}

/* Lets every probe pass for `ms`, and returns the number of probes of "web". */
static unsigned count_web_probes(uint64_t ms)
{
    struct probe_job jobs[BATCH];
    unsigned total = 0;
    for (uint64_t end_ms = f.now_ms + ms; f.now_ms < end_ms; f.now_ms += 5) {
        size_t n = health_due(f.health, f.now_ms, jobs, BATCH);
        for (size_t i = 0; i < n; i++) {
            total += strcmp(jobs[i].service, "web") == 0;
            done(jobs[i].probe);
        }
    }
    return total;
}

static void replaced_checks_use_no_turns(void **state)
{
    start(1000);
    for (int i = 0; i < 4000; i++)
        put("a", i % 2 == 0 ? "tcp://:1" : "tcp://:2");
    put("b", "tcp://");
    assert_int_equal(count_web_probes(5), 2);
}

static void first_probe_does_not_wait_for_other_tokens_or_services(void **state)
{
    char service[16];
    start(1000);
    for (int i = 0; i < 40; i++) {
        snprintf(service, sizeof(service), "greedy%d", i);
        act_as("remote:greedy", service);
        put_many("a", 100, "tcp://");
    }
    act_as("remote:app", "batch");
    put_many("a", 2000, "tcp://");
    count_web_probes(50);
    act_as("remote:app", "web");
    put("a", "tcp://");
    assert_int_equal(count_web_probes(10), 1);
}

static void only_the_largest_tokens_slow_down(void **state)
{
    start(1000);
    act_as("remote:app", "web");
    put_many("a", 600, "tcp://"); /* 400 probes a second: more than a third, but the third token needs only 10. */
    act_as("remote:small", "small");
    put_many("a", 15, "tcp://");
    act_as("remote:greedy", "greedy");
    put_many("a", 11800, "tcp://");
    assert_int_equal(interval_in_effect_ms(), 20000);
    count_web_probes(20000);
    assert_in_range(count_web_probes(15000), 5800, 6200);
    assert_in_range(probe_rate(40, PROBE_COST_PLAIN), 950, 1050);
}

static void early_probes_do_not_depend_on_other_tokens(void **state)
{
    start(1000);
    act_as("remote:app", "web");
    put("a", "http://");
    const struct probe_job *job = due();
    uint64_t endpoint = job->endpoint;
    done(job->probe);
    act_as("remote:greedy", "greedy");
    put_many("a", 19000, "http://"); /* These have the same endpoint, and wait for their first probes. */
    for (int i = 0; i < 6; i++) {
        count_web_probes(1000);
        health_connection_closed(f.health, endpoint, f.now_ms);
        assert_int_equal(count_web_probes(15), 1);
    }
}

static void only_a_token_above_the_average_is_large(void **state)
{
    start(10);
    put("a", "http://");
    assert_false(due()->has_large_token);
    act_as("remote:greedy", "greedy");
    put("a", "http://");
    assert_false(due()->has_large_token);
    put("b", "http://");
    assert_true(due()->has_large_token);
}

/* ── adaptive timeouts ── */

struct timeouts {
    uint32_t total_ms, connect_ms;
    uint64_t wait_ms; /* From the end of the previous probe. */
};

/* Waits for the next probe, and ends it after `duration_ms` with `result`. */
static struct timeouts run_probe(struct probe_result result, uint32_t duration_ms)
{
    uint64_t begin_ms = f.now_ms;
    const struct probe_job *job;
    while ((job = due()) == NULL)
        assert_true(++f.now_ms - begin_ms < 20000);
    const struct timeouts t = {job->check_spec->timeout_ms, job->connect_timeout_ms, f.now_ms - begin_ms};
    struct event ev;
    f.now_ms += duration_ms;
    if (health_done(f.health, job->probe, &result, f.now_ms, &ev))
        feed(&ev);
    return t;
}

static void expect_timeouts(struct timeouts t, uint32_t total_ms, uint32_t connect_ms)
{
    assert_int_equal(t.total_ms, total_ms);
    assert_int_equal(t.connect_ms, connect_ms);
}

static void timeout_is_short_only_while_the_target_is_known_to_be_quick(void **state)
{
    const struct probe_result passing = sample_result(CHECK_PASSING, "fine");
    start(10);
    put("a", "http://");
    expect_timeouts(run_probe(passing, 1), CHECK_DEFAULT_TIMEOUT_MS, CHECK_SHORT_TIMEOUT_MS);
    expect_timeouts(run_probe(passing, 1500), CHECK_SHORT_TIMEOUT_MS, 0);
    expect_timeouts(run_probe(passing, 1), 3 * 1500, CHECK_SHORT_TIMEOUT_MS);
    expect_timeouts(run_probe(passing, 1), CHECK_SHORT_TIMEOUT_MS, 0);
}

static void critical_target_gets_the_full_timeout(void **state)
{
    start(10);
    put("a", "http://");
    run_probe(sample_result(CHECK_PASSING, "fine"), 1);
    const struct instance *i = registry_find(f.registry, "web", "a");
    for (int n = 0; instance_is_healthy(i); n++) {
        assert_in_range(n, 0, 100);
        run_probe(sample_result(CHECK_CRITICAL, "HTTP 503"), 1);
    }
    expect_timeouts(run_probe(sample_result(CHECK_PASSING, "fine"), 1), CHECK_DEFAULT_TIMEOUT_MS,
                    CHECK_SHORT_TIMEOUT_MS);
}

static void explicit_timing_does_not_adapt(void **state)
{
    struct probe_result limited = sample_result(CHECK_PASSING, "HTTP 429");
    limited.is_rate_limited = true;
    start(10);
    put("a", "http:// interval=5s timeout=4s");
    expect_timeouts(run_probe(limited, 1), 4000, 0);
    struct timeouts t = run_probe(sample_result(CHECK_CRITICAL, "timeout"), 1);
    expect_timeouts(t, 4000, 0);
    assert_in_range(t.wait_ms, 4400, 5600);
    t = run_probe(limited, 1);
    expect_timeouts(t, 4000, 0);
    assert_in_range(t.wait_ms, 4400, 5600);
}

static void probe_without_a_result_is_counted_and_not_repeated_at_once(void **state)
{
    start(10);
    put("a", "http://");
    run_probe(sample_result(CHECK_PASSING, "fine"), 1);
    run_probe(sample_result(CHECK_NONE, "too many open files"), 1);
    assert_in_range(run_probe(sample_result(CHECK_PASSING, "fine"), 1).wait_ms, 1300, 1700);
    struct health_counts n;
    health_counts(f.health, &n);
    assert_int_equal(n.results[CHECK_PASSING], 2);
    assert_int_equal(n.failed, 1);
}

/* Returns how many of ten closed connections, each just after a regular probe, cause a probe. */
static unsigned count_early_probes(uint32_t response_ms)
{
    struct probe_result result = sample_result(CHECK_PASSING, "fine");
    result.response_ms = response_ms;
    put("a", "http://");
    const struct probe_job *job = due();
    uint64_t endpoint = job->endpoint;
    finish(job->probe, CHECK_PASSING);
    for (int n = 0; n < 4; n++)
        run_probe(result, 0);
    unsigned n_early = 0;
    for (int n = 0; n < 10; n++) {
        run_probe(result, 0);
        health_connection_closed(f.health, endpoint, f.now_ms);
        n_early += run_probe(result, 0).wait_ms < 100;
    }
    drop("a");
    return n_early;
}

static void costly_target_gets_fewer_early_probes(void **state)
{
    start(10);
    assert_int_equal(count_early_probes(1), 10);
    assert_int_equal(count_early_probes(75), 10);
    assert_in_range(count_early_probes(100), 3, 7);
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(postponed_probe_is_offered_again_after_a_pause),
        TEST(first_probe_is_due_immediately),
        TEST(result_becomes_an_event),
        TEST(ttl_checks_are_not_probed),
        TEST(interval_has_jitter_of_ten_percent),
        TEST(critical_check_is_never_probed_before_its_interval),
        TEST(interval_counts_from_the_start),
        TEST(overrun_does_not_overlap_probes),
        TEST(short_intervals_work),
        TEST(queued_probes_start_in_fifo_order),
        TEST(max_probes_can_change),
        TEST(result_of_removed_instance_is_dropped),
        TEST(removal_cancels_pending_probes),
        TEST(same_checks_keep_their_schedule),
        TEST(changed_checks_restart_schedule),
        TEST(changed_address_is_probed_immediately),
        TEST(draining_is_still_checked),
        TEST(service_check_follows_reloads),
        TEST(unstarted_probe_produces_no_event),
        TEST(ten_thousand_checks_run_on_time),
        TEST(new_checks_are_paced),
        TEST(due_checks_are_handled_in_batches),
        TEST(late_starts_are_counted),
        TEST(checks_slow_down_beyond_the_budget),
        TEST(explicit_intervals_are_outside_the_budget),
        TEST(repeated_handshakes_cost_more),
        TEST(closed_connection_hastens_the_checks_of_its_endpoint),
        TEST(new_holder_hastens_only_the_holders_of_its_tag),
        TEST(holder_that_passes_keeps_its_tag_and_its_timing),
        TEST(probe_from_before_the_claim_is_repeated),
        TEST(flapping_tag_holder_causes_few_probes),
        TEST(last_instance_loses_its_tag_quickly),
        TEST(replaced_checks_use_no_turns),
        TEST(first_probe_does_not_wait_for_other_tokens_or_services),
        TEST(only_the_largest_tokens_slow_down),
        TEST(early_probes_do_not_depend_on_other_tokens),
        TEST(only_a_token_above_the_average_is_large),
        TEST(timeout_is_short_only_while_the_target_is_known_to_be_quick),
        TEST(critical_target_gets_the_full_timeout),
        TEST(explicit_timing_does_not_adapt),
        TEST(probe_without_a_result_is_counted_and_not_repeated_at_once),
        TEST(costly_target_gets_fewer_early_probes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
