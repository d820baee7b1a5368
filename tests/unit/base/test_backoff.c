/* Tests exponential backoff. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/backoff.h"

static void delay_doubles_between_its_bounds(void **state)
{
    assert_int_equal(backoff_double(0, 100, 500), 100);
    assert_int_equal(backoff_double(100, 100, 500), 200);
    assert_int_equal(backoff_double(400, 100, 500), 500);
    assert_int_equal(backoff_double(500, 100, 500), 500);
}

static void jitter_is_half_in_either_direction(void **state)
{
    struct rng rng = {1};
    uint64_t least = UINT64_MAX, most = 0;
    for (int i = 0; i < 1000; i++) {
        uint64_t ms = backoff_jitter(&rng, 20);
        least = MIN(least, ms);
        most = MAX(most, ms);
    }
    assert_int_equal(least, 10);
    assert_int_equal(most, 30);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(delay_doubles_between_its_bounds),
        cmocka_unit_test(jitter_is_half_in_either_direction),
    };
    return cmocka_run_group_tests_name("backoff", tests, NULL, NULL);
}
