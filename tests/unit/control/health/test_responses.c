/* Tests how a target's recent responses determine the interval and the timeout of an adaptive check. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "control/health/responses.h"

#define SLOW_MS (CHECK_SHORT_TIMEOUT_MS / 2 + 1)

static struct responses r;
static const struct check_spec check = {.is_adaptive = true};

static int setup(void **state)
{
    memset(&r, 0, sizeof(r));
    return 0;
}

/* Records `n` responses. `round_trip_ms` is 0 for a connection that is used again. */
static void respond(unsigned n, uint32_t response_ms, uint32_t round_trip_ms)
{
    const struct probe_result result = {
        .status = CHECK_PASSING, .response_ms = response_ms, .round_trip_ms = round_trip_ms};
    for (unsigned k = 0; k < n; k++)
        responses_add(&r, &check, &result, response_ms + round_trip_ms);
}

static void interval_is_twenty_times_the_fastest_recent_response(void **state)
{
    respond(RESPONSES_KEPT - 1, 100, 0);
    assert_int_equal(responses_min_interval_ms(&r), 0);
    respond(1, 200, 0);
    assert_int_equal(responses_min_interval_ms(&r), 2000);
    respond(1, 50, 0);
    for (int k = 0; k < RESPONSES_KEPT; k++) {
        assert_int_equal(responses_min_interval_ms(&r), 1000);
        respond(1, 300, 0);
    }
    assert_int_equal(responses_min_interval_ms(&r), 6000);
}

static void tail_of_a_body_changes_neither_interval_nor_timeout(void **state)
{
    const struct probe_result result = {.status = CHECK_PASSING, .response_ms = 1100, .tail_ms = 1000};
    for (int k = 0; k < RESPONSES_KEPT; k++)
        responses_add(&r, &check, &result, result.response_ms);
    assert_int_equal(responses_min_interval_ms(&r), 2000);
    assert_int_equal(responses_timeout_ms(&r), CHECK_SHORT_TIMEOUT_MS);
}

static void interval_never_exceeds_the_default(void **state)
{
    respond(RESPONSES_KEPT, 600, 0);
    assert_int_equal(responses_min_interval_ms(&r), CHECK_DEFAULT_INTERVAL_MS);
    respond(RESPONSES_KEPT, UINT16_MAX + 2, 0);
    assert_int_equal(responses_min_interval_ms(&r), CHECK_DEFAULT_INTERVAL_MS);
}

static void round_trip_of_the_latest_connection_is_not_work(void **state)
{
    respond(1, 180, 80);
    respond(RESPONSES_KEPT, 180, 0);
    assert_int_equal(responses_min_interval_ms(&r), 2000);
    respond(1, 180, 200);
    assert_int_equal(responses_min_interval_ms(&r), 0);
}

static void one_slow_response_affects_only_the_next_probe(void **state)
{
    respond(2, SLOW_MS - 1, 0);
    assert_int_equal(responses_timeout_ms(&r), CHECK_SHORT_TIMEOUT_MS);
    respond(1, SLOW_MS, 0);
    assert_int_equal(responses_timeout_ms(&r), 3 * SLOW_MS);
    respond(1, 1, 0);
    assert_int_equal(responses_timeout_ms(&r), CHECK_SHORT_TIMEOUT_MS);
}

static void two_slow_responses_affect_forty_probes(void **state)
{
    respond(2, SLOW_MS, 0);
    respond(39, 1, 0);
    assert_int_equal(responses_timeout_ms(&r), 3 * SLOW_MS);
    respond(1, 1, 0);
    assert_int_equal(responses_timeout_ms(&r), CHECK_SHORT_TIMEOUT_MS);
}

static void rate_limit_slows_the_probes_for_an_hour(void **state)
{
    responses_add(&r, &check, &(struct probe_result){.status = CHECK_WARNING, .is_rate_limited = true}, 1);
    for (uint32_t elapsed_ms = 0; elapsed_ms < 3600 * 1000; elapsed_ms += 15000) {
        assert_int_equal(responses_min_interval_ms(&r), 15000);
        respond(1, 0, 0);
    }
    assert_int_equal(responses_min_interval_ms(&r), 0);
}

static void timeout_follows_the_slowest_response_until_that_is_forgotten(void **state)
{
    respond(1, 3000, 0);
    respond(5, 1200, 0);
    assert_int_equal(responses_timeout_ms(&r), 9000);
    respond(1, 4000, 0);
    assert_int_equal(responses_timeout_ms(&r), 10000);
    respond(40, 1, 0);
    respond(2, 1200, 0);
    assert_int_equal(responses_timeout_ms(&r), 3600);
}

static void rate_limit_does_not_slow_a_tag_check(void **state)
{
    const struct probe_result limited = {.status = CHECK_WARNING, .is_rate_limited = true};
    responses_add(&r, &(struct check_spec){.has_tag = true}, &limited, 1);
    assert_int_equal(responses_min_interval_ms(&r), 0);
}

static void probes_without_a_response_are_ignored(void **state)
{
    respond(RESPONSES_KEPT, 100, 0);
    responses_add(&r, &check, &(struct probe_result){.status = CHECK_NONE}, SLOW_MS);
    responses_add(&r, &check, &(struct probe_result){.status = CHECK_CRITICAL, .kind = FAILURE_TIMEOUT}, SLOW_MS);
    assert_int_equal(responses_timeout_ms(&r), CHECK_SHORT_TIMEOUT_MS);
    assert_int_equal(responses_min_interval_ms(&r), 2000);
}

#define TEST(name) cmocka_unit_test_setup(name, setup)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(interval_is_twenty_times_the_fastest_recent_response),
        TEST(tail_of_a_body_changes_neither_interval_nor_timeout),
        TEST(interval_never_exceeds_the_default),
        TEST(round_trip_of_the_latest_connection_is_not_work),
        TEST(one_slow_response_affects_only_the_next_probe),
        TEST(two_slow_responses_affect_forty_probes),
        TEST(rate_limit_slows_the_probes_for_an_hour),
        TEST(timeout_follows_the_slowest_response_until_that_is_forgotten),
        TEST(rate_limit_does_not_slow_a_tag_check),
        TEST(probes_without_a_response_are_ignored),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
