/* Tests which notifier receives which alerts, and when. The receiver's log shows what an operator would see. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/c/heap.h"
#include "tests/unit/notify/notify_world.h"

#define MINUTE 60000
#define HOUR   (60 * MINUTE)
#define OPS    "[notify ops]\ntype = syslog\ngroup_wait = 10s\n"

static struct notify_world w;

static void fails(const char *service, const char *id)
{
    scene_report(&w.scene, service, id, CHECK_CRITICAL);
}

static void passes(const char *service, const char *id)
{
    scene_report(&w.scene, service, id, CHECK_PASSING);
}

static void begin(const char *config)
{
    notify_world_init(&w, 1, config);
    notify_add(&w, "web", "a", 0);
    notify_add(&w, "web", "b", 0);
    notify_add(&w, "db-main", "a", 0);
}

static void expect(const char *log)
{
    assert_string_equal(notify_log(&w), log);
}

static int try_silence(const char *service, uint64_t ms)
{
    struct loop_time t = notify_now(&w);
    struct err e;
    const struct notify_silence s = {.service = service, .until_us = t.wall_us + ms * 1000, .note = "deploying"};
    return notify_silence(w.nodes[0].notify, &s, &t, &e);
}

static void silence(const char *service, uint64_t ms)
{
    assert_int_equal(try_silence(service, ms), 0);
}

static void what_happens_together_is_one_message(void **state)
{
    begin(OPS);
    fails("web", "a");
    notify_advance(&w, 9000);
    fails("web", "b");
    expect("");
    notify_advance(&w, 30000);
    expect("10 ops: service_down web critical web/a critical web/b\n");
    passes("web", "b");
    notify_advance(&w, 30000);
    expect("49 ops: passing web/b after 30s service_up web after 30s\n");
    notify_world_fini(&w);
}

static void what_is_over_in_time_is_not_told(void **state)
{
    begin(OPS);
    fails("web", "a");
    notify_advance(&w, 5000);
    passes("web", "a");
    notify_advance(&w, MINUTE);
    expect("");
    fails("web", "a");
    notify_advance(&w, MINUTE);
    expect("75 ops: critical web/a\n");
    passes("web", "a");
    notify_advance(&w, 5000);
    fails("web", "a");
    notify_advance(&w, MINUTE);
    expect("");
    notify_world_fini(&w);
}

static void thousands_are_one_message_for_each_notifier(void **state)
{
    begin("[notify ops]\ntype = syslog\n[notify boss]\ntype = syslog\nseverity = critical\n");
    char id[16];
    for (int i = 0; i < 1000; i++) {
        snprintf(id, sizeof(id), "i%d", i);
        notify_add(&w, i < 500 ? "shop" : "mail", id, 0);
    }
    for (int i = 0; i < 1000; i++) {
        snprintf(id, sizeof(id), "i%d", i);
        fails(i < 500 ? "shop" : "mail", id);
        if (i % 100 == 0)
            notify_advance(&w, 100);
    }
    notify_advance(&w, HOUR);
    expect("30 ops: 1000 critical 2 service_down of 2, 50 listed, first service_down shop\n"
           "30 boss: service_down shop service_down mail\n");
    assert_true(w.n_keeps < 20);
    notify_world_fini(&w);
}

/* Alertmanager needs every event individually: it keeps an alert active until it is resolved, and expires an alert that
 * is not repeated. */
static void alertmanager_hears_of_each(void **state)
{
    begin(
        "[notify alerts]\ntype = webhook\nurl = http://alerts.example\nformat = alertmanager\nrepeat_interval = 5m\n");
    char id[16];
    for (int i = 0; i < 299; i++) {
        snprintf(id, sizeof(id), "i%d", i);
        notify_add(&w, "shop", id, 0);
        fails("shop", id);
    }
    notify_advance(&w, MINUTE);
    expect("30 alerts: 200 critical of 1, 200 listed, first critical shop/i0\n"
           "30 alerts: 99 critical 1 service_down of 1, 100 listed, first service_down shop\n");
    notify_advance(&w, 5 * MINUTE);
    expect("330 alerts again: 200 critical of 1, 200 listed, first critical shop/i0\n"
           "330 alerts again: 99 critical 1 service_down of 1, 100 listed, first service_down shop\n");
    notify_world_fini(&w);
}

static void who_could_not_be_reached_hears_it_later_in_order(void **state)
{
    begin(OPS "repeat_interval = 0\n");
    w.down = "*";
    fails("web", "b");
    notify_advance(&w, MINUTE);
    fails("web", "a");
    notify_advance(&w, MINUTE);
    fails("db-main", "a");
    notify_advance(&w, 2 * MINUTE);
    /* The failure was never delivered, but it lasted long enough that its recovery is reported. */
    passes("db-main", "a");
    notify_advance(&w, 6 * MINUTE);
    expect("");
    struct notify_counts n;
    assert_true(notify_counts_at(w.nodes[0].notify, 0, &n));
    assert_int_equal(n.sent, 0);
    assert_in_range(n.failed, 9, 12); /* The retry delays are 1, 2, 4 ... 256 s, then 300 s. */
    assert_string_equal(n.failing, "it is down");
    assert_int_equal(n.waiting, 5);
    w.down = NULL;
    notify_advance(&w, 5 * MINUTE);
    const char *log = notify_log(&w);
    assert_non_null(strstr(log, "ops: service_down web critical web/b critical web/a passing db-main/a after 120s "
                                "service_up db-main after 120s\n"));
    assert_null(strstr(strchr(log, '\n') + 1, "ops"));
    assert_true(notify_counts_at(w.nodes[0].notify, 0, &n));
    assert_int_equal(n.waiting, 0);
    assert_null(n.failing);
    notify_world_fini(&w);
}

static void who_refuses_is_asked_seldom(void **state)
{
    begin(OPS);
    w.down = "*";
    w.refuses = "no such room";
    fails("web", "b");
    notify_advance(&w, 14 * MINUTE);
    struct notify_counts n;
    assert_true(notify_counts_at(w.nodes[0].notify, 0, &n));
    assert_int_equal(n.failed, 4); /* The original message, a simplified one after 1 s, then a retry every 5 minutes. */
    notify_world_fini(&w);
}

static void what_lasts_is_repeated(void **state)
{
    begin(OPS "repeat_interval = 1h\n");
    notify_add(&w, "web", "c", 5000);
    fails("web", "a");
    notify_advance(&w, 2 * HOUR + 20 * MINUTE);
    expect("10 ops: critical web/a expired web/c\n" /* An expired instance cannot be fixed, so it is not repeated. */
           "3610 ops again: critical web/a\n"
           "7210 ops again: critical web/a\n");
    passes("web", "a");
    notify_advance(&w, 5 * HOUR);
    expect("8410 ops: passing web/a after 8400s\n");
    notify_world_fini(&w);
}

/* The tag filter matches a service even if the last instance to fail does not have the tag. */
static void a_service_has_the_tags_of_all_its_instances(void **state)
{
    begin("[notify x]\ntype = syslog\ngroup_wait = 10s\ntags = prod\nseverity = critical\n");
    scene_add(&w.scene, "mail",
              &(struct scene_instance){.id = "a", .address = "10.0.0.1", .tags = {"prod"}, .check = "ttl 1d"});
    notify_add(&w, "mail", "b", 0);
    passes("mail", "a");
    fails("mail", "a");
    fails("mail", "b");
    fails("db-main", "a");
    notify_advance(&w, MINUTE);
    expect("10 x: service_down mail\n");
    notify_world_fini(&w);
}

static void a_clock_that_is_set_loses_nothing(void **state)
{
    begin(OPS);
    fails("web", "a");
    notify_advance(&w, MINUTE);
    expect("10 ops: critical web/a\n");
    passes("web", "a");
    notify_advance(&w, 1000);
    w.ahead_us = UINT64_C(1000000) * 3600 * 24 * 365;
    notify_advance(&w, MINUTE);
    assert_non_null(strstr(notify_log(&w), "70 ops: passing web/a after "));
    notify_world_fini(&w);
}

static void filters(void **state)
{
    static const struct {
        const char *keys, *log;
    } cases[] = {
        {"services = DB_*\n", "10 x: service_down db-main critical db-main/a\n70 x: passing db-main/a after 60s "
                              "service_up db-main after 60s\n"},
        {"services = web, mail\n", "10 x: critical web/b\n"},
        {"severity = critical\n", "10 x: service_down db-main\n70 x: service_up db-main after 60s\n"},
        {"events = critical, service_up\n", "10 x: critical web/b critical db-main/a\n"},
        {"events = service_down, service_up\n", "10 x: service_down db-main\n70 x: service_up db-main after 60s\n"},
        {"tags = prod\n", "10 x: service_down mail critical mail/a\n"},
        {"tags = dev\n", ""},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char config[200];
        snprintf(config, sizeof(config), "[notify x]\ntype = syslog\ngroup_wait = 10s\n%s", cases[i].keys);
        begin(config);
        if (strstr(cases[i].keys, "tags") != NULL) {
            scene_add(
                &w.scene, "mail",
                &(struct scene_instance){.id = "a", .address = "10.0.0.1", .tags = {"v1", "Prod"}, .check = "ttl 1d"});
            passes("mail", "a");
            fails("mail", "a");
        }
        fails("web", "b");
        fails("db-main", "a");
        notify_advance(&w, MINUTE);
        passes("db-main", "a");
        notify_advance(&w, MINUTE);
        expect(cases[i].log);
        notify_world_fini(&w);
    }
}

static void at_night_only_what_is_critical_is_told(void **state)
{
    begin(OPS "quiet_hours = 13:00-14:00\nrepeat_interval = 0\n");
    fails("web", "a");
    notify_advance(&w, HOUR);
    expect("10 ops: critical web/a\n");
    passes("web", "a"); /* Quiet hours also delay this recovery. */
    fails("db-main", "a");
    notify_advance(&w, 20 * MINUTE);
    expect("3610 ops: service_down db-main\n");
    passes("db-main", "a");
    fails("web", "b");
    notify_advance(&w, 20 * MINUTE);
    expect("4810 ops: service_up db-main after 1200s\n");
    notify_advance(&w, 20 * MINUTE + 40000);
    const char *log = notify_log(&w);
    assert_non_null(strstr(log, " ops: critical web/b passing web/a after 3600s\n"));
    assert_in_range(strtol(log, NULL, 10), 7200, 7230);
    notify_world_fini(&w);
}

static void a_silenced_service_is_told_of_later(void **state)
{
    begin(OPS);
    silence("we*", 10 * MINUTE);
    struct notify_silence s;
    assert_true(notify_silence_at(w.nodes[0].notify, 0, &s));
    assert_string_equal(s.service, "we*");
    assert_false(notify_silence_at(w.nodes[0].notify, 1, &s));
    fails("web", "a");
    fails("web", "b");
    fails("db-main", "a");
    notify_advance(&w, 5 * MINUTE);
    passes("web", "a");
    expect("10 ops: service_down db-main critical db-main/a\n");
    notify_advance(&w, 5 * MINUTE + 30000);
    assert_non_null(strstr(notify_log(&w), " ops: critical web/b\n"));
    assert_false(notify_silence_at(w.nodes[0].notify, 0, &s));

    silence("web", HOUR);
    passes("web", "b");
    notify_advance(&w, MINUTE);
    expect("");
    silence("WEB", 0);
    notify_advance(&w, MINUTE);
    assert_non_null(strstr(notify_log(&w), " ops: passing web/b after 630s\n"));
    assert_int_equal(try_silence("w b", 1), ERR_BADARG);
    assert_int_equal(try_silence("*/", 1), ERR_BADARG);
    notify_world_fini(&w);
}

static int is_left(void *arg, const char *key, const void *value, size_t len)
{
    return len > 0;
}

static void a_reload_changes_who_is_told(void **state)
{
    begin(OPS);
    fails("web", "a");
    notify_advance(&w, MINUTE);
    expect("10 ops: critical web/a\n");
    notify_reload(&w, "[notify new]\ntype = syslog\ngroup_wait = 0\n" OPS "repeat_interval = 50s\n");
    notify_advance(&w, MINUTE);
    expect("60 new: critical web/a\n110 ops again: critical web/a\n");
    notify_reload(&w, "[notify new]\ntype = syslog\ngroup_wait = 0\n");
    passes("web", "a");
    notify_advance(&w, MINUTE);
    expect("120 new: passing web/a after 120s\n");
    assert_int_equal(kept_each(&w.kept, is_left, NULL), 0); /* No state remains stored for removed or idle notifiers. */
    notify_world_fini(&w);
}

static void without_memory(void **state)
{
    for (unsigned k = 0;; k++) {
        begin(OPS);
        fails("web", "a");
        notify_advance(&w, 9800);
        struct loop_time t = notify_now(&w);
        t.mono_ms += 1000;
        heap_fail_at(k);
        notify_turn(w.nodes[0].notify, &t);
        bool has_failed = heap_reset();
        notify_advance(&w, MINUTE);
        assert_non_null(strstr(notify_log(&w), "ops: critical web/a\n"));
        notify_world_fini(&w);
        if (!has_failed)
            break;
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_happens_together_is_one_message),
        cmocka_unit_test(what_is_over_in_time_is_not_told),
        cmocka_unit_test(thousands_are_one_message_for_each_notifier),
        cmocka_unit_test(alertmanager_hears_of_each),
        cmocka_unit_test(who_could_not_be_reached_hears_it_later_in_order),
        cmocka_unit_test(who_refuses_is_asked_seldom),
        cmocka_unit_test(what_lasts_is_repeated),
        cmocka_unit_test(a_service_has_the_tags_of_all_its_instances),
        cmocka_unit_test(a_clock_that_is_set_loses_nothing),
        cmocka_unit_test(filters),
        cmocka_unit_test(at_night_only_what_is_critical_is_told),
        cmocka_unit_test(a_silenced_service_is_told_of_later),
        cmocka_unit_test(a_reload_changes_who_is_told),
        cmocka_unit_test(without_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
