/* Tests how a long member list is divided into windows, and how long each window lasts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/window.h"

#define LIMIT       4
#define MEMBERS_MAX 64

static struct answer_db *db;
static struct member_list *list;
static struct member members[MEMBERS_MAX];
static struct instance_spec spec;
static struct member_window window;
static struct member_sample sample;

static int setup(void **state)
{
    list = member_list_draft(NULL);
    spec.weight = 3;
    window = (struct member_window){.unit = 0};
    db = answer_db_new(1, 1);
    return 0;
}

static int teardown(void **state)
{
    member_list_retire_chunks(list, &db->batch);
    free(list);
    answer_db_free(db);
    return 0;
}

static void add(unsigned n, uint16_t priority)
{
    for (; n > 0; n--) {
        struct member *m = &members[list->n];
        m->spec = &spec;
        m->order = list->n;
        m->priority = priority;
        member_list_set(&list, member_key(m), member_slot_new(m, MEMBER_UP, 0), &db->batch);
    }
}

/* Returns the sample as a mask of registration orders. */
static uint64_t gather(bool by_priority)
{
    const struct sample_request rq = {
        .list = list, .filter = {.members.states = MEMBER_UP}, .limit = LIMIT, .by_priority = by_priority};
    window_gather(answer_db_reader(db, 0), &rq, &window, &sample);
    uint64_t mask = 0;
    for (size_t i = 0; i < sample.n; i++)
        mask |= UINT64_C(1) << sample.members[i]->order;
    assert_int_equal(__builtin_popcountll(mask), sample.n);
    return mask;
}

/* Asserts that `n` consecutive windows have the `fixed` members, and that each of the `divided` is in exactly one. */
static void expect_cycle(bool by_priority, unsigned n, uint64_t fixed, uint64_t divided)
{
    uint64_t seen = 0;
    for (unsigned i = 0; i < n; i++) {
        uint64_t mask = gather(by_priority);
        assert_true(sample.is_partial);
        assert_int_equal(window.n, sample.n);
        assert_int_equal(window.weight, spec.weight * sample.n);
        assert_int_equal(window.n_members, list->n);
        assert_int_equal(window.has_fixed_part, fixed != 0);
        assert_in_range(window.index, 0, n - 1);
        assert_int_equal(mask & fixed, fixed);
        assert_int_equal(mask & ~fixed & seen, 0);
        seen |= mask & ~fixed;
        window.index++;
    }
    assert_int_equal(seen, divided);
}

static void short_list_has_no_windows(void **state)
{
    add(2 * LIMIT - 1, 0);
    window.unit = 5;
    assert_int_equal(gather(false), 0x7f);
    assert_false(sample.is_partial);
    assert_int_equal(window.unit, 0);
    add(1, 0);
    expect_cycle(false, 2, 0, 0xff);
}

static void windows_partition_the_list(void **state)
{
    add(7, 1);
    add(7, 0);
    expect_cycle(false, 3, 0, 0x3fff);
    for (size_t i = 1; i < sample.n; i++)
        assert_true(sample.members[i - 1]->order < sample.members[i]->order);
}

static void only_the_priority_that_does_not_fit_is_divided(void **state)
{
    add(2, 0);
    add(6, 1);
    add(4, 2);
    expect_cycle(true, 3, 0x3, 0xfc);
}

static void priorities_that_fill_the_window_are_the_only_one(void **state)
{
    add(LIMIT, 0);
    add(8, 1);
    expect_cycle(true, 1, 0xf, 0);
}

static void fixed_order_has_only_the_first_window(void **state)
{
    add(12, 0);
    list->order = ORDER_FIXED;
    assert_int_equal(gather(false), 0xf);
    assert_true(sample.is_partial);
    for (int i = 0; i < 100; i++)
        assert_true(window_spend(&window));
}

static void first_window_is_random(void **state)
{
    add(16, 0);
    uint64_t seen = 0;
    for (int i = 0; i < 50; i++) {
        window = (struct member_window){.unit = 0};
        seen |= gather(false);
    }
    assert_int_equal(seen, 0xffff);
}

/* Returns the number of queries that the window serves, including the one that has just built it. */
static unsigned count_queries(void)
{
    window.is_new = false;
    unsigned n = 1;
    while (window_spend(&window))
        n++;
    assert_true(window.is_new);
    return n;
}

static void window_serves_one_query_per_mean_weight(void **state)
{
    add(12, 0);
    gather(false);
    assert_true(window.is_new);
    assert_int_equal(count_queries(), 4);
    spec.weight = 6; /* The unit follows only at the end of the cycle of three windows. */
    gather(false);
    assert_int_equal(count_queries(), 8);
    gather(false);
    assert_int_equal(count_queries(), 8);
    assert_int_equal(window.unit, (3 + 6 + 6) / 3);
    static const unsigned expected[] = {5, 5, 4, 4};
    for (size_t i = 0; i < 4; i++) {
        gather(false);
        assert_int_equal(count_queries(), expected[i]);
    }
    assert_int_equal(window.unit, 6);
}

static void much_larger_weights_reset_the_unit(void **state)
{
    add(12, 0);
    gather(false);
    window.is_new = false;
    spec.weight = 18; /* The window lasts for exactly two cycles. */
    gather(false);
    assert_int_equal(window.unit, 3);
    assert_false(window.is_new);
    spec.weight = 19;
    gather(false);
    assert_int_equal(window.unit, 19);
    assert_int_equal(count_queries(), 4);
}

static void light_window_leaves_no_debt(void **state)
{
    spec.weight = 100;
    add(40, 0);
    gather(false);
    assert_int_equal(count_queries(), 4);
    spec.weight = 1;
    gather(false);
    assert_int_equal(count_queries(), 1);
    spec.weight = 100;
    gather(false);
    assert_int_equal(count_queries(), 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(short_list_has_no_windows, setup, teardown),
        cmocka_unit_test_setup_teardown(windows_partition_the_list, setup, teardown),
        cmocka_unit_test_setup_teardown(only_the_priority_that_does_not_fit_is_divided, setup, teardown),
        cmocka_unit_test_setup_teardown(priorities_that_fill_the_window_are_the_only_one, setup, teardown),
        cmocka_unit_test_setup_teardown(fixed_order_has_only_the_first_window, setup, teardown),
        cmocka_unit_test_setup_teardown(first_window_is_random, setup, teardown),
        cmocka_unit_test_setup_teardown(window_serves_one_query_per_mean_weight, setup, teardown),
        cmocka_unit_test_setup_teardown(much_larger_weights_reset_the_unit, setup, teardown),
        cmocka_unit_test_setup_teardown(light_window_leaves_no_debt, setup, teardown),
    };
    return cmocka_run_group_tests_name("window", tests, NULL, NULL);
}
