/* Tests what a receiver gets if it does not take some messages, or none for a long time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/unit/control/notify/notify_fixture.h"

#define MINUTE       UINT64_C(60000)
#define OPS          "[notify ops]\ntype = syslog\nevents = service_down\n"
#define ALERTMANAGER "[notify ops]\ntype = webhook\nformat = alertmanager\nurl = http://a/\nevents = service_down\n"

static struct notify_fixture f;

static struct totals {
    unsigned n_messages, n_counted, n_listed, n_with_reason, n_repeated;
} got;

static void count_message(const struct notify_message *m)
{
    if (m->is_repeat) {
        got.n_repeated += m->n_by_kind[ALERT_SERVICE_DOWN];
        return;
    }
    got.n_messages++;
    got.n_counted += m->n_by_kind[ALERT_SERVICE_DOWN];
    got.n_listed += (unsigned)m->n_events;
    for (size_t i = 0; i < m->n_events; i++)
        if (m->events[i].reason[0] != '\0')
            got.n_with_reason++;
}

static bool is_long(const struct notify_message *m)
{
    return m->n_events > 10;
}

static bool has_banned_name(const struct notify_message *m)
{
    for (size_t i = 0; i < m->n_events; i++)
        if (strstr(m->events[i].service, "banned") != NULL)
            return true;
    return false;
}

/* With a `rejection` of NULL, the receiver fails like a program. */
static void start(const char *config, const char *rejection, bool (*refuses)(const struct notify_message *m))
{
    notify_fixture_init(&f, 1, config);
    f.rejection = rejection;
    f.is_unexplained = rejection == NULL;
    f.refuses = refuses;
    f.on_message = count_message;
    got = (struct totals){0};
}

static void fail_services(const char *prefix, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        char name[32];
        snprintf(name, sizeof(name), "%s%u", prefix, i);
        notify_add(&f, name, "a", 0);
        dns_fixture_report(&f.dns, name, "a", CHECK_CRITICAL);
    }
}

static int finish(void **state)
{
    notify_fixture_fini(&f);
    return 0;
}

static void a_long_message_arrives_in_parts_with_all_reasons(void **state)
{
    start(OPS, NULL, is_long);
    fail_services("web", 30);
    notify_advance(&f, MINUTE);
    assert_int_equal(got.n_counted, 30);
    assert_int_equal(got.n_with_reason, 30);
}

static void a_flood_does_not_become_a_flood_of_parts(void **state)
{
    start(OPS, "too long", is_long);
    fail_services("web", 500);
    notify_advance(&f, MINUTE);
    assert_int_equal(got.n_counted, 500);
    assert_int_equal(got.n_listed, NOTIFY_LISTED);
    assert_in_range(got.n_messages, 5, 10);
}

static void alertmanager_gets_each_alert_and_each_reminder(void **state)
{
    start(ALERTMANAGER "repeat_interval = 5m\n", "too long", is_long);
    fail_services("web", 250);
    notify_advance(&f, 7 * MINUTE);
    assert_int_equal(got.n_listed, 250);
    assert_int_equal(got.n_repeated, 250);
}

static void a_long_reminder_counts_what_it_cannot_list(void **state)
{
    start(OPS "repeat_interval = 5m\n", NULL, is_long);
    fail_services("web", 30);
    notify_advance(&f, 7 * MINUTE);
    assert_int_equal(got.n_repeated, 30);
}

static void alerts_that_are_never_taken_hold_up_no_others(void **state)
{
    start(ALERTMANAGER "repeat_interval = 5m\n", "spam", has_banned_name);
    fail_services("banned", 3);
    fail_services("web", 5);
    notify_advance(&f, 30 * MINUTE);
    assert_int_equal(got.n_listed, 5);
    assert_true(got.n_repeated >= 2 * 5);

    got = (struct totals){0};
    fail_services("later", 4);
    notify_advance(&f, 11 * MINUTE);
    assert_int_equal(got.n_messages, 1);
    assert_int_equal(got.n_with_reason, 4);

    f.refuses = NULL;
    notify_advance(&f, 6 * MINUTE);
    assert_int_equal(got.n_with_reason, 4 + 3);
}

static void assert_later_alerts_pass_many_banned_ones(const char *rejection, uint64_t delay_ms)
{
    start(OPS, rejection, has_banned_name);
    fail_services("banned", 40);
    notify_advance(&f, 20 * MINUTE);
    const char *const names[] = {"late", "later", "last"};
    for (unsigned n = 0; n < 3; n++) {
        fail_services(names[n], 1);
        notify_advance(&f, delay_ms);
        assert_int_equal(got.n_listed, n + 1);
        notify_advance(&f, 20 * MINUTE);
    }
}

static void a_new_alert_passes_rejected_ones_at_once(void **state)
{
    assert_later_alerts_pass_many_banned_ones("spam", MINUTE);
}

static void a_new_alert_passes_those_that_a_program_fails_on_in_the_next_retry(void **state)
{
    assert_later_alerts_pass_many_banned_ones(NULL, 6 * MINUTE);
}

static void an_alert_that_failed_only_in_an_outage_passes_a_banned_one(void **state)
{
    start(OPS, NULL, has_banned_name);
    f.down = "*";
    fail_services("banned", 1);
    fail_services("web", 2);
    notify_advance(&f, 20 * MINUTE);
    f.down = NULL;
    notify_advance(&f, 20 * MINUTE);
    assert_int_equal(got.n_listed, 2);
}

static void assert_outage_costs_nothing(const char *rejection)
{
    start(OPS, rejection, NULL);
    f.down = "*";
    fail_services("web", 30);
    notify_advance(&f, 60 * MINUTE);
    f.down = NULL;
    notify_advance(&f, 6 * MINUTE);
    assert_int_equal(got.n_messages, 1);
    assert_int_equal(got.n_with_reason, 30);
}

static void a_program_that_has_failed_for_an_hour_gets_the_full_message(void **state)
{
    assert_outage_costs_nothing(NULL);
}

static void a_receiver_that_has_rejected_all_for_an_hour_gets_the_full_message(void **state)
{
    assert_outage_costs_nothing("no such room");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_long_message_arrives_in_parts_with_all_reasons, finish),
        cmocka_unit_test_teardown(a_flood_does_not_become_a_flood_of_parts, finish),
        cmocka_unit_test_teardown(alertmanager_gets_each_alert_and_each_reminder, finish),
        cmocka_unit_test_teardown(a_long_reminder_counts_what_it_cannot_list, finish),
        cmocka_unit_test_teardown(alerts_that_are_never_taken_hold_up_no_others, finish),
        cmocka_unit_test_teardown(a_new_alert_passes_rejected_ones_at_once, finish),
        cmocka_unit_test_teardown(a_new_alert_passes_those_that_a_program_fails_on_in_the_next_retry, finish),
        cmocka_unit_test_teardown(an_alert_that_failed_only_in_an_outage_passes_a_banned_one, finish),
        cmocka_unit_test_teardown(a_program_that_has_failed_for_an_hour_gets_the_full_message, finish),
        cmocka_unit_test_teardown(a_receiver_that_has_rejected_all_for_an_hour_gets_the_full_message, finish),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
