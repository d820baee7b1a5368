/* Tests the reading of referrals, the filter for the responses of delegated servers, and their upstream slots. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/forward/delegation.h"
#include "tests/unit/nameserver/forward/upstreams.h"

static struct upstreams u;

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

/* Returns the referral for www.sub.lan as text: the cut, the last byte of each address, and the names without glue. */
static const char *referral_of(const char *response)
{
    static char text[1024];
    char name[DNS_NAME_TEXT_MAX];
    const struct dns_name www = packet_name("www.sub.lan");
    const struct packet *p = packet_response("www.sub.lan A", response);
    struct forward_referral referral;
    memset(&referral, 1, sizeof(referral));
    if (!forward_referral_read(&referral, &www, p->bytes, p->len, p->question_end))
        return "none";
    strcpy(text, dns_name_text(referral.zone.cut.wire, name));
    for (size_t i = 0; i < referral.zone.n_servers; i++) {
        const struct forward_server *server = &referral.zone.servers[i];
        assert_int_equal(server->port, 53);
        sprintf(text + strlen(text), server->is_v6 ? " ::%u" : " .%u", server->address[server->is_v6 ? 15 : 3]);
    }
    for (size_t i = 0; i < referral.n_names; i++)
        strcat(strcat(text, " "), dns_name_text(referral.names[i].wire, name));
    return text;
}

static void referral_has_addresses_and_names_to_look_up(void **state)
{
    static const char *const cases[][2] = {
        {"NOERROR | | sub.lan NS a, sub.lan NS b | x A 10.0.0.9, a TXT xyz, a A 10.0.0.1, a AAAA ::2",
         "sub.lan. .1 ::2 b."},
        {"NOERROR | | sub.lan NS ns.sub.lan", "sub.lan."},
        {"NOERROR aa | x CNAME www.sub.lan | sub.lan NS a", "sub.lan. a."},
        {"NOERROR aa | | sub.lan NS a", "none"},
        {"NOERROR tc | | sub.lan NS a", "none"},
        {"NXDOMAIN | | sub.lan NS a", "none"},
        {"NOERROR | | sub.lan NS a, sub.lan SOA", "none"},
        {"NOERROR | | other.lan NS a", "none"},
        {"NOERROR | sub.lan NS a | sub.lan CNAME a | sub.lan NS a", "none"},
    };
    upstreams_init(&u, 1, 4);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_string_equal(referral_of(cases[i][0]), cases[i][1]);
}

static void referral_is_limited(void **state)
{
    char text[1024];
    upstreams_init(&u, 1, 4);
    assert_string_equal(referral_of(packet_repeat("NOERROR | |", "sub.lan NS n#", 4)), "sub.lan. n1. n2. n3.");
    assert_string_equal(referral_of(packet_repeat("NOERROR | | sub.lan NS a, sub.lan NS b |", "a A 10.0.0.#", 9)),
                        "sub.lan. .1 .2 .3 .4 .5 .6 .7 .8");
    snprintf(text, sizeof(text), "%s | n13 A 10.0.0.13, n14 A 10.0.0.14",
             packet_repeat("NOERROR | |", "sub.lan NS n#", 14));
    assert_string_equal(referral_of(text), "sub.lan. .13 n1. n2. n3.");
}

static void address_of_the_wrong_length_is_ignored(void **state)
{
    static const uint16_t types[] = {DNS_A, DNS_AAAA};
    upstreams_init(&u, 1, 4);
    const struct dns_name ns = packet_name("ns");
    for (size_t i = 0; i < 2; i++) {
        struct packet *p = packet_response("ns A", i == 0 ? "NOERROR | ns AAAA ::1" : "NOERROR | ns A 10.0.0.1");
        struct forward_zone zone = {0};
        wire_put16(p->bytes + p->question_end + 2, types[i]);
        assert_false(forward_zone_add_addresses(&zone, &ns, p->bytes, p->len, p->question_end));
    }
}

static void malformed_name_server_is_ignored(void **state)
{
    upstreams_init(&u, 1, 4);
    const struct dns_name www = packet_name("www.sub.lan");
    struct packet *p = packet_response("www.sub.lan A", "NOERROR | | sub.lan NS a");
    struct forward_referral referral;
    p->bytes[p->len - 1] = 1;
    assert_false(forward_referral_read(&referral, &www, p->bytes, p->len, p->question_end));
}

/* Returns what remains of a response from the server of sub.lan, to which `extra_len` bytes are added. */
static const char *filtered(const char *response, int extra_len)
{
    struct forward_inflight inflight = {.query = packet_upstream_query("www.sub.lan A"), .domain_len = 9};
    struct packet *p = packet_response("www.sub.lan A", response);
    size_t len = p->len + (size_t)extra_len;
    const uint8_t *result = forward_zone_filter(u.forward, &inflight, p->bytes, &len);
    if (len == 0)
        return "unusable";
    return result == p->bytes ? "unchanged" : packet_text(result, len);
}

static void only_downward_referrals_are_usable(void **state)
{
    static const char *const cases[][2] = {
        {"NOERROR", "unchanged"},
        {"NOERROR | | www.sub.lan NS a | sub.lan A 10.0.0.1", "unchanged"},
        {"NOERROR | | sub.lan NS a, www.sub.lan NS a", "unusable"},
        {"NOERROR | | lan NS a", "unusable"},
        {"NOERROR | | longer.example NS a", "unusable"},
        {"NOERROR aa | | sub.lan NS a", "unchanged"},
        {"NOERROR tc | | sub.lan NS a", "unchanged"},
        {"NXDOMAIN | | sub.lan NS a", "unchanged"},
        {"NOERROR | | sub.lan NS a, sub.lan SOA", "unchanged"},
        {"NOERROR | www.sub.lan A 10.0.0.1 | sub.lan NS a", "unchanged"},
    };
    upstreams_init(&u, 1, 4);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_string_equal(filtered(cases[i][0], 0), cases[i][1]);
}

static void data_outside_the_zone_is_removed(void **state)
{
    upstreams_init(&u, 1, 4);
    assert_string_equal(filtered("NOERROR opt | bank A 6.6.6.6, www.sub.lan A 10.0.0.1 | lan NS a | a A 6.6.6.6", 0),
                        "NOERROR opt | www.sub.lan A 10.0.0.1");
    assert_string_equal(filtered("NOERROR | www.sub.lan A 10.0.0.1", 3), "NOERROR | www.sub.lan A 10.0.0.1");
    assert_string_equal(filtered("NOERROR | www.sub.lan A 10.0.0.1", -1), "unusable");
    assert_string_equal(filtered("NOERROR tc | www.sub.lan A 10.0.0.1", -1), "unusable");
}

/* Returns the slots of a zone with the servers 192.0.2.first to 192.0.2.last. */
static uint32_t slots_of(uint8_t first, uint8_t last)
{
    struct forward_zone zone = {.cut = packet_name("sub.lan")};
    for (uint8_t i = first; i <= last; i++)
        zone.servers[zone.n_servers++] = (struct forward_server){.address = {192, 0, 2, i}, .port = 53};
    const struct forward_route *route = forward_zone_route(u.forward, &zone);
    if (route == NULL)
        return 0;
    assert_true(dns_name_is_equal(&route->domain, &zone.cut));
    assert_int_not_equal(route->servers, 0);
    return route->servers;
}

static void delegated_servers_replace_the_least_recently_used(void **state)
{
    upstreams_init(&u, 29, 4);
    assert_int_equal(slots_of(31, 33), 0xe0000000);
    u.forward->upstreams[29].tried_ms = 3;
    u.forward->upstreams[30].tried_ms = 1;
    u.forward->upstreams[31].tried_ms = 2;
    assert_int_equal(slots_of(33, 33), 0x80000000);
    assert_int_equal(slots_of(1, 1), 0x40000000); /* The slot of a configured upstream is not shared. */
    assert_int_equal(slots_of(31, 38), 0xe0000000);
}

static void server_is_identified_by_family_address_and_port(void **state)
{
    upstreams_init(&u, 1, 4);
    const struct forward_zone zone = {
        .cut = packet_name("sub.lan"),
        .n_servers = 4,
        .servers = {{.port = 53}, {.is_v6 = true, .port = 53}, {.port = 53}, {.port = 54}}};
    assert_int_equal(forward_zone_route(u.forward, &zone)->servers, 2 | 4 | 8);
}

static void slots_of_queries_in_flight_are_not_taken(void **state)
{
    upstreams_init(&u, 30, 8);
    u.may_recurse = u.is_partial = true;
    u.local_domain = "lan";
    upstreams_script(&u, UPSTREAM_LOCAL, "a.lan A", "NOERROR | | a.lan NS ns | ns A 192.0.2.31");
    upstreams_script(&u, UPSTREAM_LOCAL, "b.lan A", "NOERROR | | b.lan NS ns | ns A 192.0.2.32");
    assert_false(upstreams_resolve(&u, "a.lan A", 0));
    assert_false(upstreams_resolve(&u, "b.lan A", 0));
    assert_int_equal(slots_of(33, 33), 0);
    assert_int_equal(slots_of(32, 33), 0x80000000);
    const struct forward_zone zone = {
        .cut = packet_name("c.lan"),
        .n_servers = 2,
        .servers = {{.address = {192, 0, 2, 33}, .port = 53}, {.address = {192, 0, 2, 31}, .port = 53}}};
    assert_int_equal(forward_zone_route(u.forward, &zone)->servers, 0x40000000);
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(referral_has_addresses_and_names_to_look_up),
        TEST(referral_is_limited),
        TEST(address_of_the_wrong_length_is_ignored),
        TEST(malformed_name_server_is_ignored),
        TEST(only_downward_referrals_are_usable),
        TEST(data_outside_the_zone_is_removed),
        TEST(delegated_servers_replace_the_least_recently_used),
        TEST(server_is_identified_by_family_address_and_port),
        TEST(slots_of_queries_in_flight_are_not_taken),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
