/* Tests the timing of responses that have several possible sources: local data and upstreams with different views. */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "tests/unit/forward/upstreams.h"

#define REVERSE "1.0.9.10.in-addr.arpa"

static struct upstreams u;

static void setup(size_t n_upstreams)
{
    upstreams_init(&u, n_upstreams, 4);
    u.o.cache_bytes = 1 << 20;
    u.o.table.routes[0].is_ordered = true;
    forward_configure(u.forward, &u.o, u.now_ms);
    u.servers[0].ttl_s = 60;
    u.may_recurse = true;
    u.local_name = "\3cdn\7example";
}

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

static void resolve(const char *name, uint64_t ms)
{
    assert_int_equal(upstreams_submit(&u, name, 1), 0);
    upstreams_run(&u, ms);
}

static void late_reverse_response_serves_the_next_client(void **state)
{
    setup(1);
    u.is_partial = true;
    u.servers[0].delay_ms = 350;
    resolve(REVERSE, 500);
    assert_true(upstreams_submit(&u, REVERSE, 1) > 0);
    upstreams_expect(&u, "0 a\n304 own\n304 " REVERSE " NOERROR\n");
}

static void reverse_name_is_answered_during_overload(void **state)
{
    setup(1);
    resolve("one", 0);
    resolve("two", 0);
    u.is_partial = true;
    assert_true(upstreams_submit(&u, REVERSE, 1) > 0);
    upstreams_expect(&u, "0 a\n0 a\n0 own\n");
}

static void missing_local_response_fails_at_once(void **state)
{
    setup(1);
    u.is_quiet = u.servers[0].is_alias = u.has_no_local_response = true;
    resolve("www", 100);
    assert_int_equal(u.response[3] & DNS_RCODE_MASK, DNS_SERVFAIL);
    assert_true(forward_is_idle(u.forward));
}

static void cancelled_chase_leaves_no_timer(void **state)
{
    setup(1);
    u.is_partial = true;
    u.servers[0].delay_ms = 200;
    resolve(REVERSE, 100);
    forward_cancel(u.forward, 0);
    upstreams_run(&u, 60000);
    assert_true(forward_next_ms(u.forward) == UINT64_MAX && u.n_responses == 0);
}

static void ordered_upstreams_fail_over_and_back(void **state)
{
    setup(2);
    u.servers[1].ttl_s = 60;
    u.servers[0].delay_ms = 600;
    resolve("slow", 2000);
    upstreams_expect(&u, "0 a\n600 slow NOERROR\n");
    u.servers[0].is_unresponsive = true;
    resolve("one", 2000);
    resolve("two", 2000);
    upstreams_expect(&u, "2000 a\n3000 b\n3020 one NOERROR\n4000 a\n5000 b\n5020 two NOERROR\n");
    u.servers[0].is_unresponsive = false;
    resolve("three", 2000);
    resolve("four", 2000);
    upstreams_expect(&u, "6000 b\n6000 a\n6020 three NOERROR\n8000 a\n8600 four NOERROR\n");
}

static void response_of_a_spare_is_cached_briefly(void **state)
{
    setup(2);
    u.servers[1].ttl_s = 60;
    u.servers[0].is_unresponsive = true;
    resolve("intranet", 2000);
    assert_true(upstreams_submit(&u, "intranet", 1) > 0);
    u.servers[0].is_unresponsive = false;
    upstreams_run(&u, 5000);
    resolve("intranet", 30000);
    assert_true(upstreams_submit(&u, "intranet", 1) > 0);
}

static void negative_response_of_a_spare_waits(void **state)
{
    setup(2);
    u.servers[1].rcode = DNS_NXDOMAIN;
    u.servers[0].delay_ms = 3500;
    resolve("slow", 6000);
    assert_int_equal(u.response[3] & DNS_RCODE_MASK, DNS_NOERROR);
    u.servers[0].delay_ms = 1500;
    u.servers[0].rcode = DNS_SERVFAIL;
    resolve("broken", 6000);
    assert_int_equal(u.response[3] & DNS_RCODE_MASK, DNS_NXDOMAIN);
    resolve("shutdown", 1100);
    assert_int_equal(u.n_responses, 2);
}

static void error_of_a_spare_waits(void **state)
{
    setup(2);
    u.servers[1].rcode = DNS_REFUSED;
    u.servers[0].delay_ms = 2500;
    resolve("slow", 2500);
    assert_int_equal(u.n_responses, 1);
    assert_int_equal(u.response[3] & DNS_RCODE_MASK, DNS_NOERROR);
}

static void dead_upstream_delays_only_the_first_negative_response(void **state)
{
    setup(2);
    u.servers[1].rcode = DNS_NXDOMAIN;
    u.servers[0].is_unresponsive = true;
    for (size_t i = 0; i < 20; i++) {
        resolve("missing", i == 0 ? 4000 : 20);
        assert_int_equal(u.n_responses, i + 1);
        assert_int_equal(u.response[3] & DNS_RCODE_MASK, DNS_NXDOMAIN);
        upstreams_run(&u, 6000);
    }
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(late_reverse_response_serves_the_next_client),
        TEST(reverse_name_is_answered_during_overload),
        TEST(missing_local_response_fails_at_once),
        TEST(cancelled_chase_leaves_no_timer),
        TEST(ordered_upstreams_fail_over_and_back),
        TEST(response_of_a_spare_is_cached_briefly),
        TEST(negative_response_of_a_spare_waits),
        TEST(error_of_a_spare_waits),
        TEST(dead_upstream_delays_only_the_first_negative_response),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
