/* Tests responses that have several sources: CNAMEs, delegations and reverse names. The local domain is "lan", the
 * default upstream is a, and local data appears in the log as "own". */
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

#define REVERSE "1.0.9.10.in-addr.arpa"
#define LOCAL   UPSTREAM_LOCAL

static void setup(void)
{
    upstreams_init(&u, 1, 4);
    u.o.cache_bytes = 1 << 20;
    upstreams_configure(&u);
    u.servers[0].ttl_s = 60;
    u.may_recurse = u.is_verbose = true;
    u.local_domain = "lan";
}

/* Resolves a query for which local data has only a part of the response. */
static bool resolve_partial(const char *query, uint64_t ms)
{
    u.is_partial = true;
    bool is_immediate = upstreams_resolve(&u, query, ms);
    u.is_partial = false;
    return is_immediate;
}

/* ── CNAMEs ── */

static void local_alias_is_completed_by_the_upstream(void **state)
{
    setup();
    upstreams_script(&u, LOCAL, "db.lan A", "NOERROR aa do | db.lan 5 CNAME db.example");
    upstreams_script(&u, 'a', "db.example A", "NOERROR ad do | db.example A 10.0.0.1");
    resolve_partial("DB.lan A cd do", 100);
    upstreams_expect(&u, "0 own db.lan A cd do\n0 a db.example A cd do\n20 DB.lan NOERROR\n");
    upstreams_expect_response(&u, "NOERROR aa rd ra cd do | DB.lan 5 CNAME db.example, db.example A 10.0.0.1");
    assert_true(resolve_partial("db.lan A cd do", 0)); /* Only the remote step is cached. */
    upstreams_expect(&u, "100 own db.lan A cd do\n");
    assert_int_equal(upstreams_counter(&u, chased), 2);
    assert_true(forward_is_idle(u.forward));
}

static void local_data_overrides_what_an_upstream_says_about_a_local_target(void **state)
{
    setup();
    upstreams_script(&u, 'a', "www.example A", "NOERROR | www.example CNAME web.lan, web.lan A 6.6.6.6");
    upstreams_script(&u, LOCAL, "web.lan A", "NOERROR aa | web.lan 5 A 10.0.0.1");
    upstreams_resolve(&u, "www.example A", 100);
    upstreams_expect(&u, "0 a www.example A\n20 own web.lan A\n20 www.example NOERROR\n");
    upstreams_expect_response(&u, "NOERROR rd ra | www.example CNAME web.lan, web.lan 5 A 10.0.0.1");
    upstreams_script(&u, LOCAL, "web.lan A", "NXDOMAIN aa | | lan SOA");
    assert_true(upstreams_resolve(&u, "www.example A", 0));
    upstreams_expect_response(&u, "NXDOMAIN rd ra | www.example CNAME web.lan | lan SOA");
}

static void chain_passes_through_several_routes(void **state)
{
    setup();
    upstreams_route(&u, "corp", "b");
    upstreams_script(&u, 'a', "www.example MX", "NXDOMAIN | www.example CNAME x.example, x.example CNAME y.corp");
    upstreams_script(&u, 'b', "y.corp MX", "NOERROR aa | y.corp CNAME z.example");
    upstreams_script(&u, 'a', "z.example MX", "NOERROR | z.example MX 1 m.example | | m.example A 10.0.0.1");
    upstreams_resolve(&u, "www.example MX tcp", 100);
    upstreams_expect(&u, "0 a+tcp www.example MX\n20 b+tcp y.corp MX\n40 a+tcp z.example MX\n60 www.example NOERROR\n");
    upstreams_expect_response(&u, "NOERROR rd ra | www.example CNAME x.example, x.example CNAME y.corp, "
                                  "y.corp CNAME z.example, z.example MX 1 m.example | | m.example A 10.0.0.1");
}

static void nothing_is_followed_without_recursion(void **state)
{
    setup();
    upstreams_script(&u, 'a', "www.example A", "NOERROR | www.example CNAME web.lan");
    upstreams_script(&u, LOCAL, "db.lan A", "NOERROR aa | db.lan CNAME db.example");
    upstreams_resolve(&u, "www.example A nord", 100);
    upstreams_expect_response(&u, "NOERROR ra | www.example CNAME web.lan");
    u.may_recurse = false;
    upstreams_resolve(&u, "www.example A", 100);
    upstreams_expect_response(&u, "NOERROR rd ra | www.example CNAME web.lan");
    assert_int_equal(upstreams_counter(&u, chased), 0);
    assert_true(resolve_partial("db.lan A", 0));
    upstreams_expect_response(&u, "NOERROR aa rd ra | db.lan CNAME db.example");
}

static void cname_loop_fails_after_twelve_restarts(void **state)
{
    setup();
    upstreams_script(&u, LOCAL, "x.lan A", "NOERROR aa | x.lan CNAME x.example");
    upstreams_script(&u, 'a', "x.example A", "NOERROR | x.example CNAME x.lan, x.lan A 6.6.6.6");
    for (int i = 1; i <= 2; i++) { /* The second chase reuses the slot of the first. */
        resolve_partial("x.lan A", 100);
        upstreams_expect_response(&u, "SERVFAIL rd ra");
        assert_int_equal(upstreams_counter(&u, cached), 6 * i - 1);
    }
}

static void failed_step_fails_the_chase_with_its_reason(void **state)
{
    setup();
    upstreams_script(&u, LOCAL, "db.lan A", "NOERROR aa | db.lan CNAME db.example");
    upstreams_script(&u, 'a', "db.example A", "REFUSED ede=18");
    resolve_partial("db.lan A opt", 100);
    upstreams_expect_response(&u, "SERVFAIL rd ra opt ede=18");
}

static void local_error_is_passed_on(void **state)
{
    setup();
    upstreams_script(&u, LOCAL, "db.lan A", "FORMERR");
    assert_true(resolve_partial("db.lan A opt", 0));
    upstreams_expect(&u, "0 own db.lan A opt\n");
    upstreams_expect_response(&u, "FORMERR rd ra");
}

static void step_is_repeated_once_without_edns(void **state)
{
    setup();
    upstreams_script(&u, LOCAL, "db.lan A", "NOERROR aa | db.lan CNAME db.example");
    upstreams_script(&u, 'a', "db.example A", "FORMERR");
    resolve_partial("db.lan A opt", 100);
    upstreams_expect(&u, "0 own db.lan A opt\n0 a db.example A opt\n20 a db.example A\n40 db.lan SERVFAIL\n");
}

static void timeout_covers_the_whole_chase(void **state)
{
    setup();
    upstreams_route(&u, "corp", "b");
    u.servers[0].delay_ms = 3000;
    u.servers[1].is_unresponsive = true;
    upstreams_script(&u, 'a', "www.example A", "NOERROR | www.example CNAME www.corp");
    upstreams_resolve(&u, "www.example A opt", 3999);
    upstreams_expect_response(&u, "none");
    upstreams_run(&u, 1);
    upstreams_expect_response(&u, "SERVFAIL rd ra opt ede=22 | www.example CNAME www.corp");
    assert_true(forward_is_idle(u.forward));
}

static void chain_is_limited_in_size(void **state)
{
    char chain[4096] = "NOERROR | n0.example CNAME n1.example";
    setup();
    for (int i = 1; i < 90; i++)
        sprintf(chain + strlen(chain), ", n%d.example CNAME n%d.example", i, i + 1);
    strcat(chain, ", n90.example CNAME web.lan");
    upstreams_script(&u, 'a', "n0.example A", chain);
    upstreams_script(&u, LOCAL, "web.lan A", "NOERROR | web.lan A 10.0.0.1");
    upstreams_resolve(&u, "n0.example A tcp", 100);
    upstreams_expect(&u, "0 a+tcp n0.example A\n20 n0.example SERVFAIL\n");
}

static void result_that_cannot_be_appended_is_truncated_or_fails(void **state)
{
    setup();
    upstreams_script(&u, LOCAL, "db.lan A", "NOERROR aa | db.lan CNAME db.example");
    upstreams_script(&u, 'a', "db.example A", packet_repeat("NXDOMAIN | |", "example NS ns#.example", 30));
    resolve_partial("db.lan A", 100);
    upstreams_expect_response(&u, "NOERROR tc rd ra");
    upstreams_script(&u, 'a', "db.example A", "NOERROR | db.example A 10.0.0.1");
    u.servers[0].padding = (size_t)-1; /* The last byte is missing. */
    resolve_partial("db.lan A tcp", 100);
    upstreams_expect_response(&u, "SERVFAIL rd ra");
}

static void local_step_has_the_identity_and_the_remaining_space_of_the_client(void **state)
{
    setup();
    u.client = (struct cookie_client){.address = (const uint8_t *)"\12\1\2\3", .len = 4};
    upstreams_script(&u, 'a', "www.example A", "NOERROR opt | www.example CNAME web.lan, web.lan A 6.6.6.6");
    upstreams_script(&u, LOCAL, "web.lan A", "NOERROR");
    upstreams_resolve(&u, "www.example A subnet size=600", 100);
    upstreams_expect(&u, "0 a www.example A opt\n20 own web.lan A opt subnet\n20 www.example NOERROR\n");
    assert_int_equal(u.local_query.client.len, 4);
    assert_memory_equal(u.local_client, "\12\1\2\3", 4);
    assert_int_equal(u.local_query.cap,
                     600 - strlen("www.example") + strlen("web.lan") - 21); /* The CNAME has 21 bytes. */
    upstreams_resolve(&u, "www.example A opt", 0);
    upstreams_expect(&u, "100 own web.lan A opt\n");
}

static void local_step_gets_the_whole_limit_if_the_chain_is_short_or_fills_it(void **state)
{
    char chain[4096] = "NOERROR | n0.example CNAME n1.example";
    setup();
    upstreams_script(&u, LOCAL, "web.lan A", "NOERROR");
    resolve_partial("web.lan A", 0);
    assert_int_equal(u.local_query.cap, 512);
    for (int i = 1; i < 25; i++)
        sprintf(chain + strlen(chain), ", n%d.example CNAME n%d.example", i, i + 1);
    strcat(chain, ", n25.example CNAME web.lan");
    upstreams_script(&u, 'a', "n0.example A", chain);
    enum { CHAIN_END = 28 + 9 * 24 + 16 * 25 + 21, OWN_QUERY = 25 + DNS_OPT_LEN };
    char query[64];
    sprintf(query, "n0.example A size=%d", CHAIN_END + DNS_OPT_LEN);
    upstreams_resolve(&u, query, 100);
    assert_int_equal(u.local_query.cap, OWN_QUERY);
    u.o.timeout_ms++; /* Flushes the cache. */
    upstreams_configure(&u);
    sprintf(query, "n0.example A size=%d", CHAIN_END + DNS_OPT_LEN - 1);
    upstreams_resolve(&u, query, 100);
    assert_int_equal(u.local_query.cap, CHAIN_END + DNS_OPT_LEN - 1);
}

static void missing_local_response_fails_at_once(void **state)
{
    setup();
    u.has_no_local_response = true;
    upstreams_script(&u, 'a', "www A", "NOERROR | www CNAME web.lan");
    upstreams_resolve(&u, "www A", 100);
    upstreams_expect_response(&u, "SERVFAIL rd ra | www CNAME web.lan");
    assert_true(forward_is_idle(u.forward));
}

static void add_cluster(void)
{
    struct forward_route *route = upstreams_route(&u, "dc2.lan", "b");
    route->is_cluster = true;
    route->remote_domain = packet_name("lan");
    upstreams_configure(&u);
    upstreams_script(&u, 'b', "web.lan A", "NOERROR | web.lan A 10.2.0.1");
}

static void local_target_can_fail_over(void **state)
{
    setup();
    add_cluster();
    u.fails_over_locally = true;
    upstreams_script(&u, 'a', "www A", "NOERROR | www CNAME web.lan");
    upstreams_resolve(&u, "www A", 100);
    upstreams_expect(&u, "0 a www A\n20 own web.lan A\n20 b web.lan A nord opt\n40 www NOERROR\n");
    upstreams_expect_response(&u, "NOERROR rd ra | www CNAME web.lan, web.lan 5 A 10.2.0.1");
}

static void result_of_a_failover_counts_as_local_data(void **state)
{
    setup();
    add_cluster();
    u.failover = &(struct failover_list){.clusters = {1}, .ttl_s = 60, .apex_len = 5};
    upstreams_script(&u, 'b', "web.lan A", "NOERROR | web.lan CNAME web.example");
    upstreams_script(&u, 'a', "web.example A", "NOERROR | web.example A 10.0.0.1");
    upstreams_resolve(&u, "web.lan A", 100);
    upstreams_expect_response(&u, "NOERROR aa rd ra | web.lan CNAME web.example, web.example A 10.0.0.1");
}

static void cluster_is_queried_without_rd_and_is_authoritative(void **state)
{
    setup();
    add_cluster();
    upstreams_route(&u, "plain.lan", "c")->is_cluster = true;
    upstreams_configure(&u);
    upstreams_script(&u, LOCAL, "db.lan A", "NOERROR aa | db.lan CNAME db.plain.lan");
    upstreams_script(&u, 'c', "db.plain.lan A", "NOERROR | db.plain.lan CNAME db.example");
    upstreams_script(&u, 'a', "db.example A", "NOERROR | db.example A 10.0.0.1");
    resolve_partial("db.lan A", 100);
    upstreams_expect(&u, "0 own db.lan A\n0 c db.plain.lan A nord opt\n20 a db.example A\n40 db.lan NOERROR\n");
    for (int i = 0; i < 2; i++) { /* From the cluster, and then from the cache. */
        assert_int_equal(resolve_partial("web.dc2.lan A", 100), i == 1);
        upstreams_expect_response(&u, "NOERROR aa rd ra | web.dc2.lan A 10.2.0.1");
    }
}

/* ── delegations: 192.0.2.2 is server b, and so on ── */

static void delegate(const char *referral)
{
    setup();
    upstreams_script(&u, LOCAL, "www.sub.lan A", referral);
    for (char server = 'b'; server <= 'd'; server++)
        upstreams_script(&u, server, "www.sub.lan A", "NOERROR aa | www.sub.lan A 10.0.0.1");
}

static void referral_with_glue_is_followed(void **state)
{
    delegate("NOERROR | | sub.lan NS ns.sub.lan | ns.sub.lan A 192.0.2.2");
    resolve_partial("www.sub.lan A", 100);
    upstreams_expect(&u, "0 own www.sub.lan A\n0 b www.sub.lan A nord\n20 www.sub.lan NOERROR\n");
    upstreams_expect_response(&u, "NOERROR rd ra | www.sub.lan A 10.0.0.1");
}

static void delegated_server_can_delegate_and_is_trusted_only_for_its_zone(void **state)
{
    delegate("NOERROR | | sub.lan NS ns.sub.lan | ns.sub.lan A 192.0.2.2");
    upstreams_script(&u, 'b', "www.sub.lan A", "NOERROR | | www.sub.lan NS ns.sub.lan | ns.sub.lan AAAA 2001:db8::3");
    upstreams_script(&u, 'c', "www.sub.lan A", "NOERROR aa | www.sub.lan CNAME bank.example, bank.example A 6.6.6.6");
    upstreams_script(&u, 'a', "bank.example A", "NOERROR | bank.example A 10.0.0.1");
    resolve_partial("www.sub.lan A", 100);
    upstreams_expect(&u, "0 own www.sub.lan A\n0 b www.sub.lan A nord\n20 c www.sub.lan A nord\n"
                         "40 a bank.example A\n60 www.sub.lan NOERROR\n");
    upstreams_expect_response(&u, "NOERROR aa rd ra | www.sub.lan CNAME bank.example, bank.example A 10.0.0.1");
}

static void lame_server_is_skipped(void **state)
{
    delegate("NOERROR | | sub.lan NS ns.sub.lan | ns.sub.lan A 192.0.2.2, ns.sub.lan A 192.0.2.3");
    u.servers[2].delay_ms = 50;
    upstreams_script(&u, 'b', "www.sub.lan A", "NOERROR | | . NS root");
    resolve_partial("www.sub.lan A", 100);
    upstreams_expect_response(&u, "NOERROR rd ra | www.sub.lan A 10.0.0.1");
}

static void referral_of_an_upstream_is_not_followed(void **state)
{
    setup();
    upstreams_script(&u, LOCAL, "db.lan A", "NOERROR aa | db.lan CNAME db.example");
    upstreams_script(&u, 'a', "db.example A", "NOERROR | | example NS ns.example | ns.example A 192.0.2.2");
    resolve_partial("db.lan A", 100);
    upstreams_expect(&u, "0 own db.lan A\n0 a db.example A\n20 db.lan NOERROR\n");
}

static void answer_with_name_servers_is_no_referral(void **state)
{
    delegate("NOERROR aa | www.sub.lan A 10.0.0.2 | sub.lan NS ns.sub.lan | ns.sub.lan A 192.0.2.2");
    assert_true(resolve_partial("www.sub.lan A", 0));
    upstreams_expect(&u, "0 own www.sub.lan A\n");
}

static void name_servers_without_glue_are_looked_up(void **state)
{
    delegate("NOERROR | | sub.lan NS gone.example, sub.lan NS six.example, sub.lan NS alias.example");
    upstreams_script(&u, 'a', "alias.example A", "NOERROR | alias.example CNAME ns.lan");
    upstreams_script(&u, LOCAL, "ns.lan A", "NOERROR aa | ns.lan A 192.0.2.2");
    upstreams_script(&u, 'a', "six.example A", "NOERROR | | example SOA");
    upstreams_script(&u, 'a', "six.example AAAA", "NOERROR | six.example AAAA 2001:db8::3");
    upstreams_script(&u, 'a', "gone.example A", "NXDOMAIN | | example SOA");
    resolve_partial("www.sub.lan A", 200);
    upstreams_expect(&u,
                     "0 own www.sub.lan A\n0 a alias.example A\n20 own ns.lan A\n20 a six.example A\n"
                     "40 a six.example AAAA\n60 a gone.example A\n80 b www.sub.lan A nord\n80 c www.sub.lan A nord\n"
                     "100 www.sub.lan NOERROR\n");
    upstreams_expect_response(&u, "NOERROR rd ra | www.sub.lan A 10.0.0.1");
    assert_int_equal(u.local_query.cap, DNS_UDP_MIN);
}

static void name_server_can_be_in_another_delegated_zone(void **state)
{
    delegate("NOERROR | | sub.lan NS ns.other.lan");
    upstreams_script(&u, LOCAL, "ns.other.lan A",
                     "NOERROR | | other.lan NS x.example, other.lan NS ns2.other.lan | ns2.other.lan A 192.0.2.5");
    upstreams_script(&u, 'e', "ns.other.lan A", "NOERROR aa | ns.other.lan CNAME ns.example");
    upstreams_script(&u, 'a', "ns.example A", "NOERROR | ns.example A 192.0.2.2");
    resolve_partial("www.sub.lan A", 100);
    upstreams_expect(&u, "0 own www.sub.lan A\n0 own ns.other.lan A\n0 e ns.other.lan A nord\n20 a ns.example A\n"
                         "40 b www.sub.lan A nord\n60 www.sub.lan NOERROR\n");
}

static void zone_without_addresses_fails(void **state)
{
    delegate("NOERROR | | sub.lan NS ns.example");
    u.servers[0].ttl_s = 0;
    resolve_partial("www.sub.lan A opt", 100);
    upstreams_expect(
        &u, "0 own www.sub.lan A opt\n0 a ns.example A opt\n20 a ns.example AAAA opt\n40 www.sub.lan SERVFAIL\n");
    upstreams_expect_response(&u, "SERVFAIL rd ra opt ede=22");
}

static void slow_name_server_lookup_is_abandoned_if_there_are_others(void **state)
{
    delegate("NOERROR | | sub.lan NS one.example, sub.lan NS two.example");
    u.is_verbose = false;
    u.servers[0].delay_ms = 350;
    upstreams_script(&u, 'a', "one.example A", "NOERROR | one.example A 192.0.2.2");
    resolve_partial("www.sub.lan A", 1000);
    upstreams_expect(&u, "0 own\n0 a\n304 a\n654 b\n674 www.sub.lan NOERROR\n"); /* The last one is awaited. */
    upstreams_script(&u, LOCAL, "www.sub.lan A",
                     "NOERROR | | sub.lan NS three.example, sub.lan NS ns.sub.lan | ns.sub.lan A 192.0.2.3");
    resolve_partial("www.sub.lan A opt", 1000);
    upstreams_expect(&u, "1000 own\n1000 a\n1304 c\n1324 www.sub.lan NOERROR\n");
}

static void slow_delegated_server_is_awaited(void **state)
{
    delegate("NOERROR | | sub.lan NS ns.sub.lan | ns.sub.lan A 192.0.2.2");
    u.servers[1].delay_ms = 350;
    resolve_partial("www.sub.lan A", 400);
    upstreams_expect_response(&u, "NOERROR rd ra | www.sub.lan A 10.0.0.1");
}

static void no_step_is_sent_after_the_deadline(void **state)
{
    delegate("NOERROR | | sub.lan NS one.example, sub.lan NS ns.sub.lan | ns.sub.lan A 192.0.2.2");
    u.o.timeout_ms = 200;
    upstreams_configure(&u);
    u.servers[0].delay_ms = 100;
    upstreams_route(&u, "corp", "c");
    upstreams_script(&u, 'a', "one.example A", "NOERROR | one.example CNAME one.corp");
    u.servers[2].is_unresponsive = true;
    resolve_partial("www.sub.lan A", 400);
    upstreams_expect(&u, "0 own www.sub.lan A\n0 a one.example A\n100 c one.corp A\n200 www.sub.lan SERVFAIL\n");
}

static void reload_fails_a_query_to_a_delegated_server(void **state)
{
    delegate("NOERROR | | sub.lan NS ns.sub.lan | ns.sub.lan A 192.0.2.2");
    resolve_partial("www.sub.lan A", 8);
    u.o.tries++;
    upstreams_configure(&u);
    u.o.tries++;
    upstreams_configure(&u);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 own www.sub.lan A\n0 b www.sub.lan A nord\n9 www.sub.lan SERVFAIL\n");
}

/* ── reverse names ── */

static void setup_reverse(void)
{
    setup();
    u.is_verbose = false;
    upstreams_script(&u, LOCAL, REVERSE " PTR", "NOERROR aa | " REVERSE " PTR a.web.lan");
}

static void local_reverse_name_replaces_only_an_unhelpful_response(void **state)
{
    static const char local[] = "NOERROR aa rd ra | " REVERSE " PTR a.web.lan";
    static const char *const cases[][2] = {
        {"NOERROR | " REVERSE " 0 PTR host", "NOERROR rd ra | " REVERSE " 0 PTR host"},
        {"NOERROR tc", "NOERROR tc rd ra"},
        {"NOERROR", local},
        {"NXDOMAIN | " REVERSE " CNAME 1.classless", local},
        {"SERVFAIL tc", local},
    };
    setup_reverse();
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        upstreams_script(&u, 'a', REVERSE " PTR", cases[i][0]);
        resolve_partial(REVERSE " PTR", 20);
        upstreams_expect_response(&u, cases[i][1]);
    }
}

static void late_reverse_response_serves_the_next_client(void **state)
{
    setup_reverse();
    u.servers[0].delay_ms = 350;
    assert_false(resolve_partial(REVERSE " A", 500));
    assert_true(resolve_partial(REVERSE " A", 0));
    upstreams_expect(&u, "0 a\n304 own\n304 " REVERSE " NOERROR\n");
}

static void fallback_has_the_full_timeout(void **state)
{
    setup_reverse();
    u.servers[0].is_unresponsive = true;
    upstreams_script(&u, LOCAL, REVERSE " PTR", "NOERROR | | 9.10.in-addr.arpa NS ns.lan | ns.lan A 192.0.2.2");
    u.servers[1].is_unresponsive = true;
    u.o.timeout_ms = 1000;
    upstreams_configure(&u);
    resolve_partial(REVERSE " PTR", 1280);
    upstreams_expect_response(&u, "none");
    upstreams_run(&u, 24);
    upstreams_expect_response(&u, "SERVFAIL rd ra");
}

static void reverse_name_is_answered_during_overload(void **state)
{
    setup_reverse();
    upstreams_resolve(&u, "one A", 0);
    upstreams_resolve(&u, "two A", 0);
    assert_true(resolve_partial(REVERSE " PTR", 0));
    upstreams_expect(&u, "0 a\n0 a\n0 own\n");
    upstreams_expect_response(&u, "NOERROR aa rd ra | " REVERSE " PTR a.web.lan");
    u.has_no_local_response = true;
    assert_true(resolve_partial("2.0.9.10.in-addr.arpa PTR", 0));
    upstreams_expect_response(&u, "SERVFAIL rd ra");
    buf_reset(&u.log);
    assert_true(resolve_partial("alias.lan A", 0));
    assert_true(upstreams_resolve(&u, REVERSE " PTR nord", 0));
    upstreams_expect(&u, ""); /* Only the address of a host is answered from local data. */
}

static void cancelled_chase_leaves_no_timer(void **state)
{
    setup_reverse();
    u.servers[0].delay_ms = 200;
    resolve_partial(REVERSE " A", 100);
    forward_cancel(u.forward, 0);
    assert_true(forward_next_ms(u.forward) == UINT64_MAX);
    upstreams_run(&u, 60000);
    assert_int_equal(u.n_responses, 0);
}

static void set_client(const char *address, uint8_t len)
{
    u.client = (struct cookie_client){.address = (const uint8_t *)address, .len = len};
}

/* Returns true if a private reverse query without RD gets the local response without a query to the upstream. */
static bool is_treated_as_upstream(const char *address, uint8_t len)
{
    set_client(address, len);
    return upstreams_resolve(&u, REVERSE " PTR nord", 20);
}

static void upstream_that_delegates_a_reverse_zone_here_is_answered_locally(void **state)
{
    setup_reverse();
    u.servers[0].ttl_s = 0;
    assert_true(is_treated_as_upstream("\300\0\2\1", 4));
    assert_false(is_treated_as_upstream("\300\0\2\2", 4));
    assert_false(is_treated_as_upstream("\177\0\0\1", 4));
    assert_false(is_treated_as_upstream("\300\0\2\1\0\0\0\0\0\0\0\0\0\0\0\0", 16));
    upstreams_expect_response(&u, "NOERROR aa ra | " REVERSE " PTR a.web.lan"); /* After the upstream's denial. */

    upstreams_route(&u, "corp", "bc");
    u.o.table.servers[1] = (struct forward_server){.address = {127, 0, 0, 53}, .port = 53};
    u.o.table.servers[2] = (struct forward_server){.is_v6 = true, .address = {127, [15] = 3}, .port = 53};
    upstreams_configure(&u);
    assert_true(is_treated_as_upstream("\177\0\0\1", 4));
    assert_false(is_treated_as_upstream("\12\0\0\1", 4));
    assert_false(is_treated_as_upstream("\0\0\0\0", 4));
    assert_true(is_treated_as_upstream("\177\0\0\0\0\0\0\0\0\0\0\0\0\0\0\3", 16));
    assert_false(is_treated_as_upstream("\177\0\0\0\0\0\0\0\0\0\0\0\0\0\0\4", 16));
}

static void only_private_reverse_zones_on_the_default_route_fall_back(void **state)
{
    setup_reverse();
    upstreams_route(&u, "168.192.in-addr.arpa", "a");
    u.servers[0].ttl_s = 0;
    u.local_rcode = DNS_REFUSED;
    set_client("\300\0\2\1", 4);
    upstreams_resolve(&u, "8.8.8.8.in-addr.arpa PTR nord", 20);
    upstreams_resolve(&u, "1.0.168.192.in-addr.arpa PTR nord", 20);
    assert_int_equal(upstreams_counter(&u, chased), 0);
    assert_true(upstreams_resolve(&u, "2.0.9.10.in-addr.arpa PTR nord", 0)); /* No host has this address. */
    upstreams_expect_response(
        &u, "NXDOMAIN aa ra | | 10.in-addr.arpa 5 SOA 10.in-addr.arpa nobody.invalid 1 3600 1200 604800 5");
}

static void upstream_that_forwards_a_reverse_query_back_does_not_deadlock(void **state)
{
    setup_reverse();
    u.servers[0].is_unresponsive = true;
    set_client("\300\0\2\1", 4);
    upstreams_resolve(&u, REVERSE " PTR", 0);
    set_client("\12\0\0\1", 4);
    upstreams_resolve(&u, REVERSE " PTR", 0);
    assert_int_equal(upstreams_counter(&u, chased), 0);
    forward_cancel(u.forward, 1);
    set_client("\300\0\2\1", 4);
    upstreams_resolve(&u, REVERSE " PTR", 304);
    upstreams_expect_response(&u, "NOERROR aa rd ra | " REVERSE " PTR a.web.lan");
    upstreams_run(&u, 4000);
    upstreams_expect_response(&u, "SERVFAIL rd ra"); /* The first query has kept waiting. */
}

static void served_reverse_zone_has_no_fallback(void **state)
{
    setup_reverse();
    u.local_domain = "10.in-addr.arpa";
    upstreams_script(&u, LOCAL, REVERSE " PTR", "NOERROR aa | " REVERSE " CNAME 1.example");
    upstreams_script(&u, 'a', "1.example PTR", "NXDOMAIN");
    resolve_partial(REVERSE " PTR", 100);
    upstreams_expect(&u, "0 own\n0 a\n20 " REVERSE " NXDOMAIN\n");
}

static void only_a_valid_subnet_of_this_client_reaches_local_data(void **state)
{
    setup();
    upstreams_script(&u, LOCAL, "web.lan A", "NOERROR");
    resolve_partial("web.lan A subnet", 0);
    struct packet *p = packet_query("web.lan A subnet");
    p->bytes[p->len - 4] = 1; /* The scope must be 0 in a query. */
    u.is_partial = true;
    upstreams_submit_packet(&u, "", p->bytes, p->len, false, 1);
    upstreams_expect(&u, "0 own web.lan A opt subnet\n0 own web.lan A opt\n");
}

/* ── the DS records of a local domain ── */

#define APEX_DS    "sd.example DS 1 13 2 aabb"
#define APEX_NSEC  "sd.example NSEC z.example"
#define APEX_RRSIG "sd.example RRSIG NSEC 8 1 60 1 1 1 example AAAA"
#define OWN_DENIAL "NOERROR aa rd ra | | sd.example SOA"

static void setup_child_zone(void)
{
    upstreams_init(&u, 1, 64);
    u.may_recurse = true;
    u.local_domain = "sd.example";
    upstreams_script(&u, LOCAL, "sd.example DS", "NOERROR aa | | sd.example SOA");
}

/* Returns the response to the DS query for the apex, if the upstream sends `from_parent`. */
static const char *resolve_ds(const char *from_parent)
{
    upstreams_script(&u, 'a', "sd.example DS", from_parent);
    resolve_partial("sd.example DS", 100);
    return upstreams_response_text(&u);
}

static void parent_supplies_the_ds_records_or_proves_their_absence(void **state)
{
    setup_child_zone();
    assert_non_null(strstr(resolve_ds("NOERROR | " APEX_DS), "| sd.example DS"));
    const char *text = resolve_ds("NOERROR | | example SOA, " APEX_NSEC ", " APEX_RRSIG);
    assert_non_null(strstr(text, "| | example SOA, sd.example NSEC"));
    assert_non_null(strstr(text, "sd.example RRSIG"));
}

static void parent_supplies_no_other_local_records(void **state)
{
    setup_child_zone();
    const char *text = resolve_ds("NOERROR | | example SOA, sd.example NS evil, web.sd.example NSEC z.example");
    assert_string_equal(text, "NOERROR rd ra | | example SOA");
    upstreams_script(&u, 'a', "x.example DS", "NOERROR | | example SOA, " APEX_NSEC);
    upstreams_resolve(&u, "x.example DS", 100);
    upstreams_expect_response(&u, "NOERROR rd ra | | example SOA");
}

static void parent_cannot_deny_the_domain(void **state)
{
    setup_child_zone();
    assert_string_equal(resolve_ds("NXDOMAIN | | example SOA"), OWN_DENIAL);
    assert_string_equal(resolve_ds("NOERROR"), OWN_DENIAL);
    assert_string_equal(resolve_ds("REFUSED"), OWN_DENIAL);
}

static void nodata_for_a_reverse_name_is_not_final_like_that_of_a_parent(void **state)
{
    setup_reverse();
    upstreams_script(&u, 'a', REVERSE " PTR", "NOERROR | | 10.in-addr.arpa SOA");
    resolve_partial(REVERSE " PTR", 100);
    upstreams_expect_response(&u, "NOERROR aa rd ra | " REVERSE " PTR a.web.lan");
}

static void parent_is_asked_only_for_ds_at_the_apex(void **state)
{
    setup_child_zone();
    upstreams_script(&u, LOCAL, "web.sd.example DS", "NOERROR aa | | sd.example SOA");
    upstreams_script(&u, LOCAL, "sd.example TXT", "NOERROR aa | | sd.example SOA");
    resolve_partial("web.sd.example DS", 100);
    upstreams_expect_response(&u, OWN_DENIAL);
    resolve_partial("sd.example TXT", 100);
    upstreams_expect_response(&u, OWN_DENIAL);
    assert_int_equal(u.n_queries, 0);
}

static void parent_has_half_of_the_timeout(void **state)
{
    setup_child_zone();
    u.servers[0].is_unresponsive = true;
    set_client("\300\0\2\1", 4);
    resolve_partial("sd.example DS", 1900);
    upstreams_expect_response(&u, "none");
    upstreams_run(&u, 200);
    upstreams_expect_response(&u, OWN_DENIAL);
}

static void parent_that_sends_the_ds_query_back_does_not_wait_for_itself(void **state)
{
    setup_child_zone();
    u.servers[0].is_unresponsive = true;
    set_client("\12\0\0\1", 4);
    resolve_partial("sd.example DS", 0);
    resolve_partial("sd.example DS", 400);
    assert_int_equal(u.n_responses, 0);
    set_client("\300\0\2\1", 4);
    resolve_partial("sd.example DS", 400);
    assert_int_equal(u.n_responses, 1);
    upstreams_expect_response(&u, OWN_DENIAL);
}

/* ── the reverse names of hosts, on a local resolver ── */

#define SITE_DENIAL "NXDOMAIN rd ra | | arpa SOA"

/* The server b has a host at an address that the upstream a does not name. */
static void setup_host(void)
{
    setup();
    upstreams_route(&u, "sd", "b")->is_live = true;
    upstreams_configure(&u);
    upstreams_script(&u, 'a', REVERSE " PTR", "NXDOMAIN | | arpa SOA");
    upstreams_script(&u, 'b', REVERSE " PTR", "NOERROR | " REVERSE " PTR one.web.sd");
}

static void host_keeps_its_reverse_name_in_an_outage(void **state)
{
    setup_host();
    upstreams_resolve(&u, REVERSE " PTR", 100);
    upstreams_expect_response(&u, "NOERROR rd ra | " REVERSE " PTR one.web.sd");
    u.servers[1].is_unresponsive = true;
    for (int i = 0; i < 3; i++) {
        upstreams_resolve(&u, REVERSE " PTR", 350);
        upstreams_expect_response(&u, "NOERROR rd ra | " REVERSE " 1 PTR one.web.sd");
        upstreams_run(&u, 10000);
    }
}

static void dead_servers_delay_only_the_first_denial(void **state)
{
    setup_host();
    u.servers[1].is_unresponsive = true;
    upstreams_resolve(&u, REVERSE " PTR", 350);
    upstreams_expect_response(&u, SITE_DENIAL);
    upstreams_run(&u, 100000);
    upstreams_resolve(&u, REVERSE " PTR", 50);
    assert_memory_equal(upstreams_response_text(&u), "NXDOMAIN", 8);
    u.servers[1].is_unresponsive = false;
    upstreams_run(&u, 2000);
    upstreams_resolve(&u, REVERSE " PTR", 100);
    upstreams_expect_response(&u, "NOERROR rd ra | " REVERSE " PTR one.web.sd");
}

static void denial_on_a_reverse_route_is_final(void **state)
{
    setup_host();
    upstreams_route(&u, "10.in-addr.arpa", "a");
    upstreams_resolve(&u, REVERSE " PTR", 100);
    upstreams_expect_response(&u, SITE_DENIAL);
}

static void denial_survives_the_removal_of_the_live_route(void **state)
{
    setup_host();
    u.servers[1].is_unresponsive = true;
    upstreams_resolve(&u, REVERSE " PTR", 100);
    u.o.table.n_routes = 1;
    upstreams_configure(&u);
    upstreams_run(&u, 300);
    upstreams_expect_response(&u, SITE_DENIAL);
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(local_alias_is_completed_by_the_upstream),
        TEST(local_data_overrides_what_an_upstream_says_about_a_local_target),
        TEST(chain_passes_through_several_routes),
        TEST(nothing_is_followed_without_recursion),
        TEST(cname_loop_fails_after_twelve_restarts),
        TEST(failed_step_fails_the_chase_with_its_reason),
        TEST(local_error_is_passed_on),
        TEST(step_is_repeated_once_without_edns),
        TEST(timeout_covers_the_whole_chase),
        TEST(chain_is_limited_in_size),
        TEST(result_that_cannot_be_appended_is_truncated_or_fails),
        TEST(local_step_has_the_identity_and_the_remaining_space_of_the_client),
        TEST(local_step_gets_the_whole_limit_if_the_chain_is_short_or_fills_it),
        TEST(missing_local_response_fails_at_once),
        TEST(local_target_can_fail_over),
        TEST(result_of_a_failover_counts_as_local_data),
        TEST(cluster_is_queried_without_rd_and_is_authoritative),
        TEST(referral_with_glue_is_followed),
        TEST(delegated_server_can_delegate_and_is_trusted_only_for_its_zone),
        TEST(lame_server_is_skipped),
        TEST(referral_of_an_upstream_is_not_followed),
        TEST(answer_with_name_servers_is_no_referral),
        TEST(name_servers_without_glue_are_looked_up),
        TEST(name_server_can_be_in_another_delegated_zone),
        TEST(zone_without_addresses_fails),
        TEST(slow_name_server_lookup_is_abandoned_if_there_are_others),
        TEST(slow_delegated_server_is_awaited),
        TEST(no_step_is_sent_after_the_deadline),
        TEST(reload_fails_a_query_to_a_delegated_server),
        TEST(local_reverse_name_replaces_only_an_unhelpful_response),
        TEST(late_reverse_response_serves_the_next_client),
        TEST(fallback_has_the_full_timeout),
        TEST(reverse_name_is_answered_during_overload),
        TEST(cancelled_chase_leaves_no_timer),
        TEST(upstream_that_delegates_a_reverse_zone_here_is_answered_locally),
        TEST(only_private_reverse_zones_on_the_default_route_fall_back),
        TEST(upstream_that_forwards_a_reverse_query_back_does_not_deadlock),
        TEST(served_reverse_zone_has_no_fallback),
        TEST(only_a_valid_subnet_of_this_client_reaches_local_data),
        TEST(parent_supplies_the_ds_records_or_proves_their_absence),
        TEST(parent_supplies_no_other_local_records),
        TEST(parent_cannot_deny_the_domain),
        TEST(nodata_for_a_reverse_name_is_not_final_like_that_of_a_parent),
        TEST(parent_is_asked_only_for_ds_at_the_apex),
        TEST(parent_has_half_of_the_timeout),
        TEST(parent_that_sends_the_ds_query_back_does_not_wait_for_itself),
        TEST(host_keeps_its_reverse_name_in_an_outage),
        TEST(dead_servers_delay_only_the_first_denial),
        TEST(denial_on_a_reverse_route_is_final),
        TEST(denial_survives_the_removal_of_the_live_route),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
