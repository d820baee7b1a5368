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
    alert_tracker_free(events);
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
    uint64_t last = alert_history_tail(events, 0);
    alert_tracker_free(events);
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
    alert_tracker_free(events);
    start_process();
    assert_int_equal(count(), 6);
    assert_int_equal(kv.by_key.len, 1); /* The new process appended to the existing chunk. */
}

static void history_is_written_once_per_second(void **state)
{
    assert_int_equal(history_tick(&history, &now), UINT64_MAX);
    for (unsigned i = 0; i < 100; i++) {
        generate_events(2);
        advance(10);
    }
    assert_int_equal(writes, 1);
    assert_int_equal(history_tick(&history, &now), 6010);
    advance(20);
    assert_int_equal(writes, 2);
    assert_int_equal(history_tick(&history, &now), UINT64_MAX);
}

/* At shutdown, pending events are written without waiting for the one-second write interval. */
static void flush_writes_all_pending_events(void **state)
{
    generate_events(2);
    advance(0);
    generate_events(1000);
    history_flush(&history);
    alert_tracker_free(events);
    start_process();
    assert_int_equal(count(), 1002);
}

/* The oldest events are discarded, and each chunk is small enough for every store backend. */
static void stored_history_is_bounded(void **state)
{
    for (unsigned i = 0; i < 200; i++) {
        generate_events(100);
        advance(1000);
    }
    advance(1000);
    assert_in_range(kv.by_key.len, HISTORY_CHUNKS - 1, HISTORY_CHUNKS);
    for (struct list *at = kv.values.next; at != &kv.values; at = at->next)
        assert_in_range(CONTAINER_OF(at, struct kv_entry, link)->len, 1, HISTORY_CHUNK);
    uint64_t last = alert_history_tail(events, 0);
    alert_tracker_free(events);
    start_process();
    assert_int_equal(count(), CAP);
    assert_int_equal(alert_history_tail(events, 0), last);
}

/* A process that has already recorded events ignores the history persisted by another node, to avoid duplicates. */
static void running_node_ignores_stored_history(void **state)
{
    generate_events(2);
    advance(0);
    alert_tracker_free(events);
    events = alert_tracker_new(CAP, 1, registry);
    history_init(&history, events, &(struct history_callbacks){.save = on_store});
    generate_events(1);
    (void)kv_each(&kv, load_value, NULL);
    assert_int_equal(count(), 1);
}

static void malformed_entries_are_skipped(void **state)
{
    static const char text[] =
        "0 2 8 1 0 1 1 web a\tx\n0 2 9 1 0 1 1 we/b a\tx\n\n77 2 9 1 0 1 1 web a\tx\nx\n0 2 10 1 0 1 1 - \tx\n"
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
    alert_history_restore(events, &event);
    event.number = 2;
    event.kind = ALERT_PASSING;
    alert_history_restore(events, &event);
    spec_unref(event.spec);
    advance(0);
    alert_tracker_free(events);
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
        cmocka_unit_test_setup_teardown(history_is_written_once_per_second, setup, teardown),
        cmocka_unit_test_setup_teardown(flush_writes_all_pending_events, setup, teardown),
        cmocka_unit_test_setup_teardown(stored_history_is_bounded, setup, teardown),
        cmocka_unit_test_setup_teardown(running_node_ignores_stored_history, setup, teardown),
        cmocka_unit_test_setup_teardown(malformed_entries_are_skipped, setup, teardown),
        cmocka_unit_test_setup_teardown(lost_instance_keeps_its_address_and_author, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
