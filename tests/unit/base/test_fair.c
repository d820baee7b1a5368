/* The shares of the fair queue, with the default number of probe slots. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/fair.h"

#define SLOTS 2048

/* Starts as many items as the service may run, and returns their number. */
static unsigned occupy(struct fair_queue *q, const char *token, unsigned service)
{
    char name[16];
    struct list item;
    snprintf(name, sizeof(name), "s%u", service);
    struct fair_share *s = fair_get(q, token, name);
    list_init(&item);
    for (fair_push(s, &item); fair_peek(q) != NULL; fair_push(s, &item))
        fair_start(s, &item);
    fair_remove(s, &item);
    return s->running;
}

static void many_services_do_not_enlarge_the_share_of_a_token(void **state)
{
    struct fair_queue q;
    fair_init(&q, SLOTS, 1);
    assert_int_equal(occupy(&q, "a", 0), 768);
    for (unsigned i = 1; i < 3000; i++)
        occupy(&q, "a", i);
    assert_int_equal(q.root.running, 1024);
    assert_int_equal(occupy(&q, "b", 0), 384);
    fair_fini(&q);
}

static void hanging_services_leave_slots_for_others(void **state)
{
    struct fair_queue q;
    fair_init(&q, SLOTS, 1);
    assert_int_equal(occupy(&q, NULL, 0), 1344);
    for (unsigned i = 1; i <= 70; i++)
        assert_true(occupy(&q, NULL, i) > 0);
    q.limit = 10;
    assert_int_equal(occupy(&q, "a", 0), 0);
    fair_fini(&q);
}

static void tokens_and_services_take_turns(void **state)
{
    static const char *const owners[][2] = {{"a", "x"}, {"a", "x"}, {"a", "y"}, {"b", "x"}, {"b", "x"}};
    static const unsigned order[] = {0, 3, 2, 4, 1};
    struct fair_share *shares[5];
    struct list items[5];
    struct fair_queue q;
    fair_init(&q, 1, 1);
    for (unsigned i = 0; i < 5; i++) {
        list_init(&items[i]);
        shares[i] = fair_get(&q, owners[i][0], owners[i][1]);
        fair_push(shares[i], &items[i]);
    }
    for (const unsigned *i = order; i < order + 5; i++) {
        assert_ptr_equal(fair_peek(&q), &items[*i]);
        fair_start(shares[*i], &items[*i]);
        fair_put(&q, shares[*i]);
        assert_null(fair_peek(&q));
        fair_finish(&q, shares[*i]);
    }
    assert_int_equal(q.shares.len, 0);
    fair_fini(&q);
}

static void largest_is_a_large_service_of_the_largest_token(void **state)
{
    static const struct {
        const char *token, *service;
        uint32_t n_slots;
    } holders[] = {{"a", "x", 8}, {"b", "x", 1}, {"b", "y", 5}, {"b", "z", 3}};
    struct fair_share *shares[4];
    struct list items[4];
    struct fair_queue q;
    fair_init(&q, 0, 1);
    for (unsigned i = 0; i < 4; i++) {
        shares[i] = fair_get(&q, holders[i].token, holders[i].service);
        fair_occupy(shares[i], &items[i], holders[i].n_slots);
    }
    assert_ptr_equal(fair_largest(&q), shares[2]);
    fair_release(shares[2], &items[2], 5);
    assert_ptr_equal(fair_largest(&q), shares[0]);
    assert_int_equal(q.root.running, 12);
    assert_int_equal(fair_count(&q), 3);
    fair_fini(&q);
}

static void level_meets_small_demands_in_full(void **state)
{
    struct fair_demand demands[] = {{.amount = 10}, {.amount = 900}, {.amount = 0}, {.amount = 300}, {.amount = 500}};
    struct list all;
    list_init(&all);
    assert_int_equal(fair_level(&all, 1000), 1000);
    for (unsigned i = 0; i < 5; i++)
        list_push(&all, &demands[i].link);
    assert_int_equal(fair_level(&all, 1000), 345);
    assert_int_equal(fair_level(&all, 1709), 899);
    assert_int_equal(fair_level(&all, 1710), 1710);
    assert_int_equal(fair_level(&all, 3), 0);
}

static void half_of_what_is_left_is_rounded_up(void **state)
{
    assert_int_equal(fair_half(10, 0), 5);
    assert_int_equal(fair_half(10, 5), 3);
    assert_int_equal(fair_half(10, 9), 1);
    assert_int_equal(fair_half(10, 10), 0);
    assert_true(fair_half(10, 13) <= 0);
}

static void administrators_share_only_what_tokens_leave_free(void **state)
{
    struct fair_queue q;
    fair_init(&q, SLOTS, 1);
    assert_int_equal(occupy(&q, "a", 0), 768);
    assert_int_equal(occupy(&q, NULL, 0), (SLOTS - 768) * 7 / 8 * 3 / 4);
    fair_fini(&q);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(half_of_what_is_left_is_rounded_up),
        cmocka_unit_test(many_services_do_not_enlarge_the_share_of_a_token),
        cmocka_unit_test(hanging_services_leave_slots_for_others),
        cmocka_unit_test(tokens_and_services_take_turns),
        cmocka_unit_test(largest_is_a_large_service_of_the_largest_token),
        cmocka_unit_test(level_meets_small_demands_in_full),
        cmocka_unit_test(administrators_share_only_what_tokens_leave_free),
    };
    return cmocka_run_group_tests_name("fair queue", tests, NULL, NULL);
}
