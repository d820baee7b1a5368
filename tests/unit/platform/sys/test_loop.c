/* Tests the iteration metrics of the control thread's event loop, using a real libev loop. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

#include "platform/sys/loop.h"

#define LONG_MS 30

struct fixture {
    struct ev_loop *loop;
    struct main_loop *main_loop;
    unsigned iterations;
};

static time_t suspended_s;

int __real_clock_gettime(clockid_t id, struct timespec *out);
int __wrap_clock_gettime(clockid_t id, struct timespec *out);
int __wrap_clock_gettime(clockid_t id, struct timespec *out)
{
    int rc = __real_clock_gettime(id, out);
    if (id == CLOCK_BOOTTIME)
        out->tv_sec += suspended_s;
    return rc;
}

/* Makes the second iteration slow and stops the loop after the fourth. */
static void on_end(void *arg)
{
    struct fixture *f = arg;
    struct timespec work = {.tv_nsec = LONG_MS * 1000000L};
    if (++f->iterations == 2)
        assert_int_equal(nanosleep(&work, NULL), 0);
    if (f->iterations == 4)
        ev_break(f->loop, EVBREAK_ALL);
}

static uint64_t always_due(void *arg)
{
    return 0;
}

static void iterations_are_counted_and_timed(void **state)
{
    struct fixture f = {.loop = ev_loop_new(0)};
    struct main_loop_callbacks callbacks = {.arg = &f, .end = on_end, .next_ms = always_due};
    struct main_loop_stats n;
    f.main_loop = main_loop_new(f.loop, &callbacks);
    main_loop_stats(f.main_loop, &n);
    assert_int_equal(n.iterations, 0);
    ev_run(f.loop, 0);
    main_loop_stats(f.main_loop, &n);
    assert_int_equal(n.iterations, f.iterations);
    assert_in_range(n.longest_ms, LONG_MS - 1, 100000);
    assert_int_equal(n.recent_ms, n.longest_ms);
    main_loop_free(f.main_loop);
    ev_loop_destroy(f.loop);
}

static void suspend(void *arg)
{
    struct fixture *f = arg;
    if (++f->iterations == 2)
        suspended_s = 50 * 24 * 3600;
    if (f->iterations == 4)
        ev_break(f->loop, EVBREAK_ALL);
}

static void long_suspend_counts_in_the_last_bucket(void **state)
{
    struct fixture f = {.loop = ev_loop_new(0)};
    struct main_loop_callbacks callbacks = {.arg = &f, .end = suspend, .next_ms = always_due};
    struct main_loop_stats n;
    f.main_loop = main_loop_new(f.loop, &callbacks);
    ev_run(f.loop, 0);
    main_loop_stats(f.main_loop, &n);
    assert_true(n.longest_ms > UINT32_MAX);
    assert_true(n.buckets[MAIN_LOOP_BUCKETS - 1] >= 1);
    main_loop_free(f.main_loop);
    ev_loop_destroy(f.loop);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(iterations_are_counted_and_timed),
                                       cmocka_unit_test(long_suspend_counts_in_the_last_bucket)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
