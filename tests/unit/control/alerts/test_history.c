/* Tests the persistence of the alert event history: what is stored, how often it is written, and what a restart
 * restores. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "control/alerts/alerts.h"
#include "control/alerts/history.h"
#include "model/registry/kv.h"

#define CAP 2000

static struct kv kv;
static unsigned writes;
static struct registry *registry; /* Stays empty in these tests. */
static struct alert_tracker *events;
static struct history history;
static struct loop_time now;

static void on_store(void *arg, const char *key, const void *value, size_t len)
{
    writes++;
    assert_int_equal(kv_set(&kv, key, value, len), 0);
    if (len == 0)
        kv_remove(&kv, kv_find(&kv, key));
}

static int load_value(void *arg, const char *key, const void *value, size_t len)
{
    history_load(&history, key, value, len);
    return 0;
}

/* Simulates a process start: creates an empty history and loads the persisted events. */
static void start_process(void)
{
    const struct history_callbacks callbacks = {.save = on_store};
    events = alert_tracker_new(CAP, 1, registry);
    history_init(&history, events, &callbacks);
    (void)kv_each(&kv, load_value, NULL);
    alert_tracker_recall(events, now.wall_us);
}

static void stop_process(void)
{
    history_fini(&history);
    alert_tracker_free(events);
}

static int setup(void **state)
{
    now = (struct loop_time){.mono_ms = 5000, .wall_us = 1700000000000000};
    writes = 0;
    kv_init(&kv);
    registry =
        registry_new(&(struct registry_options){.max_instances = 1}, &(struct service_policy){.ttl_s = 5}, 1, 7, 0);
    start_process();
    return 0;
}

static int teardown(void **state)
{
    stop_process();
    registry_free(registry);
    kv_fini(&kv);
    return 0;
}

/* Generates `n` events, in which the store alternately fails and recovers. */
static void generate_events(unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        char reason[32];
        snprintf(reason, sizeof(reason), "no space left %u", i);
        const struct condition c = {
            .subject = "store", .severity = SEVERITY_CRITICAL, .reason = i % 2 == 0 ? reason : NULL};
        alert_tracker_condition(events, &c, now.wall_us += 1000000);
    }
}

static void advance(uint64_t ms)
{
    now.mono_ms += ms;
    (void)history_tick(&history, &now);
}

static unsigned count(void)
{
    unsigned n = 0;
    for (const struct alert_event *x = alert_history_next(events, 0); x != NULL;
         x = alert_history_next(events, x->number))
        n++;
    return n;
}

static void history_survives_restart(void **state)
{
    generate_events(4);
    advance(0);
    uint64_t last = alert_history_last(events);
    stop_process();
    start_process();
    assert_int_equal(count(), 4);
    const struct alert_event *x = alert_history_next(events, last - 2);
    assert_true(x->kind == ALERT_DEGRADED && x->severity == SEVERITY_CRITICAL && x->service == NULL);
    assert_string_equal(x->subject, "store");
    assert_string_equal(x->reason, "no space left 2");
    x = alert_history_next(events, x->number);
    assert_true(x->kind == ALERT_RESTORED && x->wall_us - x->since_us == 1000000);
    generate_events(2);
    assert_int_equal(alert_history_next(events, last)->number, last + 1);
    advance(1000);
    stop_process();
    start_process();
    assert_int_equal(count(), 6);
    assert_int_equal(kv.by_key.len,
                     2); /* The new process appended to the existing chunk, which an empty one follows. */
}

static void history_is_written_once_per_second_after_a_few_writes(void **state)
{
    assert_int_equal(history_tick(&history, &now), UINT64_MAX);
    for (unsigned i = 1; i <= 12; i++) {
        generate_events(2);
        advance(10);
        assert_int_equal(writes, 1 + (i < 10 ? i : 10)); /* The first also creates the empty chunk. */
    }
    assert_int_equal(history_tick(&history, &now), 6010);
    advance(900);
    assert_int_equal(writes, 12);
    assert_int_equal(history_tick(&history, &now), UINT64_MAX);
}

/* At shutdown, pending events are written without waiting for the one-second write interval. */
static void flush_writes_all_pending_events(void **state)
{
    generate_events(2);
    advance(0);
    generate_events(1000);
    history_flush(&history);
    stop_process();
    start_process();
    assert_int_equal(count(), 1002);
}

/* The store has what is in memory, in few chunks that are small enough for every backend. */
static void stored_history_is_bounded(void **state)
{
    for (unsigned i = 0; i < 200; i++) {
        generate_events(100);
        advance(1000);
    }
    size_t n_bytes = 0;
    LIST_FOR_EACH (const struct kv_entry, chunk, &kv.values, link) {
        assert_in_range(chunk->len, 1, HISTORY_CHUNK);
        n_bytes += chunk->len;
    }
    assert_in_range(kv.by_key.len, 1, 2 * n_bytes / HISTORY_CHUNK + 3);

    uint64_t last = alert_history_last(events), complete_us = alert_history_complete_since(events);
    unsigned n_events = count();
    assert_in_range(n_events, CAP * 4 / 5, CAP);
    assert_in_range(complete_us, now.wall_us - CAP * UINT64_C(1000000), now.wall_us);
    stop_process();
    start_process();
    assert_int_equal(count(), n_events);
    assert_int_equal(alert_history_last(events), last);
    assert_int_equal(alert_history_complete_since(events), complete_us);
}

static void report(const char *subject, const char *reason)
{
    const struct condition c = {.subject = subject, .severity = SEVERITY_WARNING, .reason = reason};
    alert_tracker_condition(events, &c, now.wall_us);
}

/* Returns the events as in "2 store 0", with the number, the subject and the milliseconds since the test began. */
static const char *listed(void)
{
    static char out[256];
    int at = 0;
    for (const struct alert_event *x = alert_history_next(events, 0); x != NULL;
         x = alert_history_next(events, x->number))
        at += snprintf(out + at, sizeof(out) - (size_t)at, "%s%u %s %u", at > 0 ? ", " : "", (unsigned)x->number,
                       x->subject, (unsigned)((x->wall_us - 1700000000000000) / 1000));
    return out;
}

/* Replaces the process with that of another node, which has not loaded the store. */
static void become_other_node(void)
{
    stop_process();
    events = alert_tracker_new(CAP, 1, registry);
    history_init(&history, events, &(struct history_callbacks){.save = on_store});
    alert_tracker_recall(events, now.wall_us);
}

static void new_leader_keeps_what_it_has_missed_and_adds_what_is_not_saved(void **state)
{
    report("missed", "x");
    report("both", "x");
    advance(0);
    become_other_node();
    now.wall_us += 5000;
    report("both", "x");
    report("unsaved", "x");
    assert_string_equal(listed(), "2 both 5, 3 unsaved 5");

    history_reset(&history);
    (void)kv_each(&kv, load_value, NULL);
    assert_string_equal(listed(), "2 missed 0, 3 both 0, 4 unsaved 5");
    advance(0);
    stop_process();
    start_process();
    assert_string_equal(listed(), "2 missed 0, 3 both 0, 4 unsaved 5");
}

static void event_that_the_leader_has_saved_first_appears_once(void **state)
{
    report("node b", "x");
    advance(0);
    become_other_node();
    (void)kv_each(&kv, load_value, NULL);
    now.wall_us += 900000;
    report("node b", "x");
    assert_string_equal(listed(), "2 node b 0");

    report("node b", NULL); /* A repetition of the fault is another event. */
    report("node b", "x");
    assert_string_equal(listed(), "2 node b 0, 3 node b 900, 4 node b 900");
}

static void chunk_that_the_store_has_lost_is_saved_again(void **state)
{
    generate_events(4);
    advance(0);
    kv_clear(&kv);
    history_load(&history, "history/0000000000", "", 0);
    advance(0);
    stop_process();
    start_process();
    assert_int_equal(count(), 4);
}

static void restore(uint64_t number, enum alert_kind kind, const char *service, uint64_t at_s)
{
    const struct alert_event event = {.number = number,
                                      .wall_us = now.wall_us + at_s * 1000000,
                                      .kind = kind,
                                      .service = service,
                                      .subject = "a",
                                      .n_registered = 1};
    alert_history_merge(events, &event, 0, 0);
}

static unsigned count_of(const char *service, enum alert_kind kind)
{
    unsigned n = 0;
    for (const struct alert_event *x = alert_history_next(events, 0); x != NULL;
         x = alert_history_next(events, x->number))
        n += x->kind == kind && strcmp(x->service, service) == 0;
    return n;
}

/* Neither the same failure of many services nor a service that flaps for days pushes an outage out. */
static void floods_displace_only_themselves(void **state)
{
    char service[16];
    uint64_t number = 1;
    restore(number++, ALERT_CRITICAL, "db", 0);
    restore(number++, ALERT_PASSING, "db", 1);
    for (unsigned i = 0; i < 4 * CAP; i++) {
        snprintf(service, sizeof(service), "s%u", i / 2);
        restore(number++, i % 2 == 0 ? ALERT_CRITICAL : ALERT_PASSING, service, 2);
    }
    for (unsigned i = 0; i < 4 * CAP; i++)
        restore(number++, i % 2 == 0 ? ALERT_CRITICAL : ALERT_PASSING, "flapper", 100 + 30 * (uint64_t)i);
    assert_true(count_of("db", ALERT_CRITICAL) == 1 && count_of("db", ALERT_PASSING) == 1);
    assert_true(count_of("s0", ALERT_CRITICAL) == 1);
}

/* A restart would raise such a failure again. */
static void failure_does_not_outlast_its_recovery(void **state)
{
    char service[16];
    uint64_t number = 1;
    for (unsigned i = 0; i < CAP / 4; i++) { /* They fail one by one, and recover in one burst. */
        snprintf(service, sizeof(service), "s%u", i);
        restore(number++, ALERT_CRITICAL, service, 600 * (uint64_t)i);
    }
    for (unsigned i = 0; i < CAP; i++) {
        snprintf(service, sizeof(service), "s%u", (i + CAP / 4) % CAP);
        restore(number++, ALERT_PASSING, service, 600 * (uint64_t)CAP);
    }
    for (unsigned i = 0; i < CAP; i++)
        restore(number++, ALERT_EXPIRED, "other", 600 * (uint64_t)CAP);

    assert_in_range(count(), CAP * 4 / 5, CAP);
    for (unsigned i = 0; i < CAP / 4; i++) {
        snprintf(service, sizeof(service), "s%u", i);
        assert_true(count_of(service, ALERT_CRITICAL) <= count_of(service, ALERT_PASSING));
    }
}

/* The table has evicted that alert, and a message has counted it. It would be counted again. */
static void restart_raises_no_alert_that_a_full_table_has_no_room_for(void **state)
{
    char id[16];
    restore(1, ALERT_EXPIRED, "evicted", 0);
    for (unsigned i = 0; i < ALERTS_MAX; i++) {
        snprintf(id, sizeof(id), "i%u", i);
        const struct alert_event saved = {.kind = ALERT_EXPIRED, .service = "web", .subject = id};
        alert_tracker_restore(events, &saved, now.wall_us, SEVERITY_WARNING);
    }
    alert_tracker_recall(events, now.wall_us);
    assert_null(alert_latest(events, "evicted", "a"));
}

static void malformed_entries_are_skipped(void **state)
{
    static const char text[] =
        "0 2 8 1 0 1 1 web a\tx\n0 2 9 1 0 1 1 we/b a\tx\n\n77 2 9 1 0 1 1 web a\tx\nx\n0 2 10 1 0 1 1 - \tx\n"
        "11 0 13 1 0 1 1 web a\tx\n11 0 14 1 0 1 1 - \t\tevent=x\t\n13 0 15 1 0 1 1 - x\t\tevent=x\t\n"
        "0 2 11 1 0 1 1 web \tx\n0 2 12 1 0 1 1 web a";
    history_load(&history, "history/x", text, strlen(text));
    history_load(&history, "history/1x", text, strlen(text));
    history_load(&history, "other", text, strlen(text));
    assert_int_equal(count(), 0);
    history_load(&history, "history/0000000001", text, strlen(text));
    assert_int_equal(count(), 2);
}

/* `rollcall deregister` and `rollcall cluster remove` find a lost instance by its address and its author. */
static void lost_instance_keeps_its_address_and_author(void **state)
{
    const struct spec_input in = {.id = "a", .address = "10.0.0.1", .port = "80", .author = "local:shop"};
    struct alert_event event = {.number = 1, .kind = ALERT_CRASHED, .service = "web", .subject = "a"};
    char address[ADDRESS_TEXT_MAX];
    assert_int_equal(spec_new(&in, &spec_default_limits, &event.spec, NULL), 0);
    alert_history_merge(events, &event, 0, 0);
    event.number = 2;
    event.kind = ALERT_PASSING;
    alert_history_merge(events, &event, 0, 0);
    spec_unref(event.spec);
    advance(0);
    stop_process();
    start_process();
    const struct instance_spec *lost = alert_history_next(events, 0)->spec;
    assert_non_null(lost);
    assert_string_equal(spec_address(lost, address), "10.0.0.1");
    assert_string_equal(spec_author(lost), "local:shop");
    assert_null(alert_history_next(events, 1)->spec);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(history_survives_restart, setup, teardown),
        cmocka_unit_test_setup_teardown(history_is_written_once_per_second_after_a_few_writes, setup, teardown),
        cmocka_unit_test_setup_teardown(flush_writes_all_pending_events, setup, teardown),
        cmocka_unit_test_setup_teardown(stored_history_is_bounded, setup, teardown),
        cmocka_unit_test_setup_teardown(new_leader_keeps_what_it_has_missed_and_adds_what_is_not_saved, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(event_that_the_leader_has_saved_first_appears_once, setup, teardown),
        cmocka_unit_test_setup_teardown(chunk_that_the_store_has_lost_is_saved_again, setup, teardown),
        cmocka_unit_test_setup_teardown(floods_displace_only_themselves, setup, teardown),
        cmocka_unit_test_setup_teardown(failure_does_not_outlast_its_recovery, setup, teardown),
        cmocka_unit_test_setup_teardown(restart_raises_no_alert_that_a_full_table_has_no_room_for, setup, teardown),
        cmocka_unit_test_setup_teardown(malformed_entries_are_skipped, setup, teardown),
        cmocka_unit_test_setup_teardown(lost_instance_keeps_its_address_and_author, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
