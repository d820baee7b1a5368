/* Tests per-network response rate limiting and its logging, on virtual time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "answer/rrl.h"
#include "base/buf.h"

#define RATE 100

static struct limited_networks limited;
static struct limiter *limiter;
static uint64_t now_ms;
static struct buf told;

static int begin(void **state)
{
    memset(&limited, 0, sizeof(limited));
    now_ms = 1000000;
    buf_init(&told, 0);
    if (limiter_new(4711, &limited, &limiter) != 0)
        return -1;
    limiter_set_rate(limiter, RATE);
    return 0;
}

static int end(void **state)
{
    limiter_free(limiter);
    buf_fini(&told);
    return 0;
}

static unsigned answers(const uint8_t *address, size_t len, unsigned n)
{
    unsigned got = 0;
    for (unsigned i = 0; i < n; i++)
        got += limiter_permits(limiter, address, len, now_ms);
    return got;
}

static unsigned answers_v4(uint8_t a, uint8_t b, uint8_t c, uint8_t d, unsigned n)
{
    const uint8_t address[] = {a, b, c, d};
    return answers(address, 4, n);
}

static void tell(uint64_t network, bool is_limited)
{
    char text[LIMITED_TEXT_MAX];
    buf_printf(&told, "%c%s ", is_limited ? '+' : '-', limited_network_text(network, text));
}

static void expect_told(const char *text)
{
    limited_review(&limited, now_ms, tell);
    assert_string_equal(buf_cstr(&told), text);
    buf_reset(&told);
}

static void so_many_a_second_after_as_many_at_once(void **state)
{
    assert_int_equal(answers_v4(192, 0, 2, 1, 1000), RATE);
    now_ms += 100;
    assert_int_equal(answers_v4(192, 0, 2, 1, 1000), RATE / 10);
    now_ms += 3600000;
    assert_int_equal(answers_v4(192, 0, 2, 1, 1000), RATE);
    unsigned got = 0;
    for (int i = 0; i < 10000; i++) { /* Query at three times the limit for ten seconds. */
        now_ms++;
        got += i % 10 < 3 ? answers_v4(192, 0, 2, 1, 1) : 0;
    }
    assert_in_range(got, 10 * RATE - 1, 10 * RATE + 1);
}

static void neighbours_share_and_others_do_not(void **state)
{
    uint8_t v6[16] = {0x20, 1, 0xd, 0xb8, 0, 1, 2, 3, [15] = 1};
    assert_int_equal(answers_v4(192, 0, 2, 1, 1000), RATE);
    assert_int_equal(answers_v4(192, 0, 2, 254, 1000), 0);
    assert_int_equal(answers_v4(192, 0, 3, 1, 1000), RATE);
    assert_int_equal(answers(v6, 16, 1000), RATE);
    v6[7]++; /* A different /64 in the same /56 shares the limit. */
    assert_int_equal(answers(v6, 16, 1000), 0);
    v6[6]++;
    assert_int_equal(answers(v6, 16, 1000), RATE);
}

/* An attacker who spoofs a million source networks must not evict the state of a network that is being limited. */
static void who_is_limited_stays_so_among_millions(void **state)
{
    assert_int_equal(answers_v4(192, 0, 2, 1, 1000), RATE);
    for (unsigned i = 0; i < 1 << 20; i++)
        answers_v4((uint8_t)(i >> 16), (uint8_t)(i >> 8), (uint8_t)i, 1, 1);
    assert_int_equal(answers_v4(192, 0, 2, 1, 1000), 0);
}

static void the_log_hears_of_the_beginning_and_of_the_end(void **state)
{
    uint8_t v6[16] = {0x20, 1, 0xd, 0xb8, 0, 0, 0xab, 0xcd};
    expect_told("");
    answers_v4(192, 0, 2, 1, RATE);
    expect_told("");
    answers_v4(192, 0, 2, 1, 10);
    answers(v6, 16, 2 * RATE);
    expect_told("+192.0.2.0/24 +2001:db8:0:ab00::/56 ");
    for (int i = 0; i < 100; i++) {
        now_ms += 1000;
        answers_v4(192, 0, 2, 1, 2 * RATE);
        if (i == 50)
            expect_told("");
    }
    expect_told("-2001:db8:0:ab00::/56 ");
    now_ms += 59000;
    expect_told("");
    now_ms += 1000;
    expect_told("-192.0.2.0/24 ");
    answers_v4(192, 0, 2, 1, 2 * RATE);
    now_ms += 3600000; /* The start of limiting is still logged if the next review is an hour late. */
    expect_told("+192.0.2.0/24 ");
    expect_told("-192.0.2.0/24 ");
}

static void the_log_hears_of_so_many_at_a_time(void **state)
{
    for (unsigned i = 0; i < 2 * LIMITED_MAX; i++)
        answers_v4(192, 0, (uint8_t)i, 1, 2 * RATE);
    limited_review(&limited, now_ms, tell);
    unsigned lines = 0;
    for (size_t i = 0; i < told.len; i++)
        lines += told.data[i] == '+';
    assert_int_equal(lines, LIMITED_MAX);
}

int main(void)
{
#define ROW(f) cmocka_unit_test_setup_teardown(f, begin, end)
    const struct CMUnitTest tests[] = {
        ROW(so_many_a_second_after_as_many_at_once), ROW(neighbours_share_and_others_do_not),
        ROW(who_is_limited_stays_so_among_millions), ROW(the_log_hears_of_the_beginning_and_of_the_end),
        ROW(the_log_hears_of_so_many_at_a_time),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
