/* Tests which queries fail over to another cluster and which are answered locally. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/db/failover.h"
#include "tests/lib/c/dns_fixture.h"

#define DC2 22
#define DC3 33

static struct dns_fixture s;
static const uint8_t client[4] = {10, 2, 0, 9}; /* Source address of all queries. */

static void setup_with(const struct dns_fixture_options *o, enum on_empty on_empty)
{
    struct service_policy policy = {.ttl_s = 7, .max_answers = 8, .on_empty = on_empty};
    struct service_section web = {.name = "web", .policy = policy};
    web.policy.failover[0] = DC2;
    dns_fixture_init(&s, o);
    dns_fixture_policy(&s, &policy, &web, 1);
    assert_int_equal(dns_fixture_flush(&s), 0);
}

static void setup(const struct dns_fixture_options *o)
{
    setup_with(o, ON_EMPTY_NODATA);
}

static int teardown(void **state)
{
    dns_fixture_fini(&s);
    return 0;
}

/* Submits a query and returns its destination: the ID of a failover cluster, 1 if it is forwarded as out of zone, or 0
 * if it is answered locally. */
static uint64_t route_of(const char *name, uint16_t type, bool no_rd)
{
    uint8_t query[512];
    struct failover_list e;
    size_t len =
        test_query_encode(s.packet, &(struct test_query){.name = name, .type = type, .no_rd = no_rd, .has_edns = true});
    struct answer_item item = {
        .packet = s.packet, .len = len, .cap = DNS_UDP_MAX, .client = {.address = client, .len = 4}};
    const struct answer_request rq = {.now_ms = s.now_ms + DNS_FIXTURE_LAG_MS};
    memcpy(query, s.packet, len);
    answer_batch(answer_db_reader(s.answer_db, 0), &rq, &item, 1);
    assert_true((item.forward_len != 0) == (item.len == 0));
    if (item.forward_len == 0)
        return 0;
    assert_int_equal(item.forward_len, len);
    assert_memory_equal(s.packet, query, len);
    if (item.failover == NULL)
        return 1;
    memcpy(&e, item.failover, sizeof(e));
    assert_int_equal(e.apex_len, 15);
    assert_int_equal(e.clusters[1], 0);
    return e.clusters[0];
}

static void empty_service_fails_over(void **state)
{
    setup(&(struct dns_fixture_options){.failover = DC3});
    static const char *const names[] = {"web.service.local", "_web._tcp.service.local", "v1.web.service.local",
                                        "_v1._web._tcp.service.local", "_http._tcp.web.service.local"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        assert_int_equal(route_of(names[i], DNS_SRV, false), DC2);
        /* Queries without RD, which other clusters send, never fail over. */
        assert_int_equal(route_of(names[i], DNS_SRV, true), 0);
    }
    assert_int_equal(route_of("web.service.local", DNS_A, false), DC2);
    assert_int_equal(route_of("web.service.local", DNS_AAAA, false), DC2);
    assert_int_equal(route_of("web.service.local", DNS_TXT, false), 0);
    /* A local NXDOMAIN would be wrong if another cluster has this tag, so every query type fails over. */
    assert_int_equal(route_of("v1.web.service.local", DNS_TXT, false), DC2);
    dns_fixture_add(&s, "web", &(struct test_instance){.id = "a1", .address = "10.0.0.1"});
    assert_int_equal(dns_fixture_flush(&s), 0);
    /* The service now has an instance, but it lacks the tag and the named port, so those names still fail over. */
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        assert_int_equal(route_of(names[i], DNS_SRV, false), i < 2 ? 0 : DC2);
    /* No failover: a healthy instance exists, even though it has no IPv6 address. */
    assert_int_equal(route_of("web.service.local", DNS_AAAA, false), 0);
    dns_fixture_drain(&s, "web", "a1", false);
    assert_int_equal(dns_fixture_flush(&s), 0);
    assert_int_equal(route_of("web.service.local", DNS_A, false), DC2);
    /* The name of a specific local instance never fails over. */
    assert_int_equal(route_of("a1.web.service.local", DNS_AAAA, false), 0);
}

static void unknown_service_uses_default_failover(void **state)
{
    setup(&(struct dns_fixture_options){.failover = DC3});
    assert_int_equal(route_of("db.service.local", DNS_A, false), DC3);
    assert_int_equal(route_of("_db._tcp.service.local", DNS_SRV, false), DC3);
    assert_int_equal(route_of("db.service.local", DNS_A, true), 0);
    assert_int_equal(route_of("primary.db.service.local", DNS_A, false), DC3);
    assert_int_equal(route_of("all.primary.db.service.local", DNS_A, false), DC3);
    assert_int_equal(route_of("_http._tcp.primary.db.service.local", DNS_SRV, false), DC3);
    assert_int_equal(route_of("peers.db.service.local", DNS_A, false), 0);
    /* Longer names come from a resolver's search list. */
    assert_int_equal(route_of("www.example.com.service.local", DNS_A, false), 0);
    assert_int_equal(route_of("_ldap._tcp.corp.example.com.service.local", DNS_SRV, false), 0);
    assert_int_equal(route_of("_http._tcp.db.service.local", DNS_SRV, false), DC3);
    assert_int_equal(route_of("all.db.service.local", DNS_A, false), DC3);
    dns_fixture_configure(&s, &(struct dns_fixture_options){0});
    assert_int_equal(route_of("db.service.local", DNS_A, false), 0);
}

static void cname_fails_over_with_its_target(void **state)
{
    setup(&(struct dns_fixture_options){.failover = DC3,
                                        .zones = {"www CNAME web\nold CNAME db\nfar CNAME www.example.\n"}});
    assert_int_equal(route_of("www.service.local", DNS_A, false), DC2);
    assert_int_equal(route_of("old.service.local", DNS_A, false), DC3);
    assert_int_equal(route_of("old.service.local", DNS_A, true), 0);
    assert_int_equal(route_of("far.service.local", DNS_A, false), 0);
    dns_fixture_add(&s, "web", &(struct test_instance){.id = "a1", .address = "10.0.0.1"});
    assert_int_equal(dns_fixture_flush(&s), 0);
    assert_int_equal(route_of("www.service.local", DNS_A, false), 0);
    assert_int_equal(test_header_parse(s.packet).an, 2);
}

static void failover_precedes_on_empty_all(void **state)
{
    setup_with(&(struct dns_fixture_options){0}, ON_EMPTY_ALL);
    dns_fixture_add(&s, "web", &(struct test_instance){.id = "a1", .address = "10.0.0.1", .check = "ttl 1h"});
    dns_fixture_report(&s, "web", "a1", CHECK_PASSING);
    assert_int_equal(dns_fixture_flush(&s), 0);
    assert_int_equal(route_of("web.service.local", DNS_A, false), 0);
    dns_fixture_report(&s, "web", "a1", CHECK_CRITICAL);
    assert_int_equal(dns_fixture_flush(&s), 0);
    assert_int_equal(route_of("web.service.local", DNS_A, false), DC2);
    assert_int_equal(route_of("web.service.local", DNS_A, true), 0);
    assert_int_equal(test_header_parse(s.packet).an, 1);
}

/* An instance in any region of the local cluster is preferred to another cluster. */
static void local_regions_precede_failover(void **state)
{
    struct config_region regions[] = {
        {.name = "east"}, {.name = "west", .subnets = {{.prefix_len = 8, .address = {10}}}, .n_subnets = 1}};
    setup(&(struct dns_fixture_options){.failover = DC3, .regions = {.regions = regions, .n = 2, .threshold = 70}});
    assert_int_equal(route_of("web.service.local", DNS_A, false), DC2); /* No region has an instance yet. */
    dns_fixture_add(&s, "web", &(struct test_instance){.id = "a1", .address = "192.0.2.1", .region = "east"});
    assert_int_equal(dns_fixture_flush(&s), 0);
    /* The client is in region "west" and gets the instance in "east". */
    assert_int_equal(route_of("web.service.local", DNS_A, false), 0);
    assert_int_equal(test_header_parse(s.packet).an, 1);
    assert_int_equal(route_of("web.service.local", DNS_AAAA, false), 0);
    assert_int_equal(route_of("v1.web.service.local", DNS_A, false), DC2);
    dns_fixture_drain(&s, "web", "a1", false);
    assert_int_equal(dns_fixture_flush(&s), 0);
    assert_int_equal(route_of("web.service.local", DNS_A, false), DC2);
}

static void remote_cluster_subdomain_is_forwarded(void **state)
{
    setup(&(struct dns_fixture_options){.cluster = "dc2.service.local"});
    dns_fixture_add(&s, "dc2", &(struct test_instance){.id = "a1", .address = "10.0.0.1", .tags = {"v1"}});
    assert_int_equal(dns_fixture_flush(&s), 0);
    static const char *const names[] = {"dc2.service.local", "web.dc2.service.local", "v1.dc2.service.local",
                                        "a1.dc2.service.local"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        assert_int_equal(route_of(names[i], DNS_A, true), 1);
    assert_int_equal(route_of("xdc2.service.local", DNS_A, false), 0);
    dns_fixture_configure(&s, &(struct dns_fixture_options){0});
    assert_int_equal(dns_fixture_flush(&s), 0);
    assert_int_equal(route_of("dc2.service.local", DNS_A, false), 0);
    assert_int_equal(test_header_parse(s.packet).an, 1);
}

static void missing_name_fails_over_by_its_form_or_ancestor(void **state)
{
    static const struct {
        const char *name;
        uint64_t route;
    } cases[] = {
        {"all.db", DC3},
        {"all.v1.db", DC3},
        {"xyz.db", DC3},
        {"x.yz.db", 0},
        {"peers", DC3},
        {"peers.db", 0},
        {"_rollcall-probe-0123456789ab", 0},
        {"peersx.web", DC2},
        {"peers.v1.web", 0},
        {"_raft._tcp.peers.web", 0},
        {"1.2.3.4.5.6.7.8.web", DC2},
        {"0.1.2.3.4.5.6.7.8.web", 0},
        {"x.host.web", 0}, /* A static name lies in between. */
        {"_x.host", 0},
        {"x.empty.web", DC2},
    };
    /* A wildcard anywhere in the zone selects the general search for missing names. */
    static const char *const zones[] = {"host A 192.0.2.1\nhost.web A 192.0.2.1\ny.empty.web A 192.0.2.1\n",
                                        "host A 192.0.2.1\nhost.web A 192.0.2.1\ny.empty.web A 192.0.2.1\n*.z TXT z\n"};
    setup(&(struct dns_fixture_options){.failover = DC3});
    for (size_t k = 0; k < 2; k++) {
        dns_fixture_configure(&s, &(struct dns_fixture_options){.failover = DC3, .zones = {zones[k]}});
        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
            char name[128];
            snprintf(name, sizeof(name), "%s.service.local", cases[i].name);
            if (route_of(name, DNS_A, false) != cases[i].route)
                fail_msg("%s does not go to %u", name, (unsigned)cases[i].route);
            if (cases[i].route == 0)
                assert_int_equal(test_header_parse(s.packet).flags & DNS_RCODE_MASK, DNS_NXDOMAIN);
        }
    }
}

static void only_names_with_clusters_fail_over(void **state)
{
    setup(&(struct dns_fixture_options){.failover = DC3});
    dns_fixture_add(&s, "db", &(struct test_instance){.id = "a", .address = "10.0.0.1", .check = "ttl 1h"});
    dns_fixture_add(&s, "web", &(struct test_instance){.id = "a", .address = "10.0.0.2", .tags = {"a"}});
    assert_int_equal(dns_fixture_flush(&s), 0);
    assert_int_equal(route_of("db.service.local", DNS_A, false), 0);
    assert_int_equal(route_of("v1.db.service.local", DNS_A, false), 0);
    assert_int_equal(route_of("x.a.web.service.local", DNS_A, false), 0); /* The tag's name is that of an instance. */
}

static void denied_name_fails_over_for_every_type(void **state)
{
    setup_with(&(struct dns_fixture_options){.failover = DC3}, ON_EMPTY_NXDOMAIN);
    assert_int_equal(route_of("web.service.local", DNS_TXT, false), DC2);
}

/* The forwarder replaces the domain by that of the remote cluster, so it must know its length. */
static void cname_fails_over_only_from_a_domain_of_equal_length(void **state)
{
    static const char alias[] = "WWW CNAME web.service.local.\n";
    setup(&(struct dns_fixture_options){
        .failover = DC3, .domains = {"service.local", "short", "similar.local"}, .zones = {NULL, alias, alias}});
    assert_int_equal(route_of("www.short", DNS_A, false), 0);
    assert_int_equal(route_of("WWW.Similar.Local", DNS_A, false), DC2);
}

static void tag_of_a_virtual_name_fails_over_while_no_instance_has_it(void **state)
{
    static struct config_virtual blue = {
        .at = {.address = {198, 18, 0, 4}, .port = 80}, .service = "web", .tag = "blue", .name = "virtual.blue.web"};
    static const struct config_service web = {.name = "web", .virtuals = &blue, .n_virtuals = 1};
    setup(&(struct dns_fixture_options){.failover = DC3, .services = &web, .n_services = 1});
    assert_int_equal(route_of("blue.web.service.local", DNS_A, false), DC2);
    assert_int_equal(route_of("blue.web.service.local", DNS_A, true), 0);
    assert_int_equal(test_header_parse(s.packet).flags & DNS_RCODE_MASK, DNS_NOERROR);
    assert_int_equal(test_header_parse(s.packet).ns, 1);
    dns_fixture_add(&s, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1", .tags = {"blue"}});
    assert_int_equal(dns_fixture_flush(&s), 0);
    assert_int_equal(route_of("blue.web.service.local", DNS_A, false), 0);
}

static void static_name_without_addresses_fails_over_only_for_instances(void **state)
{
    static const char zone[] = "web TXT x\nv1.web MX 1 web\ndb TXT x\n_acme-challenge.mq TXT x\n*.cache TXT x\n"
                               "ldap SRV 0 0 389 web\nhost TXT x\nhost A 192.0.2.1\nwww CNAME db\n";
    static const struct {
        const char *name;
        uint16_t type;
        uint64_t route;
    } cases[] = {
        {"web", DNS_A, DC2},   {"web", DNS_SRV, DC2},     {"web", DNS_TXT, 0},      {"web", DNS_MX, 0},
        {"web", DNS_ANY, 0},   {"v1.web", DNS_AAAA, DC2}, {"v2.web", DNS_A, DC2},   {"db", DNS_A, DC3},
        {"db", DNS_TXT, 0},    {"db", DNS_MX, 0},         {"v1.db", DNS_A, DC3},    {"www", DNS_A, DC3},
        {"mq", DNS_A, DC3},    {"v1.cache", DNS_A, DC3},  {"ldap", DNS_A, DC3},     {"ldap", DNS_SRV, 0},
        {"host", DNS_AAAA, 0}, {"host", DNS_SRV, 0},      {"v1.cache", DNS_TXT, 0},
    };
    setup_with(&(struct dns_fixture_options){.failover = DC3, .zones = {zone}}, ON_EMPTY_NXDOMAIN);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char name[128];
        snprintf(name, sizeof(name), "%s.service.local", cases[i].name);
        if (route_of(name, cases[i].type, false) != cases[i].route)
            fail_msg("%s, type %u, does not go to %u", name, cases[i].type, (unsigned)cases[i].route);
        if (cases[i].route == 0)
            assert_int_equal(test_header_parse(s.packet).flags & DNS_RCODE_MASK, DNS_NOERROR);
    }
}

#define TEST(name) cmocka_unit_test_teardown(name, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(empty_service_fails_over),
        TEST(unknown_service_uses_default_failover),
        TEST(cname_fails_over_with_its_target),
        TEST(failover_precedes_on_empty_all),
        TEST(missing_name_fails_over_by_its_form_or_ancestor),
        TEST(only_names_with_clusters_fail_over),
        TEST(denied_name_fails_over_for_every_type),
        TEST(cname_fails_over_only_from_a_domain_of_equal_length),
        TEST(local_regions_precede_failover),
        TEST(remote_cluster_subdomain_is_forwarded),
        TEST(static_name_without_addresses_fails_over_only_for_instances),
        TEST(tag_of_a_virtual_name_fails_over_while_no_instance_has_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
