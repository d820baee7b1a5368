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

#include "notify/history.h"
#include "registry/kv.h"
#include "tests/lib/c/heap.h"

#define CAP 2000

static struct kept kept;
static unsigned writes;
static struct registry *registry; /* Stays empty in these tests. */
static struct notices *notices;
static struct history history;
static struct loop_time now;

static void on_keep(void *arg, const char *key, const void *value, size_t len)
{
    writes++;
    assert_int_equal(kept_set(&kept, key, value, len), 0);
    if (len == 0)
        kept_drop(&kept, kept_find(&kept, key));
}

static int recall(void *arg, const char *key, const void *value, size_t len)
{
    history_kept(&history, key, value, len);
    return 0;
}

/* Simulates a process start: creates an empty history and loads the persisted events. */
static void begin(void)
{
    const struct history_hooks hooks = {.keep = on_keep};
    assert_int_equal(notices_new(CAP, 1, registry, &notices), 0);
    history_init(&history, notices, &hooks);
    (void)kept_each(&kept, recall, NULL);
}

static int setup(void **state)
{
    now = (struct loop_time){.mono_ms = 5000, .wall_us = 1700000000000000};
    writes = 0;
    assert_int_equal(kept_init(&kept), 0);
    assert_int_equal(registry_new(&(struct registry_options){.max_instances = 1}, &(struct service_policy){.ttl_s = 5},
                                  1, 7, 0, &registry),
                     0);
    begin();
    return 0;
}

static int teardown(void **state)
{
    notices_free(notices);
    registry_free(registry);
    kept_fini(&kept);
    return 0;
}

/* Generates `n` events, in which the store alternately fails and recovers. */
static void happen(unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        char why[32];
        snprintf(why, sizeof(why), "no space left %u", i);
        const struct condition c = {.subject = "store", .severity = SEVERITY_CRITICAL, .why = i % 2 == 0 ? why : NULL};
        notices_condition(notices, &c, now.wall_us += 1000000);
    }
}

static void pass(uint64_t ms)
{
    now.mono_ms += ms;
    (void)history_turn(&history, &now);
}

static unsigned count(void)
{
    unsigned n = 0;
    for (const struct notice *x = notices_after(notices, 0); x != NULL; x = notices_after(notices, x->number))
        n++;
    return n;
}

static void a_restart_forgets_nothing(void **state)
{
    happen(4);
    pass(0);
    uint64_t last = notices_before(notices, 0);
    notices_free(notices);
    begin();
    assert_int_equal(count(), 4);
    const struct notice *x = notices_after(notices, last - 2);
    assert_true(x->kind == NOTICE_DEGRADED && x->severity == SEVERITY_CRITICAL && x->service == NULL);
    assert_string_equal(x->subject, "store");
    assert_string_equal(x->why, "no space left 2");
    x = notices_after(notices, x->number);
    assert_true(x->kind == NOTICE_RESTORED && x->wall_us - x->since_us == 1000000);
    happen(2);
    assert_int_equal(notices_after(notices, last)->number, last + 1);
    pass(1000);
    notices_free(notices);
    begin();
    assert_int_equal(count(), 6);
    assert_int_equal(kept.by_key.len, 1); /* The new process appended to the existing chunk. */
}

static void it_is_written_once_a_second(void **state)
{
    assert_int_equal(history_turn(&history, &now), UINT64_MAX);
    for (unsigned i = 0; i < 100; i++) {
        happen(2);
        pass(10);
    }
    assert_int_equal(writes, 1);
    assert_int_equal(history_turn(&history, &now), 6010);
    pass(20);
    assert_int_equal(writes, 2);
    assert_int_equal(history_turn(&history, &now), UINT64_MAX);
}

/* At shutdown, pending events are written without waiting for the one-second write interval. */
static void the_end_writes_all(void **state)
{
    happen(2);
    pass(0);
    happen(1000);
    history_flush(&history);
    notices_free(notices);
    begin();
    assert_int_equal(count(), 1002);
}

/* The oldest events are discarded, and each chunk is small enough for every store backend. */
static void it_is_bounded(void **state)
{
    for (unsigned i = 0; i < 200; i++) {
        happen(100);
        pass(1000);
    }
    pass(1000);
    assert_in_range(kept.by_key.len, HISTORY_CHUNKS - 1, HISTORY_CHUNKS);
    for (struct list *at = kept.values.next; at != &kept.values; at = at->next)
        assert_in_range(CONTAINER_OF(at, struct kept_value, link)->len, 1, HISTORY_CHUNK);
    uint64_t last = notices_before(notices, 0);
    notices_free(notices);
    begin();
    assert_int_equal(count(), CAP);
    assert_int_equal(notices_before(notices, 0), last);
}

/* A process that has already recorded events ignores the history persisted by another node, to avoid duplicates. */
static void a_node_that_runs_takes_nothing_over(void **state)
{
    happen(2);
    pass(0);
    notices_free(notices);
    assert_int_equal(notices_new(CAP, 1, registry, &notices), 0);
    history_init(&history, notices, &(struct history_hooks){.keep = on_keep});
    happen(1);
    (void)kept_each(&kept, recall, NULL);
    assert_int_equal(count(), 1);
}

static void what_cannot_be_read_is_left_out(void **state)
{
    static const char text[] =
        "0 2 8 1 0 1 1 web a\tx\n0 2 9 1 0 1 1 we/b a\tx\n\n77 2 9 1 0 1 1 web a\tx\nx\n0 2 10 1 0 1 1 - \tx\n"
        "0 2 11 1 0 1 1 web \tx\n0 2 12 1 0 1 1 web a";
    history_kept(&history, "history/x", text, strlen(text));
    history_kept(&history, "history/1x", text, strlen(text));
    history_kept(&history, "other", text, strlen(text));
    assert_int_equal(count(), 0);
    history_kept(&history, "history/0000000001", text, strlen(text));
    assert_int_equal(count(), 2);
}

static void without_memory_it_is_written_later(void **state)
{
    happen(1);
    heap_fail_from(0);
    pass(0);
    heap_reset();
    assert_int_equal(writes, 0);
    pass(1000);
    assert_int_equal(writes, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_restart_forgets_nothing, setup, teardown),
        cmocka_unit_test_setup_teardown(it_is_written_once_a_second, setup, teardown),
        cmocka_unit_test_setup_teardown(the_end_writes_all, setup, teardown),
        cmocka_unit_test_setup_teardown(it_is_bounded, setup, teardown),
        cmocka_unit_test_setup_teardown(a_node_that_runs_takes_nothing_over, setup, teardown),
        cmocka_unit_test_setup_teardown(what_cannot_be_read_is_left_out, setup, teardown),
        cmocka_unit_test_setup_teardown(without_memory_it_is_written_later, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
