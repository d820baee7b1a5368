/* Tests round-robin, and the positions that a worker keeps for its clients. */
#include <limits.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/minmax.h"
#include "nameserver/answer/db/rotation.h"

#define ROUND      10
#define STEP       7
#define PERIOD_MAX 32

static struct rotation_clients rotation;
static uint32_t counter;

static int setup(void **state)
{
    memset(&rotation, 0, sizeof(rotation));
    counter = rotation_start(9); /* The first client starts at 9 * STEP % ROUND, which is 3. */
    return 0;
}

static int teardown(void **state)
{
    return 0;
}

/* A client stands for a pair of client and server address. */
static uint32_t next(uint64_t client, uint64_t transaction, uint8_t family)
{
    const struct rotation_query q = {.client = client << 32 | client,
                                     .transaction = transaction,
                                     .counter = &counter,
                                     .round = ROUND,
                                     .step = STEP,
                                     .family = family};
    return rotation_next(&rotation, &q);
}

/* Returns how often the rarest of `period` places comes first in every `stride`-th of the queries. */
static unsigned count_rarest(uint32_t period, uint32_t stride, unsigned n_cycles, uint32_t position)
{
    unsigned counts[PERIOD_MAX] = {0}, rarest = UINT_MAX;
    for (uint32_t i = 1; i <= n_cycles * period * stride; i++) {
        uint32_t index = rotation_advance(&position, (uint32_t)rotation_round(period));
        counts[index % period] += i % stride == 0;
    }
    for (uint32_t i = 0; i < period; i++)
        rarest = MIN(rarest, counts[i]);
    return rarest;
}

static void first_rounds_advance_by_one_place_from_any_start(void **state)
{
    for (uint32_t start = 0; start <= UINT16_MAX; start++) {
        uint32_t position = rotation_start((uint16_t)start);
        for (uint32_t i = 0; i < 2 * ROTATION_ROUND_MIN; i++)
            assert_int_equal(rotation_advance(&position, ROTATION_ROUND_MIN), start + i);
    }
}

static void whole_cycles_are_exact(void **state)
{
    for (uint32_t period = 2; period <= PERIOD_MAX; period++)
        for (unsigned n = 1; n <= 40; n++)
            assert_int_equal(count_rarest(period, 1, n, rotation_start(4711)), n);
}

static void every_stride_gets_half_of_each_share(void **state)
{
    for (uint32_t period = 2; period <= PERIOD_MAX; period++) {
        for (uint32_t stride = 2; stride <= 16; stride++)
            assert_in_range(count_rarest(period, stride, 200, rotation_start(4711)), 100, 200);
        assert_in_range(count_rarest(period, 2, 20, rotation_start(4711)), 10, 20);
    }
}

static void shares_stay_even_when_the_position_overflows(void **state)
{
    for (uint32_t period = 2; period <= PERIOD_MAX; period++)
        assert_in_range(count_rarest(period, 1, 40, UINT32_MAX - 20 * period), 38, 40);
}

static void each_client_rotates_from_its_own_start(void **state)
{
    assert_int_equal(next(1, 0, 0), 3);
    assert_int_equal(next(2, 0, 0), 0);
    assert_int_equal(next(3, 0, 0), 7);
    assert_int_equal(next(1, 0, 0), 4);
    assert_int_equal(next(2, 0, 0), 1);
    assert_int_equal(next(1 + ROTATION_CLIENTS, 0, 0), 4); /* It takes over the entry of the first. */
    assert_int_equal(next(1, 0, 0), 1);
}

static void two_copies_of_a_query_share_its_index(void **state)
{
    assert_int_equal(next(1, 77, 0), 3);
    assert_int_equal(next(9, 78, 1), 0); /* The AAAA query in between does not matter. */
    assert_int_equal(next(2, 77, 0), 3);
    assert_int_equal(next(3, 77, 0), 3);
    assert_int_equal(next(4, 77, 0), 7);
    assert_int_equal(next(2, 79, 0), 4); /* Each address continues from the shared index. */
}

static void retransmission_is_not_a_copy(void **state)
{
    assert_int_equal(next(1, 77, 0), 3);
    assert_int_equal(next(1, 77, 0), 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(first_rounds_advance_by_one_place_from_any_start),
        cmocka_unit_test(whole_cycles_are_exact),
        cmocka_unit_test(every_stride_gets_half_of_each_share),
        cmocka_unit_test(shares_stay_even_when_the_position_overflows),
        cmocka_unit_test_setup_teardown(each_client_rotates_from_its_own_start, setup, teardown),
        cmocka_unit_test_setup_teardown(two_copies_of_a_query_share_its_index, setup, teardown),
        cmocka_unit_test_setup_teardown(retransmission_is_not_a_copy, setup, teardown),
    };
    return cmocka_run_group_tests_name("rotation", tests, NULL, NULL);
}
