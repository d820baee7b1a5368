/* Tests which notifier receives which alerts, and when. The receiver's log shows what an operator would see. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "control/alerts/alerts.h"
#include "control/notify/text.h"
#include "tests/unit/control/notify/notify_fixture.h"

#define MINUTE 60000
#define HOUR   (60 * MINUTE)
#define OPS    "[notify ops]\ntype = syslog\ngroup_wait = 10s\n"

static struct notify_fixture f;

static void set_critical(const char *service, const char *id)
{
    dns_fixture_report(&f.dns, service, id, CHECK_CRITICAL);
}

static void set_passing(const char *service, const char *id)
{
    dns_fixture_report(&f.dns, service, id, CHECK_PASSING);
}

static void setup(const char *config)
{
    notify_fixture_init(&f, 1, config);
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    notify_add(&f, "db-main", "a", 0);
}

static void expect(const char *log)
{
    assert_string_equal(notify_log(&f), log);
}

static int try_silence(const char *service, uint64_t ms)
{
    struct loop_time t = notify_now(&f);
    struct err e;
    const struct notify_silence s = {.service = service, .until_us = t.wall_us + ms * 1000, .note = "deploying"};
    return notify_silence(f.nodes[0].notify, &s, &t, &e);
}

static void silence(const char *service, uint64_t ms)
{
    assert_int_equal(try_silence(service, ms), 0);
}

static void events_are_grouped_into_one_message(void **state)
{
    setup(OPS);
    set_critical("web", "a");
    notify_advance(&f, 9000);
    set_critical("web", "b");
    expect("");
    notify_advance(&f, 30000);
    expect("10 ops: service_down web critical web/a critical web/b\n");
    set_passing("web", "b");
    notify_advance(&f, 30000);
    expect("49 ops: passing web/b after 30s service_up web after 30s\n");
    notify_fixture_fini(&f);
}

static void failure_within_group_wait_is_suppressed(void **state)
{
    setup(OPS);
    set_critical("web", "a");
    notify_advance(&f, 5000);
    set_passing("web", "a");
    notify_advance(&f, MINUTE);
    expect("");
    set_critical("web", "a");
    notify_advance(&f, MINUTE);
    expect("75 ops: critical web/a\n");
    set_passing("web", "a");
    notify_advance(&f, 5000);
    set_critical("web", "a");
    notify_advance(&f, MINUTE);
    expect("");
    notify_fixture_fini(&f);
}

static void crash(void)
{
    dns_fixture_event(
        &f.dns,
        &(struct event){.type = EVENT_DEREGISTER, .service = "web", .id = "a", .u.deregister.has_crashed = true});
}

/* Lets web/a crash `count` times. It restarts at once, and then runs for `gap_ms`. */
static void crash_repeatedly(int count, uint64_t gap_ms)
{
    for (int i = 0; i < count; i++) {
        crash();
        notify_add(&f, "web", "a", 0);
        notify_advance(&f, gap_ms);
    }
}

static void crash_loop_is_one_alert_until_the_instance_is_stable(void **state)
{
    setup(OPS);
    crash_repeatedly(2, 20000);
    expect("");
    assert_string_equal(alert_history_next(f.nodes[0].events, 0)->reason, "");
    crash_repeatedly(10, 20000);
    expect("50 ops: crashed web/a\n");
    assert_string_equal(alert_latest(f.nodes[0].events, "web", "a")->reason, "12 times in a row");
    notify_advance(&f, HOUR);
    expect("530 ops: passing web/a after 480s\n"); /* The last crash was at 220 s. */
    crash_repeatedly(2, 20000);
    expect("");
    notify_fixture_fini(&f);
}

static void crashes_five_minutes_apart_are_no_loop(void **state)
{
    setup(OPS);
    crash_repeatedly(4, 5 * MINUTE);
    expect("");
    crash_repeatedly(3, 5 * MINUTE - 1000);
    expect("1808 ops: crashed web/a\n");
    notify_fixture_fini(&f);
}

static void crash_loop_has_reminders_until_the_instance_stays_down(void **state)
{
    setup(OPS "repeat_interval = 4m\n");
    crash_repeatedly(5, MINUTE);
    crash();
    notify_advance(&f, HOUR);
    expect("130 ops: crashed web/a\n370 ops again: crashed web/a\n");
    notify_add(&f, "web", "a", 0);
    notify_advance(&f, MINUTE);
    expect("3910 ops: passing web/a after 3780s\n");
    notify_fixture_fini(&f);
}

static void stopping_the_instance_resolves_a_crash_loop(void **state)
{
    setup(OPS);
    crash_repeatedly(3, 20000);
    dns_fixture_remove(&f.dns, "web", "a");
    notify_advance(&f, MINUTE);
    notify_add(&f, "web", "a", 0);
    notify_advance(&f, HOUR);
    expect("50 ops: crashed web/a\n60 ops: removed web/a after 20s\n");
    notify_fixture_fini(&f);
}

static void health_and_drains_do_not_change_the_alert_of_a_crash_loop(void **state)
{
    setup(OPS);
    crash_repeatedly(3, 1000);
    set_critical("web", "a");
    notify_advance(&f, MINUTE);
    dns_fixture_event(&f.dns, &(struct event){.type = EVENT_DRAIN, .service = "web", .id = "a"});
    notify_advance(&f, MINUTE);
    crash_repeatedly(1, 1000);
    set_critical("web", "a");
    notify_advance(&f, HOUR);
    expect("12 ops: crashed web/a\n");
    const struct alert_event *latest = alert_latest(f.nodes[0].events, "web", "a");
    assert_int_equal(latest->kind, ALERT_CRITICAL);
    assert_int_equal(latest->severity, SEVERITY_WARNING);
    notify_fixture_fini(&f);
}

static void crash_loop_ends_if_the_clock_goes_back(void **state)
{
    setup(OPS);
    f.wall_offset_us = UINT64_C(1000) * HOUR;
    crash_repeatedly(3, 20000);
    f.wall_offset_us = 0;
    notify_advance(&f, 6 * MINUTE);
    assert_int_equal(alert_latest(f.nodes[0].events, "web", "a")->kind, ALERT_PASSING);
    notify_fixture_fini(&f);
}

static void mass_failure_sends_one_message_per_notifier(void **state)
{
    setup("[notify ops]\ntype = syslog\n[notify boss]\ntype = syslog\nseverity = critical\n");
    char id[16];
    for (int i = 0; i < 1000; i++) {
        snprintf(id, sizeof(id), "i%d", i);
        notify_add(&f, i < 500 ? "shop" : "mail", id, 0);
    }
    for (int i = 0; i < 1000; i++) {
        snprintf(id, sizeof(id), "i%d", i);
        set_critical(i < 500 ? "shop" : "mail", id);
        if (i % 100 == 0)
            notify_advance(&f, 100);
    }
    notify_advance(&f, HOUR);
    expect("30 ops: 1000 critical 2 service_down of 2, 50 listed, first service_down shop\n"
           "30 boss: service_down shop service_down mail\n");
    assert_true(f.n_writes < 20);
    notify_fixture_fini(&f);
}

/* Alertmanager needs every event individually: it keeps an alert active until it is resolved, and expires an alert that
 * is not repeated. */
static void alertmanager_receives_every_event(void **state)
{
    setup(
        "[notify alerts]\ntype = webhook\nurl = http://alerts.example\nformat = alertmanager\nrepeat_interval = 5m\n");
    char id[16];
    for (int i = 0; i < 299; i++) {
        snprintf(id, sizeof(id), "i%d", i);
        notify_add(&f, "shop", id, 0);
        set_critical("shop", id);
    }
    notify_advance(&f, MINUTE);
    expect("30 alerts: 199 critical 1 service_down of 1, 200 listed, first service_down shop\n"
           "30 alerts: 100 critical of 1, 100 listed, first critical shop/i199\n");
    notify_advance(&f, 5 * MINUTE);
    expect("330 alerts again: 200 critical of 1, 200 listed, first critical shop/i0\n"
           "330 alerts again: 99 critical 1 service_down of 1, 100 listed, first service_down shop\n");
    notify_fixture_fini(&f);
}

static void failed_delivery_is_retried_in_order(void **state)
{
    setup(OPS "repeat_interval = 0\n");
    f.down = "*";
    set_critical("web", "b");
    notify_advance(&f, MINUTE);
    set_critical("web", "a");
    notify_advance(&f, MINUTE);
    set_critical("db-main", "a");
    notify_advance(&f, 2 * MINUTE);
    /* The failure was never delivered, but it lasted long enough that its recovery is reported. */
    set_passing("db-main", "a");
    notify_advance(&f, 6 * MINUTE);
    expect("");
    struct notify_counts n;
    assert_true(notify_counts_at(f.nodes[0].notify, 0, &n));
    assert_int_equal(n.sent, 0);
    assert_in_range(n.failed, 9, 12); /* The retry delays are 1, 2, 4 ... 256 s, then 300 s. */
    assert_string_equal(n.failing, "it is down");
    assert_int_equal(n.waiting, 5);
    f.down = NULL;
    notify_advance(&f, 5 * MINUTE);
    const char *log = notify_log(&f);
    assert_non_null(strstr(log, "ops: service_down web critical web/b critical web/a passing db-main/a after 120s "
                                "service_up db-main after 120s\n"));
    assert_null(strstr(strchr(log, '\n') + 1, "ops"));
    assert_true(notify_counts_at(f.nodes[0].notify, 0, &n));
    assert_int_equal(n.waiting, 0);
    assert_null(n.failing);
    notify_fixture_fini(&f);
}

static void rejected_message_is_retried_slowly(void **state)
{
    setup(OPS);
    f.down = "*";
    f.rejection = "no such room";
    set_critical("web", "b");
    notify_advance(&f, 14 * MINUTE);
    struct notify_counts n;
    assert_true(notify_counts_at(f.nodes[0].notify, 0, &n));
    assert_int_equal(n.failed, 2 * 11); /* With and without details, after 0, 1, 2, 4 ... 256 s and then 300 s. */
    notify_fixture_fini(&f);
}

static void active_alerts_are_repeated(void **state)
{
    setup(OPS "repeat_interval = 1h\n");
    notify_add(&f, "web", "c", 5000);
    set_critical("web", "a");
    notify_advance(&f, 2 * HOUR + 20 * MINUTE);
    expect("10 ops: critical web/a expired web/c\n" /* An expired instance cannot be fixed, so it is not repeated. */
           "3610 ops again: critical web/a\n"
           "7210 ops again: critical web/a\n");
    set_passing("web", "a");
    notify_advance(&f, 5 * HOUR);
    expect("8410 ops: passing web/a after 8400s removed web/c after 8395s\n"); /* Two were healthy before c expired. */
    notify_fixture_fini(&f);
}

/* The tag filter matches a service even if the last instance to fail does not have the tag. */
static void service_matches_tags_of_any_instance(void **state)
{
    setup("[notify x]\ntype = syslog\ngroup_wait = 10s\ntags = prod\nseverity = critical\n");
    dns_fixture_add(&f.dns, "mail",
                    &(struct test_instance){.id = "a", .address = "10.0.0.1", .tags = {"prod"}, .check = "ttl 1d"});
    notify_add(&f, "mail", "b", 0);
    set_passing("mail", "a");
    set_critical("mail", "a");
    set_critical("mail", "b");
    set_critical("db-main", "a");
    notify_advance(&f, MINUTE);
    expect("10 x: service_down mail\n");
    notify_fixture_fini(&f);
}

static void clock_change_loses_no_events(void **state)
{
    setup(OPS);
    set_critical("web", "a");
    notify_advance(&f, MINUTE);
    expect("10 ops: critical web/a\n");
    set_passing("web", "a");
    notify_advance(&f, 1000);
    f.wall_offset_us = UINT64_C(1000000) * 3600 * 24 * 365;
    notify_advance(&f, MINUTE);
    assert_non_null(strstr(notify_log(&f), "70 ops: passing web/a after "));
    notify_fixture_fini(&f);
}

static void filters_select_events(void **state)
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
        setup(config);
        if (strstr(cases[i].keys, "tags") != NULL) {
            dns_fixture_add(
                &f.dns, "mail",
                &(struct test_instance){.id = "a", .address = "10.0.0.1", .tags = {"v1", "Prod"}, .check = "ttl 1d"});
            set_passing("mail", "a");
            set_critical("mail", "a");
        }
        set_critical("web", "b");
        set_critical("db-main", "a");
        notify_advance(&f, MINUTE);
        set_passing("db-main", "a");
        notify_advance(&f, MINUTE);
        expect(cases[i].log);
        notify_fixture_fini(&f);
    }
}

static void quiet_hours_delay_non_critical_events(void **state)
{
    setup(OPS "quiet_hours = 13:00-14:00\nrepeat_interval = 0\n");
    set_critical("web", "a");
    notify_advance(&f, HOUR);
    expect("10 ops: critical web/a\n");
    set_passing("web", "a"); /* Quiet hours also delay this recovery. */
    set_critical("db-main", "a");
    notify_advance(&f, 20 * MINUTE);
    expect("3610 ops: service_down db-main\n");
    set_passing("db-main", "a");
    set_critical("web", "b");
    notify_advance(&f, 20 * MINUTE);
    expect("4810 ops: service_up db-main after 1200s\n");
    notify_advance(&f, 20 * MINUTE + 40000);
    const char *log = notify_log(&f);
    assert_non_null(strstr(log, " ops: critical web/b passing web/a after 3600s\n"));
    assert_in_range(strtol(log, NULL, 10), 7200, 7230);
    notify_fixture_fini(&f);
}

static void silence_delays_notifications(void **state)
{
    setup(OPS);
    silence("we*", 10 * MINUTE);
    struct notify_silence s;
    assert_true(notify_silence_at(f.nodes[0].notify, 0, &s));
    assert_string_equal(s.service, "we*");
    assert_false(notify_silence_at(f.nodes[0].notify, 1, &s));
    set_critical("web", "a");
    set_critical("web", "b");
    set_critical("db-main", "a");
    notify_advance(&f, 5 * MINUTE);
    set_passing("web", "a");
    expect("10 ops: service_down db-main critical db-main/a\n");
    notify_advance(&f, 5 * MINUTE + 30000);
    assert_non_null(strstr(notify_log(&f), " ops: critical web/b\n"));
    assert_false(notify_silence_at(f.nodes[0].notify, 0, &s));

    silence("web", HOUR);
    set_passing("web", "b");
    notify_advance(&f, MINUTE);
    expect("");
    silence("WEB", 0);
    notify_advance(&f, MINUTE);
    assert_non_null(strstr(notify_log(&f), " ops: passing web/b after 630s\n"));
    assert_int_equal(try_silence("w b", 1), ERR_BADARG);
    assert_int_equal(try_silence("*/", 1), ERR_BADARG);
    notify_fixture_fini(&f);
}

static int is_nonempty(void *arg, const char *key, const void *value, size_t len)
{
    return len > 0;
}

static void reload_adds_and_removes_notifiers(void **state)
{
    setup(OPS);
    set_critical("web", "a");
    notify_advance(&f, MINUTE);
    expect("10 ops: critical web/a\n");
    notify_reload(&f, "[notify new]\ntype = syslog\ngroup_wait = 0\n" OPS "repeat_interval = 50s\n");
    notify_advance(&f, MINUTE);
    expect("60 new: critical web/a\n110 ops again: critical web/a\n");
    notify_reload(&f, "[notify new]\ntype = syslog\ngroup_wait = 0\n");
    set_passing("web", "a");
    notify_advance(&f, MINUTE);
    expect("120 new: passing web/a after 120s\n");
    assert_int_equal(kv_each(&f.kv, is_nonempty, NULL), 0); /* No state remains stored for removed or idle notifiers. */
    notify_fixture_fini(&f);
}

/* ── dead hosts ── */

#define NOTIFIER(name, options) "[notify " name "]\ntype = syslog\n" options "\n"

static char summary[NOTIFY_SUMMARY_MAX];

static void note_summary(const struct notify_message *m)
{
    notify_summary(m, summary);
}

/* Registers an instance for a client on the host, which never renews it. */
static void keep_checked(const char *service, unsigned host, uint32_t lease_ms, const char *check)
{
    char keeper[32];
    snprintf(keeper, sizeof(keeper), "t@10.0.1.%u", host);
    const struct spec_input in = {.address = keeper + 2,
                                  .port = "0",
                                  .lease_ms = lease_ms,
                                  .keeper = keeper,
                                  .checks = &check,
                                  .n_checks = check != NULL};
    struct event ev = {.type = EVENT_REGISTER, .service = service};
    assert_int_equal(spec_new(&in, &spec_default_limits, &ev.u.reg.spec, NULL), 0);
    ev.id = ev.u.reg.spec->id;
    dns_fixture_event(&f.dns, &ev);
    spec_unref(ev.u.reg.spec);
}

static void keep(const char *service, unsigned host, uint32_t lease_ms)
{
    keep_checked(service, host, lease_ms, NULL);
}

/* Does for host 1 what the server's periodic self-check does. */
static void judge_host(void)
{
    alert_tracker_judge_host(f.nodes[0].events, "10.0.1.1", notify_now(&f).wall_us);
}

static void expect_soon(const char *part)
{
    notify_advance(&f, 5 * MINUTE);
    const char *log = notify_log(&f);
    if (strstr(log, part) == NULL)
        fail_msg("expected \"%s\" in \"%s\"", part, log);
}

static void eighty_dead_hosts_make_one_message_and_a_service_still_pages(void **state)
{
    setup(NOTIFIER("ops", ""));
    f.on_message = note_summary;
    keep("web", 100, HOUR);
    keep("sole", 1, 10000);
    for (unsigned host = 1; host <= 80; host++) {
        keep("web", host, 10000);
        keep("db-main", host, 10000);
    }
    notify_advance(&f, 5 * MINUTE);
    assert_int_equal(f.n_received, 1);
    assert_string_equal(summary, "80 hosts silent; sole: down");
    struct notify_totals totals;
    notify_totals(f.nodes[0].notify, &totals);
    assert_int_equal(totals.active, 81);
    notify_fixture_fini(&f);
}

static char reason[1024];

static void note_reason(const struct notify_message *m)
{
    for (size_t i = 0; i < m->n_events; i++)
        if (m->events[i].kind == ALERT_DEGRADED)
            snprintf(reason, sizeof(reason), "%s", m->events[i].reason);
}

static void a_host_with_many_services_names_the_worst_first(void **state)
{
    setup(NOTIFIER("ops", ""));
    f.on_message = note_reason;
    for (unsigned i = 0; i < 100; i++) {
        char name[32];
        snprintf(name, sizeof(name), "service-%02u", i);
        keep(name, 1, 10000);
        if (i != 77)
            notify_add(&f, name, "spare", 0);
    }
    notify_advance(&f, 5 * MINUTE);
    assert_non_null(strstr(reason, "left: service-77 0, service-00 1, service-01 1, "));
    assert_non_null(strstr(reason, ", service-25 1 (and 73 more)"));
    notify_fixture_fini(&f);
}

static void a_fault_of_the_server_is_sent_once_with_its_latest_reason(void **state)
{
    setup(OPS);
    f.on_message = note_reason;
    const char *const reasons[] = {"database is locked", "disk full", "I/O error"};
    for (size_t i = 0; i < 3; i++) {
        const struct condition c = {.subject = "store", .severity = SEVERITY_CRITICAL, .reason = reasons[i]};
        alert_tracker_condition(f.nodes[0].events, &c, notify_now(&f).wall_us);
        notify_advance(&f, i == 0 ? 1000 : MINUTE);
    }
    assert_string_equal(reason, "disk full");
    assert_int_equal(f.n_received, 1);
    notify_fixture_fini(&f);
}

static void a_host_reaches_the_notifiers_of_its_services_until_it_is_replaced(void **state)
{
    setup(NOTIFIER("web", "services = web") NOTIFIER("db", "services = db-*") NOTIFIER("leases", "events = expired"));
    keep("web", 1, 10000);
    notify_advance(&f, 5 * MINUTE);
    const char *log = notify_log(&f);
    assert_non_null(strstr(log, "web: degraded"));
    assert_non_null(strstr(log, "leases: expired"));
    assert_int_equal(f.n_received, 2);
    notify_add(&f, "web", "c", 0);
    notify_advance(&f, MINUTE);
    assert_non_null(strstr(notify_log(&f), "web: removed"));
    notify_fixture_fini(&f);
}

static void a_host_is_muted_with_its_services_and_ends_after_a_day(void **state)
{
    setup(NOTIFIER("ops", "repeat_interval = 1h"));
    silence("web", HOUR);
    keep("web", 1, 10000);
    notify_advance(&f, 5 * MINUTE);
    expect("");
    notify_advance(&f, 23 * HOUR);
    assert_int_equal(f.n_received, 1);
    notify_advance(&f, 2 * HOUR);
    assert_non_null(strstr(notify_log(&f), "ops: removed"));
    notify_fixture_fini(&f);
}

static void a_returning_host_pages_only_for_what_fails_to_start(void **state)
{
    setup(NOTIFIER("ops", ""));
    keep("web", 1, 10000);
    keep("db-main", 1, 10000);
    expect_soon("ops: degraded host");
    keep_checked("web", 1, HOUR, "ttl 1d");
    keep("db-main", 1, HOUR);
    judge_host();
    notify_advance(&f, 40000);
    expect("");
    expect_soon("critical web/");
    notify_fixture_fini(&f);
}

static void alertmanager_gets_the_instances_of_a_dead_host(void **state)
{
    setup("[notify am]\ntype = webhook\nurl = http://127.0.0.1/\nformat = alertmanager\n");
    keep("web", 1, 10000);
    expect_soon("expired web/");
    notify_fixture_fini(&f);
}

static void a_host_spares_the_notifier_of_a_silenced_service(void **state)
{
    setup(NOTIFIER("web", "services = web") NOTIFIER("db", "services = db-*"));
    silence("web", 7 * MINUTE);
    keep("web", 1, 10000);
    keep("db-main", 1, 10000);
    expect_soon("db: degraded host");
    assert_int_equal(f.n_received, 1);
    expect_soon("web: degraded host");
    notify_fixture_fini(&f);
}

static void a_failure_long_after_the_agent_died_is_announced(void **state)
{
    setup(NOTIFIER("ops", ""));
    keep_checked("web", 1, HOUR, "ttl 45m initial=passing");
    notify_advance(&f, 37 * MINUTE);
    judge_host();
    expect_soon("ops: degraded host");
    expect_soon("ops: critical web/");
    notify_fixture_fini(&f);
}

static void a_dead_client_beside_a_live_one_is_reported_once(void **state)
{
    setup(NOTIFIER("ops", ""));
    keep("db-main", 1, 10 * HOUR);
    keep_checked("web", 1, HOUR, "ttl 37m initial=passing");
    notify_advance(&f, 37 * MINUTE + 5000);
    judge_host();
    notify_advance(&f, MINUTE);
    assert_int_equal(f.n_received, 1);
    assert_null(strstr(notify_log(&f), "degraded"));
    notify_fixture_fini(&f);
}

static void a_dead_host_outlasts_a_restart_by_a_day(void **state)
{
    setup(NOTIFIER("ops", "repeat_interval = 0"));
    keep("web", 1, 10000);
    expect_soon("ops: degraded host");
    notify_restart(&f, 0);
    notify_advance(&f, MINUTE);
    notify_step(&f); /* Verifies the alert, */
    notify_step(&f); /* and starts its day. */
    notify_advance(&f, 23 * HOUR);
    expect("");
    notify_advance(&f, HOUR);
    notify_step(&f);
    expect_soon("removed host");
    notify_fixture_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(eighty_dead_hosts_make_one_message_and_a_service_still_pages),
        cmocka_unit_test(a_host_with_many_services_names_the_worst_first),
        cmocka_unit_test(a_fault_of_the_server_is_sent_once_with_its_latest_reason),
        cmocka_unit_test(a_host_reaches_the_notifiers_of_its_services_until_it_is_replaced),
        cmocka_unit_test(a_host_is_muted_with_its_services_and_ends_after_a_day),
        cmocka_unit_test(a_returning_host_pages_only_for_what_fails_to_start),
        cmocka_unit_test(alertmanager_gets_the_instances_of_a_dead_host),
        cmocka_unit_test(a_host_spares_the_notifier_of_a_silenced_service),
        cmocka_unit_test(a_failure_long_after_the_agent_died_is_announced),
        cmocka_unit_test(a_dead_client_beside_a_live_one_is_reported_once),
        cmocka_unit_test(a_dead_host_outlasts_a_restart_by_a_day),
        cmocka_unit_test(events_are_grouped_into_one_message),
        cmocka_unit_test(failure_within_group_wait_is_suppressed),
        cmocka_unit_test(crash_loop_is_one_alert_until_the_instance_is_stable),
        cmocka_unit_test(crashes_five_minutes_apart_are_no_loop),
        cmocka_unit_test(crash_loop_has_reminders_until_the_instance_stays_down),
        cmocka_unit_test(stopping_the_instance_resolves_a_crash_loop),
        cmocka_unit_test(health_and_drains_do_not_change_the_alert_of_a_crash_loop),
        cmocka_unit_test(crash_loop_ends_if_the_clock_goes_back),
        cmocka_unit_test(mass_failure_sends_one_message_per_notifier),
        cmocka_unit_test(alertmanager_receives_every_event),
        cmocka_unit_test(failed_delivery_is_retried_in_order),
        cmocka_unit_test(rejected_message_is_retried_slowly),
        cmocka_unit_test(active_alerts_are_repeated),
        cmocka_unit_test(service_matches_tags_of_any_instance),
        cmocka_unit_test(clock_change_loses_no_events),
        cmocka_unit_test(filters_select_events),
        cmocka_unit_test(quiet_hours_delay_non_critical_events),
        cmocka_unit_test(silence_delays_notifications),
        cmocka_unit_test(reload_adds_and_removes_notifiers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
