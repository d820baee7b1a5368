/* Tests how far a response is trusted. The local domain is "service.lan". */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/forward/chain.h"
#include "tests/unit/nameserver/forward/upstreams.h"

static struct upstreams u;

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

static void setup(void)
{
    upstreams_init(&u, 1, 4);
    u.o.cache_bytes = 1 << 20;
    u.local_domain = "service.lan";
    upstreams_route(&u, "corp", "b");
    upstreams_route(&u, "blocked", "");
}

/* Returns the chain of a response as text: its end, the number of its records, and "data" or "partial". */
static const char *chain_of(const struct forward_route *route, const char *cut, const char *query, const char *response)
{
    static char text[2 * DNS_NAME_TEXT_MAX];
    char end[DNS_NAME_TEXT_MAX];
    const struct packet *p = packet_response(query, response);
    const struct dns_name zone = packet_name(cut != NULL ? cut : ".");
    struct forward_chain chain = forward_chain_read(u.forward, route, cut != NULL ? &zone : NULL, p->bytes, p->len);
    snprintf(text, sizeof(text), "%s %u%s%s", dns_name_text(chain.end.wire, end), chain.n_records,
             chain.has_data ? " data" : "", chain.is_partial ? " partial" : "");
    return text;
}

#define RRSIG(owner) owner " RRSIG CNAME 8 1 60 1 1 1 example AAAA"

static void upstream_is_trusted_for_all_but_local_and_routed_names(void **state)
{
    static const char *const cases[][2] = {
        {"NOERROR", "www. 0"},
        {"NOERROR | WWW A 10.0.0.1", "www. 0 data"},
        {"NOERROR | ftp A 10.0.0.1, www TXT x, www NS x.corp", "www. 0"},
        {"NOERROR | | www A 10.0.0.1", "www. 0"},
        {"NOERROR | www A 10.0.0.1, www CNAME x.corp", "www. 0 data"},
        {"NOERROR | www CNAME X, x CNAME y, y A 10.0.0.1", "y. 2 data"},
        {"NOERROR | www CNAME x", "x. 1"},
        {"NOERROR | www CNAME x.blocked", "x.blocked. 1"},
        {"NOERROR | www CNAME x.corp", "x.corp. 1 partial"},
        {"NOERROR | www CNAME x.corp, x.corp A 10.0.0.1", "x.corp. 1 data"},
        {"NOERROR tc | www CNAME x.corp", "x.corp. 1"},
        {"NOERROR | www CNAME x.corp | corp SOA", "x.corp. 1"},
        {"NOERROR | www CNAME x.corp | example SOA", "x.corp. 1 partial"},
        {"NOERROR | www CNAME x.corp | corp NS ns", "x.corp. 1 partial"},
        {"NOERROR | www CNAME x.corp | | corp SOA", "x.corp. 1 partial"},
        {"NXDOMAIN | www CNAME x.corp | . SOA", "x.corp. 1 partial"},
        {"NOERROR | www CNAME x.service.lan | . SOA", "x.service.lan. 1 partial"},
        {"NOERROR | www CNAME x.service.lan, x.service.lan CNAME y, y A 6.6.6.6", "x.service.lan. 1 partial"},
        {"NOERROR | www CNAME x.corp, " RRSIG("www") ", " RRSIG("www"), "x.corp. 3 partial"},
        {"NOERROR | www CNAME x.corp, y A 10.0.0.1, " RRSIG("www"), "x.corp. 1 partial"},
        {"NOERROR | " RRSIG("x"), "www. 0"},
    };
    setup();
    const struct forward_route *root = &u.forward->options.table.routes[0];
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_string_equal(chain_of(root, NULL, "WWW A", cases[i][0]), cases[i][1]);
    assert_string_equal(chain_of(root, NULL, "www ANY", "NOERROR | www CNAME x.corp"), "www. 0 data");
    assert_string_equal(chain_of(root, NULL, "www CNAME", "NOERROR | www CNAME x.corp"), "www. 0 data");
}

static void local_data_is_trusted_for_local_names(void **state)
{
    setup();
    assert_string_equal(chain_of(NULL, NULL, "www A", "NXDOMAIN | www CNAME x.service.lan"), "x.service.lan. 1");
    assert_string_equal(chain_of(NULL, NULL, "www A", "NOERROR | www CNAME x"), "x. 1 partial");
    const struct forward_query local = packet_upstream_query("a.service.lan A");
    const struct packet *p = packet_response("a.service.lan A", "NOERROR | a.service.lan CNAME b.service.lan");
    assert_false(forward_chain_is_partial(u.forward, &local, p->bytes, p->len));
    u.o.table.n_routes = 0;
    upstreams_configure(&u);
    assert_string_equal(chain_of(NULL, NULL, "www A", "NOERROR | www CNAME x"), "x. 1");
}

static void delegated_server_is_trusted_for_its_zone(void **state)
{
    setup();
    const struct forward_route *route = &u.forward->options.table.routes[0];
    assert_string_equal(chain_of(route, "z", "a.z A", "NOERROR | a.z CNAME b.z, b.z A 10.0.0.1"), "b.z. 1 data");
    assert_string_equal(chain_of(route, "z", "a.z A", "NOERROR | a.z CNAME b, b A 6.6.6.6"), "b. 1 partial");
    assert_string_equal(chain_of(route, "z", "a.z A", "NOERROR | a.z CNAME b.z"), "b.z. 1 partial");
    assert_string_equal(chain_of(route, "z", "a.z A", "NOERROR"), "a.z. 0");
}

static void expect_passed_on(const char *query, const char *from_upstream, const char *to_client)
{
    upstreams_script(&u, 'a', query, from_upstream);
    u.o.timeout_ms++; /* Flushes the cache. */
    upstreams_configure(&u);
    assert_false(upstreams_resolve(&u, query, 20));
    upstreams_expect_response(&u, to_client);
}

static void upstream_cannot_supply_records_of_a_local_name(void **state)
{
    setup();
    expect_passed_on("x MX", "NOERROR | x MX 1 m.service.lan | x NS ns | m.service.lan A 6.6.6.6, ns A 10.0.0.1",
                     "NOERROR rd ra | x MX 1 m.service.lan | x NS ns | ns A 10.0.0.1");
    expect_passed_on("x MX do", "NOERROR do ede=1 | x MX 1 m | | m A 10.0.0.1, M.Service.lan A 6.6.6.6",
                     "NOERROR rd ra do ede=1 | x MX 1 m | | m A 10.0.0.1");
    expect_passed_on("x MX", "NOERROR | | | m.service.lan A 6.6.6.6", "NOERROR rd ra");
    expect_passed_on("x MX opt", "NOERROR opt | x MX 1 m | | m A 10.0.0.1",
                     "NOERROR rd ra opt | x MX 1 m | | m A 10.0.0.1");
    expect_passed_on("x A", "NOERROR | x A 10.0.0.1, m.service.lan A 6.6.6.6", "NOERROR rd ra | x A 10.0.0.1");
    expect_passed_on("x A", "NXDOMAIN | | service.lan NS ns, . SOA", "NXDOMAIN rd ra | | . SOA");
    expect_passed_on("x A nord", "NOERROR | m.service.lan A 6.6.6.6, x CNAME m.service.lan",
                     "NOERROR ra | x CNAME m.service.lan");
    assert_true(upstreams_resolve(&u, "x A nord", 0)); /* The CNAME is cached, although no SOA follows it. */
    upstreams_expect_response(&u, "NOERROR ra | x CNAME m.service.lan");
}

static void upstream_cannot_supply_records_of_a_remote_cluster(void **state)
{
    setup();
    upstreams_route(&u, "dc2.service.lan", "b")->is_cluster = true;
    expect_passed_on("x A", "NOERROR | x CNAME m.dc2.service.lan, m.dc2.service.lan A 6.6.6.6",
                     "NOERROR rd ra | x CNAME m.dc2.service.lan");
}

static void cnames_are_followed_in_any_order(void **state)
{
    setup();
    const struct forward_route *route = &u.forward->options.table.routes[0];
    assert_string_equal(chain_of(route, NULL, "a A", "NOERROR | c CNAME m.service.lan, b CNAME c, a CNAME b"),
                        "m.service.lan. 3 partial");
    assert_string_equal(chain_of(route, NULL, "a A", "NOERROR | b CNAME a, a CNAME b"), "b. 2");
}

/* The owner of the last record becomes a forward pointer, which some clients follow. */
static void expect_unreadable_record(const char *query, const char *from_upstream, const char *to_client)
{
    u.servers[0].is_unresponsive = true;
    upstreams_resolve(&u, query, 0);
    const struct upstream_query *sent = &u.queries[u.n_queries - 1];
    struct packet *p = packet_respond(sent->bytes, from_upstream);
    wire_put16(p->bytes + p->question_end, (uint16_t)(DNS_POINTER_FLAG | (p->len - 4)));
    upstreams_inject(&u, sent, p->bytes, p->len);
    upstreams_expect_response(&u, to_client);
}

static void unreadable_records_are_not_passed_on(void **state)
{
    setup();
    expect_unreadable_record("x A", "NOERROR | x A 1.120.0.0", "SERVFAIL rd ra");
    expect_unreadable_record("y A", "NOERROR tc | y A 1.120.0.0", "NOERROR tc rd ra");
}

static void forwarded_ttls_are_limited(void **state)
{
    setup();
    expect_passed_on("x A do", "NOERROR do | x 86401 A 10.0.0.1, x 86399 A 10.0.0.2 | x 2147483647 NS ns",
                     "NOERROR rd ra do | x 86400 A 10.0.0.1, x 86399 A 10.0.0.2 | x 86400 NS ns");
    expect_passed_on("x A", "NOERROR | x 2147483648 A 10.0.0.1", "NOERROR rd ra | x 0 A 10.0.0.1");
    expect_passed_on("x A", "NXDOMAIN | | . 9999 SOA", "NXDOMAIN rd ra | | . SOA");
    expect_passed_on("x SOA", "NOERROR | x 9999 SOA", "NOERROR rd ra | x 9999 SOA");
}

static void ancestor_of_a_local_domain_is_never_denied(void **state)
{
    setup();
    expect_passed_on("lan A", "NXDOMAIN ad | | . SOA", "NOERROR rd ra | | . SOA");
    assert_true(upstreams_resolve(&u, "lan A", 0));
    upstreams_expect_response(&u, "NOERROR rd ra | | . SOA");
    expect_passed_on("other.lan A", "NXDOMAIN ad | | . SOA", "NXDOMAIN rd ra ad | | . SOA");
    expect_passed_on("lan A", "NXDOMAIN | lan CNAME x", "NXDOMAIN rd ra | lan CNAME x");
    expect_passed_on("lan A", "REFUSED", "REFUSED rd ra");
}

static void validating_client_receives_a_signed_denial_unchanged(void **state)
{
    setup();
    expect_passed_on("lan A cd", "NXDOMAIN | | . SOA, l NSEC m", "NXDOMAIN rd ra cd | | . SOA, l NSEC m");
    expect_passed_on("lan A cd", "NXDOMAIN | | . SOA", "NOERROR rd ra cd | | . SOA");
    expect_passed_on("lan MX", "NXDOMAIN | | . SOA, l NSEC m", "NOERROR rd ra | | . SOA, l NSEC m");
}

static void upstream_cannot_supply_records_of_a_live_domain(void **state)
{
    setup();
    upstreams_route(&u, "sd", "b")->is_live = true;
    expect_passed_on("x MX", "NOERROR | x MX 1 m.sd | | m.sd A 6.6.6.6, m.corp A 10.0.0.1",
                     "NOERROR rd ra | x MX 1 m.sd | | m.corp A 10.0.0.1");
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(upstream_is_trusted_for_all_but_local_and_routed_names),
        TEST(local_data_is_trusted_for_local_names),
        TEST(delegated_server_is_trusted_for_its_zone),
        TEST(upstream_cannot_supply_records_of_a_local_name),
        TEST(upstream_cannot_supply_records_of_a_remote_cluster),
        TEST(cnames_are_followed_in_any_order),
        TEST(unreadable_records_are_not_passed_on),
        TEST(forwarded_ttls_are_limited),
        TEST(ancestor_of_a_local_domain_is_never_denied),
        TEST(validating_client_receives_a_signed_denial_unchanged),
        TEST(upstream_cannot_supply_records_of_a_live_domain),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
