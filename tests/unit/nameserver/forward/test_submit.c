/* Tests the responses that need no upstream, and what each client gets beyond the shared response. */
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

static const struct cookies cookies = {.secrets = {.n = 1}};

static void setup(void)
{
    upstreams_init(&u, 1, 8);
    u.o.cache_bytes = 1 << 20;
    upstreams_configure(&u);
    u.client = (struct cookie_client){&cookies, (const uint8_t *)"\12\0\0\1", 4};
    upstreams_script(&u, 'a', "www A", "NOERROR opt | www A 10.0.0.1");
}

#define SOA(zone, ttl) zone " " ttl " SOA " zone " nobody.invalid 1 3600 1200 604800 " ttl
#define ZEROS(n)       "0.0.0.0.0.0.0.0.0.0." n

static void special_use_zones_have_the_records_of_rfc_6303(void **state)
{
    static const char *const cases[][2] = {
        {"localhost A opt", "NOERROR aa rd ra opt | localhost 10800 A 127.0.0.1"},
        {"x.localhost AAAA", "NOERROR aa rd ra | x.localhost 10800 AAAA ::1"},
        {"localhost NS", "NOERROR aa rd ra | | " SOA("localhost", "10800")},
        {"invalid A", "NXDOMAIN aa rd ra | | " SOA("invalid", "5")},
        {"local SOA", "NOERROR aa rd ra | | " SOA("local", "5")},
        {"x.local A", "NXDOMAIN aa rd ra | | " SOA("local", "5")},
        {"10.in-addr.arpa NS", "NOERROR aa rd ra | 10.in-addr.arpa 5 NS 10.in-addr.arpa"},
        {"10.in-addr.arpa SOA", "NOERROR aa rd ra | " SOA("10.in-addr.arpa", "5")},
        {"0.10.in-addr.arpa NS", "NOERROR aa rd ra | | " SOA("10.in-addr.arpa", "5")},
        {"0.10.in-addr.arpa SOA", "NOERROR aa rd ra | | " SOA("10.in-addr.arpa", "5")},
        {ZEROS(ZEROS("0.0.0.0.0.0.0.0.0.d.f.ip6.arpa PTR")), "NOERROR aa rd ra | | " SOA("d.f.ip6.arpa", "5")},
        {"example A opt", "REFUSED rd ra opt ede=20"},
        {"10.in-addr.arpa.local.example A", "REFUSED rd ra"},
    };
    const size_t n = sizeof(cases) / sizeof(cases[0]);
    setup();
    u.o.table.n_routes = 0;
    upstreams_configure(&u);
    for (size_t i = 0; i < n; i++) {
        assert_true(upstreams_resolve(&u, cases[i][0], 0));
        upstreams_expect_response(&u, cases[i][1]);
    }
    assert_int_equal(upstreams_counter(&u, queries), n);
    assert_int_equal(upstreams_counter(&u, answered_locally), n - 2);
    assert_int_equal(upstreams_counter(&u, refused), 2);
}

static void special_use_names_go_only_to_private_upstreams(void **state)
{
    upstreams_init(&u, 3, 8);
    memcpy(u.o.table.servers[0].address, "\1\1\1\1", 4);
    memcpy(u.o.table.servers[2].address, "\1\1\1\3", 4);
    upstreams_configure(&u);
    assert_true(upstreams_resolve(&u, "localhost A", 0));
    upstreams_resolve(&u, "x.localhost A", 20);
    upstreams_resolve(&u, "local A", 20);
    upstreams_expect(&u, "0 b\n20 x.localhost NOERROR\n20 b\n40 local NOERROR\n");
    u.o.table.servers[0].address[0] = 10; /* After a reload, upstream a is private. */
    upstreams_configure(&u);
    upstreams_resolve(&u, "x.local A", 0);
    upstreams_expect(&u, "40 a\n40 b\n");
}

static void domain_section_overrides_a_special_use_zone(void **state)
{
    setup();
    upstreams_route(&u, "localhost", "b");
    upstreams_route(&u, "local", "");
    memcpy(u.o.table.servers[1].address, "\1\1\1\2", 4);
    upstreams_configure(&u);
    assert_false(upstreams_resolve(&u, "localhost A", 20));
    assert_true(upstreams_resolve(&u, "x.local A", 0));
    upstreams_expect_response(&u, "REFUSED rd ra");
}

static void each_client_gets_its_own_options(void **state)
{
    static const char *const cases[][2] = {
        {"www A opt", "NOERROR rd ra opt | www A 10.0.0.1"},
        {"www A nsid cookie", "NOERROR rd ra opt nsid cookie | www A 10.0.0.1"},
        {"www A cookie", "NOERROR rd ra opt cookie | www A 10.0.0.1"},
        {"www A nsid", "NOERROR rd ra opt nsid | www A 10.0.0.1"},
    };
    const size_t n = sizeof(cases) / sizeof(cases[0]);
    setup();
    for (size_t i = 0; i < n; i++) {
        u.o.timeout_ms++; /* Flushes the cache. */
        upstreams_configure(&u);
        assert_false(upstreams_resolve(&u, cases[(i + 1) % n][0], 0));
        assert_false(upstreams_resolve(&u, cases[i][0], 20));
        upstreams_expect_response(&u, cases[i][1]);
        assert_true(upstreams_resolve(&u, cases[i][0], 0));
        upstreams_expect_response(&u, cases[i][1]);
    }
    assert_int_equal(upstreams_counter(&u, cached), n);
    assert_int_equal(upstreams_counter(&u, answered), n);
    assert_int_equal(upstreams_counter(&u, sent), n);
    assert_int_equal(upstreams_counter(&u, stale), 0);
    u.client.cookies = NULL;
    upstreams_resolve(&u, "www A cookie", 0);
    upstreams_expect_response(&u, cases[0][1]);
}

/* Returns the length of the response of 672 bytes for a client with this UDP size. It is the same from the cache. */
static size_t length_for(const char *options, size_t udp_size)
{
    char query[64];
    snprintf(query, sizeof(query), "big A %s size=%zu", options, udp_size);
    u.o.timeout_ms++;
    upstreams_configure(&u);
    assert_false(upstreams_resolve(&u, query, 20));
    size_t len = u.response_len;
    assert_true(upstreams_resolve(&u, query, 0));
    assert_int_equal(u.response_len, len);
    assert_int_equal(forward_is_truncated(u.response), len < 672);
    return len;
}

static void response_and_options_fit_the_udp_size(void **state)
{
    setup();
    upstreams_script(&u, 'a', "big A", packet_repeat("NOERROR opt |", "big A 10.0.0.#", 40));
    assert_int_equal(length_for("", 672), 672);
    assert_int_equal(length_for("", 671), 32);
    assert_int_equal(length_for("nsid", 680), 680);
    assert_int_equal(length_for("nsid", 679), 672); /* The NSID is optional, but the cookie is not. */
    assert_int_equal(length_for("cookie", 700), 700);
    assert_int_equal(length_for("cookie", 699), 60);
}

static void response_fits_the_buffer_of_the_request(void **state)
{
    uint8_t packet[DNS_UDP_MAX];
    setup();
    upstreams_script(&u, 'a', "big A", packet_repeat("NOERROR |", "big A 10.0.0.#", 100));
    upstreams_resolve(&u, "big A tcp", 20);
    assert_int_equal(dns_answer_count(u.response), 100);
    assert_int_equal(upstreams_submit_packet(&u, "big", packet, upstreams_query("big", DNS_A, 0, packet), true, 1), 21);
}

static void overload_gets_servfail_with_the_flags_and_case_of_the_client(void **state)
{
    setup();
    u.has_no_ra = true;
    for (int i = 0; i < 4; i++)
        assert_false(upstreams_resolve(&u, "www A", 0));
    assert_false(forward_is_idle(u.forward));
    assert_true(upstreams_resolve(&u, "FTP A cookie", 0));
    upstreams_expect_response(&u, "SERVFAIL rd opt cookie");
    assert_int_equal(upstreams_counter(&u, overload_rejected), 1);
}

static void cluster_is_authoritative_and_never_gets_rd(void **state)
{
    setup();
    upstreams_route(&u, "dc2.lan", "b")->is_cluster = true;
    upstreams_route(&u, "corp", "b");
    u.is_verbose = u.has_no_ra = true;
    upstreams_script(&u, 'b', "web.dc2.lan A", "NXDOMAIN | | dc2.lan SOA");
    upstreams_script(&u, 'b', "db.dc2.lan A", "REFUSED");
    for (int i = 0; i < 2; i++) { /* From the cluster, and then from the cache. */
        assert_int_equal(upstreams_resolve(&u, "web.dc2.lan A", 20), i == 1);
        upstreams_expect_response(&u, "NXDOMAIN aa rd | | dc2.lan SOA");
    }
    upstreams_resolve(&u, "db.dc2.lan A", 20);
    upstreams_expect_response(&u, "REFUSED rd");
    upstreams_resolve(&u, "x.corp A", 20);
    upstreams_expect_response(&u, "NOERROR rd");
    upstreams_expect(
        &u, "0 b web.dc2.lan A nord opt\n20 web.dc2.lan NXDOMAIN\n40 b db.dc2.lan A nord opt\n60 db.dc2.lan REFUSED\n"
            "60 b x.corp A\n80 x.corp NOERROR\n");
}

static void cluster_times_out_after_one_second(void **state)
{
    setup();
    upstreams_route(&u, "dc2.lan", "b")->is_cluster = true;
    upstreams_configure(&u);
    u.servers[1].is_unresponsive = true;
    upstreams_resolve(&u, "web.dc2.lan A", 1000);
    upstreams_expect(&u, "0 b\n400 b\n984 web.dc2.lan SERVFAIL\n");
    assert_int_equal(upstreams_counter(&u, failed), 1);
    assert_int_equal(upstreams_counter(&u, timeouts), 2);
    assert_true(upstreams_resolve(&u, "web.dc2.lan A", 0));
    assert_int_equal(upstreams_counter(&u, servfail_cache_hits), 1);
}

static void renamed_cluster_response_starts_with_a_random_record(void **state)
{
    setup();
    struct forward_route *route = upstreams_route(&u, "dc2.lan", "b");
    route->is_cluster = true;
    route->remote_domain = packet_name("lan");
    upstreams_configure(&u);
    upstreams_script(&u, 'b', "web.lan SRV", "NOERROR | web.lan SRV 0 1 1 a.lan, web.lan SRV 0 1 2 b.lan");
    unsigned n_rotated = 0;
    for (int i = 0; i < 40; i++) {
        upstreams_resolve(&u, "web.dc2.lan SRV", 20);
        n_rotated += strstr(upstreams_response_text(&u), "| web.dc2.lan SRV 0 1 2 b.dc2.lan") != NULL;
    }
    assert_in_range(n_rotated, 10, 30);
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(special_use_zones_have_the_records_of_rfc_6303),
        TEST(special_use_names_go_only_to_private_upstreams),
        TEST(domain_section_overrides_a_special_use_zone),
        TEST(each_client_gets_its_own_options),
        TEST(response_and_options_fit_the_udp_size),
        TEST(response_fits_the_buffer_of_the_request),
        TEST(overload_gets_servfail_with_the_flags_and_case_of_the_client),
        TEST(cluster_is_authoritative_and_never_gets_rd),
        TEST(cluster_times_out_after_one_second),
        TEST(renamed_cluster_response_starts_with_a_random_record),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
