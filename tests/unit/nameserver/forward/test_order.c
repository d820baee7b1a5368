/* Tests upstreams that are used in order, because the later ones, the spares, may not know internal names. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tests/unit/nameserver/forward/upstreams.h"

static struct upstreams u;

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

static void setup(size_t n_upstreams)
{
    upstreams_init(&u, n_upstreams, 4);
    u.o.cache_bytes = 1 << 20;
    u.o.table.routes[0].is_ordered = true;
    upstreams_configure(&u);
    u.servers[0].ttl_s = 60;
}

static void resolve(const char *name, uint64_t ms)
{
    assert_int_equal(upstreams_submit(&u, name, 1), 0);
    upstreams_run(&u, ms);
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

static void negative_response_does_not_wait_for_an_upstream_that_has_stopped(void **state)
{
    setup(2);
    u.servers[1].rcode = DNS_NXDOMAIN;
    u.servers[0].is_unresponsive = true;
    resolve("missing", 500);
    u.servers[0].is_unresponsive = false;
    u.servers[0].is_closed = true;
    upstreams_run(&u, 1000);
    assert_int_equal(u.n_responses, 1);
    assert_int_equal(u.response[3] & DNS_RCODE_MASK, DNS_NXDOMAIN);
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

static void preferred_upstream_gets_a_quarter_of_a_short_timeout(void **state)
{
    setup(3);
    u.o.timeout_ms = 1600;
    upstreams_configure(&u);
    u.servers[0].is_unresponsive = u.servers[1].is_unresponsive = true;
    u.servers[2].ttl_s = 60;
    resolve("www", 1000);
    upstreams_expect(&u, "0 a\n400 b\n800 c\n820 www NOERROR\n");
}

static void only_responses_of_spares_expire_after_five_seconds(void **state)
{
    setup(2);
    upstreams_script(&u, 'a', "one A", "NOERROR | one A 10.0.0.1");
    upstreams_script(&u, 'a', "two A", "REFUSED");
    upstreams_script(&u, 'b', "two A", "NOERROR | two A 10.0.0.2");
    resolve("one", 0);
    resolve("two", 40 + 4999);
    assert_true(upstreams_resolve(&u, "two A", 1));
    assert_false(upstreams_resolve(&u, "two A", 100));
    assert_true(upstreams_resolve(&u, "one A", 0));
}

static void fastest_upstream_of_an_unordered_route_is_no_spare(void **state)
{
    setup(2);
    u.o.table.routes[0].is_ordered = false;
    upstreams_configure(&u);
    u.servers[0].delay_ms = 100;
    upstreams_script(&u, 'b', "www A", "NXDOMAIN | | . SOA");
    resolve("www", 10000);
    upstreams_expect(&u, "0 a\n0 b\n20 www NXDOMAIN\n");
    assert_true(upstreams_resolve(&u, "www A", 0));
}

static void only_negative_responses_are_deferred(void **state)
{
    static const struct {
        const char *response;
        bool is_deferred;
    } cases[] = {
        {"NOERROR | www A 10.0.0.2", false}, {"NOERROR tc", false},
        {"NOERROR | | . SOA", true},         {"NOERROR | www CNAME cdn", true},
        {"NXDOMAIN | www DNAME cdn", true},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        if (i > 0)
            upstreams_fini(&u);
        setup(2);
        u.servers[0].is_unresponsive = true;
        upstreams_script(&u, 'b', "www A", cases[i].response);
        resolve("www", 1100);
        assert_int_equal(u.n_responses == 0, cases[i].is_deferred);
    }
}

static void deferred_response_is_used_at_the_timeout_and_cached_briefly(void **state)
{
    setup(3);
    u.servers[0].is_unresponsive = true;
    upstreams_script(&u, 'b', "www A", "NXDOMAIN | | . SOA");
    upstreams_resolve(&u, "www A", 3984);
    upstreams_expect(&u, "0 a\n1000 b\n1020 a\n1824 a\n3984 www NXDOMAIN\n"); /* A later spare is not queried. */
    upstreams_expect_response(&u, "NXDOMAIN rd ra | | . SOA");
    assert_int_equal(upstreams_counter(&u, answered), 1);
    assert_int_equal(upstreams_counter(&u, failed), 0);
    upstreams_run(&u, 4999);
    assert_true(upstreams_resolve(&u, "www A", 1));
    assert_false(upstreams_resolve(&u, "www A", 0));
}

static void stale_response_takes_precedence_over_a_deferred_one(void **state)
{
    setup(2);
    u.o.stale_ms = 3600000;
    upstreams_configure(&u);
    upstreams_script(&u, 'a', "www A", "NOERROR | www 1 A 10.0.0.1");
    upstreams_script(&u, 'b', "www A", "NXDOMAIN | | . SOA");
    resolve("www", 2000);
    u.servers[0].is_unresponsive = true;
    upstreams_resolve(&u, "www A", 2000);
    upstreams_expect_response(&u, "NOERROR rd ra | www 30 A 10.0.0.1");
}

/* The preferred upstream may be waiting for this server, while the spare hides the failure. */
static void deferred_response_to_a_coalesced_query_starts_a_loop_probe(void **state)
{
    setup(2);
    u.o.loop_token = 1;
    upstreams_configure(&u);
    u.servers[1].rcode = DNS_NXDOMAIN;
    u.servers[0].delay_ms = 1500;
    u.servers[0].rcode = DNS_SERVFAIL;
    resolve("refused", 0);
    resolve("refused", 6000);
    assert_int_equal(upstreams_counter(&u, prefetched), 0); /* The preferred upstream has responded. */
    u.o.loop_token = 2;
    upstreams_configure(&u);
    u.servers[0].is_unresponsive = true;
    resolve("single", 4000);
    assert_int_equal(upstreams_counter(&u, prefetched), 0);
    u.o.loop_token = 3;
    upstreams_configure(&u);
    resolve("twice", 0);
    resolve("twice", 4000);
    assert_int_equal(upstreams_counter(&u, prefetched), 1);
}

static void upstream_with_timeouts_is_awaited_until_it_has_long_been_unresponsive(void **state)
{
    setup(2);
    u.servers[1].rcode = DNS_NXDOMAIN;
    u.servers[0].is_unresponsive = true;
    resolve("one", 2500); /* Upstream a has timed out twice, and has owed a response since the start. */
    resolve("two", 20);
    assert_int_equal(u.n_responses, 0);
    forward_cancel(u.forward, 1);
    upstreams_run(&u, 500);
    resolve("three", 20);
    assert_int_equal(u.n_responses, 1);
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(ordered_upstreams_fail_over_and_back),
        TEST(response_of_a_spare_is_cached_briefly),
        TEST(negative_response_of_a_spare_waits),
        TEST(negative_response_does_not_wait_for_an_upstream_that_has_stopped),
        TEST(error_of_a_spare_waits),
        TEST(dead_upstream_delays_only_the_first_negative_response),
        TEST(preferred_upstream_gets_a_quarter_of_a_short_timeout),
        TEST(only_responses_of_spares_expire_after_five_seconds),
        TEST(fastest_upstream_of_an_unordered_route_is_no_spare),
        TEST(only_negative_responses_are_deferred),
        TEST(deferred_response_is_used_at_the_timeout_and_cached_briefly),
        TEST(stale_response_takes_precedence_over_a_deferred_one),
        TEST(deferred_response_to_a_coalesced_query_starts_a_loop_probe),
        TEST(upstream_with_timeouts_is_awaited_until_it_has_long_been_unresponsive),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
