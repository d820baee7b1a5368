/* Tests the publisher: which names a change rebuilds, and how leases limit TTLs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <ldns/ldns.h>

#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/heap.h"

static struct dns_fixture f;

static const struct service_policy policy = {.ttl_s = 5, .max_answers = 8, .answer = ANSWER_ALL, .order = ORDER_ROTATE};

static void setup(void)
{
    dns_fixture_init(&f, &(struct dns_fixture_options){.policy = policy});
}

static unsigned rcode(const char *name, uint16_t type)
{
    dns_fixture_lookup(&f, name, type);
    return test_header_parse(f.packet).flags & DNS_RCODE_MASK;
}

static unsigned answer_count(const char *name, uint16_t type)
{
    dns_fixture_lookup(&f, name, type); /* The second query caches the template, which must not become outdated. */
    dns_fixture_lookup(&f, name, type);
    return test_header_parse(f.packet).an;
}

/* Queries `name` and returns the TTL of the first answer record. */
static uint32_t ttl(const char *name, uint16_t type)
{
    assert_true(answer_count(name, type) > 0);
    return wire_get32(f.packet + DNS_HEADER_LEN + strlen(name) + 2 + 4 + 6);
}

/* ── leases and TTLs ── */

static void add(const char *service, const char *id, const char *address, uint32_t lease_ms)
{
    dns_fixture_add(&f, service, &(struct test_instance){.id = id, .address = address, .lease_ms = lease_ms});
}

static void test_ttl_counts_down_to_lease_expiry(void **state)
{
    setup();
    add("web", "a", "10.0.0.1", 8000);
    dns_fixture_flush(&f);
    assert_int_equal(ttl("web.service.local", DNS_A), 5);
    dns_fixture_advance(&f, 4000);
    assert_int_equal(ttl("web.service.local", DNS_A), 4);
    assert_int_equal(ttl("a.web.service.local", DNS_A), 4);
    assert_int_equal(ttl("_web._tcp.service.local", DNS_SRV), 4);
    dns_fixture_advance(&f, 2500);
    assert_int_equal(ttl("web.service.local", DNS_A), 1);
    dns_fixture_advance(&f, 1600);
    assert_int_equal(rcode("a.web.service.local", DNS_A), DNS_NXDOMAIN);
    dns_fixture_fini(&f);
}

static void test_renewals_keep_the_ttl_up(void **state)
{
    setup();
    add("web", "a", "10.0.0.1", 10000);
    add("web", "b", "10.0.0.2", 10000);
    dns_fixture_flush(&f);
    for (int i = 0; i < 40; i++) { /* Renew early enough that the leases never limit the TTL. */
        dns_fixture_advance(&f, 1000);
        if (i % 4 == 3) {
            dns_fixture_renew(&f, "web", "a");
            dns_fixture_renew(&f, "web", "b");
        }
        dns_fixture_flush(&f);
        assert_int_equal(ttl("web.service.local", DNS_A), 5);
    }
    dns_fixture_fini(&f);
}

static void test_late_renewal_raises_the_ttl_again(void **state)
{
    setup();
    add("web", "a", "10.0.0.1", 10000);
    add("web", "b", "10.0.0.2", 3600000);
    dns_fixture_flush(&f);
    dns_fixture_advance(&f, 8500);
    assert_int_equal(ttl("web.service.local", DNS_A), 1);
    dns_fixture_renew(&f, "web", "a");
    dns_fixture_flush(&f);
    assert_int_equal(ttl("a.web.service.local", DNS_A), 5); /* The instance's own name is updated immediately. */
    dns_fixture_advance(&f, 150); /* Wait until the worker looks at the service's leases again. */
    assert_int_equal(ttl("web.service.local", DNS_A), 5);
    dns_fixture_fini(&f);
}

static void test_next_ms_reports_next_deadline(void **state)
{
    setup();
    assert_true(publish_next_ms(f.publisher) == UINT64_MAX);
    add("web", "a", "10.0.0.1", 30000);
    assert_true(publish_next_ms(f.publisher) <= f.now_ms);
    dns_fixture_flush(&f);
    answer_count("web.service.local", DNS_A);
    assert_true(publish_next_ms(f.publisher) == UINT64_MAX); /* The workers track the TTLs themselves. */
    dns_fixture_fini(&f);
}

/* ── name existence ── */

static void test_names_follow_registrations(void **state)
{
    setup();
    dns_fixture_add(
        &f, "web",
        &(struct test_instance){.id = "a", .address = "10.0.0.1", .tags = {"blue"}, .ports = {{"http", "8080"}}});
    dns_fixture_flush(&f);
    static const char *const names[] = {
        "web.service.local",       "a.web.service.local",      "blue.web.service.local",      "_web._tcp.service.local",
        "_web._udp.service.local", "_web._blue.service.local", "_http._tcp.web.service.local"};
    for (size_t i = 0; i < 7; i++)
        assert_int_equal(answer_count(names[i], DNS_SRV), 1);
    assert_int_equal(rcode("_tcp.web.service.local", DNS_A), DNS_NOERROR);
    assert_int_equal(rcode("_tcp.service.local", DNS_A), DNS_NOERROR);
    assert_int_equal(rcode("_udp.web.service.local", DNS_A), DNS_NXDOMAIN);
    /* Register again without the tag and the named port. */
    dns_fixture_add(&f, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    dns_fixture_flush(&f);
    assert_int_equal(rcode("blue.web.service.local", DNS_SRV), DNS_NXDOMAIN);
    assert_int_equal(rcode("_tcp.web.service.local", DNS_A), DNS_NXDOMAIN);
    assert_int_equal(answer_count("web.service.local", DNS_SRV), 1);
    dns_fixture_remove(&f, "web", "a");
    dns_fixture_flush(&f);
    for (size_t i = 0; i < 7; i++)
        assert_int_equal(rcode(names[i], DNS_SRV), DNS_NXDOMAIN);
    assert_int_equal(rcode("_tcp.service.local", DNS_A), DNS_NXDOMAIN);
    dns_fixture_fini(&f);
}

static void test_reregistration_before_flush(void **state)
{
    setup();
    add("web", "a", "10.0.0.1", 0);
    dns_fixture_flush(&f);
    dns_fixture_remove(&f, "web", "a");
    add("web", "a", "10.0.0.2", 0);
    dns_fixture_flush(&f);
    assert_int_equal(answer_count("web.service.local", DNS_A), 1);
    assert_int_equal(f.packet[DNS_HEADER_LEN + 19 + 4 + 15], 2);
    dns_fixture_fini(&f);
}

static void test_reload_changes_domains_and_zones(void **state)
{
    setup();
    add("web", "a", "10.0.0.1", 0);
    dns_fixture_flush(&f);
    struct dns_fixture_options o = {.domains = {"corp.example"}, .policy = policy};
    dns_fixture_configure(&f, &o);
    assert_int_equal(rcode("web.service.local", DNS_A), DNS_REFUSED);
    assert_int_equal(answer_count("web.corp.example", DNS_A), 1);
    o.zones[0] = "Web IN A 192.0.2.1\n"; /* A static name takes precedence over the service. */
    dns_fixture_configure(&f, &o);
    assert_int_equal(answer_count("web.corp.example", DNS_SRV), 0);
    assert_int_equal(answer_count("a.web.corp.example", DNS_SRV), 1);
    o.zones[0] = NULL;
    dns_fixture_configure(&f, &o);
    assert_int_equal(answer_count("web.corp.example", DNS_SRV), 1);
    dns_fixture_fini(&f);
}

static void test_reserved_name_hides_service(void **state)
{
    setup();
    add("web", "a", "10.0.0.1", 0);
    dns_fixture_flush(&f);
    const char *const reserved[] = {"web"};
    dns_fixture_reserve(&f, reserved, 1);
    dns_fixture_flush(&f);
    assert_int_equal(rcode("web.service.local", DNS_A), DNS_NXDOMAIN);
    assert_int_equal(rcode("a.web.service.local", DNS_A), DNS_NXDOMAIN);
    dns_fixture_reserve(&f, NULL, 0);
    dns_fixture_flush(&f);
    assert_int_equal(answer_count("web.service.local", DNS_A), 1);
    dns_fixture_fini(&f);
}

/* ── 1,000 instances over TCP ── */

static void test_thousand_instances_over_tcp(void **state)
{
    setup();
    for (unsigned i = 0; i < 1000; i++) {
        char id[16], address[32];
        snprintf(id, sizeof(id), "n%u", i);
        snprintf(address, sizeof(address), "10.0.%u.%u", i >> 8, i & 255);
        add("web", id, address, 0);
    }
    dns_fixture_flush(&f);
    size_t len = dns_fixture_query(
        &f, &(struct test_query){
                .name = "web.service.local", .type = DNS_SRV, .has_edns = true, .udp_size = 4096, .is_tcp = true});
    assert_true(len > 40000 && len <= DNS_TCP_MAX);
    ldns_pkt *p = NULL;
    assert_int_equal(ldns_wire2pkt(&p, f.packet, len), LDNS_STATUS_OK);
    assert_int_equal(ldns_pkt_ancount(p), 1000);
    assert_false(ldns_pkt_tc(p));
    const ldns_rr_list *extra = ldns_pkt_additional(p);
    size_t n = ldns_rr_list_rr_count(extra);
    assert_true(n > 400); /* Additional records fill the rest; targets past offset 16383 cannot be compressed. */
    assert_true(len > DNS_TCP_MAX - 64);
    for (size_t i = 0; i < n; i++) {
        const ldns_rr *srv = ldns_rr_list_rr(ldns_pkt_answer(p), i), *a = ldns_rr_list_rr(extra, i);
        assert_int_equal(ldns_dname_compare(ldns_rr_rdf(srv, 3), ldns_rr_owner(a)), 0);
    }
    ldns_pkt_free(p);
    dns_fixture_fini(&f);
}

/* ── cost of changes ── */

static void register_many(unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        char id[16], address[32], unique[16], rare[16];
        snprintf(id, sizeof(id), "n%u", i);
        snprintf(unique, sizeof(unique), "own%u", i);
        snprintf(rare, sizeof(rare), "rare%u", i % 100);
        snprintf(address, sizeof(address), "10.0.%u.%u", i >> 8, i & 255);
        dns_fixture_add(
            &f, "web",
            &(struct test_instance){
                .id = id, .address = address, .lease_ms = 20000, .tags = {unique, rare}, .ports = {{unique, "8080"}}});
    }
}

/* Flushes and returns the work done, counted as names published. */
static uint64_t flush_visits(void)
{
    uint64_t before = publish_visits(f.publisher);
    assert_int_equal(dns_fixture_flush(&f), 0);
    return publish_visits(f.publisher) - before;
}

static void test_only_affected_names_are_published(void **state)
{
    enum { N = 1000 };
    setup();
    register_many(N);
    /* One visit for each unique tag, each unique port, the 100 shared tags and the service. */
    assert_int_equal(flush_visits(), 2 * N + 100 + 1);
    assert_int_equal(flush_visits(), 0);
    assert_int_equal(answer_count("web.service.local", DNS_A), 8);
    assert_int_equal(answer_count("rare1.web.service.local", DNS_A), 8);
    dns_fixture_add(&f, "web", &(struct test_instance){.id = "n1", .address = "10.1.1.1", .tags = {"own1", "rare1"}});
    assert_int_equal(flush_visits(), 4); /* The service, both tags and the removed port. */
    dns_fixture_remove(&f, "web", "n500");
    assert_int_equal(flush_visits(), 4);
    assert_int_equal(rcode("own500.web.service.local", DNS_A), DNS_NXDOMAIN);
    assert_int_equal(answer_count("own501.web.service.local", DNS_A), 1);
    dns_fixture_fini(&f);
}

/* Every change to a large service is visible after the next flush, whether or not a client waits for it. */
static void test_large_service_is_current_after_each_flush(void **state)
{
    enum { N = 5000 };
    setup();
    register_many(N);
    assert_int_equal(dns_fixture_flush(&f), 0);
    assert_int_equal(answer_count("web.service.local", DNS_A), 8);
    for (unsigned i = 0; i < N; i++) {
        char id[16];
        snprintf(id, sizeof(id), "n%u", i * 7 % N);
        dns_fixture_drain(&f, "web", id, false);
        if (i % 500 != 0 && i < N - 10)
            continue;
        assert_int_equal(dns_fixture_flush(&f), 0);
        assert_int_equal(answer_count("web.service.local", DNS_A), N - 1 - i < 8 ? N - 1 - i : 8);
    }
    dns_fixture_fini(&f);
}

/* A renewal publishes nothing, however late it is. The workers read the new deadline within 200 ms. */
static void test_late_renewal_publishes_nothing(void **state)
{
    enum { N = 500 };
    setup();
    register_many(N);
    dns_fixture_flush(&f);
    dns_fixture_advance(&f, 10000);
    for (unsigned i = 0; i < N; i++) {
        char id[16];
        snprintf(id, sizeof(id), "n%u", i);
        if (i != 7)
            dns_fixture_renew(&f, "web", id);
    }
    dns_fixture_advance(&f, 9000); /* The original expiry time approaches; only n7 has not been renewed. */
    assert_int_equal(ttl("own7.web.service.local", DNS_A), 1);
    assert_int_equal(ttl("web.service.local", DNS_A), 1);
    assert_int_equal(ttl("own8.web.service.local", DNS_A), 5);
    dns_fixture_renew(&f, "web", "n7");
    assert_int_equal(flush_visits(), 0);
    assert_int_equal(ttl("own7.web.service.local", DNS_A), 5);
    assert_int_equal(ttl("rare7.web.service.local", DNS_A), 5);
    dns_fixture_advance(&f, 200);
    assert_int_equal(ttl("web.service.local", DNS_A), 5);
    dns_fixture_fini(&f);
}

/* A cached template must not outlast a lease that became shorter. */
static void test_shortened_lease_lowers_ttl_at_once(void **state)
{
    static const char *const names[] = {"web.service.local", "blue.web.service.local", "a.web.service.local"};
    setup();
    dns_fixture_add(&f, "web",
                    &(struct test_instance){.id = "a", .address = "10.0.0.1", .tags = {"blue"}, .lease_ms = 60000});
    for (unsigned ttl_s = 5; ttl_s >= 3; ttl_s -= 2) {
        dns_fixture_flush(&f);
        for (unsigned k = 0; k < 3; k++)
            assert_int_equal(ttl(names[k], DNS_A), ttl_s);
        registry_shorten(f.registry, "web", "a", 3000, f.now_ms, &f.effects);
        dns_fixture_event(&f, &(struct event){.type = EVENT_TIME});
    }
    dns_fixture_fini(&f);
}

/* Updated instances keep their registration order. This also holds under a new tag, regardless of the order in which
 * they received the tag. */
static void test_records_keep_registration_order(void **state)
{
    setup();
    register_many(30);
    dns_fixture_flush(&f);
    for (unsigned i = 0; i < 30; i++) {
        char id[16];
        unsigned which = i * 7 % 30;
        snprintf(id, sizeof(id), "n%u", which);
        dns_fixture_add(
            &f, "web", &(struct test_instance){.id = id, .address = "10.0.0.1", .port = 1000 + which, .tags = {"new"}});
        if (i % 5 == 0)
            dns_fixture_flush(&f);
    }
    struct service_policy fixed = policy;
    fixed.order = ORDER_FIXED;
    dns_fixture_policy(&f, &fixed, NULL, 0);
    dns_fixture_flush(&f);
    static const char *const names[] = {"web.service.local", "new.web.service.local"};
    for (unsigned k = 0; k < 2; k++) {
        size_t len = dns_fixture_query(&f, &(struct test_query){.name = names[k], .type = DNS_SRV, .is_tcp = true});
        ldns_pkt *p = NULL;
        assert_int_equal(ldns_wire2pkt(&p, f.packet, len), LDNS_STATUS_OK);
        assert_int_equal(ldns_pkt_ancount(p), 30);
        for (unsigned i = 0; i < 30; i++)
            assert_int_equal(ldns_rdf2native_int16(ldns_rr_rdf(ldns_rr_list_rr(ldns_pkt_answer(p), i), 2)), 1000 + i);
        ldns_pkt_free(p);
    }
    struct publish_pick first;
    struct err e;
    assert_int_equal(publish_pick(f.publisher, &(struct pick_request){.service = "web", .tag = "new"}, &first, &e), 0);
    assert_int_equal(first.port, 1000);
    dns_fixture_fini(&f);
}

/* ── all kinds of names at once ── */

static void change_everything(unsigned round)
{
    char port[8];
    snprintf(port, sizeof(port), "%u", 8000 + round);
    dns_fixture_add(&f, "web",
                    &(struct test_instance){.id = "a",
                                            .address = "10.0.0.1,2001:db8::1",
                                            .weight = 1 + round % 3,
                                            .tags = {"blue", round % 2 == 0 ? "even" : "odd"},
                                            .ports = {{"http", port}}});
    if (round % 2 == 0) {
        add("db", "one", "10.0.1.1", 5000);
        add("web", "b", "10.0.0.2", 0);
    } else {
        dns_fixture_remove(&f, "db", "one");
        dns_fixture_remove(&f, "web", "b");
    }
}

static void expect_everything(unsigned round)
{
    assert_int_equal(answer_count("web.service.local", DNS_A), round % 2 == 0 ? 2 : 1);
    assert_int_equal(answer_count("a.web.service.local", DNS_TXT), 1);
    assert_int_equal(answer_count("_web._tcp.service.local", DNS_SRV), round % 2 == 0 ? 2 : 1);
    assert_int_equal(answer_count("blue.web.service.local", DNS_AAAA), 1);
    assert_int_equal(answer_count("_web._blue.service.local", DNS_SRV), 1);
    assert_int_equal(answer_count("_http._tcp.web.service.local", DNS_SRV), 1);
    assert_int_equal(wire_get16(f.packet + DNS_HEADER_LEN + 30 + 4 + 12 + 4), 8000 + round);
    assert_int_equal(rcode("even.web.service.local", DNS_A), round % 2 == 0 ? DNS_NOERROR : DNS_NXDOMAIN);
    assert_int_equal(rcode("odd.web.service.local", DNS_A), round % 2 == 0 ? DNS_NXDOMAIN : DNS_NOERROR);
    assert_int_equal(rcode("one.db.service.local", DNS_A), round % 2 == 0 ? DNS_NOERROR : DNS_NXDOMAIN);
}

/* Each flush must publish all changes since the previous one. */
static void test_flush_publishes_every_change(void **state)
{
    setup();
    for (unsigned round = 0; round < 6; round++) {
        change_everything(round);
        assert_int_equal(dns_fixture_flush(&f), 0);
        expect_everything(round);
    }
    dns_fixture_fini(&f);
}

static void test_new_domain_keeps_all_names(void **state)
{
    setup();
    change_everything(0);
    dns_fixture_flush(&f);
    struct dns_fixture_options o = {.domains = {"service.local", "corp.example"},
                                    .policy = policy,
                                    .zones = {"www IN CNAME web\n_x._tcp IN SRV 0 0 1 www\n"}};
    assert_int_equal(rcode("web.corp.example", DNS_A), DNS_REFUSED);
    dns_fixture_configure(&f, &o);
    expect_everything(0);
    assert_int_equal(answer_count("www.service.local", DNS_A), 3); /* The CNAME and two A records. */
    assert_int_equal(answer_count("web.corp.example", DNS_A), 2);
    dns_fixture_fini(&f);
}

static void test_release_publishes_what_was_withheld(void **state)
{
    setup();
    publish_withhold(f.publisher, "web");
    publish_withhold(f.publisher, "absent");
    change_everything(0);
    assert_int_equal(dns_fixture_flush(&f), 0);
    assert_int_equal(rcode("web.service.local", DNS_A), DNS_SERVFAIL);
    publish_release(f.publisher, "web");
    expect_everything(0);
    assert_int_equal(rcode("absent.service.local", DNS_A), DNS_SERVFAIL);
    publish_release(f.publisher, "absent");
    assert_int_equal(rcode("absent.service.local", DNS_A), DNS_NXDOMAIN);
    dns_fixture_fini(&f);
}

static void test_cached_queries_allocate_nothing(void **state)
{
    setup();
    change_everything(0);
    add("db", "one", "10.0.1.1", 60000); /* A lease that limits the TTL is read again for each query. */
    dns_fixture_flush(&f);
    for (int i = 0; i < 2; i++) /* Warm up, so that all names are cached. */
        expect_everything(0);
    unsigned long before = heap_calls();
    expect_everything(0);
    rcode("nowhere.service.local", DNS_A);
    rcode("nobody.web.service.local", DNS_A);
    rcode("example.org", DNS_ANY);
    assert_true(heap_calls() == before);
    dns_fixture_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ttl_counts_down_to_lease_expiry),
        cmocka_unit_test(test_renewals_keep_the_ttl_up),
        cmocka_unit_test(test_late_renewal_raises_the_ttl_again),
        cmocka_unit_test(test_next_ms_reports_next_deadline),
        cmocka_unit_test(test_names_follow_registrations),
        cmocka_unit_test(test_reregistration_before_flush),
        cmocka_unit_test(test_reload_changes_domains_and_zones),
        cmocka_unit_test(test_reserved_name_hides_service),
        cmocka_unit_test(test_thousand_instances_over_tcp),
        cmocka_unit_test(test_only_affected_names_are_published),
        cmocka_unit_test(test_large_service_is_current_after_each_flush),
        cmocka_unit_test(test_late_renewal_publishes_nothing),
        cmocka_unit_test(test_shortened_lease_lowers_ttl_at_once),
        cmocka_unit_test(test_records_keep_registration_order),
        cmocka_unit_test(test_flush_publishes_every_change),
        cmocka_unit_test(test_new_domain_keeps_all_names),
        cmocka_unit_test(test_release_publishes_what_was_withheld),
        cmocka_unit_test(test_cached_queries_allocate_nothing),
    };
    return cmocka_run_group_tests_name("publish", tests, NULL, NULL);
}
