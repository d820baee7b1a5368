/* Tests that alerts follow the present state of a service through deployments, while instance IDs come and go. The
 * notifier has no grouping window, so the log shows every alert. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "control/alerts/alerts.h"
#include "tests/unit/control/notify/notify_fixture.h"

#define SECOND 1000
#define MINUTE (60 * SECOND)
#define HOUR   (60 * MINUTE)

static struct notify_fixture f;

static int setup(void **state)
{
    notify_fixture_init(&f, 2, "[notify ops]\ntype = syslog\ngroup_wait = 0\nrepeat_interval = 0\n");
    return 0;
}

static int teardown(void **state)
{
    notify_fixture_fini(&f);
    return 0;
}

/* Lets time pass, and compares the messages since the last call. */
static void expect_after(uint64_t ms, const char *log)
{
    notify_advance(&f, ms);
    assert_string_equal(notify_log(&f), log);
}

static void expect_active(uint64_t count)
{
    struct notify_totals totals;
    for (size_t i = 0; i < f.n_nodes; i++) {
        notify_totals(f.nodes[i].notify, &totals);
        assert_int_equal(totals.active, count);
    }
}

static void start(const char *id, const char *check)
{
    dns_fixture_add(&f.dns, "web", &(struct test_instance){.id = id, .address = "10.0.0.1", .check = check});
}

static void report(const char *id, enum check_status status)
{
    dns_fixture_report(&f.dns, "web", id, status);
}

static void crash(const char *id)
{
    notify_crash(&f, "web", id);
}

static void require_instances(uint16_t count)
{
    const struct service_policy defaults = {.ttl_s = 5};
    const struct service_section web = {.name = "web", .policy = {.ttl_s = 5, .min_instances = count}};
    dns_fixture_policy(&f.dns, &defaults, &web, count > 0);
}

static void slow_start_is_silent(void **state)
{
    notify_add(&f, "web", "a", 0);
    dns_fixture_remove(&f.dns, "web", "a");
    start("b", "ttl 1d");
    report("b", CHECK_CRITICAL);
    expect_after(59 * SECOND, "");
    assert_string_equal(alert_failure_reason(f.nodes[1].events, registry_find(f.dns.registry, "web", "b")), "ttl 1d");
    report("b", CHECK_PASSING);
    expect_after(HOUR, "");
}

static void replacement_that_never_passes_is_an_outage(void **state)
{
    notify_add(&f, "web", "a", 0);
    dns_fixture_remove(&f.dns, "web", "a");
    start("b", "ttl 1d");
    expect_after(2 * MINUTE, "60 ops: service_down web critical web/b\n");
    start("c", "ttl 1d");
    dns_fixture_remove(&f.dns, "web", "b");
    expect_after(10 * SECOND, "120 ops: removed web/b after 120s\n");
    report("c", CHECK_PASSING);
    expect_after(HOUR, "130 ops: service_up web after 130s\n");
    expect_active(0);
}

static void outage_lasts_through_the_gap_of_a_deployment(void **state)
{
    notify_add(&f, "web", "a", 0);
    report("a", CHECK_CRITICAL);
    expect_after(MINUTE, "0 ops: service_down web critical web/a\n");
    dns_fixture_drain(&f.dns, "web", "a", false);
    expect_after(10 * SECOND, "60 ops: removed web/a after 60s\n");
    dns_fixture_remove(&f.dns, "web", "a");
    expect_after(10 * SECOND, "");
    start("b", CHECK_OF_CONTAINER);
    expect_after(2 * MINUTE, "");
    dns_fixture_remove(&f.dns, "web", "b");
    expect_after(10 * SECOND, "");
    notify_add(&f, "web", "c", 0);
    expect_after(HOUR, "210 ops: service_up web after 210s\n");
}

static void removal_by_a_check_does_not_end_an_outage(void **state)
{
    start("a", "ttl 1d remove=1m");
    report("a", CHECK_PASSING);
    report("a", CHECK_CRITICAL);
    expect_after(HOUR, "0 ops: service_down web critical web/a\n60 ops: removed web/a after 60s\n");
    notify_add(&f, "web", "b", 0);
    dns_fixture_remove(&f.dns, "web", "b");
    expect_after(HOUR, "3600 ops: service_up web after 3600s\n");
}

static void retries_share_one_allowance(void **state)
{
    for (int i = 0; i < 5; i++) {
        start("a", CHECK_OF_CONTAINER);
        notify_advance(&f, 39 * SECOND);
        dns_fixture_remove(&f.dns, "web", "a");
        notify_advance(&f, SECOND);
    }
    expect_after(HOUR, "99 ops: service_down web\n259 ops: removed web after 259s\n");
}

static void stop_during_the_start_is_silent(void **state)
{
    start("a", "ttl 1d");
    notify_advance(&f, 10 * SECOND);
    dns_fixture_remove(&f.dns, "web", "a");
    expect_after(HOUR, "");
}

static void agent_times_the_allowance_of_a_container(void **state)
{
    start("a", CHECK_OF_CONTAINER);
    expect_after(10 * MINUTE, "");
    dns_fixture_remove(&f.dns, "web", "a");
    start("b", CHECK_OF_CONTAINER);
    struct event ev = {
        .type = EVENT_REPORT, .service = "web", .id = "b", .u.report = {.status = CHECK_CRITICAL, .check = "1"}};
    dns_fixture_event(&f.dns, &ev);
    expect_after(SECOND, "600 ops: service_down web critical web/b\n");
}

static void each_replacement_ends_one_loss(void **state)
{
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    notify_add(&f, "web", "c", 0);
    notify_add(&f, "web", "d", 0);
    crash("a");
    crash("b");
    crash("c");
    expect_after(MINUTE, "0 ops: crashed web/a crashed web/b crashed web/c\n");
    notify_add(&f, "web", "b", 0);
    expect_after(MINUTE, "60 ops: passing web/b after 60s\n");
    notify_add(&f, "web", "e", 0);
    expect_after(MINUTE, "120 ops: removed web/c after 120s\n");
    notify_add(&f, "web", "f", 0);
    expect_after(MINUTE, "180 ops: removed web/a after 180s\n");
    expect_active(0);
}

static void replacement_may_precede_the_expiry(void **state)
{
    notify_add(&f, "web", "a", 30 * SECOND);
    notify_add(&f, "web", "b", 0);
    report("a", CHECK_CRITICAL);
    notify_add(&f, "web", "c", 0);
    expect_after(MINUTE, "0 ops: critical web/a\n30 ops: removed web/a after 30s\n");
}

static void loss_ends_after_a_day(void **state)
{
    notify_add(&f, "web", "a", 0);
    crash("a");
    expect_after(23 * HOUR, "0 ops: service_down web crashed web/a\n");
    notify_advance(&f, HOUR);
    f.nodes[0].needs_tick = f.nodes[1].needs_tick = true; /* The module's hourly certificate check does that. */
    notify_advance(&f, SECOND);
    f.nodes[0].needs_tick = f.nodes[1].needs_tick = true;
    expect_after(SECOND, "86400 ops: removed web/a after 86400s removed web after 86400s\n");
    expect_active(0);
}

/* Runs `count` instances with new IDs one after the other, each for ten seconds. */
static void churn(int count, bool become_healthy)
{
    for (int i = 0; i < count; i++) {
        char id[16];
        snprintf(id, sizeof(id), "i%d", i);
        start(id, "ttl 1d");
        if (become_healthy)
            report(id, CHECK_PASSING);
        notify_advance(&f, 9 * SECOND);
        crash(id);
        notify_advance(&f, SECOND);
    }
}

static void clean_stop_after_a_crash_is_no_outage(void **state)
{
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "canary", 0);
    crash("canary");
    expect_after(10 * MINUTE, "0 ops: crashed web/canary\n");
    dns_fixture_remove(&f.dns, "web", "a");
    expect_after(10 * MINUTE, "");
    notify_add(&f, "web", "b", 0);
    crash("b");
    expect_after(MINUTE, "1200 ops: service_down web crashed web/b\n");
}

static void loop_of_new_ids_is_one_message(void **state)
{
    churn(90, false);
    expect_after(0, "9 ops: service_down web crashed web/i0\n");
    assert_string_equal(alert_latest(f.nodes[0].events, "web", "i0")->reason, "90 times in a row");
    expect_active(2);
    notify_add(&f, "web", "fixed", 0);
    expect_after(HOUR, "960 ops: service_up web after 960s\n1199 ops: removed web/i0 after 1190s\n");
    expect_active(0);
}

static void service_stays_down_while_its_only_instance_loops(void **state)
{
    churn(90, true);
    expect_after(0, "9 ops: service_down web crashed web/i0\n10 ops: removed web/i0 after 1s service_up web after 1s\n"
                    "19 ops: service_down web crashed web/i1\n20 ops: removed web/i1 after 1s service_up web after 1s\n"
                    "29 ops: service_down web crashed web/i2\n");
    expect_active(2);
}

static void min_instances_covers_clean_stops_and_absence(void **state)
{
    require_instances(2);
    expect_after(2 * MINUTE, "60 ops: service_down web shortage web/instance count\n");
    notify_add(&f, "web", "a", 0);
    expect_after(MINUTE, "120 ops: service_up web after 120s\n");
    notify_add(&f, "web", "b", 0);
    expect_after(MINUTE, "180 ops: restored web/instance count after 180s\n");
    dns_fixture_remove(&f.dns, "web", "b");
    expect_after(50 * SECOND, "");
    start("c", CHECK_OF_CONTAINER);
    expect_after(10 * SECOND + 5 * MINUTE, "");
    dns_fixture_remove(&f.dns, "web", "c");
    expect_after(2 * MINUTE, "660 ops: shortage web/instance count\n");
    notify_restart(&f, 0);
    expect_after(2 * MINUTE, "");
    require_instances(0);
    expect_after(MINUTE, "840 ops: restored web/instance count after 240s\n");
}

static void losing_the_last_holder_of_a_check_tag_is_an_alert(void **state)
{
    start("a", "ttl 1d tag=primary");
    start("b", "ttl 1d tag=primary");
    expect_after(2 * MINUTE, "");
    report("a", CHECK_PASSING);
    report("a", CHECK_CRITICAL);
    expect_after(MINUTE, "120 ops: shortage web/tag primary\n");
    notify_restart(&f, 0);
    expect_after(MINUTE, "");
    report("b", CHECK_PASSING);
    expect_after(MINUTE, "240 ops: restored web/tag primary after 120s\n");
    crash("b");
    expect_after(MINUTE, "300 ops: shortage web/tag primary crashed web/b\n");
    start("b", "ttl 1d tag=primary");
    report("b", CHECK_PASSING);
    expect_after(MINUTE, "360 ops: passing web/b after 60s restored web/tag primary after 60s\n");
    dns_fixture_remove(&f.dns, "web", "b");
    expect_after(59 * SECOND, "");
    expect_after(61 * SECOND, "480 ops: shortage web/tag primary\n");
    report("a", CHECK_PASSING);
    expect_after(MINUTE, "540 ops: restored web/tag primary after 120s\n");
    dns_fixture_remove(&f.dns, "web", "a");
    expect_after(HOUR, "");
}

/* Only one tag of a service can wait for its holder to return. */
static void two_tags_that_lose_their_holders_are_both_reported(void **state)
{
    start("a", "ttl 1d tag=primary");
    start("b", "ttl 1d tag=primary");
    start("c", "ttl 1d tag=leader");
    start("d", "ttl 1d tag=leader");
    report("a", CHECK_PASSING);
    report("c", CHECK_PASSING);
    dns_fixture_remove(&f.dns, "web", "a");
    dns_fixture_remove(&f.dns, "web", "c");
    expect_after(2 * MINUTE, "60 ops: shortage web/tag primary shortage web/tag leader\n");
}

static void expect_outage(const char *reason)
{
    for (size_t i = 0; i < f.n_nodes; i++) {
        const struct alert_event *event = alert_latest(f.nodes[i].events, "web", NULL);
        assert_int_equal(event->kind, ALERT_SERVICE_DOWN);
        assert_string_equal(event->reason, reason);
    }
}

static void outage_keeps_the_failure_that_began_it(void **state)
{
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    report("a", CHECK_CRITICAL);
    crash("b");
    expect_outage("b has crashed");
    crash("a");
    expect_outage("b has crashed");
}

static void outage_after_a_clean_stop_names_the_earlier_failure(void **state)
{
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    start("c", "ttl 1d");
    report("c", CHECK_PASSING);
    crash("a");
    report("c", CHECK_CRITICAL);
    dns_fixture_remove(&f.dns, "web", "b");
    expect_outage("c has failed: ttl 1d");
}

static void outage_without_a_failure_has_a_reason(void **state)
{
    start("a", CHECK_OF_CONTAINER);
    dns_fixture_remove(&f.dns, "web", "a");
    start("b", CHECK_OF_CONTAINER);
    notify_advance(&f, 2 * MINUTE);
    expect_outage("no instance has become healthy");
}

static void outage_of_a_required_service_names_the_shortage(void **state)
{
    require_instances(2);
    notify_advance(&f, 2 * MINUTE);
    expect_outage("instance count is too low: min_instances is 2");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
        TEST(slow_start_is_silent),
        TEST(replacement_that_never_passes_is_an_outage),
        TEST(outage_lasts_through_the_gap_of_a_deployment),
        TEST(removal_by_a_check_does_not_end_an_outage),
        TEST(retries_share_one_allowance),
        TEST(stop_during_the_start_is_silent),
        TEST(agent_times_the_allowance_of_a_container),
        TEST(each_replacement_ends_one_loss),
        TEST(replacement_may_precede_the_expiry),
        TEST(loss_ends_after_a_day),
        TEST(clean_stop_after_a_crash_is_no_outage),
        TEST(loop_of_new_ids_is_one_message),
        TEST(service_stays_down_while_its_only_instance_loops),
        TEST(min_instances_covers_clean_stops_and_absence),
        TEST(losing_the_last_holder_of_a_check_tag_is_an_alert),
        TEST(two_tags_that_lose_their_holders_are_both_reported),
        TEST(outage_keeps_the_failure_that_began_it),
        TEST(outage_after_a_clean_stop_names_the_earlier_failure),
        TEST(outage_without_a_failure_has_a_reason),
        TEST(outage_of_a_required_service_names_the_shortage),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
