/* The timing of adaptive checks on virtual time. A real registry and scheduler probe simulated backends over a
 * network that retransmits like Linux. Each scenario runs with faults at many phases of the probe interval. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "control/health/scheduler.h"
#include "tests/lib/c/sample_result.h"

#define BACKENDS_MAX 200
#define TICK_MS      5   /* Also the time that the store takes to commit a write. */
#define BACKLOG_MS   200 /* time that a backend needs after a pause */
#define RUNS         60
#define SECOND       1000
#define FOREVER      (3600 * SECOND)
#define HTTP         "http://:80/"
#define TCP          "tcp://:80"

enum fault { NONE, CRASH, HANG, DROP, ERROR_STATUS, RATE_LIMIT };

struct backend {
    bool is_served;
    char id[8];
    enum fault fault;
    uint64_t fault_ms, repair_ms;
    uint64_t left_ms, returned_ms; /* when the instance last left DNS and returned, or 0 */
    uint64_t untagged_ms;          /* when it last lost a check tag, or 0 */
    uint64_t endpoint;
    bool is_connected, closes_idle;
    uint32_t work_ms, round_trip_ms; /* Each response takes both. */
    uint32_t idle_timeout_ms;        /* after which it closes a connection, or 0 */
    unsigned n_probes;
    uint64_t probe, result_ms; /* `probe` is 0 unless one is running */
    uint32_t response_ms;
    bool has_connected;
    const char *failure;
};

static struct fixture {
    struct registry *registry;
    struct health *health;
    struct registry_options options;
    struct rng rng;
    uint64_t now_ms;
    struct backend backends[BACKENDS_MAX];
    const char *tag; /* of the instances that are registered next, or NULL */
    unsigned n, loss_percent, n_removals, fewest_served;
    uint64_t tickets[BACKENDS_MAX]; /* uncommitted writes */
    size_t n_tickets;
} f;

/* ── the server ── */

static void record_change(const struct effect *x)
{
    struct backend *b = &f.backends[atoi(x->u.change.instance->spec->id)];
    LIST_FOR_EACH (const struct instance, i, &x->u.change.service->ordered, link) {
        struct backend *each = &f.backends[atoi(i->spec->id)];
        if (instance_is_served(i) == each->is_served)
            continue;
        each->is_served = !each->is_served;
        *(each->is_served ? &each->returned_ms : &each->left_ms) = f.now_ms;
        f.n_removals += !each->is_served;
    }
    if (x->u.change.kind == CHANGE_TAGS && x->u.change.new_spec->n_tags == 0)
        b->untagged_ms = f.now_ms;
    if (x->u.change.service->n_chosen < f.fewest_served)
        f.fewest_served = x->u.change.service->n_chosen;
}

static void feed(const struct event *ev)
{
    struct effects x;
    effects_init(&x);
    registry_step(f.registry, ev, f.now_ms, &x);
    for (size_t i = 0; i < x.n; i++) {
        health_effect(f.health, &x.items[i], f.now_ms);
        if (x.items[i].type == EFFECT_PERSIST)
            f.tickets[f.n_tickets++] = x.items[i].u.persist.ticket;
        if (x.items[i].type == EFFECT_CHANGE)
            record_change(&x.items[i]);
    }
    effects_fini(&x);
}

static void commit_writes(void)
{
    while (f.n_tickets > 0) {
        const struct store_update update = {.kind = UPDATE_DONE, .ticket = f.tickets[--f.n_tickets]};
        feed(&(struct event){.type = EVENT_STORE, .u.update = &update});
    }
}

/* ── the network ── */

static bool has_fault(const struct backend *b, enum fault fault, uint64_t at_ms)
{
    return b->fault == fault && at_ms >= b->fault_ms && at_ms < b->repair_ms;
}

static bool is_lost(const struct backend *b, uint64_t at_ms)
{
    bool is_request_lost = rng_below(&f.rng, 100) < f.loss_percent;
    bool is_reply_lost = rng_below(&f.rng, 100) < f.loss_percent;
    return has_fault(b, DROP, at_ms) || is_request_lost || is_reply_lost;
}

/* Returns when a segment that is first sent at `at_ms` is acknowledged. The retransmission timeout doubles. */
static uint64_t transmit(const struct backend *b, uint64_t at_ms, uint64_t rto_ms)
{
    for (; is_lost(b, at_ms); rto_ms *= 2)
        at_ms += rto_ms;
    return at_ms;
}

static void end_probe(struct backend *b, uint64_t at_ms, const char *failure)
{
    b->result_ms = at_ms;
    b->response_ms = (uint32_t)(at_ms - f.now_ms);
    b->failure = failure;
}

static void start_probe(const struct probe_job *job)
{
    struct backend *b = &f.backends[atoi(job->id)];
    uint64_t at_ms = f.now_ms, deadline_ms = f.now_ms + job->check_spec->timeout_ms;
    uint64_t connect_deadline_ms = job->connect_timeout_ms != 0 ? f.now_ms + job->connect_timeout_ms : deadline_ms;
    bool must_connect = !b->is_connected || job->must_reconnect;
    b->probe = job->probe;
    b->endpoint = job->endpoint;
    b->is_connected = false;
    b->has_connected = must_connect;
    b->n_probes++;
    if (must_connect)
        at_ms = transmit(b, at_ms, SECOND);
    if (at_ms >= connect_deadline_ms) {
        end_probe(b, connect_deadline_ms,
                  job->check_spec->type == CHECK_TCP ? "timeout after 2s" : "timeout while connecting");
    } else if (has_fault(b, CRASH, at_ms)) {
        end_probe(b, at_ms, "connection refused");
    } else if (job->check_spec->type == CHECK_TCP) {
        end_probe(b, at_ms, NULL);
    } else {
        if (at_ms > f.now_ms) /* A late connection gets the whole timeout. */
            deadline_ms = at_ms + job->check_spec->timeout_ms;
        at_ms = transmit(b, has_fault(b, HANG, at_ms) ? b->repair_ms + BACKLOG_MS : at_ms, 200);
        at_ms += b->work_ms + b->round_trip_ms;
        b->is_connected = at_ms < deadline_ms;
        if (!b->is_connected)
            end_probe(b, deadline_ms, "timeout after 2s");
        else
            end_probe(b, at_ms, has_fault(b, ERROR_STATUS, at_ms) ? "HTTP 503, expected 200" : NULL);
    }
}

static void close_connection(struct backend *b)
{
    if (!b->is_connected)
        return;
    b->is_connected = false;
    health_connection_closed(f.health, b->endpoint, f.now_ms);
}

static void step_backend(struct backend *b)
{
    struct event ev;
    if (b->probe != 0 && b->result_ms <= f.now_ms) {
        enum check_status status = b->failure != NULL ? CHECK_CRITICAL : CHECK_PASSING;
        struct probe_result result = sample_result(status, b->failure);
        result.response_ms = b->response_ms;
        result.round_trip_ms = b->has_connected ? b->round_trip_ms : 0;
        result.is_rate_limited = has_fault(b, RATE_LIMIT, f.now_ms);
        assert_true(health_done(f.health, b->probe, &result, f.now_ms, &ev));
        b->probe = 0;
        feed(&ev);
    }
    bool has_idled = b->probe == 0 && b->idle_timeout_ms != 0 && f.now_ms >= b->result_ms + b->idle_timeout_ms;
    if (b->closes_idle || has_idled || has_fault(b, CRASH, f.now_ms))
        close_connection(b);
}

static void run(uint64_t ms)
{
    struct probe_job jobs[BACKENDS_MAX];
    for (uint64_t end_ms = f.now_ms + ms; f.now_ms < end_ms;) {
        size_t n = health_due(f.health, f.now_ms, jobs, BACKENDS_MAX);
        for (size_t k = 0; k < n; k++)
            start_probe(&jobs[k]);
        f.now_ms += TICK_MS;
        if (registry_next_ms(f.registry) <= f.now_ms)
            feed(&(struct event){.type = EVENT_TIME});
        commit_writes();
        for (unsigned k = 0; k < f.n; k++)
            step_backend(&f.backends[k]);
    }
}

/* ── scenarios ── */

static int teardown(void **state)
{
    health_free(f.health);
    registry_free(f.registry);
    memset(&f, 0, sizeof(f));
    return 0;
}

static void register_backend(unsigned k, const char *check)
{
    char address[16];
    struct backend *b = &f.backends[k];
    snprintf(b->id, sizeof(b->id), "%u", k % BACKENDS_MAX);
    snprintf(address, sizeof(address), "10.0.0.%u", k % BACKENDS_MAX + 1);
    struct spec_input in = {.id = b->id, .address = address, .port = "80", .checks = &check, .n_checks = 1};
    in.tags = &f.tag;
    in.n_tags = f.tag != NULL;
    struct event ev = {.type = EVENT_REGISTER, .service = "web", .id = b->id};
    assert_int_equal(spec_new(&in, &spec_default_limits, &ev.u.reg.spec, NULL), 0);
    feed(&ev);
    spec_unref(ev.u.reg.spec);
}

/* Starts with `n` healthy instances, at a phase that depends on the seed. */
static void begin_with(unsigned seed, unsigned n, const char *check, const struct service_policy *policy)
{
    teardown(NULL);
    f.options = (struct registry_options){
        .allow_permanent = true, .max_services = 1, .max_instances = BACKENDS_MAX, .expiry_slice = 1};
    f.now_ms = SECOND;
    f.rng.state = seed;
    f.n = n;
    f.registry = registry_new(&f.options, policy, 1, seed, f.now_ms);
    f.health = health_new(BACKENDS_MAX * 2, seed, f.now_ms);
    for (unsigned k = 0; k < n; k++)
        register_backend(k, check);
    run(3 * SECOND + rng_below(&f.rng, 3 * SECOND));
    f.fewest_served = registry_service(f.registry, "web")->n_chosen;
    assert_int_equal(f.fewest_served, n);
}

static void begin(unsigned seed, unsigned n, const char *check)
{
    begin_with(seed, n, check, &(struct service_policy){.ttl_s = 1});
}

static void inject(unsigned k, enum fault fault, uint64_t ms)
{
    f.backends[k].fault = fault;
    f.backends[k].fault_ms = f.now_ms;
    f.backends[k].repair_ms = f.now_ms + ms;
}

static uint64_t time_in_dns_ms(unsigned k)
{
    const struct backend *b = &f.backends[k];
    return b->left_ms >= b->fault_ms ? b->left_ms - b->fault_ms : FOREVER;
}

static unsigned n_chosen(void)
{
    return registry_service(f.registry, "web")->n_chosen;
}

/* Fails the first `n_failing` instances at once. Returns how many are out of the name after 6 s. After about 30 s, all
 * of them must be. */
static unsigned count_fast_removals(unsigned n_failing, enum fault fault)
{
    for (unsigned k = 0; k < n_failing; k++)
        inject(k, fault, FOREVER);
    run(6 * SECOND);
    unsigned n_fast = f.n - n_chosen();
    run(20 * SECOND);
    assert_int_equal(n_chosen(), f.n - n_fast);
    run(4 * SECOND);
    assert_int_equal(n_chosen(), f.n - n_failing);
    return n_fast;
}

static void failures_and_recoveries_meet_the_goals(void **state)
{
    static const struct {
        const char *check;
        enum fault fault;
        uint64_t limit_ms;
    } rows[] = {
        {HTTP, CRASH, 300}, {TCP, CRASH, 2000}, {HTTP, DROP, 5800},
        {TCP, DROP, 5800},  {HTTP, HANG, 5800}, {HTTP, ERROR_STATUS, 2000},
    };
    for (size_t r = 0; r < sizeof(rows) / sizeof(rows[0]); r++) {
        for (unsigned seed = 0; seed < RUNS; seed++) {
            begin(seed, 4, rows[r].check);
            inject(0, rows[r].fault, 8 * SECOND + rng_below(&f.rng, 2 * SECOND));
            run(14 * SECOND);
            const struct backend *b = &f.backends[0];
            assert_in_range(time_in_dns_ms(0), 1, rows[r].limit_ms);
            assert_in_range(b->returned_ms, b->repair_ms, b->repair_ms + 2 * SECOND);
            assert_int_equal(f.n_removals, 1);
        }
    }
}

static void pause_of_three_seconds_removes_nothing(void **state)
{
    for (unsigned seed = 0; seed < 5 * RUNS; seed++) {
        begin(seed, 4, seed % 2 == 0 ? HTTP : TCP);
        inject(0, HANG, 3 * SECOND);
        inject(1, DROP, 3 * SECOND);
        run(10 * SECOND);
        assert_int_equal(f.n_removals, 0);
    }
}

/* Each backend also pauses and reloads once a minute. */
static void packet_loss_removes_nothing(void **state)
{
    static const char *const checks[] = {HTTP, TCP};
    for (unsigned seed = 0; seed < 2; seed++) {
        begin(seed, BACKENDS_MAX, checks[seed]);
        f.loss_percent = 2;
        for (unsigned k = 0; k < 10 * BACKENDS_MAX; k++) {
            inject(k % BACKENDS_MAX, HANG, 3 * SECOND);
            close_connection(&f.backends[(k + BACKENDS_MAX / 2) % BACKENDS_MAX]);
            run(60 * SECOND / BACKENDS_MAX);
        }
        assert_int_equal(f.n_removals, 0);
    }
}

/* Packet loss can fail a probe that reconnects. Its two seconds must not add to the pause that follows. */
static void lost_connection_attempts_do_not_add_to_a_pause(void **state)
{
    begin(0, 4, HTTP);
    struct backend *b = &f.backends[0];
    b->is_connected = false;
    inject(0, DROP, FOREVER);
    while (b->probe == 0)
        run(TICK_MS);
    run(1500);
    inject(0, HANG, 3 * SECOND);
    run(10 * SECOND);
    assert_int_equal(f.n_removals, 0);
}

static void suspension_of_the_server_removes_nothing(void **state)
{
    begin(0, 4, HTTP);
    while (health_next_ms(f.health) > f.now_ms + 2 * TICK_MS)
        run(TICK_MS);
    for (unsigned k = 0; k < 4; k++)
        inject(k, HANG, 3 * SECOND);
    run(SECOND);
    f.now_ms += 60 * SECOND; /* The running probes time out when the server resumes. */
    run(10 * SECOND);
    assert_int_equal(f.n_removals, 0);
}

static void crash_just_after_a_reload_is_noticed(void **state)
{
    begin(0, 4, HTTP);
    close_connection(&f.backends[0]);
    run(100);
    inject(0, CRASH, FOREVER);
    run(SECOND);
    assert_in_range(time_in_dns_ms(0), 1, 300);
}

static void closed_connections_cause_few_probes(void **state)
{
    begin(0, 2, HTTP);
    f.backends[0].closes_idle = true;
    f.backends[0].n_probes = f.backends[1].n_probes = 0;
    run(60 * SECOND);
    assert_in_range(f.backends[1].n_probes, 38, 43);
    assert_in_range(f.backends[0].n_probes, 43, 105);
    assert_int_equal(f.n_removals, 0);
}

static void failing_majority_stays_only_if_its_hosts_give_no_reply(void **state)
{
    static const enum fault faults[] = {HANG, DROP, ERROR_STATUS};
    for (unsigned seed = 0; seed < RUNS; seed++) {
        unsigned n = 1 + seed % 7;
        begin(seed, n, HTTP);
        unsigned n_failing = 1 + seed / 7 % n;
        bool do_leave = faults[seed % 3] == DROP ? 2 * n_failing <= n : n_failing < n;
        assert_int_equal(count_fast_removals(n_failing, faults[seed % 3]), do_leave ? n_failing : 0);
    }
}

static void stall_of_all_narrows_the_name_only_briefly(void **state)
{
    begin(0, 100, HTTP);
    for (unsigned k = 0; k < f.n; k++)
        inject(k, HANG, 20 * SECOND);
    unsigned narrow_ms = 0;
    for (unsigned ms = 0; ms < 40 * SECOND; ms += TICK_MS) {
        run(TICK_MS);
        narrow_ms += 2 * n_chosen() < f.n ? TICK_MS : 0;
    }
    assert_true(f.fewest_served > 0);
    assert_in_range(narrow_ms, 0, 2 * SECOND);
    assert_int_equal(registry_service(f.registry, "web")->n_chosen, 100);
}

static void refusing_instances_stay_only_if_nothing_else_does(void **state)
{
    for (unsigned seed = 0; seed < RUNS; seed++) {
        unsigned n = 1 + seed % 5;
        begin(seed, n, seed % 2 == 0 ? HTTP : TCP);
        assert_int_equal(count_fast_removals(n - seed / 5 % 2, CRASH), seed / 5 % 2 == 1 ? n - 1 : 0);
    }
}

static void last_instance_leaves_once_another_returns(void **state)
{
    begin(0, 2, HTTP);
    inject(0, CRASH, 10 * SECOND);
    run(SECOND);
    inject(1, CRASH, FOREVER);
    run(20 * SECOND);
    assert_in_range(f.backends[1].left_ms, f.backends[0].repair_ms, f.backends[0].repair_ms + 2 * SECOND);
    assert_int_equal(f.fewest_served, 1);
}

static void established_failure_is_probed_at_the_interval(void **state)
{
    begin(0, 2, HTTP);
    inject(0, CRASH, FOREVER);
    inject(1, CRASH, FOREVER);
    run(SECOND);
    f.backends[0].n_probes = f.backends[1].n_probes = 0;
    run(15 * SECOND);
    assert_in_range(f.backends[0].n_probes, 9, 11);
    assert_in_range(f.backends[1].n_probes, 9, 11);
}

/* ── slow targets ── */

static unsigned count_probes(unsigned k, uint64_t ms)
{
    f.backends[k].n_probes = 0;
    run(ms);
    return f.backends[k].n_probes;
}

/* Adds a backend to the service, with a tag unless that is NULL. */
static void add_backend(const char *check, const char *tag, uint32_t work_ms)
{
    f.tag = tag;
    f.backends[f.n].work_ms = work_ms;
    register_backend(f.n++, check);
}

static void slow_instances_are_served(void **state)
{
    for (unsigned seed = 0; seed < RUNS; seed++) {
        unsigned n = 1 + seed % 4;
        begin(seed, n, HTTP);
        for (unsigned k = 0; k < n; k++)
            f.backends[k].work_ms = 2100 + seed * 130;
        run(90 * SECOND);
        assert_true(f.fewest_served > 0);
        assert_in_range(f.n_removals, 0, 2 * (n - 1)); /* All but the last to fail, and all but the first to pass. */
        f.n_removals = 0;
        run(600 * SECOND);
        assert_int_equal(f.n_removals, 0);
        assert_int_equal(n_chosen(), n);
    }
}

static void new_slow_instance_is_served_and_stays(void **state)
{
    static const char *const checks[] = {HTTP, HTTP " interval=10s", HTTP " interval=1m", HTTP " fall=2"};
    for (unsigned seed = 0; seed < 8; seed++) {
        uint32_t work_ms = seed < 4 ? 2500 : 9500;
        begin(seed, 3, HTTP);
        add_backend(checks[seed % 4], NULL, work_ms);
        run(work_ms + 100);
        assert_int_equal(n_chosen(), 4);
        run(600 * SECOND);
        assert_int_equal(f.n_removals, 0);
    }
}

static void varying_queue_does_not_flap(void **state)
{
    begin(0, 4, HTTP);
    for (unsigned k = 0; k < 3600; k++) {
        f.backends[0].work_ms = rng_below(&f.rng, 4 * SECOND);
        run(SECOND);
    }
    assert_in_range(f.n_removals, 0, 1);
}

static void slow_instance_that_hangs_leaves(void **state)
{
    for (unsigned seed = 0; seed < RUNS; seed++) {
        begin(seed, 3, HTTP);
        add_backend(HTTP, NULL, 3 * SECOND);
        run(60 * SECOND + seed * 200);
        inject(3, HANG, FOREVER);
        run(25 * SECOND);
        assert_in_range(time_in_dns_ms(3), 11 * SECOND, 22100);
    }
}

static void pause_changes_no_timing(void **state)
{
    for (unsigned seed = 0; seed < RUNS; seed++) {
        begin(seed, 4, HTTP);
        inject(0, HANG, 3 * SECOND + seed * 200);
        run(7 * SECOND + seed * 200);
        inject(0, HANG, FOREVER);
        run(6 * SECOND);
        assert_in_range(time_in_dns_ms(0), 1, 5800);
    }
}

static void last_holder_of_a_check_tag_outlasts_timeouts(void **state)
{
    static const struct {
        enum fault fault;
        uint64_t min_ms, max_ms;
    } rows[] = {
        {HANG, 27 * SECOND, 37 * SECOND}, {DROP, 27 * SECOND, 32 * SECOND}, {CRASH, 1, 300}, {ERROR_STATUS, 1, 2500}};
    for (unsigned seed = 0; seed < RUNS; seed++) {
        const struct backend *b = &f.backends[0];
        begin(seed, 1, HTTP " tag=primary");
        inject(0, HANG, 9500);
        run(20 * SECOND);
        assert_int_equal(b->untagged_ms, 0);
        inject(0, rows[seed % 4].fault, FOREVER);
        run(40 * SECOND);
        assert_in_range(b->untagged_ms - b->fault_ms, rows[seed % 4].min_ms, rows[seed % 4].max_ms);
    }
}

static void one_holder_of_a_check_tag_outlasts_a_pause(void **state)
{
    for (unsigned seed = 0; seed < 10 * RUNS; seed++) {
        begin(seed, 2, HTTP " tag=replica");
        inject(0, HANG, 8 * SECOND);
        inject(1, HANG, 8 * SECOND);
        run(7900);
        assert_true(f.backends[0].untagged_ms == 0 || f.backends[1].untagged_ms == 0);
    }
}

static void interval_follows_the_work(void **state)
{
    static const struct {
        uint32_t work_ms, round_trip_ms, idle_timeout_ms;
        unsigned min_probes, max_probes; /* in 10 minutes */
    } rows[] = {
        {70, 0, 0, 390, 410}, {0, 300, 0, 390, 410}, {200, 0, 0, 145, 155},  {200, 100, 0, 145, 155},
        {500, 0, 0, 58, 62},  {3000, 0, 0, 58, 62},  {500, 0, 2000, 58, 78},
    };
    for (size_t r = 0; r < sizeof(rows) / sizeof(rows[0]); r++) {
        begin((unsigned)r, 1, HTTP);
        f.backends[0].work_ms = rows[r].work_ms;
        f.backends[0].round_trip_ms = rows[r].round_trip_ms;
        f.backends[0].idle_timeout_ms = rows[r].idle_timeout_ms;
        run(30 * SECOND);
        assert_in_range(count_probes(0, 600 * SECOND), rows[r].min_probes, rows[r].max_probes);
    }
}

static void crash_of_a_costly_target_is_noticed_at_once(void **state)
{
    begin(0, 1, HTTP);
    add_backend(HTTP, NULL, 500);
    run(60 * SECOND);
    while (f.backends[1].probe != 0)
        run(TICK_MS);
    inject(1, CRASH, FOREVER);
    run(SECOND);
    assert_in_range(time_in_dns_ms(1), 1, 300);
}

static void rate_limit_slows_the_probes_for_an_hour(void **state)
{
    begin(0, 1, HTTP);
    f.backends[0].idle_timeout_ms = 5 * SECOND;
    inject(0, RATE_LIMIT, 2 * SECOND);
    run(2 * SECOND);
    for (int window = 0; window < 3; window++)
        assert_in_range(count_probes(0, 900 * SECOND), 50, 80);
    run(900 * SECOND);
    assert_in_range(count_probes(0, 60 * SECOND), 38, 43);
}

static void explicit_settings_keep_fixed_timing(void **state)
{
    static const char *const checks[] = {HTTP " interval=10s", HTTP " timeout=2s", HTTP " rise=2", HTTP " fall=3",
                                         HTTP " mode=consul fall=3"};
    for (unsigned seed = 0; seed < sizeof(checks) / sizeof(checks[0]); seed++) {
        begin(seed, 4, checks[seed]);
        inject(0, CRASH, FOREVER);
        run(35 * SECOND);
        assert_in_range(time_in_dns_ms(0), 18 * SECOND, 33 * SECOND);
    }
}

int main(void)
{
#define TEST(name) cmocka_unit_test_teardown(name, teardown)
    const struct CMUnitTest tests[] = {
        TEST(failures_and_recoveries_meet_the_goals),
        TEST(pause_of_three_seconds_removes_nothing),
        TEST(packet_loss_removes_nothing),
        TEST(lost_connection_attempts_do_not_add_to_a_pause),
        TEST(suspension_of_the_server_removes_nothing),
        TEST(crash_just_after_a_reload_is_noticed),
        TEST(closed_connections_cause_few_probes),
        TEST(failing_majority_stays_only_if_its_hosts_give_no_reply),
        TEST(stall_of_all_narrows_the_name_only_briefly),
        TEST(refusing_instances_stay_only_if_nothing_else_does),
        TEST(last_instance_leaves_once_another_returns),
        TEST(established_failure_is_probed_at_the_interval),
        TEST(slow_instances_are_served),
        TEST(new_slow_instance_is_served_and_stays),
        TEST(varying_queue_does_not_flap),
        TEST(slow_instance_that_hangs_leaves),
        TEST(pause_changes_no_timing),
        TEST(last_holder_of_a_check_tag_outlasts_timeouts),
        TEST(one_holder_of_a_check_tag_outlasts_a_pause),
        TEST(interval_follows_the_work),
        TEST(crash_of_a_costly_target_is_noticed_at_once),
        TEST(rate_limit_slows_the_probes_for_an_hour),
        TEST(explicit_settings_keep_fixed_timing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
