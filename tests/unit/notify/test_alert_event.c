/* Tests which registry changes produce alert events, and of what kind. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "notify/alerts.h"
#include "tests/unit/notify/notify_world.h"

static struct notify_world w;
static uint64_t seen;

static int begin(void **state)
{
    notify_world_init(&w, 1, "");
    seen = 0;
    return 0;
}

static int end(void **state)
{
    notify_world_fini(&w);
    return 0;
}

/* Returns the events since the last call, formatted as "critical web/a (0/1)". The numbers are the served and the
 * registered instances. */
static const char *news(void)
{
    static char out[4096];
    int at = 0;
    out[0] = '\0';
    for (const struct notice *x = notices_after(w.nodes[0].notices, seen); x != NULL;
         x = notices_after(w.nodes[0].notices, seen)) {
        at += snprintf(out + at, sizeof(out) - (size_t)at, "%s%s %s/%s (%u/%u)", at > 0 ? ", " : "",
                       notice_kind_name(x->kind), x->service != NULL ? x->service : "",
                       x->subject != NULL ? x->subject : "", x->n_served, x->n_registered);
        assert_true(x->number > seen);
        seen = x->number;
    }
    return out;
}

static void checks_that_fail_and_recover(void **state)
{
    notify_add(&w, "web", "a", 0);
    notify_add(&w, "web", "b", 0);
    assert_string_equal(news(), "");
    scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
    assert_string_equal(news(), "critical web/a (1/2)");
    scene_report(&w.scene, "web", "b", CHECK_CRITICAL);
    assert_string_equal(news(), "critical web/b (0/2), service_down web/ (0/2)");
    notify_advance(&w, 5000);
    scene_report(&w.scene, "web", "a", CHECK_WARNING);
    const struct notice *x = notices_after(w.nodes[0].notices, seen);
    assert_int_equal(x->wall_us - x->since_us, 5000000);
    assert_string_equal(news(), "passing web/a (1/2), service_up web/ (1/2)");
    scene_report(&w.scene, "web", "a", CHECK_PASSING);
    assert_string_equal(news(), "");
}

static void what_the_check_said_is_there(void **state)
{
    notify_add(&w, "web", "a", 0);
    scene_event(&w.scene, &(struct event){.type = EVENT_REPORT,
                                          .service = "web",
                                          .id = "a",
                                          .u.report = {.status = CHECK_CRITICAL, .note = "disk\tfull\nreally"}});
    const struct notice *x = notices_after(w.nodes[0].notices, 0);
    assert_string_equal(x->why, "ttl 1d: disk full really");
    assert_string_equal(x->desc->id, "a");
    assert_int_equal(x->severity, SEVERITY_WARNING);
    x = notices_after(w.nodes[0].notices, x->number);
    assert_null(x->desc);
    assert_int_equal(x->severity, SEVERITY_CRITICAL);
}

static void leases_that_end(void **state)
{
    notify_add(&w, "web", "a", 10000);
    notify_add(&w, "web", "b", 0);
    notify_advance(&w, 11000);
    assert_string_equal(news(), "expired web/a (1/1)");
    notify_add(&w, "web", "a", 10000);
    assert_string_equal(news(), "passing web/a (2/2)");
    scene_remove(&w.scene, "web", "b");
    notify_advance(&w, 11000);
    assert_string_equal(news(), "expired web/a (0/0), service_down web/ (0/0)");
    notify_add(&w, "web", "c", 0);
    assert_string_equal(news(), "service_up web/ (1/1)");
}

static void what_somebody_wants_is_no_failure(void **state)
{
    notify_add(&w, "web", "a", 0);
    notify_add(&w, "web", "b", 10000);
    scene_drain(&w.scene, "web", "a", false);
    scene_drain(&w.scene, "web", "b", false);
    notify_advance(&w, 11000);
    scene_remove(&w.scene, "web", "a");
    assert_string_equal(news(), "");
    notify_add(&w, "web", "a", 0);
    scene_remove(&w.scene, "web", "a");
    assert_string_equal(news(), "");
}

static void what_is_taken_away_while_it_fails_is_over(void **state)
{
    notify_add(&w, "web", "a", 0);
    scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
    assert_string_equal(news(), "critical web/a (0/1), service_down web/ (0/1)");
    scene_remove(&w.scene, "web", "a");
    assert_string_equal(news(), "removed web/a (0/0), removed web/ (0/0)");
}

static void who_never_passed_does_not_empty_a_service(void **state)
{
    scene_add(&w.scene, "web", &(struct scene_instance){.id = "a", .address = "10.0.0.1", .check = "ttl 1d"});
    scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
    assert_string_equal(news(), "critical web/a (0/1)");
}

static void conditions_are_told_once(void **state)
{
    struct condition store = {.subject = "store", .severity = SEVERITY_CRITICAL, .why = "disk full"};
    notices_condition(w.nodes[0].notices, &store, 5);
    store.why = "still full";
    notices_condition(w.nodes[0].notices, &store, 6);
    assert_string_equal(news(), "degraded /store (0/0)");
    store.why = NULL;
    notices_condition(w.nodes[0].notices, &store, 7);
    notices_condition(w.nodes[0].notices, &store, 8);
    assert_string_equal(news(), "restored /store (0/0)");
}

static void history_is_bounded(void **state)
{
    struct notices *n = w.nodes[0].notices;
    struct condition c = {.subject = "store"};
    for (int i = 0; i < 150; i++) {
        c.why = i % 2 == 0 ? "x" : NULL;
        notices_condition(n, &c, 5);
    }
    uint64_t oldest = notices_after(n, 0)->number, last = notices_after(n, notices_before(n, 1))->number;
    assert_int_equal(last - oldest, 99);
    assert_null(notices_after(n, last));
    assert_int_equal(notices_before(n, 1000), 0);
    assert_int_equal(notices_after(n, notices_before(n, 3))->number, last - 2);
}

/* When the alert table is full, a new alert replaces a resolved one. If none is resolved, the new alert is dropped and
 * counted. */
static void problems_are_bounded(void **state)
{
    struct problems *ps = notices_problems(w.nodes[0].notices);
    struct condition c = {.severity = SEVERITY_WARNING};
    char subject[20];
    c.subject = subject;
    for (int i = 0; i < PROBLEMS_MAX + 5; i++) {
        snprintf(subject, sizeof(subject), "s%d", i);
        c.why = "x";
        notices_condition(w.nodes[0].notices, &c, 5);
    }
    assert_int_equal(ps->by_key.len, PROBLEMS_MAX);
    assert_int_equal(ps->missed[NOTICE_DEGRADED], 5);
    snprintf(subject, sizeof(subject), "s3");
    c.why = NULL;
    notices_condition(w.nodes[0].notices, &c, 5);
    snprintf(subject, sizeof(subject), "new");
    c.why = "x";
    notices_condition(w.nodes[0].notices, &c, 5);
    assert_int_equal(ps->missed[NOTICE_DEGRADED], 5);
    assert_int_equal(ps->by_key.len, PROBLEMS_MAX);
    assert_null(problems_find(ps, NULL, "s3"));
    assert_non_null(problems_find(ps, NULL, "new"));
}

/* Fails each allocation in turn while an instance registers, fails and recovers. Reconciling with the registry must
 * then resolve any leftover alerts. */
static void without_memory(void **state)
{
    struct problems *ps = notices_problems(w.nodes[0].notices);
    w.fail_change_at = 0;
    do {
        w.fail_change_at++;
        w.has_failed = false;
        notify_add(&w, "web", "a", 0);
        scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
        scene_report(&w.scene, "web", "a", CHECK_PASSING);
        notices_settle(w.nodes[0].notices, true, 5);
        for (struct problem *p = problems_next(ps, NULL); p != NULL; p = problems_next(ps, p))
            assert_false(problem_lasts(p));
        scene_remove(&w.scene, "web", "a");
    } while (w.has_failed);
    assert_in_range(w.fail_change_at, 3, 20);
    assert_true(ps->missed[NOTICE_CRITICAL] > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)
        TEST(checks_that_fail_and_recover),
        TEST(what_the_check_said_is_there),
        TEST(leases_that_end),
        TEST(what_somebody_wants_is_no_failure),
        TEST(what_is_taken_away_while_it_fails_is_over),
        TEST(who_never_passed_does_not_empty_a_service),
        TEST(conditions_are_told_once),
        TEST(history_is_bounded),
        TEST(problems_are_bounded),
        TEST(without_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
