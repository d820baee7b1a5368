/* Tests the names of clusters: this cluster's own subdomain, nested subdomains, and denials while a cluster is cut off.
 * This cluster is dc1, and upstream b serves dc2. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tests/unit/nameserver/forward/upstreams.h"

static struct upstreams u;

static uint8_t add_cluster(const char *domain, const char *servers)
{
    struct forward_route *route = upstreams_route(&u, domain, servers);
    route->is_cluster = true;
    route->remote_domain = packet_name("lan");
    upstreams_configure(&u);
    return (uint8_t)route->number;
}

static uint8_t dc2;

static int setup(void **state)
{
    upstreams_init(&u, 1, 8);
    u.local_domain = "lan";
    u.may_recurse = true;
    u.o.own_subdomain = packet_name("dc1.lan");
    dc2 = add_cluster("dc2.lan", "b");
    return 0;
}

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

static void own_subdomain_is_answered_from_local_data(void **state)
{
    u.is_verbose = true;
    upstreams_script(&u, UPSTREAM_LOCAL, "web.lan SRV", "NOERROR aa | web.lan SRV 0 1 80 a.web.lan");
    assert_true(upstreams_resolve(&u, "web.dc1.lan SRV", 0));
    upstreams_expect_response(&u, "NOERROR aa rd ra | web.dc1.lan SRV 0 1 80 a.web.dc1.lan");
    upstreams_expect(&u, "0 own web.lan SRV nord\n");
    u.has_no_local_response = true;
    assert_true(upstreams_resolve(&u, "web.dc2.dc1.lan A", 0));
    upstreams_expect_response(&u, "NXDOMAIN rd ra");
}

static void upstream_cannot_speak_for_the_own_subdomain(void **state)
{
    upstreams_script(&u, 'a', "www A", "NOERROR | www CNAME web.dc1.lan, web.dc1.lan A 6.6.6.6");
    upstreams_script(&u, UPSTREAM_LOCAL, "web.lan A", "NOERROR aa | web.lan A 10.0.0.1");
    upstreams_resolve(&u, "www A", 20);
    upstreams_expect_response(&u, "NOERROR rd ra | www CNAME web.dc1.lan, web.dc1.lan A 10.0.0.1");
}

static void name_that_selects_a_cluster_twice_is_not_forwarded(void **state)
{
    static const char *const denied[] = {"web.dc2.dc9.dc2.lan A", "dc2.dc2.dc9.dc2.lan A",
                                         "all.web.dc2.dc2.lan A nord"};
    static const char *const forwarded[] = {"dc2.web.dc2.lan A", "_http._tcp.all.dc2.web.dc2.lan SRV",
                                            "peers.dc2.web.dc2.lan A", "web.dc3.dc2.lan A", "web.dc22.dc2.lan A"};
    for (size_t i = 0; i < sizeof(denied) / sizeof(denied[0]); i++) {
        assert_true(upstreams_resolve(&u, denied[i], 0));
        assert_int_equal(dns_rcode(u.response), DNS_NXDOMAIN);
    }
    for (size_t i = 0; i < sizeof(forwarded) / sizeof(forwarded[0]); i++)
        assert_false(upstreams_resolve(&u, forwarded[i], 20));
}

/* Returns the RCODE of a failover to `targets`, with this local response. */
static uint16_t rcode_with(const struct failover_list *targets, const char *local_response)
{
    u.failover = targets;
    upstreams_script(&u, UPSTREAM_LOCAL, "web.lan A", local_response);
    upstreams_resolve(&u, "web.lan A", 2000);
    return dns_rcode(u.response);
}

static void service_is_not_denied_while_a_cluster_is_cut_off(void **state)
{
    struct failover_list targets = {.clusters = {dc2}, .ttl_s = 5, .apex_len = 5, .has_failed_here = true};
    u.servers[1].is_closed = true;
    assert_int_equal(rcode_with(&targets, "NXDOMAIN aa"), DNS_SERVFAIL);
    assert_int_equal(rcode_with(&targets, "NOERROR aa"), DNS_NOERROR);
    targets.has_failed_here = false;
    assert_int_equal(rcode_with(&targets, "NOERROR aa"), DNS_SERVFAIL);
    assert_int_equal(rcode_with(&targets, "NOERROR aa | web.lan A 10.0.0.1"), DNS_NOERROR);
}

static void failover_skips_this_cluster(void **state)
{
    const struct failover_list targets = {.clusters = {add_cluster("dc1.lan", ""), dc2}, .ttl_s = 5, .apex_len = 5};
    u.servers[1].rcode = DNS_NXDOMAIN;
    assert_int_equal(rcode_with(&targets, "NXDOMAIN aa"), DNS_NXDOMAIN);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(own_subdomain_is_answered_from_local_data),
        TEST(upstream_cannot_speak_for_the_own_subdomain),
        TEST(name_that_selects_a_cluster_twice_is_not_forwarded),
        TEST(service_is_not_denied_while_a_cluster_is_cut_off),
        TEST(failover_skips_this_cluster),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
