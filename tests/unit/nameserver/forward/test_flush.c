/* Tests what a flush removes from the cache, and that nothing from before it returns. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tests/unit/nameserver/forward/upstreams.h"

#define MANY 2000 /* Responses that need several steps of a flush. */

static struct upstreams u;

static int setup(void **state)
{
    upstreams_init(&u, 1, 64);
    u.o.cache_bytes = 1 << 20;
    u.o.stale_ms = 3600000;
    upstreams_configure(&u);
    u.servers[0].ttl_s = 600;
    u.is_quiet = true;
    return 0;
}

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

static void begin(const char *domain)
{
    const struct dns_name name = packet_name(domain);
    forward_flush_begin(u.forward, &name);
}

/* Completes the flush, and returns the number of responses that it removes from here on. */
static uint64_t finish(void)
{
    uint64_t n_removed = 0;
    while (!forward_flush_step(u.forward, &n_removed))
        continue;
    return n_removed;
}

static uint64_t flush(const char *domain)
{
    begin(domain);
    return finish();
}

static bool is_cached(const char *query) /* Also caches the response. */
{
    return upstreams_resolve(&u, query, 30);
}

static void fill(void)
{
    char query[32];
    for (int i = 0; i < MANY; i++) {
        snprintf(query, sizeof(query), "n%d.example A", i);
        assert_false(is_cached(query));
    }
}

static void name_selects_its_types_subdomains_and_aliases(void **state)
{
    static const struct {
        const char *query, *response;
        bool is_removed;
    } cases[] = {
        {"cdn.example A", "NOERROR | cdn.example A 10.0.0.1", true},
        {"cdn.example AAAA", "NOERROR | | example SOA", true},
        {"x.y.cdn.example A", "NXDOMAIN | | example SOA", true},
        {"www.other A", "NOERROR | www.other CNAME CDN.example, CDN.example A 10.0.0.1", true},
        {"gone.other A", "NXDOMAIN | gone.other CNAME x.cdn.example | example SOA", true},
        {"other NS", "NOERROR | other NS ns.cdn.example | | ns.cdn.example A 10.0.0.1", true},
        {"example A", "NOERROR | example A 10.0.0.1", false},
        {"mycdn.example A", "NOERROR | mycdn.example A 10.0.0.1", false},
        {"ftp.other A", "NOERROR | ftp.other CNAME example, example A 10.0.0.1", false},
    };
    const size_t n_cases = sizeof(cases) / sizeof(cases[0]);
    for (size_t i = 0; i < n_cases; i++) {
        upstreams_script(&u, 'a', cases[i].query, cases[i].response);
        assert_false(is_cached(cases[i].query));
    }
    assert_int_equal(flush("cdn.example"), 6);
    for (size_t i = 0; i < n_cases; i++)
        assert_int_equal(is_cached(cases[i].query), !cases[i].is_removed);
    assert_int_equal(flush("."), n_cases);
    assert_int_equal(flush("."), 0);
}

static void failures_and_stale_responses_are_removed(void **state)
{
    assert_false(is_cached("www.example A"));
    upstreams_run(&u, 700000);
    u.servers[0].rcode = DNS_SERVFAIL;
    assert_false(is_cached("www.example A"));
    assert_true(is_cached("www.example A"));
    assert_int_equal(dns_rcode(u.response), DNS_NOERROR);
    assert_int_equal(flush("."), 1);
    assert_false(is_cached("www.example A"));
    assert_int_equal(dns_rcode(u.response), DNS_SERVFAIL);
}

static void response_in_flight_serves_only_its_client(void **state)
{
    upstreams_script(&u, 'a', "www.example A", "NOERROR | www.example A 10.0.0.1");
    assert_false(upstreams_resolve(&u, "www.example A", 0));
    flush("other");
    upstreams_run(&u, 30);
    assert_int_equal(u.n_responses, 1);
    assert_false(upstreams_resolve(&u, "www.example A", 0));
    flush(".");
    assert_false(upstreams_resolve(&u, "www.example A", 30));
    assert_int_equal(upstreams_counter(&u, sent), 3);
    assert_int_equal(u.n_responses, 3);
    assert_true(is_cached("www.example A"));
}

static void failure_in_flight_is_not_cached(void **state)
{
    u.servers[0].rcode = DNS_SERVFAIL;
    assert_false(upstreams_resolve(&u, "www.example A", 0));
    flush(".");
    upstreams_run(&u, 30);
    u.servers[0].is_unresponsive = true;
    assert_false(upstreams_resolve(&u, "www.example A", 0));
    flush(".");
    upstreams_run(&u, u.o.timeout_ms);
    assert_int_equal(u.n_responses, 2);
    assert_false(upstreams_resolve(&u, "www.example A", 0));
}

static void referral_in_flight_does_not_fill_the_cache(void **state)
{
    u.local_domain = "lan";
    u.may_recurse = u.is_partial = true;
    upstreams_script(&u, UPSTREAM_LOCAL, "www.a.sub.lan A",
                     "NOERROR | | sub.lan NS ns.sub.lan | ns.sub.lan A 192.0.2.2");
    upstreams_script(&u, 'b', "www.a.sub.lan A", "NOERROR | | a.sub.lan NS ns.a.sub.lan | ns.a.sub.lan A 192.0.2.3");
    upstreams_script(&u, 'c', "www.a.sub.lan A", "NOERROR aa | www.a.sub.lan A 10.0.0.1");
    assert_false(upstreams_resolve(&u, "www.a.sub.lan A", 0));
    flush(".");
    upstreams_run(&u, 100);
    assert_int_equal(dns_answer_count(u.response), 1);
    assert_int_equal(flush("."), 0);
}

static void large_cache_is_flushed_in_steps(void **state)
{
    uint64_t n_removed = 0;
    fill();
    begin(".");
    assert_false(forward_flush_step(u.forward, &n_removed));
    assert_in_range(n_removed, 1, MANY / 2);
    assert_false(is_cached("new.example A")); /* A flush may have passed the place of this response. */
    assert_int_equal(n_removed + finish(), MANY);
    assert_false(is_cached("new.example A"));
    assert_true(is_cached("new.example A"));
}

static void new_options_complete_a_flush(void **state)
{
    uint64_t n_removed = 0;
    fill();
    begin("other");
    assert_false(forward_flush_step(u.forward, &n_removed));
    u.o.timeout_ms++;
    upstreams_configure(&u);
    assert_true(forward_flush_step(u.forward, &n_removed));
    assert_int_equal(n_removed, 0);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(name_selects_its_types_subdomains_and_aliases),
        TEST(failures_and_stale_responses_are_removed),
        TEST(response_in_flight_serves_only_its_client),
        TEST(failure_in_flight_is_not_cached),
        TEST(referral_in_flight_does_not_fill_the_cache),
        TEST(large_cache_is_flushed_in_steps),
        TEST(new_options_complete_a_flush),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
