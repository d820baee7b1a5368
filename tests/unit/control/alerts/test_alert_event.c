/* Tests which registry changes produce alert events, what they say, and how alerts outlast a restart. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "control/alerts/alerts.h"
#include "tests/unit/control/notify/notify_fixture.h"

#define SECOND    1000
#define MINUTE    (60 * SECOND)
#define SECOND_US UINT64_C(1000000)
#define DAY_US    (ALERT_RETENTION_MS * 1000)

static struct notify_fixture f;
static uint64_t seen;

static int setup(void **state)
{
    notify_fixture_init(&f, 1, "");
    seen = 0;
    return 0;
}

static int teardown(void **state)
{
    notify_fixture_fini(&f);
    return 0;
}

/* Returns the alerts since the last call, formatted as "critical web/a (0/1)". The numbers are the served and the
 * registered instances. */
static const char *new_events(void)
{
    static char out[4096];
    int at = 0;
    out[0] = '\0';
    for (const struct alert_event *x = alert_history_next(f.nodes[0].events, seen); x != NULL;
         x = alert_history_next(f.nodes[0].events, seen)) {
        assert_true(x->number > seen);
        seen = x->number;
        if (alert_kind_is_notice(x->kind))
            continue;
        at += snprintf(out + at, sizeof(out) - (size_t)at, "%s%s %s/%s (%u/%u)", at > 0 ? ", " : "",
                       alert_kind_name(x->kind), x->service != NULL ? x->service : "",
                       x->subject != NULL ? x->subject : "", x->n_served, x->n_registered);
    }
    return out;
}

static struct alert_tracker *tracker(void)
{
    return f.nodes[0].events;
}

static uint64_t now_us(void)
{
    return notify_now(&f).wall_us;
}

/* Lets time pass, and compares the events since the last call. As on a busy server, the node runs every second. */
static void expect_after(uint64_t ms, const char *events)
{
    for (uint64_t passed_ms = 0; passed_ms < ms; passed_ms += SECOND) {
        notify_advance(&f, SECOND);
        notify_step(&f);
    }
    assert_string_equal(new_events(), events);
}

static void skip_events(void)
{
    seen = alert_history_last(tracker());
}

static bool is_active(const char *service, const char *subject)
{
    const struct alert_event *latest = alert_latest(tracker(), service, subject);
    return latest != NULL && alert_kind_is_failure(latest->kind);
}

static const struct alert_event *latest(const char *subject)
{
    const struct alert_event *event = alert_latest(tracker(), "web", subject);
    assert_non_null(event);
    return event;
}

static const struct alert *alert_of(const char *service, const char *subject)
{
    const struct alert *alert = alerts_find(alert_tracker_table(tracker()), service, subject);
    assert_non_null(alert);
    return alert;
}

static const struct instance *instance(const char *id)
{
    return registry_find(f.dns.registry, "web", id);
}

/* Returns the names of the vanished instances of the service or, for NULL, of the vanished services. */
static const char *vanished(const char *service)
{
    static char out[256];
    struct access_client admin = {.token = NULL};
    struct alert *at = NULL;
    const struct alert_event *event;
    int len = 0;
    access_login(&admin, NULL, NULL);
    out[0] = '\0';
    while ((event = alert_next_vanished(tracker(), &admin, service, &at)) != NULL) {
        const char *name = service != NULL ? event->subject : event->service;
        len += snprintf(out + len, sizeof(out) - (size_t)len, "%s%s", len > 0 ? " " : "", name);
    }
    return out;
}

static void start(const char *id, const char *check)
{
    dns_fixture_add(&f.dns, "web", &(struct test_instance){.id = id, .address = "10.0.0.1", .check = check});
}

static void report(const char *id, enum check_status status)
{
    dns_fixture_report(&f.dns, "web", id, status);
}

static void fail_with(const char *id, const char *note)
{
    struct event ev = {
        .type = EVENT_REPORT, .service = "web", .id = id, .u.report = {.status = CHECK_CRITICAL, .note = note}};
    dns_fixture_event(&f.dns, &ev);
}

static void crash(const char *id)
{
    notify_crash(&f, "web", id);
}

static void add_and_crash(const char *id, int count)
{
    for (int i = 0; i < count; i++) {
        notify_add(&f, "web", id, 0);
        notify_advance(&f, SECOND);
        crash(id);
    }
}

static void set_policy(struct service_policy policy)
{
    const struct service_policy defaults = {.ttl_s = 5};
    const struct service_section web = {.name = "web", .policy = policy};
    dns_fixture_policy(&f.dns, &defaults, &web, 1);
}

static void copy_history(const struct alert_tracker *from, struct alert_tracker *to)
{
    for (const struct alert_event *x = alert_history_next(from, 0); x != NULL; x = alert_history_next(from, x->number))
        alert_history_merge(to, x, 0, 0);
}

/* Stops the server and returns its saved history. The next process sees only the result of later changes. */
static struct alert_tracker *stop_server(void)
{
    struct alert_tracker *saved;
    saved = alert_tracker_new(100, 1, f.dns.registry);
    copy_history(tracker(), saved);
    skip_events();
    return saved;
}

static void start_server(struct alert_tracker *saved)
{
    notify_restart(&f, 0);
    copy_history(saved, tracker());
    copy_history(saved, tracker()); /* A node loads the history again when it becomes the leader. */
    alert_tracker_free(saved);
    alert_tracker_recall(tracker(), now_us());
}

static void restart(void)
{
    start_server(stop_server());
}

/* Restores an active alert of the service web, as from the saved state of a notifier. */
static struct alert *restore(const char *subject, enum alert_kind kind, uint64_t number, const char *reason)
{
    const struct alert_event event = {
        .number = number, .wall_us = now_us(), .kind = kind, .service = "web", .subject = subject, .reason = reason};
    return alert_tracker_restore(tracker(), &event, now_us(), SEVERITY_WARNING);
}

static void verify(bool is_complete)
{
    alert_tracker_verify(tracker(), is_complete, now_us());
}

static void failure_and_recovery_produce_events(void **state)
{
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    assert_string_equal(new_events(), "");
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    assert_string_equal(new_events(), "critical web/a (1/2)");
    dns_fixture_report(&f.dns, "web", "b", CHECK_CRITICAL);
    assert_string_equal(new_events(), "critical web/b (0/2), service_down web/ (0/2)");
    notify_advance(&f, 5000);
    dns_fixture_report(&f.dns, "web", "a", CHECK_WARNING);
    const struct alert_event *x = alert_history_next(f.nodes[0].events, seen);
    assert_int_equal(x->wall_us - x->since_us, 5000000);
    assert_string_equal(new_events(), "passing web/a (1/2), service_up web/ (1/2)");
    dns_fixture_report(&f.dns, "web", "a", CHECK_PASSING);
    assert_string_equal(new_events(), "");
}

static void event_includes_check_output(void **state)
{
    notify_add(&f, "web", "a", 0);
    dns_fixture_event(&f.dns, &(struct event){.type = EVENT_REPORT,
                                              .service = "web",
                                              .id = "a",
                                              .u.report = {.status = CHECK_CRITICAL, .note = "disk\tfull\nreally"}});
    const struct alert_event *x = alert_history_next(f.nodes[0].events, 0);
    assert_string_equal(x->reason, "ttl 1d: disk full really");
    assert_string_equal(x->spec->id, "a");
    assert_int_equal(x->severity, SEVERITY_WARNING);
    x = alert_history_next(f.nodes[0].events, x->number);
    assert_null(x->spec);
    assert_int_equal(x->severity, SEVERITY_CRITICAL);
}

static void lease_expiry_produces_events(void **state)
{
    notify_add(&f, "web", "a", 10000);
    notify_add(&f, "web", "b", 0);
    notify_advance(&f, 11000);
    assert_string_equal(new_events(), "expired web/a (1/1)");
    notify_add(&f, "web", "a", 10000);
    assert_string_equal(new_events(), "passing web/a (2/2)");
    dns_fixture_remove(&f.dns, "web", "b");
    notify_advance(&f, 11000);
    assert_string_equal(new_events(), "expired web/a (0/0), service_down web/ (0/0)");
    notify_add(&f, "web", "c", 0);
    assert_string_equal(new_events(), "removed web/a (1/1), service_up web/ (1/1)");
}

static void drain_and_deregister_produce_no_events(void **state)
{
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 10000);
    dns_fixture_drain(&f.dns, "web", "a", false);
    dns_fixture_drain(&f.dns, "web", "b", false);
    notify_advance(&f, 11000);
    dns_fixture_remove(&f.dns, "web", "a");
    assert_string_equal(new_events(), "");
    notify_add(&f, "web", "a", 0);
    dns_fixture_remove(&f.dns, "web", "a");
    assert_string_equal(new_events(), "");
}

static void removal_resolves_alerts(void **state)
{
    notify_add(&f, "web", "a", 0);
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    assert_string_equal(new_events(), "critical web/a (0/1), service_down web/ (0/1)");
    dns_fixture_remove(&f.dns, "web", "a");
    assert_string_equal(new_events(), "removed web/a (0/0)");
    notify_advance(&f, START_ALLOWANCE_MS);
    assert_string_equal(new_events(), "removed web/ (0/0)");
}

static void never_healthy_service_is_down_after_its_allowance(void **state)
{
    dns_fixture_add(&f.dns, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1", .check = "ttl 1d"});
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    notify_advance(&f, START_ALLOWANCE_MS - 100);
    assert_string_equal(new_events(), "");
    notify_advance(&f, 100);
    assert_string_equal(alert_history_next(f.nodes[0].events, 0)->reason, "ttl 1d");
    assert_string_equal(new_events(), "critical web/a (0/1), service_down web/ (0/1)");
}

static void conditions_are_reported_once(void **state)
{
    struct condition store = {.subject = "store", .severity = SEVERITY_CRITICAL, .reason = "disk full"};
    alert_tracker_condition(f.nodes[0].events, &store, 5);
    store.reason = "still full";
    alert_tracker_condition(f.nodes[0].events, &store, 6);
    assert_string_equal(new_events(), "degraded /store (0/0)");
    store.reason = NULL;
    alert_tracker_condition(f.nodes[0].events, &store, 7);
    alert_tracker_condition(f.nodes[0].events, &store, 8);
    assert_string_equal(new_events(), "restored /store (0/0)");
}

static void history_is_bounded(void **state)
{
    struct alert_tracker *n = f.nodes[0].events;
    struct condition c = {.subject = "store"};
    for (int i = 0; i < 150; i++) {
        c.reason = i % 2 == 0 ? "x" : NULL;
        alert_tracker_condition(n, &c, 5);
    }
    unsigned n_kept = 0;
    for (const struct alert_event *x = alert_history_next(n, 0); x != NULL; x = alert_history_next(n, x->number))
        n_kept++;
    assert_in_range(n_kept, 80, 100);
    assert_int_equal(alert_history_next(n, alert_history_last(n) - 1)->number, alert_history_last(n));
    assert_int_equal(alert_history_complete_since(n), 6);
}

/* When the alert table is full, a new alert replaces a resolved one. If none is resolved, the new alert is dropped and
 * counted. */
static void alerts_are_bounded(void **state)
{
    struct alert_table *table = alert_tracker_table(f.nodes[0].events);
    struct condition c = {.severity = SEVERITY_WARNING};
    char subject[20];
    c.subject = subject;
    for (int i = 0; i < ALERTS_MAX + 5; i++) {
        snprintf(subject, sizeof(subject), "s%d", i);
        c.reason = "x";
        alert_tracker_condition(f.nodes[0].events, &c, 5);
    }
    alerts_trim(table);
    assert_int_equal(table->by_key.len, ALERTS_MAX);
    assert_int_equal(table->dropped[ALERT_DEGRADED], 5);
    snprintf(subject, sizeof(subject), "s3");
    c.reason = NULL;
    alert_tracker_condition(f.nodes[0].events, &c, 5);
    snprintf(subject, sizeof(subject), "new");
    c.reason = "x";
    alert_tracker_condition(f.nodes[0].events, &c, 5);
    alerts_trim(table);
    assert_int_equal(table->dropped[ALERT_DEGRADED], 5);
    assert_int_equal(table->by_key.len, ALERTS_MAX);
    assert_null(alerts_find(table, NULL, "s3"));
    assert_non_null(alerts_find(table, NULL, "new"));
}

/* ── what an event says ── */

static void event_numbers_follow_the_revision(void **state)
{
    notify_add(&f, "web", "a", 0);
    report("a", CHECK_CRITICAL);
    uint64_t number = 2 * registry_revision(f.dns.registry);
    assert_int_equal(latest("a")->number, number);
    assert_int_equal(latest(NULL)->number, number + 1);
    alert_tracker_condition(tracker(), &(struct condition){.subject = "store", .reason = "full"}, 5);
    assert_int_equal(alert_latest(tracker(), NULL, "store")->number, number + 2);
}

static void recovery_is_numbered_above_a_restored_alert(void **state)
{
    notify_add(&f, "web", "a", 0);
    restore("a", ALERT_CRITICAL, 9000, "");
    verify(true);
    assert_int_equal(latest("a")->kind, ALERT_PASSING);
    assert_int_equal(latest("a")->number, 9001);
    assert_int_equal(latest("a")->severity, SEVERITY_INFO);
}

static void alert_that_is_raised_again_has_a_new_start_and_severity(void **state)
{
    struct condition c = {.subject = "store", .severity = SEVERITY_WARNING, .reason = "slow"};
    alert_tracker_condition(tracker(), &c, 10);
    alert_tracker_condition(tracker(), &(struct condition){.subject = "store"}, 20);
    c.severity = SEVERITY_CRITICAL;
    alert_tracker_condition(tracker(), &c, 30);
    assert_int_equal(alert_of(NULL, "store")->severity, SEVERITY_CRITICAL);
    c.reason = "full";
    c.has_new_cause = true;
    alert_tracker_condition(tracker(), &c, 40);
    assert_string_equal(alert_latest(tracker(), NULL, "store")->reason, "full");
    assert_int_equal(alert_latest(tracker(), NULL, "store")->since_us, 30);
    alert_tracker_condition(tracker(), &(struct condition){.subject = "store", .is_removed = true}, 50);
    assert_int_equal(alert_latest(tracker(), NULL, "store")->since_us, 30);
    expect_after(0, "degraded /store (0/0), restored /store (0/0), degraded /store (0/0), degraded /store (0/0), "
                    "removed /store (0/0)");
}

static void failure_reason_is_that_of_the_present_state(void **state)
{
    start("a", "ttl 1d");
    assert_string_equal(alert_failure_reason(tracker(), instance("a")), "");
    fail_with("a", "no database");
    assert_string_equal(alert_failure_reason(tracker(), instance("a")), "ttl 1d: no database");
    assert_null(alert_of_state(tracker(), instance("a")));
    report("a", CHECK_PASSING);
    assert_string_equal(alert_failure_reason(tracker(), instance("a")), "");
    fail_with("a", "no disk");
    assert_string_equal(alert_failure_reason(tracker(), instance("a")), "ttl 1d: no disk");
    assert_ptr_equal(alert_of_state(tracker(), instance("a")), latest("a"));
    crash("a");
    start("a", "ttl 1d");
    assert_null(alert_of_state(tracker(), instance("a")));
}

/* ── start allowances ── */

static void checks_without_a_result_are_reported_after_the_allowance(void **state)
{
    notify_add(&f, "web", "a", 0);
    assert_int_equal(alert_tracker_tick(tracker(), now_us()), UINT64_MAX);
    start("b", "ttl 1d");
    assert_int_equal(alert_tracker_tick(tracker(), now_us()), START_ALLOWANCE_MS);
    assert_int_equal(alert_tracker_tick(tracker(), now_us() + 60 * SECOND_US - 1), 1);
    expect_after(START_ALLOWANCE_MS, "critical web/b (1/2)");
    assert_string_equal(latest("b")->reason, "its checks have no result, although its start allowance is over");
    fail_with("b", "refused");
    expect_after(2 * MINUTE, "");
}

static void new_checks_get_a_new_allowance(void **state)
{
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    start("b", "ttl 2d");
    report("b", CHECK_CRITICAL);
    expect_after(START_ALLOWANCE_MS - SECOND, "");
    expect_after(SECOND, "critical web/b (1/2)");
}

static void shortage_that_ends_in_time_leaves_the_next_a_full_allowance(void **state)
{
    notify_add(&f, "web", "a", 0);
    set_policy((struct service_policy){.ttl_s = 5, .min_instances = 2});
    expect_after(30 * SECOND, "");
    notify_add(&f, "web", "b", 0);
    dns_fixture_remove(&f.dns, "web", "b");
    expect_after(START_ALLOWANCE_MS - SECOND, "");
    expect_after(SECOND, "shortage web/instance count (1/1)");
}

static void drain_of_a_starting_instance_counts_as_an_abandoned_start(void **state)
{
    start("a", CHECK_OF_CONTAINER);
    dns_fixture_drain(&f.dns, "web", "a", false);
    start("b", CHECK_OF_CONTAINER);
    expect_after(START_ALLOWANCE_MS, "service_down web/ (0/2)");
}

static void healthy_instance_ends_a_pending_verdict(void **state)
{
    start("a", CHECK_OF_CONTAINER);
    dns_fixture_remove(&f.dns, "web", "a");
    notify_add(&f, "web", "b", 0);
    dns_fixture_remove(&f.dns, "web", "b");
    start("c", CHECK_OF_CONTAINER);
    expect_after(2 * MINUTE, "");
}

static void allowances_end_in_bounded_batches(void **state)
{
    char id[16];
    for (int i = 0; i < 501; i++) {
        snprintf(id, sizeof(id), "i%d", i);
        start(id, "ttl 1d");
    }
    assert_int_equal(alert_tracker_tick(tracker(), now_us() + 60 * SECOND_US), 0);
    assert_false(is_active("web", id));
    assert_int_equal(alert_tracker_tick(tracker(), now_us() + 60 * SECOND_US), UINT64_MAX);
    assert_true(is_active("web", id));
}

/* ── instances that are gone ── */

static void only_instances_that_did_not_deregister_have_vanished(void **state)
{
    notify_add(&f, "web", "expires", 10 * SECOND);
    notify_add(&f, "web", "drained", 20 * SECOND);
    dns_fixture_drain(&f.dns, "web", "drained", false);
    notify_add(&f, "web", "crashes", 0);
    notify_add(&f, "web", "stops", 0);
    start("removed", "ttl 1d remove=1m");
    report("removed", CHECK_PASSING);
    report("removed", CHECK_CRITICAL);
    report("stops", CHECK_CRITICAL);
    assert_false(alert_is_loss(tracker(), alert_of("web", "stops")));
    dns_fixture_remove(&f.dns, "web", "stops");
    assert_false(alert_is_loss(tracker(), alert_of("web", "stops")));
    crash("crashes");
    notify_add(&f, "db", "other", 5 * SECOND);
    notify_add(&f, "db", "stays", 0);
    notify_advance(&f, 2 * MINUTE);
    assert_string_equal(vanished("web"), "crashes expires drained removed");
    assert_string_equal(latest("drained")->reason, "its lease expired during a drain");
    assert_string_equal(latest("expires")->reason, "");
    assert_string_equal(latest("removed")->reason, "");
    assert_true(alert_is_loss(tracker(), alert_of("web", "expires")));
    assert_true(alert_is_loss(tracker(), alert_of("web", NULL)));
    assert_string_equal(vanished(NULL), "web");
    assert_true(alert_has_vanished(tracker(), "web"));
    assert_false(alert_has_vanished(tracker(), "db"));
    const struct access_client without_rights = {.token = NULL};
    assert_null(alert_next_vanished(tracker(), &without_rights, "web", &(struct alert *){NULL}));

    start("expires", "ttl 1d");
    assert_string_equal(vanished("web"), "crashes drained removed");
    assert_false(alert_has_vanished(tracker(), "web"));
    assert_false(alert_is_loss(tracker(), alert_of("web", NULL)));
}

static void service_has_vanished_if_a_check_removes_it_during_the_start(void **state)
{
    start("a", "ttl 1d remove=10s");
    report("a", CHECK_CRITICAL);
    expect_after(20 * SECOND, "");
    assert_string_equal(vanished("web"), "a");
    assert_true(alert_has_vanished(tracker(), "web"));
}

static void deregistered_service_has_not_vanished(void **state)
{
    notify_add(&f, "web", "a", 0);
    report("a", CHECK_CRITICAL);
    dns_fixture_remove(&f.dns, "web", "a");
    notify_advance(&f, 2 * MINUTE);
    assert_false(alert_has_vanished(tracker(), "web"));
    assert_string_equal(vanished("web"), "");
}

static void shortages_and_server_alerts_are_no_losses(void **state)
{
    set_policy((struct service_policy){.ttl_s = 5, .min_instances = 1});
    alert_tracker_condition(tracker(), &(struct condition){.subject = "node b", .reason = "lost"}, 5);
    notify_advance(&f, START_ALLOWANCE_MS);
    assert_string_equal(latest(SHORTAGE_OF_INSTANCES)->reason, "min_instances is 1");
    assert_false(alert_is_loss(tracker(), alert_of("web", SHORTAGE_OF_INSTANCES)));
    assert_false(alert_is_loss(tracker(), alert_of("web", NULL)));
    assert_false(alert_is_loss(tracker(), alert_of(NULL, "node b")));
}

static void crash_during_a_drain_is_a_failure(void **state)
{
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    dns_fixture_drain(&f.dns, "web", "a", false);
    crash("a");
    expect_after(0, "crashed web/a (1/1)");
}

static void losses_on_a_drained_host_raise_no_alert(void **state)
{
    notify_add(&f, "web", "a", 10 * SECOND);
    notify_add(&f, "web", "b", 0);
    dns_fixture_event(&f.dns, &(struct event){.type = EVENT_OVERRIDE, .id = "10.0.0.1"});
    crash("b");
    expect_after(2 * MINUTE, "");
    assert_string_equal(vanished("web"), "a");
    assert_true(alert_has_vanished(tracker(), "web"));
}

static void draining_the_host_ends_an_outage(void **state)
{
    notify_add(&f, "web", "a", 0);
    report("a", CHECK_CRITICAL);
    skip_events();
    dns_fixture_event(&f.dns, &(struct event){.type = EVENT_OVERRIDE, .id = "10.0.0.1"});
    expect_after(START_ALLOWANCE_MS, "removed web/a (0/1), removed web/ (0/1)");
    dns_fixture_remove(&f.dns, "web", "a");
    assert_false(alert_has_vanished(tracker(), "web"));
}

static void failed_instance_that_expires_needs_a_replacement(void **state)
{
    notify_add(&f, "web", "a", 10 * SECOND);
    notify_add(&f, "web", "b", 0);
    notify_add(&f, "web", "c", 0);
    report("a", CHECK_CRITICAL);
    expect_after(11 * SECOND, "critical web/a (2/3), expired web/a (2/2)");
    crash("b");
    crash("c");
    notify_add(&f, "web", "b", 0);
    skip_events();
    report("b", CHECK_WARNING); /* Neither this change nor the next brings a healthy instance. */
    start("d", "ttl 1d");
    expect_after(0, "");
}

static void instance_that_never_passed_needs_no_replacement(void **state)
{
    notify_add(&f, "web", "a", 0);
    const struct test_instance b = {.id = "b", .address = "10.0.0.1", .lease_ms = 10 * SECOND, .check = "ttl 1d"};
    dns_fixture_add(&f.dns, "web", &b);
    expect_after(11 * SECOND, "expired web/b (1/1), removed web/b (1/1)");
    assert_string_equal(latest("b")->reason, "the service has as many healthy instances as before");
    assert_string_equal(latest("b")->spec->id, "b");
}

static void instances_of_consul_only_count_towards_other_alerts(void **state)
{
    const struct spec_input in = {.id = "c",
                                  .address = "10.0.0.2",
                                  .port = "80",
                                  .lease_ms = 10 * SECOND,
                                  .meta = &(struct meta){META_CONSUL_IMPORT, "dc1"},
                                  .n_meta = 1};
    struct event ev = {.type = EVENT_REGISTER, .service = "web", .id = "c", .u.reg.is_imported = true};
    assert_int_equal(spec_new(&in, &spec_default_limits, &ev.u.reg.spec, NULL), 0);
    dns_fixture_event(&f.dns, &ev);
    assert_non_null(instance("c"));
    expect_after(2 * MINUTE, "");
    add_and_crash("a", 1);
    expect_after(0, "crashed web/a (0/0), service_down web/ (0/0)");
    dns_fixture_event(&f.dns, &ev);
    expect_after(0, "service_up web/ (1/1)");
    set_policy((struct service_policy){.ttl_s = 5, .min_instances = 1});
    notify_restart(&f, 0);
    expect_after(2 * MINUTE, "shortage web/instance count (0/0), service_down web/ (0/0)");
    spec_unref(ev.u.reg.spec);
}

/* ── crash loops ── */

static void crash_names_its_container(void **state)
{
    static const char *const reasons[] = {"container web1 on app1", "container web1 on app1",
                                          "container web1 on app1, 3 times in a row"};
    for (size_t i = 0; i < 3; i++) {
        notify_add_container(&f, "web", "a", "10.0.0.1", "container web1 on app1");
        crash("a");
        assert_string_equal(latest("a")->reason, reasons[i]);
    }
}

static void loop_ends_five_minutes_after_the_last_crash(void **state)
{
    notify_add(&f, "web", "b", 0);
    add_and_crash("a", 2);
    notify_add(&f, "web", "a", 0);
    assert_false(alert_instance_is_looping(tracker(), instance("a")));
    crash("a");
    notify_add(&f, "web", "a", 0);
    assert_true(alert_instance_is_looping(tracker(), instance("a")));
    assert_false(alert_instance_is_looping(tracker(), instance("b")));
    assert_int_equal(alert_tracker_tick(tracker(), now_us()), 5 * MINUTE);
    assert_int_equal(alert_tracker_tick(tracker(), now_us() + CRASH_LOOP_GAP_US - 1), 1);
    skip_events();
    expect_after(5 * MINUTE, "passing web/a (2/2)");
    assert_false(alert_instance_is_looping(tracker(), instance("a")));
    assert_int_equal(alert_tracker_tick(tracker(), now_us()), UINT64_MAX);
}

static void instances_that_ran_side_by_side_are_no_loop(void **state)
{
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    notify_add(&f, "web", "c", 0);
    crash("a");
    crash("c");
    crash("b");
    expect_after(0, "crashed web/a (2/2), crashed web/c (1/1), crashed web/b (0/0), service_down web/ (0/0)");
    assert_string_equal(latest("b")->reason, "");
}

static void new_instance_does_not_continue_the_crashes_of_one_that_is_back(void **state)
{
    add_and_crash("a", 2);
    notify_add(&f, "web", "a", 0);
    report("a", CHECK_CRITICAL);
    add_and_crash("b", 1);
    assert_int_equal(latest("b")->kind, ALERT_CRASHED);
    assert_string_equal(latest("b")->reason, "");
}

static void successor_continues_only_a_recent_alert(void **state)
{
    add_and_crash("a", 1);
    skip_events();
    start("b", "ttl 1d");
    crash("b");
    expect_after(0, "crashed web/a (0/0)");
    assert_string_equal(latest("a")->spec->id, "a");
    notify_advance(&f, 5 * MINUTE);
    start("c", "ttl 1d");
    crash("c");
    expect_after(0, "crashed web/c (0/0)");
}

static void loop_of_another_service_does_not_prolong_an_outage(void **state)
{
    add_and_crash("a", 3);
    notify_add(&f, "db", "a", 0);
    dns_fixture_report(&f.dns, "db", "a", CHECK_CRITICAL);
    dns_fixture_report(&f.dns, "db", "a", CHECK_PASSING);
    assert_false(is_active("db", NULL));
}

/* ── check tags ── */

static void drain_and_restart_of_the_holder_of_a_tag_are_silent(void **state)
{
    start("a", "ttl 1d tag=primary");
    start("b", "ttl 1d tag=primary");
    report("a", CHECK_PASSING);
    dns_fixture_drain(&f.dns, "web", "a", false);
    expect_after(2 * MINUTE, "");
    report("b", CHECK_PASSING);
    start("b", "ttl 2d");
    expect_after(SECOND, "");
}

static void tag_is_missed_only_while_an_instance_could_get_it(void **state)
{
    notify_add(&f, "web", "plain", 0);
    start("bare", NULL);
    start("other", "ttl 1d tag=replica");
    start("a", "ttl 1d tag=primary");
    report("a", CHECK_PASSING);
    report("a", CHECK_CRITICAL);
    expect_after(0, "shortage web/tag primary (4/4)");
    assert_int_equal(latest("tag primary")->severity, SEVERITY_CRITICAL);
    assert_string_equal(latest("tag primary")->reason, "no healthy instance has it any more");
    dns_fixture_drain(&f.dns, "web", "a", false);
    expect_after(0, "removed web/tag primary (3/4)");
    assert_int_equal(latest("tag primary")->severity, SEVERITY_INFO);
}

static void default_check_can_give_a_tag(void **state)
{
    static struct check_spec check;
    static char strings[CHECK_STRINGS_MAX];
    assert_int_equal(check_spec_parse("ttl 1d tag=primary", strings, &check, NULL), 0);
    set_policy((struct service_policy){.ttl_s = 5, .check = &check});
    start("a", NULL);
    report("a", CHECK_PASSING);
    report("a", CHECK_CRITICAL);
    expect_after(0, "shortage web/tag primary (1/1)");
    start("b", "ttl 1d tag=other");
    report("b", CHECK_PASSING);
    crash("b"); /* No instance is left that could get its tag. */
    assert_false(is_active("web", "tag other"));
}

/* ── restarts ── */

static void restart_keeps_the_reason_and_the_start_of_an_alert(void **state)
{
    notify_add(&f, "web", "a", 0);
    report("a", CHECK_CRITICAL);
    report("a", CHECK_PASSING);
    notify_advance(&f, SECOND);
    fail_with("a", "no disk");
    uint64_t failed_us = now_us();
    notify_advance(&f, MINUTE);
    restart();
    expect_after(2 * MINUTE, "");
    assert_int_equal(latest("a")->wall_us, failed_us);
    assert_string_equal(latest("a")->reason, "ttl 1d: no disk");
    report("a", CHECK_PASSING);
    assert_int_equal(latest("a")->since_us, failed_us);
    assert_int_equal(latest(NULL)->since_us, failed_us);
}

static void follower_that_is_behind_takes_the_start_of_an_outage_from_the_leader(void **state)
{
    alert_tracker_recall(tracker(), now_us());
    start("a", "ttl 1d");
    uint64_t started_us = now_us();
    struct alert_tracker *of_leader = stop_server();

    teardown(state);
    setup(state);
    alert_tracker_recall(tracker(), now_us());
    notify_advance(&f, 2 * SECOND);
    copy_history(of_leader, tracker());
    alert_tracker_free(of_leader);
    start("a", "ttl 1d");
    expect_after(2 * MINUTE, "critical web/a (0/1), service_down web/ (0/1)");
    assert_int_equal(latest(NULL)->since_us, started_us);
}

static void restart_gives_no_second_allowance(void **state)
{
    start("a", "ttl 1d");
    report("a", CHECK_CRITICAL);
    notify_advance(&f, START_ALLOWANCE_MS);
    restart();
    expect_after(SECOND, "");
    assert_true(is_active("web", "a"));
    assert_true(is_active("web", NULL));
    assert_int_equal(alert_of("web", NULL)->severity, SEVERITY_CRITICAL);
    expect_after(2 * MINUTE, "");
}

static void restart_reports_what_has_changed_meanwhile(void **state)
{
    notify_add(&f, "web", "recovers", 0);
    notify_add(&f, "web", "leaves", 0);
    report("recovers", CHECK_CRITICAL);
    report("leaves", CHECK_CRITICAL);
    alert_tracker_condition(tracker(), &(struct condition){.subject = "store", .reason = "full"}, now_us());
    struct alert_tracker *saved = stop_server();
    report("recovers", CHECK_PASSING);
    dns_fixture_remove(&f.dns, "web", "leaves");
    start_server(saved);
    assert_null(alert_latest(tracker(), NULL, "store"));
    assert_string_equal(vanished("web"), "");
    verify(false);
    expect_after(0, "service_up web/ (1/1), passing web/recovers (1/1)");
    verify(true);
    expect_after(0, "removed web/leaves (1/1)");
}

static void restart_keeps_a_loss_until_it_is_replaced(void **state)
{
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    crash("a");
    crash("b");
    restart();
    assert_string_equal(vanished("web"), "b a");
    assert_true(alert_has_vanished(tracker(), "web"));
    expect_after(3 * MINUTE, "");
    assert_true(alert_has_vanished(tracker(), "web"));
    assert_string_equal(latest("a")->spec->id, "a");
    notify_add(&f, "web", "c", 0);
    expect_after(0, "removed web/b (1/1), service_up web/ (1/1)");
    struct alert_tracker *saved = stop_server();
    notify_add(&f, "web", "d", 0);
    start_server(saved);
    expect_after(MINUTE, "removed web/a (2/2)");
    assert_string_equal(vanished("web"), "");
}

static void restart_forgets_losses_after_a_day(void **state)
{
    start("stays", "ttl 9d");
    notify_advance(&f, START_ALLOWANCE_MS);
    add_and_crash("a", 1);
    f.wall_offset_us = DAY_US;
    restart();
    assert_true(is_active("web", "a"));
    f.wall_offset_us++;
    restart();
    assert_false(is_active("web", "a"));
    assert_true(is_active("web", "stays"));
}

static void pass_a_day(void)
{
    notify_step(&f);
    f.dns.now_ms += ALERT_RETENTION_MS;
    notify_step(&f);
}

static void outage_ends_a_day_after_the_loss_unless_instances_are_required(void **state)
{
    set_policy((struct service_policy){.ttl_s = 5, .min_instances = 1});
    notify_add(&f, "web", "a", 10 * SECOND);
    notify_add(&f, "db", "a", 10 * SECOND);
    notify_advance(&f, 23 * 60 * MINUTE);
    assert_true(is_active("db", NULL));

    pass_a_day();
    assert_false(is_active("db", NULL));

    pass_a_day();
    assert_true(is_active("web", NULL));
}

static void alerts_of_what_is_gone_or_resolved_are_kept_for_a_day(void **state)
{
    add_and_crash("a", 1);
    notify_add(&f, "db", "b", 0);
    dns_fixture_report(&f.dns, "db", "b", CHECK_CRITICAL);
    dns_fixture_report(&f.dns, "db", "b", CHECK_PASSING);
    restart();
    const struct condition lost = {.subject = "node b", .is_cluster_wide = true, .reason = "lost"};
    alert_tracker_condition(tracker(), &lost, now_us());
    expect_after(MINUTE, "degraded /node b (0/0)");
    pass_a_day();
    expect_after(0, "removed web/a (0/0), removed web/ (0/0)");
    assert_string_equal(latest("a")->reason, "it has been gone for a day");
    assert_null(alert_latest(tracker(), "db", "b"));
    assert_null(alert_latest(tracker(), NULL, "node b"));
    pass_a_day();
    assert_null(alert_tracker_next(tracker(), NULL));
}

static void crash_is_forgotten_with_its_alert(void **state)
{
    notify_add(&f, "web", "stays", 0);
    add_and_crash("a", 1);
    report("stays", CHECK_CRITICAL);
    pass_a_day();
    pass_a_day();
    assert_null(alert_latest(tracker(), "web", "a"));
    add_and_crash("b", 1);
    assert_true(is_active("web", "b"));
}

static void history_adds_details_only_to_the_same_kind_of_alert(void **state)
{
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    for (int i = 0; i < CRASH_LOOP_CRASHES; i++) {
        notify_advance(&f, SECOND);
        report("a", CHECK_PASSING);
        fail_with("a", "no disk");
    }
    fail_with("b", "no disk");
    restore("a", ALERT_CRITICAL, 9000, "");
    restore("b", ALERT_EXPIRED, 9002, "");
    alert_tracker_recall(tracker(), now_us());
    assert_int_equal(latest("a")->number, 9000);
    assert_int_equal(latest("b")->kind, ALERT_EXPIRED);
    assert_false(alert_instance_is_looping(tracker(), instance("a")));
}

static void restart_continues_a_crash_loop(void **state)
{
    notify_add(&f, "web", "b", 0);
    add_and_crash("a", 3);
    notify_add(&f, "web", "a", 0);
    restart();
    alert_tracker_recall(tracker(), now_us()); /* No crash counts twice. */
    expect_after(MINUTE, "");
    assert_true(alert_instance_is_looping(tracker(), instance("a")));
    crash("a");
    assert_string_equal(latest("a")->reason, "4 times in a row");
}

static void restart_continues_a_pending_verdict(void **state)
{
    notify_add(&f, "web", "a", 0);
    report("a", CHECK_CRITICAL);
    dns_fixture_remove(&f.dns, "web", "a");
    restart();
    expect_after(2 * MINUTE, "removed web/ (0/0)");
}

/* ── alerts from the saved state of a notifier ── */

static void saved_outage_needs_no_saved_instance(void **state)
{
    restore(NULL, ALERT_SERVICE_DOWN, 1, "");
    expect_after(3 * MINUTE, "");
    assert_true(alert_has_vanished(tracker(), "web"));
}

static void saved_loss_needs_one_more_healthy_instance(void **state)
{
    notify_add(&f, "web", "b", 0);
    const struct alert_event event = {.number = 1, .kind = ALERT_EXPIRED, .service = "web", .subject = "a"};
    const struct alert *alert = alert_tracker_restore(tracker(), &event, 77, SEVERITY_WARNING);
    assert_int_equal(alert->severity, SEVERITY_WARNING);
    assert_true(alert->is_cluster_wide);
    expect_after(MINUTE, "");
    assert_string_equal(vanished("web"), "a");
    notify_add(&f, "web", "c", 0);
    expect_after(0, "removed web/a (2/2)");
    assert_int_equal(latest("a")->since_us, 77);
}

static void saved_alert_is_verified_early_only_if_the_health_is_known(void **state)
{
    start("a", "ttl 1d");
    notify_restart(&f, 0);
    const struct alert *of_instance = restore("a", ALERT_CRITICAL, 1, "");
    const struct alert *of_service = restore(NULL, ALERT_SERVICE_DOWN, 2, "");
    assert_string_equal(latest("a")->spec->id, "a");
    verify(false);
    assert_false(list_is_empty(&of_instance->unverified));
    assert_false(list_is_empty(&of_service->unverified));
    report("a", CHECK_CRITICAL);
    notify_restart(&f, 0);
    of_service = restore(NULL, ALERT_SERVICE_DOWN, 2, "");
    verify(false);
    assert_true(list_is_empty(&of_service->unverified));
    assert_true(is_active("web", NULL));
}

static void saved_alert_gets_the_spec_of_an_instance_that_registers_later(void **state)
{
    restore("a", ALERT_CRITICAL, 1, "");
    start("a", "ttl 1d");
    assert_non_null(latest("a")->spec);
    assert_false(alert_is_loss(tracker(), alert_of("web", "a")));
}

static void newest_saved_copy_of_an_alert_wins(void **state)
{
    restore("a", ALERT_CRITICAL, 10, "no disk");
    restore("a", ALERT_EXPIRED, 9, "");
    restore("a", ALERT_EXPIRED, 10, "");
    assert_int_equal(latest("a")->kind, ALERT_CRITICAL);
    restore("a", ALERT_CRITICAL, 11, ""); /* A delivered reason is not saved. */
    assert_int_equal(latest("a")->number, 11);
    assert_string_equal(latest("a")->reason, "no disk");
    restore("a", ALERT_CRITICAL, 12, "no memory");
    assert_string_equal(latest("a")->reason, "no memory");
    restore("a", ALERT_PASSING, 13, "");
    assert_string_equal(latest("a")->reason, "");
    restore("a", ALERT_CRITICAL, 14, "");
    verify(true);
    expect_after(0, "removed web/a (0/0)");
}

static void saved_alert_about_the_server_ends_unless_it_is_reported_again(void **state)
{
    struct alert_event event = {.number = 1, .kind = ALERT_DEGRADED, .subject = "store", .reason = "full"};
    alert_tracker_restore(tracker(), &event, 1, SEVERITY_CRITICAL);
    event.subject = "etcd";
    alert_tracker_restore(tracker(), &event, 1, SEVERITY_CRITICAL);
    alert_tracker_condition(tracker(), &(struct condition){.subject = "etcd", .reason = "still"}, 5);
    verify(false);
    assert_true(is_active(NULL, "store"));
    verify(true);
    assert_null(alert_latest(tracker(), NULL, "store"));
    assert_true(is_active(NULL, "etcd"));
    expect_after(0, "");
}

/* Lets the instance's port refuse both its client and the server. */
static void close_port(const char *id)
{
    const struct check_report refusal = {.status = CHECK_WARNING, .check = CHECK_OF_PORT, .note = "only on loopback"};
    dns_fixture_event(&f.dns, &(struct event){.type = EVENT_REPORT, .service = "web", .id = id, .u.report = refusal});
    registry_note_witness(f.dns.registry, registry_find(f.dns.registry, "web", id), WITNESS_REFUSED, f.dns.now_ms);
}

static void start_closed(const char *id)
{
    start(id, CHECK_OF_OPEN_PORT);
    close_port(id);
    notify_advance(&f, SECOND);
    skip_events();
    assert_int_equal(instance(id)->verdict.finding, FINDING_CLOSED);
}

static void service_with_only_closed_ports_is_down_after_a_minute(void **state)
{
    start_closed("a");
    expect_after(MINUTE - 3 * SECOND, "");
    expect_after(4 * SECOND, "service_down web/ (1/1)");
    assert_non_null(strstr(latest(NULL)->reason, "only on loopback"));
    expect_after(10 * MINUTE, "");
}

static void closed_port_beside_a_working_one_fails_after_a_minute(void **state)
{
    start("a", NULL);
    start_closed("b");
    expect_after(MINUTE - 3 * SECOND, "");
    expect_after(4 * SECOND, "critical web/b (1/2)");
    assert_non_null(strstr(latest("b")->reason, "only on loopback"));
}

static void port_that_closes_after_the_start_fails_like_a_check(void **state)
{
    start("a", CHECK_OF_OPEN_PORT);
    start("b", CHECK_OF_OPEN_PORT);
    notify_advance(&f, 2 * MINUTE);
    skip_events();
    close_port("b");
    expect_after(SECOND, "critical web/b (1/2)");
    close_port("a");
    expect_after(28 * SECOND, "");
    expect_after(4 * SECOND, "service_down web/ (2/2)");
}

static void port_that_opens_within_a_minute_raises_no_alert(void **state)
{
    const struct check_report open = {.status = CHECK_PASSING, .check = CHECK_OF_PORT};
    start_closed("a");
    expect_after(MINUTE - 5 * SECOND, "");
    dns_fixture_event(&f.dns, &(struct event){.type = EVENT_REPORT, .service = "web", .id = "a", .u.report = open});
    expect_after(10 * MINUTE, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
        TEST(failure_and_recovery_produce_events),
        TEST(event_includes_check_output),
        TEST(lease_expiry_produces_events),
        TEST(drain_and_deregister_produce_no_events),
        TEST(removal_resolves_alerts),
        TEST(never_healthy_service_is_down_after_its_allowance),
        TEST(conditions_are_reported_once),
        TEST(history_is_bounded),
        TEST(alerts_are_bounded),
        TEST(event_numbers_follow_the_revision),
        TEST(recovery_is_numbered_above_a_restored_alert),
        TEST(alert_that_is_raised_again_has_a_new_start_and_severity),
        TEST(failure_reason_is_that_of_the_present_state),
        TEST(checks_without_a_result_are_reported_after_the_allowance),
        TEST(new_checks_get_a_new_allowance),
        TEST(shortage_that_ends_in_time_leaves_the_next_a_full_allowance),
        TEST(drain_of_a_starting_instance_counts_as_an_abandoned_start),
        TEST(healthy_instance_ends_a_pending_verdict),
        TEST(allowances_end_in_bounded_batches),
        TEST(only_instances_that_did_not_deregister_have_vanished),
        TEST(service_has_vanished_if_a_check_removes_it_during_the_start),
        TEST(deregistered_service_has_not_vanished),
        TEST(shortages_and_server_alerts_are_no_losses),
        TEST(crash_during_a_drain_is_a_failure),
        TEST(losses_on_a_drained_host_raise_no_alert),
        TEST(draining_the_host_ends_an_outage),
        TEST(failed_instance_that_expires_needs_a_replacement),
        TEST(instance_that_never_passed_needs_no_replacement),
        TEST(instances_of_consul_only_count_towards_other_alerts),
        TEST(service_with_only_closed_ports_is_down_after_a_minute),
        TEST(closed_port_beside_a_working_one_fails_after_a_minute),
        TEST(port_that_closes_after_the_start_fails_like_a_check),
        TEST(port_that_opens_within_a_minute_raises_no_alert),
        TEST(crash_names_its_container),
        TEST(loop_ends_five_minutes_after_the_last_crash),
        TEST(instances_that_ran_side_by_side_are_no_loop),
        TEST(new_instance_does_not_continue_the_crashes_of_one_that_is_back),
        TEST(successor_continues_only_a_recent_alert),
        TEST(loop_of_another_service_does_not_prolong_an_outage),
        TEST(drain_and_restart_of_the_holder_of_a_tag_are_silent),
        TEST(tag_is_missed_only_while_an_instance_could_get_it),
        TEST(default_check_can_give_a_tag),
        TEST(restart_keeps_the_reason_and_the_start_of_an_alert),
        TEST(follower_that_is_behind_takes_the_start_of_an_outage_from_the_leader),
        TEST(restart_gives_no_second_allowance),
        TEST(restart_reports_what_has_changed_meanwhile),
        TEST(restart_keeps_a_loss_until_it_is_replaced),
        TEST(restart_forgets_losses_after_a_day),
        TEST(outage_ends_a_day_after_the_loss_unless_instances_are_required),
        TEST(alerts_of_what_is_gone_or_resolved_are_kept_for_a_day),
        TEST(crash_is_forgotten_with_its_alert),
        TEST(history_adds_details_only_to_the_same_kind_of_alert),
        TEST(restart_continues_a_crash_loop),
        TEST(restart_continues_a_pending_verdict),
        TEST(saved_outage_needs_no_saved_instance),
        TEST(saved_loss_needs_one_more_healthy_instance),
        TEST(saved_alert_is_verified_early_only_if_the_health_is_known),
        TEST(saved_alert_gets_the_spec_of_an_instance_that_registers_later),
        TEST(newest_saved_copy_of_an_alert_wins),
        TEST(saved_alert_about_the_server_ends_unless_it_is_reported_again),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
