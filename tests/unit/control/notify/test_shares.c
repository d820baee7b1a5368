/* One token's alerts and silences neither delay nor displace those of another. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "control/alerts/alerts.h"
#include "tests/unit/control/notify/notify_fixture.h"

#define MINUTE       60000
#define OPS          "[notify ops]\ntype = syslog\ngroup_wait = 10s\n"
#define ALERTMANAGER "[notify ops]\ntype = webhook\nurl = http://alerts.example\nformat = alertmanager\n"
#define GREEDY       "remote:greedy"
#define APP          "remote:app"

static struct notify_fixture f;
static struct {
    uint64_t message; /* number of the first message that lists "db", or 0 */
    size_t position;  /* of its first event there */
    unsigned n_kinds[ALERT_KINDS], n_reminders;
    unsigned n_specs; /* listed events of any service that have a spec */
} db;

static void on_message(const struct notify_message *m)
{
    for (size_t i = 0; i < m->n_events; i++) {
        db.n_specs += m->events[i].spec != NULL;
        if (strcmp(m->events[i].service, "db") != 0)
            continue;
        if (db.message == 0) {
            db.message = f.n_received;
            db.position = i;
        }
        db.n_kinds[m->events[i].kind]++;
        db.n_reminders += m->is_repeat;
    }
}

static void add(const char *author, const char *service, const char *id, uint32_t lease_ms)
{
    const struct test_instance i = {
        .id = id, .address = "10.0.0.1", .lease_ms = lease_ms, .check = "ttl 1d", .author = author};
    dns_fixture_add(&f.dns, service, &i);
    dns_fixture_report(&f.dns, service, id, CHECK_PASSING);
}

static void start(const char *config)
{
    memset(&db, 0, sizeof(db));
    notify_fixture_init(&f, 1, config);
    f.on_message = on_message;
    add(APP, "db", "a", 0);
    notify_advance(&f, 10000);
}

static int teardown(void **state)
{
    notify_fixture_fini(&f);
    return 0;
}

/* Registers critical instances, spread over the services greedy0 to greedy(n_services - 1). */
static void flood(const char *author, unsigned n_instances, unsigned n_services)
{
    char service[24], id[16];
    for (unsigned i = 0; i < n_instances; i++) {
        snprintf(service, sizeof(service), "greedy%u", i % n_services);
        snprintf(id, sizeof(id), "i%u", i);
        add(author, service, id, 0);
        dns_fixture_report(&f.dns, service, id, CHECK_CRITICAL);
    }
}

static int silence(const char *token, const char *service, uint64_t ms)
{
    struct loop_time t = notify_now(&f);
    const struct notify_silence s = {
        .service = service, .until_us = t.wall_us + ms * 1000, .note = "a b", .token = token};
    return notify_silence(f.nodes[0].notify, &s, &t, NULL);
}

static struct alert_table *table(void)
{
    return alert_tracker_table(f.nodes[0].events);
}

/* Fails "db" when the table is full, and expects it at the top of the next message and its recovery later. */
static void expect_outage_and_recovery(void)
{
    dns_fixture_report(&f.dns, "db", "a", CHECK_CRITICAL);
    notify_advance(&f, MINUTE);
    assert_int_equal(table()->by_key.len, ALERTS_MAX);
    assert_int_equal(db.message, 1);
    assert_in_range(db.position, 0, 1);
    assert_int_equal(db.n_kinds[ALERT_SERVICE_DOWN], 1);
    dns_fixture_report(&f.dns, "db", "a", CHECK_PASSING);
    notify_advance(&f, MINUTE);
    assert_int_equal(db.n_kinds[ALERT_SERVICE_UP], 1);
}

static void silenced_alerts_leave_room(void **state)
{
    start(OPS);
    assert_int_equal(silence("greedy", "greedy0", 10 * MINUTE), 0);
    flood(GREEDY, ALERTS_MAX + 10, 1);
    notify_advance(&f, MINUTE);
    assert_non_null(alerts_find(table(), "greedy0", NULL));
    expect_outage_and_recovery();
}

static void large_service_of_the_same_token_leaves_room(void **state)
{
    start(OPS);
    flood(APP, ALERTS_MAX + 10, 1);
    expect_outage_and_recovery();
}

static void many_services_leave_room_in_a_message(void **state)
{
    start(OPS);
    flood(GREEDY, 6000, 6000);
    expect_outage_and_recovery();
    assert_int_equal(db.n_kinds[ALERT_CRITICAL], 1);
}

static void first_message_to_alertmanager_has_every_token(void **state)
{
    start(ALERTMANAGER);
    flood(GREEDY, 6000, 6000);
    expect_outage_and_recovery();
}

static void later_flood_keeps_an_expiry_and_its_history(void **state)
{
    start(OPS);
    add(APP, "db", "b", 1000);
    notify_advance(&f, 2000);
    flood(GREEDY, 6000, 6000);
    notify_advance(&f, MINUTE);
    assert_int_equal(db.n_kinds[ALERT_EXPIRED], 1);
    assert_string_equal(alert_history_next(f.nodes[0].events, 0)->service, "db");
}

/* Flaps some instances and changes a silence in every event loop iteration, which takes 50 ms. */
static void flap_for(uint64_t ms)
{
    char id[16];
    for (unsigned step = 0; step < ms / 50; step++) {
        for (unsigned i = 0; i < 250; i++) {
            snprintf(id, sizeof(id), "i%u", i);
            dns_fixture_report(&f.dns, "greedy0", id, step % 2 == 0 ? CHECK_PASSING : CHECK_CRITICAL);
        }
        assert_int_equal(silence("greedy", "greedy-*", step % 2 * MINUTE), 0);
        dns_fixture_advance(&f.dns, 50);
        notify_step(&f);
    }
}

static void constant_changes_do_not_hold_back_any_notifier(void **state)
{
    start("[notify broken]\ntype = syslog\ngroup_wait = 0\n[notify ops]\ntype = syslog\ngroup_wait = 0\n");
    f.down = "broken";
    flood(GREEDY, 3000, 1);
    flap_for(1000);
    dns_fixture_report(&f.dns, "db", "a", CHECK_CRITICAL);
    flap_for(3000);
    assert_int_equal(db.n_kinds[ALERT_SERVICE_DOWN], 1);
}

static void constant_changes_do_not_hold_back_reminders(void **state)
{
    start(ALERTMANAGER "group_wait = 0\nrepeat_interval = 1m\n");
    dns_fixture_report(&f.dns, "db", "a", CHECK_CRITICAL);
    notify_advance(&f, 58000);
    flood(GREEDY, 250, 1);
    flap_for(5000);
    assert_int_equal(db.n_reminders, 2);
}

static void large_specs_are_bounded(void **state)
{
    static char value[META_VALUE_MAX + 1];
    static const char *const keys[] = {"a", "b", "c", "d", "e", "f", "g", "h"};
    char id[16];
    struct test_instance large = {.id = id, .address = "10.0.0.1", .lease_ms = 1000, .author = GREEDY};
    memset(value, 'x', META_VALUE_MAX);
    for (size_t k = 0; k < 8; k++)
        large.meta[k] = (struct meta){keys[k], value};
    start(OPS);
    for (unsigned i = 0; i < 1200; i++) {
        snprintf(id, sizeof(id), "i%u", i);
        dns_fixture_add(&f.dns, "greedy", &large);
    }
    notify_advance(&f, MINUTE);
    assert_int_equal(table()->by_key.len, ALERTS_MAX / 9);
    unsigned n_with_spec = 0;
    const struct alert_tracker *events = f.nodes[0].events;
    for (const struct alert_event *x = alert_history_next(events, 0); x != NULL;
         x = alert_history_next(events, x->number))
        n_with_spec += x->spec != NULL;
    assert_in_range(n_with_spec, 1, 100 / 9);
    assert_int_equal(db.n_specs, 8);
}

/* Adds silences until one is refused, and returns their number. */
static unsigned fill_silences(const char *token, const char *suffix)
{
    char name[32];
    for (unsigned n = 0;; n++) {
        snprintf(name, sizeof(name), "%s%u%s", token, n, suffix);
        int rc = silence(token, name, MINUTE);
        if (rc != 0) {
            assert_int_equal(rc, ERR_LIMIT);
            return n;
        }
    }
}

/* Applies the settings that fill_silences would have stored. */
static void load_silences(const char *token, unsigned count)
{
    struct loop_time t = notify_now(&f);
    char name[32], value[96];
    snprintf(value, sizeof(value), "%s %llu:%s a b", token, t.wall_us + MINUTE * 1000ULL, token);
    const struct registry_setting setting = {
        .kind = SETTING_SILENCE, .key = name, .value = value, .len = strlen(value)};
    for (unsigned i = 0; i < count; i++) {
        snprintf(name, sizeof(name), "%s%u", token, i);
        notify_apply_setting(f.nodes[0].notify, &setting, &t);
    }
}

static void token_gets_a_share_of_the_silences(void **state)
{
    start(OPS);
    assert_int_equal(fill_silences("greedy", ""), 500);
    notify_restart(&f, 0);
    load_silences("greedy", 500);
    struct notify_silence first;
    assert_true(notify_silence_at(f.nodes[0].notify, 0, &first));
    assert_string_equal(first.note, "a b");
    assert_int_equal(silence("greedy", "greedy-more", MINUTE), ERR_LIMIT);
    assert_int_equal(silence("greedy", "greedy0", 0), 0);
    assert_int_equal(silence("greedy", "greedy-more", MINUTE), 0);
    assert_int_equal(fill_silences("patterns", "*"), 10);
    assert_int_equal(silence("app", "db", MINUTE), 0);
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(silenced_alerts_leave_room),
        TEST(large_service_of_the_same_token_leaves_room),
        TEST(many_services_leave_room_in_a_message),
        TEST(first_message_to_alertmanager_has_every_token),
        TEST(later_flood_keeps_an_expiry_and_its_history),
        TEST(constant_changes_do_not_hold_back_any_notifier),
        TEST(constant_changes_do_not_hold_back_reminders),
        TEST(large_specs_are_bounded),
        TEST(token_gets_a_share_of_the_silences),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
