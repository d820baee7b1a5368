/* Tests which registry changes produce alert events, and of what kind. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "control/notify/alerts.h"
#include "tests/unit/control/notify/notify_fixture.h"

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

/* Returns the events since the last call, formatted as "critical web/a (0/1)". The numbers are the served and the
 * registered instances. */
static const char *new_events(void)
{
    static char out[4096];
    int at = 0;
    out[0] = '\0';
    for (const struct alert_event *x = alert_history_next(f.nodes[0].events, seen); x != NULL;
         x = alert_history_next(f.nodes[0].events, seen)) {
        at += snprintf(out + at, sizeof(out) - (size_t)at, "%s%s %s/%s (%u/%u)", at > 0 ? ", " : "",
                       alert_kind_name(x->kind), x->service != NULL ? x->service : "",
                       x->subject != NULL ? x->subject : "", x->n_served, x->n_registered);
        assert_true(x->number > seen);
        seen = x->number;
    }
    return out;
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
    uint64_t oldest = alert_history_next(n, 0)->number, last = alert_history_next(n, alert_history_tail(n, 1))->number;
    assert_int_equal(last - oldest, 99);
    assert_null(alert_history_next(n, last));
    assert_int_equal(alert_history_tail(n, 1000), 0);
    assert_int_equal(alert_history_next(n, alert_history_tail(n, 3))->number, last - 2);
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

/* Fails each allocation in turn while an instance registers, fails and recovers. Reconciling with the registry must
 * then resolve any leftover alerts. */
static void alerts_recover_from_allocation_failure(void **state)
{
    struct alert_table *table = alert_tracker_table(f.nodes[0].events);
    f.fail_change_at = 0;
    do {
        f.fail_change_at++;
        f.has_failed = false;
        notify_add(&f, "web", "a", 0);
        dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
        dns_fixture_report(&f.dns, "web", "a", CHECK_PASSING);
        alert_tracker_verify(f.nodes[0].events, true, 5);
        for (struct alert *p = alerts_next(table, NULL); p != NULL; p = alerts_next(table, p))
            assert_false(alert_is_active(p));
        dns_fixture_remove(&f.dns, "web", "a");
    } while (f.has_failed);
    assert_in_range(f.fail_change_at, 3, 20);
    assert_true(table->dropped[ALERT_CRITICAL] > 0);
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
        TEST(alerts_recover_from_allocation_failure),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
