/* Tests that the state of sent and pending notifications survives a crash. The leader is killed at every externally
 * visible step, and another node or a restarted process takes over. No notification may be lost, and at most one
 * message is duplicated. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "control/alerts/alerts.h"
#include "control/notify/announcement.h"
#include "tests/unit/control/notify/notify_fixture.h"

#define MINUTE 60000
#define OPS    "[notify ops]\ntype = syslog\ngroup_wait = 10s\nrepeat_interval = 0\n"

#define EXPIRY_MS 20000

static struct notify_fixture f;

static unsigned count(const char *log, const char *needle)
{
    unsigned n = 0;
    for (const char *at = strstr(log, needle); at != NULL; at = strstr(at + 1, needle))
        n++;
    return n;
}

static void assert_once_or_twice(const char *log, const char *needle, unsigned *twice)
{
    unsigned n = count(log, needle);
    if (n < 1 || n > 2)
        fail_msg("killed at %u: %s occurs %u times in\n%s", f.kill_at, needle, n, log);
    *twice += n == 2;
}

/* Advances time. Six seconds after the leader dies, the next node takes over, or a standalone server restarts. */
static void advance(uint64_t ms, bool is_cluster)
{
    for (uint64_t i = 0; i < ms / 1000; i++) {
        notify_advance(&f, 1000);
        if (f.leader < 0 || !f.nodes[f.leader].is_dead)
            continue;
        notify_advance(&f, 6000);
        if (is_cluster)
            notify_fixture_set_leader(&f, (f.leader + 1) % (int)f.n_nodes);
        else
            notify_restart(&f, (size_t)f.leader);
    }
}

/* Runs a sequence of failures and recoveries, killing the leader at step `kill_at` (0 for never). Returns the number of
 * steps. */
static unsigned run_scenario(size_t n_nodes, unsigned kill_at)
{
    notify_fixture_init(&f, n_nodes, OPS);
    f.kill_at = kill_at;
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    notify_add(&f, "web", "c", EXPIRY_MS);
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    advance(MINUTE, n_nodes > 1);
    dns_fixture_report(&f.dns, "web", "b", CHECK_CRITICAL);
    advance(MINUTE, n_nodes > 1);
    dns_fixture_report(&f.dns, "web", "a", CHECK_PASSING);
    advance(MINUTE, n_nodes > 1);
    dns_fixture_report(&f.dns, "web", "b", CHECK_PASSING);
    advance(MINUTE, n_nodes > 1);
    const char *log = notify_log(&f);
    unsigned twice[5] = {0}, n_twice = 0;
    assert_once_or_twice(log, "critical web/a", &twice[0]);
    /* A standalone server that dies just as the lease expires has not persisted the event yet, so the event may be
     * lost. */
    uint64_t died_ms = f.died_ms - f.start_ms;
    if (n_nodes > 1 || died_ms < EXPIRY_MS || died_ms > EXPIRY_MS + 200)
        assert_once_or_twice(log, "expired web/c", &twice[1]);
    assert_once_or_twice(log, "critical web/b", &twice[2]);
    assert_once_or_twice(log, "passing web/a after", &twice[3]);
    assert_once_or_twice(log, "passing web/b after", &twice[4]);
    for (size_t i = 0; i < 5; i++)
        n_twice += twice[i];
    unsigned n_marked = count(log, " twice");
    if (n_twice > 2 || (n_twice > 0 && n_marked != 1)) /* One duplicated message holds at most two of these events. */
        fail_msg("killed at %u:\n%s", kill_at, log);
    unsigned steps = f.steps;
    notify_fixture_fini(&f);
    return steps;
}

static void leader_crash_loses_no_notifications(void **state)
{
    unsigned steps = run_scenario(3, 0);
    assert_true(steps > 20);
    for (unsigned k = 1; k <= steps; k++)
        (void)run_scenario(3, k);
}

static void standalone_crash_loses_no_notifications(void **state)
{
    unsigned steps = run_scenario(1, 0);
    for (unsigned k = 1; k <= steps; k++)
        (void)run_scenario(1, k);
}

/* A leader change is invisible to the receivers. */
static void leader_change_sends_nothing(void **state)
{
    notify_fixture_init(&f, 2, OPS);
    notify_add(&f, "web", "a", 0);
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    notify_advance(&f, MINUTE);
    assert_string_equal(notify_log(&f), "10 ops: service_down web critical web/a\n");
    for (int i = 1; i <= 5; i++) {
        notify_fixture_set_leader(&f, -1);
        notify_advance(&f, 5000);
        notify_fixture_set_leader(&f, i % 2);
        notify_advance(&f, MINUTE);
    }
    assert_string_equal(notify_log(&f), "");
    dns_fixture_report(&f.dns, "web", "a", CHECK_PASSING);
    notify_advance(&f, MINUTE);
    assert_string_equal(notify_log(&f), "395 ops: passing web/a after 385s service_up web after 385s\n");
    notify_fixture_fini(&f);
}

/* After a restart, restored instances are `starting` and their checks fail again. That must not repeat the alert. */
static void restart_does_not_repeat_alerts(void **state)
{
    notify_fixture_init(&f, 1, OPS);
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    notify_add(&f, "db", "a", 0);
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    dns_fixture_report(&f.dns, "web", "b", CHECK_CRITICAL);
    dns_fixture_report(&f.dns, "db", "a", CHECK_CRITICAL);
    notify_advance(&f, MINUTE);
    (void)notify_log(&f);
    f.nodes[0].is_dead = true;
    dns_fixture_remove(&f.dns, "web", "a");
    dns_fixture_remove(&f.dns, "web", "b");
    dns_fixture_remove(&f.dns, "db", "a");
    dns_fixture_add(&f.dns, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1", .check = "ttl 1d"});
    dns_fixture_add(&f.dns, "web", &(struct test_instance){.id = "b", .address = "10.0.0.1", .check = "ttl 1d"});
    notify_restart(&f, 0);
    notify_advance(&f, 3000);
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    dns_fixture_report(&f.dns, "web", "b", CHECK_PASSING);
    notify_advance(&f, MINUTE);
    const char *log = notify_log(&f);
    assert_non_null(strstr(log, "passing web/b after 63s"));
    assert_non_null(strstr(log, "service_up web after 63s"));
    assert_non_null(strstr(log, "removed db/a after"));
    assert_null(strstr(log, "critical"));
    notify_fixture_fini(&f);
}

/* After a restart, a service's tags are unknown until its instances have registered again. */
static void tag_filter_matches_after_restart(void **state)
{
    const struct test_instance a = {.id = "a", .address = "10.0.0.1", .tags = {"prod"}, .check = "ttl 1d"};
    notify_fixture_init(&f, 1, OPS "tags = prod\n");
    dns_fixture_add(&f.dns, "web", &a);
    dns_fixture_report(&f.dns, "web", "a", CHECK_PASSING);
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    notify_advance(&f, 5000);
    f.nodes[0].is_dead = true;
    dns_fixture_remove(&f.dns, "web", "a");
    notify_restart(&f, 0);
    notify_advance(&f, 3000);
    dns_fixture_add(&f.dns, "web", &a);
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    notify_advance(&f, MINUTE);
    assert_string_equal(notify_log(&f), "18 ops: service_down web critical web/a\n");
    notify_fixture_fini(&f);
}

/* The persisted state of an unreachable notifier lags behind that of the other notifier and behind the registry. */
static void unreachable_notifier_catches_up_after_restart(void **state)
{
    notify_fixture_init(&f, 1, "[notify down]\ntype = syslog\ngroup_wait = 10s\n" OPS);
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    f.down = "down";
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    dns_fixture_report(&f.dns, "web", "b", CHECK_CRITICAL);
    notify_advance(&f, MINUTE);
    assert_string_equal(notify_log(&f), "10 ops: service_down web critical web/a critical web/b\n");
    dns_fixture_report(&f.dns, "web", "a", CHECK_PASSING);
    notify_advance(&f, 1000);
    f.nodes[0].is_dead = true;
    dns_fixture_report(&f.dns, "web", "b", CHECK_PASSING);
    notify_restart(&f, 0);
    f.down = NULL;
    notify_advance(&f, MINUTE);
    assert_string_equal(notify_log(&f),
                        "61 down: passing web/a after 60s service_up web after 60s passing web/b after 61s\n"
                        "71 ops: passing web/a after 60s service_up web after 60s passing web/b after 61s\n");
    notify_fixture_fini(&f);
}

/* A delayed notification reports the real duration of the outage, without the delivery delay. */
static void late_notification_has_correct_duration(void **state)
{
    notify_fixture_init(&f, 1, OPS);
    notify_add(&f, "web", "a", 0);
    f.down = "*";
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    notify_advance(&f, 20000);
    dns_fixture_report(&f.dns, "web", "a", CHECK_PASSING);
    notify_advance(&f, MINUTE);
    f.nodes[0].is_dead = true;
    notify_restart(&f, 0);
    f.down = NULL;
    notify_advance(&f, MINUTE);
    assert_string_equal(notify_log(&f), "80 ops: passing web/a after 20s service_up web after 20s\n");
    notify_fixture_fini(&f);
}

/* Expired instances are no longer in the registry, so after a restart only the persisted alert state records them. */
static void pending_expiries_survive_restart(void **state)
{
    notify_fixture_init(&f, 1, OPS);
    notify_add(&f, "web", "a", 20000);
    notify_add(&f, "web", "b", 22000);
    notify_add(&f, "web", "c", 24000);
    notify_advance(&f, 25500);
    f.nodes[0].is_dead = true;
    notify_restart(&f, 0);
    notify_advance(&f, MINUTE);
    const char *log = notify_log(&f);
    assert_int_equal(count(log, "ops: "), 1);
    assert_int_equal(count(log, "expired web/"), 3);
    notify_fixture_fini(&f);
}

static void repeats_continue_after_leader_change(void **state)
{
    notify_fixture_init(&f, 2, "[notify ops]\ntype = syslog\ngroup_wait = 10s\nrepeat_interval = 1h\n");
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    notify_advance(&f, MINUTE);
    notify_fixture_set_leader(&f, 1);
    notify_advance(&f, 60 * MINUTE + 1000);
    f.nodes[1].is_dead = true;
    notify_restart(&f, 1);
    notify_advance(&f, 60 * MINUTE + 1000);
    assert_string_equal(notify_log(&f),
                        "10 ops: critical web/a\n3660 ops again: critical web/a\n7261 ops again: critical web/a\n");
    notify_fixture_fini(&f);
}

/* Receivers deduplicate by message ID, so two nodes must not use the same ID. */
static void nodes_use_distinct_message_ids(void **state)
{
    const struct condition c = {.subject = "certificate", .severity = SEVERITY_WARNING, .reason = "it ends"};
    notify_fixture_init(&f, 2, OPS);
    for (size_t i = 0; i < 2; i++)
        alert_tracker_condition(f.nodes[i].events, &c, notify_now(&f).wall_us);
    notify_advance(&f, MINUTE);
    assert_string_equal(notify_log(&f), "10 ops: degraded certificate\n10 ops: degraded certificate\n");
    notify_fixture_fini(&f);
}

/* A node becomes leader while a message about its own condition is in flight. That delivery must not mark the previous
 * leader's pending events as sent. */
static void takeover_during_delivery_loses_nothing(void **state)
{
    const struct condition c = {.subject = "certificate", .severity = SEVERITY_WARNING, .reason = "it ends"};
    notify_fixture_init(&f, 2, OPS);
    notify_add(&f, "web", "a", 0);
    notify_add(&f, "web", "b", 0);
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    notify_advance(&f, MINUTE);
    assert_string_equal(notify_log(&f), "10 ops: critical web/a\n");
    f.down = "*";
    dns_fixture_report(&f.dns, "web", "a", CHECK_PASSING);
    notify_advance(&f, 19000);
    alert_tracker_condition(f.nodes[1].events, &c, notify_now(&f).wall_us);
    f.nodes[1].needs_tick = true;
    notify_advance(&f, 9000);
    f.down = NULL;
    for (uint64_t before = f.n_received; f.n_received == before;)
        notify_advance(&f, 100);
    assert_non_null(strstr(notify_log(&f), "ops: degraded certificate\n"));
    notify_fixture_set_leader(&f, 1);
    notify_advance(&f, MINUTE);
    assert_non_null(strstr(notify_log(&f), "ops: passing web/a after 60s\n"));
    notify_fixture_fini(&f);
}

static void malformed_state_is_skipped(void **state)
{
    static const char *const values[] = {
        "",
        "\n",
        "x",
        "1 0 1 5 5 5 1 1 web a\t\n",
        "1 0 1 5 5 5 1 1 web a\n",
        "1 77 1 5 5 5 1 1 web a\t\n",
        "1 0 9 5 5 5 1 1 web a\t\n",
        "1 0 1 5 5 5 1 1 w/b a\t\n",
        "1 0 1 5 5 5 1 1 - \t\n",
        "1 0 1 5 5 5 1 1 web a b\t\n",
        "3 0 1 99999999999999999999 5 5 1 1 web a\t",
        "1 0 1 5 5 5 1 1 ",
        "-1 0 1 5 5 5 1 1 web \t\n",
    };
    static const char *const keys[] = {
        "all/notify/ops/0", "all/notify/ops/", "all/notify/ops/0x", "all/notify/ops/77", "all/notify/nobody/0",
        "notify",           "all/silence/web", "all/silence/",      "all/silence/a b",   "x"};
    notify_fixture_init(&f, 2, OPS);
    for (size_t k = 0; k < sizeof(keys) / sizeof(keys[0]); k++)
        for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++)
            notify_load(f.nodes[1].notify, NOTIFY_ALL, keys[k], values[i], strlen(values[i]));
    notify_advance(&f, MINUTE);
    notify_fixture_set_leader(&f, 1);
    notify_advance(&f, MINUTE);
    /* Two valid values refer to web and web/a, which are reported because they are not registered. */
    assert_string_equal(notify_log(&f), "70 ops: removed web/a after 1700000100s removed web after 1700000160s\n");
    notify_fixture_fini(&f);
}

/* A saved alert may be out of date, and the other nodes would send it as a new one. */
static void node_announces_only_its_own_verified_alerts(void **state)
{
    notify_fixture_init(&f, 1, OPS);
    struct alert_tracker *tracker = f.nodes[0].events;
    const struct alert_event saved = {.number = 1, .kind = ALERT_DEGRADED, .subject = "saved", .reason = "old"};
    const struct condition conditions[] = {
        {.subject = "store", .severity = SEVERITY_CRITICAL, .reason = "full"},
        {.subject = "key of node n0", .severity = SEVERITY_WARNING, .names_node = true, .reason = "expires"},
        {.subject = "node b", .is_cluster_wide = true, .reason = "lost"},
        {.subject = CONDITION_ETCD, .reason = "unreachable"},
        {.subject = "resolved", .reason = "for a moment"},
        {.subject = "resolved"},
    };
    assert_non_null(alert_tracker_restore(tracker, &saved, 1, SEVERITY_WARNING));
    for (size_t i = 0; i < sizeof(conditions) / sizeof(*conditions); i++)
        alert_tracker_condition(tracker, &conditions[i], 5);
    announcement_write(f.nodes[0].notify, &(struct buf){0}, &f.log);
    assert_string_equal(notify_log(&f),
                        "notifier ops\nalert 2 store of node n0\tfull\nalert 1 key of node n0\texpires\n");
    notify_fixture_fini(&f);
}

static void alert_that_another_node_sends_is_taken_over_when_it_no_longer_does(void **state)
{
    notify_fixture_init(&f, 1, OPS);
    struct condition c = {
        .subject = "key of node b", .severity = SEVERITY_WARNING, .is_cluster_wide = true, .reason = "expires"};
    const uint64_t excluded[] = {NOTIFY_ALL, 0, NOTIFY_ALL};
    for (size_t i = 0; i < 3; i++) {
        c.excluded = excluded[i];
        alert_tracker_condition(f.nodes[0].events, &c, notify_now(&f).wall_us);
        notify_step(&f);
        notify_advance(&f, MINUTE);
    }
    c.reason = NULL; /* The other node also sends the recovery. */
    alert_tracker_condition(f.nodes[0].events, &c, notify_now(&f).wall_us);
    notify_step(&f);
    notify_advance(&f, MINUTE);
    assert_string_equal(notify_log(&f), "70 ops: degraded key of node b\n");
    notify_fixture_fini(&f);
}

static void cluster_node_shares_its_notifiers_with_the_others(void **state)
{
    char name[CONFIG_NOTIFY_NAME_MAX + 1] = "", config[128], id[NOTIFY_NOTIFIER_ID_MAX + 1];
    memset(name, 'n', CONFIG_NOTIFY_NAME_MAX);
    snprintf(config, sizeof(config), "[notify %s]\ntype = syslog\n", name);
    notify_fixture_init(&f, 1, "");
    struct notify *notify = f.nodes[0].notify;
    notify_join_cluster(notify);
    notify_reload(&f, config);
    snprintf(id, sizeof(id), "%s@%08x", name, (unsigned)notify_config_hash(notify_config(f.config)));
    assert_int_not_equal(notify_bit_of(notify, id), 0);
    assert_int_equal(notify_sending(notify) & notify_all_bits(notify), 0);

    notify_fixture_set_leader(&f, 0);
    notify_add(&f, "web", "a", 0);
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    notify_advance(&f, MINUTE);
    unsigned n_writes = f.n_writes;
    assert_int_not_equal(n_writes, 0);
    notify_reload(&f, ""); /* Another node may still need the saved state. */
    assert_int_equal(f.n_writes, n_writes);
    notify_fixture_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(leader_crash_loses_no_notifications),
        cmocka_unit_test(standalone_crash_loses_no_notifications),
        cmocka_unit_test(leader_change_sends_nothing),
        cmocka_unit_test(restart_does_not_repeat_alerts),
        cmocka_unit_test(unreachable_notifier_catches_up_after_restart),
        cmocka_unit_test(tag_filter_matches_after_restart),
        cmocka_unit_test(late_notification_has_correct_duration),
        cmocka_unit_test(pending_expiries_survive_restart),
        cmocka_unit_test(repeats_continue_after_leader_change),
        cmocka_unit_test(nodes_use_distinct_message_ids),
        cmocka_unit_test(takeover_during_delivery_loses_nothing),
        cmocka_unit_test(malformed_state_is_skipped),
        cmocka_unit_test(node_announces_only_its_own_verified_alerts),
        cmocka_unit_test(alert_that_another_node_sends_is_taken_over_when_it_no_longer_does),
        cmocka_unit_test(cluster_node_shares_its_notifiers_with_the_others),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
