/* Tests the responses to ordinary DNS queries. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <ldns/ldns.h>

#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"

static struct dns_fixture fixture;

/* The last response as text: one record per line in packet order, each prefixed with its section name. */
static char text[65536];

static void add_section(const char *name, const ldns_rr_list *rrs)
{
    for (size_t i = 0; i < ldns_rr_list_rr_count(rrs); i++) {
        char *line = ldns_rr2str(ldns_rr_list_rr(rrs, i));
        size_t at = strlen(text);
        snprintf(text + at, sizeof(text) - at, "%s %s", name, line);
        free(line);
    }
}

static const char *decode(size_t len)
{
    ldns_pkt *p = NULL;
    assert_int_equal(ldns_wire2pkt(&p, fixture.packet, len), LDNS_STATUS_OK);
    char *rcode = ldns_pkt_rcode2str(ldns_pkt_get_rcode(p));
    snprintf(text, sizeof(text), "%s%s%s%s\n", rcode, ldns_pkt_aa(p) ? " aa" : "", ldns_pkt_tc(p) ? " tc" : "",
             ldns_pkt_ra(p) ? " ra" : "");
    free(rcode);
    add_section("an", ldns_pkt_answer(p));
    add_section("ns", ldns_pkt_authority(p));
    add_section("ar", ldns_pkt_additional(p));
    ldns_pkt_free(p);
    for (char *at = text; *at != '\0'; at++)
        if (*at == '\t')
            *at = ' ';
    return text;
}

static const char *resolve(const char *name, uint16_t type)
{
    return decode(dns_fixture_lookup(&fixture, name, type));
}

static int setup(void **state)
{
    dns_fixture_init(&fixture, &(struct dns_fixture_options){0});
    return 0;
}

static int teardown(void **state)
{
    dns_fixture_fini(&fixture);
    return 0;
}

static void service_name_resolves(void **state)
{
    dns_fixture_add(&fixture, "user_service", &(struct test_instance){.id = "a", .address = "10.0.0.1", .port = 8080});
    dns_fixture_flush(&fixture);
    assert_string_equal(resolve("user_service.service.local", DNS_A),
                        "NOERROR aa\nan user_service.service.local. 5 IN A 10.0.0.1\n");
    assert_string_equal(resolve("User-Service.SERVICE.local", DNS_A),
                        "NOERROR aa\nan User-Service.SERVICE.local. 5 IN A 10.0.0.1\n");
    assert_string_equal(resolve("user_service.service.local", DNS_SRV),
                        "NOERROR aa\nan user_service.service.local. 5 IN SRV 0 1 8080 a.user-service.service.local.\n"
                        "ar a.user-service.service.local. 5 IN A 10.0.0.1\n");
}

static void unknown_name_is_nxdomain_or_refused(void **state)
{
    assert_string_equal(
        resolve("nobody.service.local", DNS_A),
        "NXDOMAIN aa\nns service.local. 5 IN SOA ns.service.local. hostmaster.service.local. 1000 3600 600 "
        "86400 5\n");
    assert_string_equal(resolve("example.org", DNS_A), "REFUSED\n");
}

static void drained_instance_name_resolves(void **state)
{
    dns_fixture_add(&fixture, "web",
                    &(struct test_instance){
                        .id = "a", .address = "10.0.0.1,2001:db8::1", .meta = {{"version", "2"}, {"zone", "eu"}}});
    /* A drained instance's name must still resolve, because cached SRV records may point to it. */
    dns_fixture_drain(&fixture, "web", "a", false);
    dns_fixture_flush(&fixture);
    assert_string_equal(resolve("a.web.service.local", DNS_AAAA),
                        "NOERROR aa\nan a.web.service.local. 5 IN AAAA 2001:db8::1\n");
    assert_string_equal(resolve("a.web.service.local", DNS_TXT),
                        "NOERROR aa\nan a.web.service.local. 5 IN TXT \"version=2\" \"zone=eu\"\n");
    assert_string_equal(resolve("a.web.service.local", DNS_SRV),
                        "NOERROR aa\n"
                        "an a.web.service.local. 5 IN SRV 0 1 80 a.web.service.local.\n"
                        "ar a.web.service.local. 5 IN A 10.0.0.1\n"
                        "ar a.web.service.local. 5 IN AAAA 2001:db8::1\n");
}

static const char soa[] = "ns service.local. 5 IN SOA ns.service.local. hostmaster.service.local. ";

static void unhealthy_service_follows_on_empty_policy(void **state)
{
    dns_fixture_add(&fixture, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1", .check = "ttl 1h"});
    dns_fixture_flush(&fixture);
    size_t len = dns_fixture_lookup(&fixture, "web.service.local", DNS_A);
    assert_memory_equal(fixture.packet + len - 16,
                        "\0\17\0\14\0\16"
                        "1 starting",
                        16);
    assert_non_null(strstr(decode(len), soa));
    dns_fixture_report(&fixture, "web", "a", CHECK_CRITICAL);
    dns_fixture_flush(&fixture);
    len = dns_fixture_lookup(&fixture, "web.service.local", DNS_A);
    assert_memory_equal(fixture.packet + len - 28,
                        "\0\17\0\30\0\0"
                        "1 registered, 0 served",
                        28);
    assert_memory_equal(decode(len), "NOERROR aa\n", 11);
    struct service_policy nx = {.ttl_s = 5, .max_answers = 8, .on_empty = ON_EMPTY_NXDOMAIN};
    dns_fixture_policy(&fixture, &nx, NULL, 0);
    dns_fixture_flush(&fixture);
    /* Not NXDOMAIN, because a.web.service.local exists below this name. */
    assert_memory_equal(resolve("web.service.local", DNS_A), "NOERROR aa\n", 11);
    assert_memory_equal(resolve("_web._tcp.service.local", DNS_SRV), "NXDOMAIN aa\n", 12);
    nx.on_empty = ON_EMPTY_ALL;
    dns_fixture_policy(&fixture, &nx, NULL, 0);
    dns_fixture_flush(&fixture);
    assert_string_equal(resolve("web.service.local", DNS_A), "NOERROR aa\nan web.service.local. 5 IN A 10.0.0.1\n");
}

/* When no instance with a tag is served, the Extended DNS Error text tracks the states of the tagged instances only,
 * even if other instances of the service are healthy. */
static void unhealthy_tag_reports_its_own_instances(void **state)
{
    dns_fixture_add(&fixture, "web",
                    &(struct test_instance){.id = "a", .address = "10.0.0.1", .check = "ttl 1h", .tags = {"v1"}});
    dns_fixture_add(&fixture, "web", &(struct test_instance){.id = "b", .address = "10.0.0.2"});
    dns_fixture_flush(&fixture);
    size_t len = dns_fixture_lookup(&fixture, "v1.web.service.local", DNS_A);
    assert_memory_equal(fixture.packet + len - 10, "1 starting", 10);
    dns_fixture_report(&fixture, "web", "a", CHECK_CRITICAL);
    dns_fixture_flush(&fixture);
    len = dns_fixture_lookup(&fixture, "v1.web.service.local", DNS_A);
    assert_memory_equal(fixture.packet + len - 22, "1 registered, 0 served", 22);
}

/* The name server's address in the additional section comes from the zone file, as it does for a direct query. */
static void ns_address_comes_from_zone_file(void **state)
{
    struct dns_fixture_options o = {.domains = {"service.local"},
                                    .zones = {"ns IN A 192.0.2.1\n_dns._udp SRV 0 1 53 ns\n"}};
    dns_fixture_configure(&fixture, &o);
    assert_string_equal(resolve("service.local", DNS_NS), "NOERROR aa\nan service.local. 5 IN NS ns.service.local.\n"
                                                          "ar ns.service.local. 300 IN A 192.0.2.1\n");
    assert_string_equal(resolve("_dns._udp.service.local", DNS_SRV),
                        "NOERROR aa\nan _dns._udp.service.local. 300 IN SRV 0 1 53 ns.service.local.\n"
                        "ar ns.service.local. 300 IN A 192.0.2.1\n");
}

static void configured_empty_service_follows_on_empty_policy(void **state)
{
    struct service_policy policy = {.ttl_s = 5, .max_answers = 8, .on_empty = ON_EMPTY_NODATA};
    struct service_section section = {.name = "soon", .policy = policy};
    dns_fixture_policy(&fixture, &policy, &section, 1);
    dns_fixture_flush(&fixture);
    assert_memory_equal(resolve("soon.service.local", DNS_A), "NOERROR aa\n", 11);
    section.policy.on_empty = ON_EMPTY_NXDOMAIN;
    dns_fixture_policy(&fixture, &policy, &section, 1);
    dns_fixture_flush(&fixture);
    assert_memory_equal(resolve("soon.service.local", DNS_A), "NXDOMAIN aa\n", 12);
    dns_fixture_policy(&fixture, &policy, NULL, 0);
    dns_fixture_flush(&fixture);
    assert_memory_equal(resolve("soon.service.local", DNS_A), "NXDOMAIN aa\n", 12);
}

static void apex_has_soa_and_ns(void **state)
{
    assert_string_equal(resolve("service.local", DNS_SOA), "NOERROR aa\nan service.local. 5 IN SOA ns.service.local. "
                                                           "hostmaster.service.local. 1000 3600 600 86400 5\n");
    assert_string_equal(resolve("service.local", DNS_NS), "NOERROR aa\nan service.local. 5 IN NS ns.service.local.\n"
                                                          "ar ns.service.local. 5 IN A 192.0.2.53\n"
                                                          "ar ns.service.local. 5 IN AAAA 2001:db8::53\n");
    assert_string_equal(resolve("ns.service.local", DNS_A), "NOERROR aa\nan ns.service.local. 5 IN A 192.0.2.53\n");
    dns_fixture_add(&fixture, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    dns_fixture_flush(&fixture); /* The SOA serial follows the registry revision. */
    char expected[32];
    snprintf(expected, sizeof(expected), " %u 3600 ", (unsigned)registry_revision(fixture.registry));
    assert_non_null(strstr(resolve("service.local", DNS_SOA), expected));
}

static void assert_serial(const char *expected)
{
    dns_fixture_flush(&fixture);
    assert_non_null(strstr(resolve("service.local", DNS_SOA), expected));
}

static void serial_grows_without_outrunning_the_clock(void **state)
{
    const struct loop_time clock = {.mono_ms = fixture.now_ms + DNS_FIXTURE_LAG_MS, .wall_us = 7000000};
    dns_fixture_configure(&fixture, &(struct dns_fixture_options){.serial_clock = &clock});
    assert_serial(" 7000 ");
    for (uint16_t port = 1; port < 10; port++) {
        dns_fixture_add(&fixture, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1", .port = port});
        dns_fixture_flush(&fixture);
    }
    fixture.now_ms += 600000000;
    assert_serial(" 7001 ");
    fixture.now_ms += 10000000; /* More than a week has now passed. */
    assert_serial(" 610007000 ");
}

static void wildcard_covers_an_expired_service_after_a_day(void **state)
{
    dns_fixture_configure(&fixture, &(struct dns_fixture_options){.zones = {"* A 192.0.2.1"}});
    dns_fixture_add(&fixture, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1", .lease_ms = 1000});
    dns_fixture_advance(&fixture, 2000);
    dns_fixture_configure(&fixture, &(struct dns_fixture_options){.zones = {"* A 192.0.2.2"}});
    fixture.now_ms += 86390000;
    dns_fixture_flush(&fixture);
    assert_non_null(strstr(resolve("web.service.local", DNS_A), "NXDOMAIN"));
    fixture.now_ms += 10000;
    dns_fixture_flush(&fixture);
    assert_non_null(strstr(resolve("web.service.local", DNS_A), "192.0.2.2"));
}

static void cname_chains_are_followed(void **state)
{
    struct dns_fixture_options o = {
        .domains = {"service.local", "corp.example"},
        .zones = {
            "www IN CNAME web\nround IN CNAME round.corp.example.\nc1 IN CNAME c2\nc2 IN CNAME c3\nc3 IN CNAME c4\n"
            "c4 IN CNAME c5\nc5 IN CNAME c6\nc6 IN CNAME c7\nc7 IN CNAME c8\nc8 IN CNAME web\n",
            "round IN CNAME round.service.local.\n"}};
    dns_fixture_configure(&fixture, &o);
    dns_fixture_add(&fixture, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    dns_fixture_flush(&fixture);
    assert_string_equal(resolve("www.service.local", DNS_A),
                        "NOERROR aa\nan www.service.local. 300 IN CNAME web.service.local.\n"
                        "an web.service.local. 5 IN A 10.0.0.1\n");
    dns_fixture_lookup(&fixture, "c1.service.local", DNS_A);
    assert_int_equal(test_header_parse(fixture.packet).an, 9); /* Eight CNAME records and the A record. */
    assert_string_equal(resolve("round.service.local", DNS_A), /* A loop across two zones lists each CNAME once. */
                        "NOERROR aa\nan round.service.local. 300 IN CNAME round.corp.example.\n"
                        "an round.corp.example. 300 IN CNAME round.service.local.\n");
    /* RFC 8482: an ANY query for an alias returns only the CNAME, without a synthesized HINFO record. */
    assert_string_equal(resolve("www.service.local", DNS_ANY),
                        "NOERROR aa\nan www.service.local. 300 IN CNAME web.service.local.\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(service_name_resolves, setup, teardown),
        cmocka_unit_test_setup_teardown(unknown_name_is_nxdomain_or_refused, setup, teardown),
        cmocka_unit_test_setup_teardown(drained_instance_name_resolves, setup, teardown),
        cmocka_unit_test_setup_teardown(unhealthy_service_follows_on_empty_policy, setup, teardown),
        cmocka_unit_test_setup_teardown(unhealthy_tag_reports_its_own_instances, setup, teardown),
        cmocka_unit_test_setup_teardown(ns_address_comes_from_zone_file, setup, teardown),
        cmocka_unit_test_setup_teardown(configured_empty_service_follows_on_empty_policy, setup, teardown),
        cmocka_unit_test_setup_teardown(apex_has_soa_and_ns, setup, teardown),
        cmocka_unit_test_setup_teardown(serial_grows_without_outrunning_the_clock, setup, teardown),
        cmocka_unit_test_setup_teardown(wildcard_covers_an_expired_service_after_a_day, setup, teardown),
        cmocka_unit_test_setup_teardown(cname_chains_are_followed, setup, teardown),
    };
    return cmocka_run_group_tests_name("answer", tests, NULL, NULL);
}
