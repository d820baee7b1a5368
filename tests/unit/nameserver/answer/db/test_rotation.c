/* Tests the rotation positions that a worker keeps for its clients. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/db/rotation.h"

#define WRAP 10
#define STEP 7

static struct rotation_clients rotation;
static uint32_t counter;

static int setup(void **state)
{
    memset(&rotation, 0, sizeof(rotation));
    counter = 3;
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
                                     .wrap = WRAP,
                                     .step = STEP,
                                     .family = family};
    return rotation_next(&rotation, &q);
}

static void position_wraps(void **state)
{
    uint32_t position = WRAP - 1;
    assert_int_equal(rotation_advance(&position, WRAP), WRAP - 1);
    assert_int_equal(rotation_advance(&position, WRAP), 0);
    assert_int_equal(rotation_advance(&position, WRAP), 1);
}

static void each_client_rotates_from_its_own_start(void **state)
{
    assert_int_equal(next(1, 0, 0), 3);
    assert_int_equal(counter, 0);
    assert_int_equal(next(2, 0, 0), 0);
    assert_int_equal(next(3, 0, 0), 7);
    assert_int_equal(counter, 4);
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
        cmocka_unit_test_setup_teardown(position_wraps, setup, teardown),
        cmocka_unit_test_setup_teardown(each_client_rotates_from_its_own_start, setup, teardown),
        cmocka_unit_test_setup_teardown(two_copies_of_a_query_share_its_index, setup, teardown),
        cmocka_unit_test_setup_teardown(retransmission_is_not_a_copy, setup, teardown),
    };
    return cmocka_run_group_tests_name("rotation", tests, NULL, NULL);
}
