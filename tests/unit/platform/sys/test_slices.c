/* Tests the order and the number of slices. The time budget can only lower the number per iteration. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "platform/sys/slices.h"

#define N_SLICES 200

static struct slices slices;
static struct slice all[N_SLICES];
static ptrdiff_t order[N_SLICES];
static unsigned n_run, capacity;

static void record(struct slice *slice)
{
    order[n_run++] = slice - all;
}

static bool is_full(void *arg)
{
    return n_run >= capacity;
}

static int setup(void **state)
{
    slices_init(&slices);
    n_run = 0;
    return 0;
}

static void sources_take_turns_within_the_limit(void **state)
{
    for (int i = 0; i < N_SLICES; i++)
        slices_defer(&slices, &all[i], record, i == N_SLICES - 1);
    slices_defer(&slices, &all[0], record, 0); /* It is waiting already. */
    assert_true(slice_cancel(&all[1]));
    assert_false(slice_cancel(&all[1]));
    while (slices.n_waiting > 0) {
        unsigned before = n_run;
        slices_renew(&slices);
        assert_false(slices_admit(&slices));
        slices_run(&slices);
        assert_in_range(n_run - before, 1, SLICES_MAX);
    }
    assert_int_equal(n_run, N_SLICES - 1);
    assert_int_equal(order[0], 0);
    assert_int_equal(order[1], N_SLICES - 1);
    assert_int_equal(order[2], 2);
}

static void nothing_runs_while_the_owner_is_full(void **state)
{
    slices.is_full = is_full;
    capacity = 0;
    assert_false(slices_admit(&slices));
    slices_defer(&slices, &all[0], record, 0);
    slices_run(&slices);
    assert_int_equal(n_run, 0);
    capacity = 2;
    slices_run(&slices);
    assert_int_equal(n_run, 1);
    slices_renew(&slices);
    assert_true(slices_admit(&slices));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(sources_take_turns_within_the_limit, setup),
        cmocka_unit_test_setup(nothing_runs_while_the_owner_is_full, setup),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
