/* Tests per-network response rate limiting and its logging, on virtual time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/rrl.h"
#include "base/buf.h"
#include "base/hash.h"

#define RATE 100

static struct rrl_networks limited;
static struct rrl *rrl;
static uint64_t now_ms;
static struct buf logged;

static int setup(void **state)
{
    memset(&limited, 0, sizeof(limited));
    now_ms = 1000000;
    buf_init(&logged, 0);
    rrl = rrl_new(4711, &limited);
    rrl_set_rate(rrl, RATE);
    return 0;
}

static int teardown(void **state)
{
    rrl_free(rrl);
    buf_fini(&logged);
    return 0;
}

static unsigned count_allowed(const uint8_t *address, size_t len, unsigned n)
{
    unsigned allowed = 0;
    for (unsigned i = 0; i < n; i++)
        allowed += rrl_permits(rrl, address, len, now_ms);
    return allowed;
}

static unsigned count_allowed_v4(uint8_t a, uint8_t b, uint8_t c, uint8_t d, unsigned n)
{
    const uint8_t address[] = {a, b, c, d};
    return count_allowed(address, 4, n);
}

static void log_network(uint64_t network, bool is_limited)
{
    char text[RRL_TEXT_MAX];
    buf_printf(&logged, "%c%s ", is_limited ? '+' : '-', rrl_network_text(network, text));
}

static void expect_logged(const char *text)
{
    rrl_report(&limited, now_ms, log_network);
    assert_string_equal(buf_cstr(&logged), text);
    buf_reset(&logged);
}

static void rate_is_enforced_after_initial_burst(void **state)
{
    assert_int_equal(count_allowed_v4(192, 0, 2, 1, 1000), RATE);
    now_ms += 100;
    assert_int_equal(count_allowed_v4(192, 0, 2, 1, 1000), RATE / 10);
    now_ms += 3600000;
    assert_int_equal(count_allowed_v4(192, 0, 2, 1, 1000), RATE);
    unsigned allowed = 0;
    for (int i = 0; i < 10000; i++) { /* Query at three times the limit for ten seconds. */
        now_ms++;
        allowed += i % 10 < 3 ? count_allowed_v4(192, 0, 2, 1, 1) : 0;
    }
    assert_in_range(allowed, 10 * RATE - 1, 10 * RATE + 1);
}

static void limit_is_shared_per_network(void **state)
{
    uint8_t v6[16] = {0x20, 1, 0xd, 0xb8, 0, 1, 2, 3, [15] = 1};
    assert_int_equal(count_allowed_v4(192, 0, 2, 1, 1000), RATE);
    assert_int_equal(count_allowed_v4(192, 0, 2, 254, 1000), 0);
    assert_int_equal(count_allowed_v4(192, 0, 3, 1, 1000), RATE);
    assert_int_equal(count_allowed(v6, 16, 1000), RATE);
    v6[7]++; /* A different /64 in the same /56 shares the limit. */
    assert_int_equal(count_allowed(v6, 16, 1000), 0);
    v6[6]++;
    assert_int_equal(count_allowed(v6, 16, 1000), RATE);
}

/* An attacker who spoofs a million source networks must not evict the state of a network that is being limited. */
static void limit_survives_spoofed_flood(void **state)
{
    assert_int_equal(count_allowed_v4(192, 0, 2, 1, 1000), RATE);
    for (unsigned i = 0; i < 1 << 20; i++)
        count_allowed_v4((uint8_t)(i >> 16), (uint8_t)(i >> 8), (uint8_t)i, 1, 1);
    assert_int_equal(count_allowed_v4(192, 0, 2, 1, 1000), 0);
}

/* Networks that share a row evict each other's buckets, so an attacker must not be able to compute them. */
static void rows_depend_on_the_secret_key(void **state)
{
    enum { N = 64, ROW_MASK = 0xffff };
    uint32_t colliding[N];
    size_t n = 0;
    for (uint32_t prefix = 0; n < N; prefix++) {
        uint64_t network = (uint64_t)prefix << 40 | 3; /* a /24, as rrl_network_text decodes it */
        if ((hash_bytes(&network, sizeof(network), 0) & ROW_MASK) == 0)
            colliding[n++] = prefix;
    }
    for (unsigned round = 0; round < 2; round++) {
        for (size_t i = 0; i < N; i++) {
            uint32_t prefix = colliding[i];
            unsigned n_allowed =
                count_allowed_v4((uint8_t)(prefix >> 16), (uint8_t)(prefix >> 8), (uint8_t)prefix, 1, RATE);
            assert_int_equal(n_allowed, round == 0 ? RATE : 0);
        }
    }
}

static void start_and_end_of_limiting_are_logged(void **state)
{
    uint8_t v6[16] = {0x20, 1, 0xd, 0xb8, 0, 0, 0xab, 0xcd};
    expect_logged("");
    count_allowed_v4(192, 0, 2, 1, RATE);
    expect_logged("");
    count_allowed_v4(192, 0, 2, 1, 10);
    count_allowed(v6, 16, 2 * RATE);
    expect_logged("+192.0.2.0/24 +2001:db8:0:ab00::/56 ");
    for (int i = 0; i < 100; i++) {
        now_ms += 1000;
        count_allowed_v4(192, 0, 2, 1, 2 * RATE);
        if (i == 50)
            expect_logged("");
    }
    expect_logged("-2001:db8:0:ab00::/56 ");
    now_ms += 59000;
    expect_logged("");
    now_ms += 1000;
    expect_logged("-192.0.2.0/24 ");
    count_allowed_v4(192, 0, 2, 1, 2 * RATE);
    now_ms += 3600000; /* The start of limiting is still logged if the next review is an hour late. */
    expect_logged("+192.0.2.0/24 ");
    expect_logged("-192.0.2.0/24 ");
}

static void number_of_logged_networks_is_bounded(void **state)
{
    for (unsigned i = 0; i < 2 * RRL_NETWORKS_MAX; i++)
        count_allowed_v4(192, 0, (uint8_t)i, 1, 2 * RATE);
    rrl_report(&limited, now_ms, log_network);
    unsigned lines = 0;
    for (size_t i = 0; i < logged.len; i++)
        lines += logged.data[i] == '+';
    assert_int_equal(lines, RRL_NETWORKS_MAX);
}

int main(void)
{
#define ROW(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        ROW(rate_is_enforced_after_initial_burst), ROW(limit_is_shared_per_network),
        ROW(limit_survives_spoofed_flood),         ROW(start_and_end_of_limiting_are_logged),
        ROW(rows_depend_on_the_secret_key),        ROW(number_of_logged_networks_is_bounded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
