/* Tests the weighted round-robin schedule. Slot counts are exact for small weights and proportional for large ones,
 * every member gets a slot, and each member's slots are evenly spaced. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/db/wrr.h"
#include "base/rng.h"
#include "tests/lib/c/heap.h"

static uint32_t counts[6000];

static void count(const struct wrr_schedule *s)
{
    memset(counts, 0, sizeof(counts));
    for (uint32_t i = 0; i < s->n; i++)
        counts[s->slots[i]]++;
}

static void equal_weights_need_no_slots(void **state)
{
    struct wrr_schedule s;
    wrr_init(&s, (uint32_t[]){7, 7, 7}, 3);
    assert_int_equal(s.n, 0);
    wrr_init(&s, (uint32_t[]){65535}, 1);
    assert_int_equal(s.n, 0);
}

static void small_weights_are_exact(void **state)
{
    struct wrr_schedule s;
    wrr_init(&s, (uint32_t[]){30, 10, 50, 20}, 4);
    assert_int_equal(s.n, 11);
    count(&s);
    assert_memory_equal(counts, ((uint32_t[]){3, 1, 5, 2}), 4 * sizeof(counts[0]));
    wrr_fini(&s);
}

static void large_weights_are_scaled(void **state)
{
    struct wrr_schedule s;
    wrr_init(&s, (uint32_t[]){65535, 32768, 1}, 3);
    assert_int_equal(s.n, WRR_SLOTS);
    count(&s);
    assert_int_equal(counts[2], 1); /* A share below one slot is rounded up. */
    assert_true(counts[0] >= 2729 && counts[0] <= 2731);
    assert_int_equal(counts[0] + counts[1] + counts[2], WRR_SLOTS);
    wrr_fini(&s);
}

static void every_member_gets_a_slot(void **state)
{
    static uint32_t weights[5000];
    struct rng rng = {.state = 5};
    uint64_t sum = 0;
    for (int i = 0; i < 5000; i++)
        sum += weights[i] = 1 + rng_below(&rng, 60000);
    struct wrr_schedule s;
    wrr_init(&s, weights, 5000);
    assert_int_equal(s.n, 80000);
    count(&s);
    for (int i = 0; i < 5000; i++) {
        double share = 80000.0 * weights[i] / (double)sum;
        assert_true(counts[i] >= 1 && counts[i] <= share + 1.5 && counts[i] >= share * 0.95 - 1.5);
    }
    wrr_fini(&s);
}

/* In every window of the cycle, each member's slot count is within two of its weighted share. */
static void slots_are_evenly_spaced(void **state)
{
    static const uint32_t weights[] = {50, 20, 20, 5, 3, 1, 1};
    struct wrr_schedule s;
    wrr_init(&s, weights, 7);
    assert_int_equal(s.n, 100);
    for (uint32_t from = 0; from < 100; from++) {
        uint32_t in_window[7] = {0};
        for (uint32_t len = 1; len <= 100; len++) {
            in_window[s.slots[(from + len - 1) % 100]]++;
            for (int i = 0; i < 7; i++) {
                double share = len * weights[i] / 100.0;
                assert_true(in_window[i] <= share + 2 && in_window[i] >= share - 2);
            }
        }
    }
    wrr_fini(&s);
}

static void schedule_does_not_leak(void **state)
{
    struct wrr_schedule s;
    long before = heap_live();
    wrr_init(&s, (uint32_t[]){1, 2}, 2);
    wrr_fini(&s);
    assert_int_equal(heap_live(), before);
}

static void expect_counts(const uint32_t *weights, uint32_t n, const uint32_t *expected)
{
    struct wrr_schedule s;
    wrr_init(&s, weights, n);
    count(&s);
    assert_memory_equal(counts, expected, n * sizeof(counts[0]));
    wrr_fini(&s);
}

static void each_count_is_within_one_of_the_exact_share(void **state)
{
    /* The exact shares are 819.04, 1228.55 and 2048.41. */
    expect_counts((uint32_t[]){2000, 3000, 5002}, 3, (uint32_t[]){819, 1229, 2048});
    /* After the last has taken one slot, the shares are 1023.75, 1023.75 and 2047.5. */
    expect_counts((uint32_t[]){2001, 2001, 4002, 1}, 4, (uint32_t[]){1023, 1024, 2048, 1});
    expect_counts((uint32_t[]){3000, 3000, 2999}, 3, (uint32_t[]){1365, 1366, 1365});
    /* The first member falls below one slot only after the second has taken one. */
    expect_counts((uint32_t[]){16, 1, 65519}, 3, (uint32_t[]){1, 1, 4094});
}

/* Each light member's exact share is 1.4 slots, so rounding them alike would lose 2 of their 7 points. */
static void members_of_equal_weight_get_the_right_total(void **state)
{
    static uint32_t weights[300];
    for (int i = 0; i < 300; i++)
        weights[i] = i < 200 ? 1401 : 38159;
    struct wrr_schedule s;
    wrr_init(&s, weights, 300);
    count(&s);
    uint32_t n_light = 0;
    for (int i = 0; i < 200; i++)
        n_light += counts[i];
    assert_in_range(1000 * n_light / s.n, 67, 69);
    wrr_fini(&s);
}

static void step_is_coprime_and_near_the_golden_ratio(void **state)
{
    static const uint64_t steps[] = {1, 1, 1, 1, 3, 1, 4, 3, 5, 3, 6, 7};
    for (uint64_t n = 1; n <= 12; n++)
        assert_int_equal(wrr_step(n), steps[n - 1]);
    assert_int_equal(wrr_step(4096), 2531);
}

static void members_of_equal_weight_are_spread_over_the_cycle(void **state)
{
    struct wrr_schedule s;
    wrr_init(&s, (uint32_t[]){1, 1, 1, 1, 4}, 5);
    assert_memory_equal(s.slots, ((uint16_t[]){0, 4, 2, 4, 1, 4, 3, 4}), 8 * sizeof(s.slots[0]));
    wrr_fini(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_count_is_within_one_of_the_exact_share),
        cmocka_unit_test(members_of_equal_weight_get_the_right_total),
        cmocka_unit_test(step_is_coprime_and_near_the_golden_ratio),
        cmocka_unit_test(members_of_equal_weight_are_spread_over_the_cycle),
        cmocka_unit_test(equal_weights_need_no_slots),
        cmocka_unit_test(small_weights_are_exact),
        cmocka_unit_test(large_weights_are_scaled),
        cmocka_unit_test(every_member_gets_a_slot),
        cmocka_unit_test(slots_are_evenly_spaced),
        cmocka_unit_test(schedule_does_not_leak),
    };
    return cmocka_run_group_tests_name("schedule", tests, NULL, NULL);
}
