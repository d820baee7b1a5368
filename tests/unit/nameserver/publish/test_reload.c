/* Tests the effect and cost of a reload: nothing is rebuilt if the DNS data is unchanged, and registered names are
 * rebuilt only if the domains change. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/db/snapshot.h"
#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"

#define N_SERVICES 10000
#define N_CACHED   10

static struct dns_fixture f;

/* A macro, because clang does not accept a const struct in a static initializer. */
#define POLICY                                                                                                         \
    {                                                                                                                  \
        .ttl_s = 5, .max_answers = 8, .answer = ANSWER_ALL, .order = ORDER_ROTATE                                      \
    }
static const struct service_policy policy = POLICY;

static const char zone_text[] = "$TTL 60\nwww A 192.0.2.1\nwww A 192.0.2.2\nmail MX 10 www\n";

static const struct dns_fixture_options options = {.zones = {zone_text}, .policy = POLICY};

static void setup(void)
{
    dns_fixture_init(&f, &options);
}

static const char *service_name(unsigned n, const char *domain)
{
    static char text[64];
    snprintf(text, sizeof(text), "s%u%s", n, domain);
    return text;
}

/* Registers `n` services with two instances each and queries the first N_CACHED.  */
static void add_services(unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        dns_fixture_add(&f, service_name(i, ""), &(struct test_instance){.id = "a", .address = "10.0.0.1"});
        dns_fixture_add(&f, service_name(i, ""), &(struct test_instance){.id = "b", .address = "10.0.0.2"});
    }
    assert_int_equal(dns_fixture_flush(&f), 0);
    for (unsigned i = 0; i < N_CACHED; i++)
        dns_fixture_lookup(&f, service_name(i, ".service.local"), DNS_A);
}

static uint64_t reload_visits(const struct dns_fixture_options *o)
{
    uint64_t before = publish_visits(f.publisher);
    dns_fixture_configure(&f, o);
    assert_int_equal(dns_fixture_flush(&f), 0);
    return publish_visits(f.publisher) - before;
}

static struct test_header send_query(const char *name, uint16_t type, uint16_t class)
{
    dns_fixture_query(&f, &(struct test_query){.name = name, .type = type, .class = class});
    return test_header_parse(f.packet);
}

/* Queries `name` and returns the last octet of the first address in the response. */
static unsigned first_address(const char *name)
{
    assert_true(send_query(name, DNS_A, DNS_IN).an > 0);
    return f.packet[DNS_HEADER_LEN + strlen(name) + 2 + 4 + RR_FIXED + 3];
}

static uint32_t ttl(const char *name)
{
    assert_true(send_query(name, DNS_A, DNS_IN).an > 0);
    return wire_get32(f.packet + DNS_HEADER_LEN + strlen(name) + 2 + 4 + RR_TTL_AT);
}

static void test_unchanged_config_rebuilds_nothing(void **state)
{
    setup();
    add_services(N_SERVICES);
    unsigned last[N_CACHED];
    for (unsigned i = 0; i < N_CACHED; i++)
        last[i] = first_address(service_name(i, ".service.local"));
    const struct answer_counters *counters = answer_reader_counters(answer_db_reader(f.answer_db, 0));
    uint64_t misses = counters->cache_misses;
    size_t retired = answer_db_retired(f.answer_db);
    struct dns_fixture_options o = options;
    assert_int_equal(reload_visits(&o), 0);
    o.zones[0] = "; a comment\n\n$TTL 1m\nwww.service.local. A 192.0.2.1\n\n A 192.0.2.2\nmail MX 10 www\n";
    assert_int_equal(reload_visits(&o), 0);
    assert_true(answer_db_retired(f.answer_db) == retired);
    for (unsigned i = 0; i < N_CACHED; i++) /* The rotation continues where it left off. */
        assert_int_equal(first_address(service_name(i, ".service.local")), 3 - last[i]);
    assert_int_equal(counters->cache_misses, misses);
    dns_fixture_fini(&f);
}

static void test_limits_apply_without_rebuild(void **state)
{
    setup();
    add_services(N_CACHED);
    const char *name = "s0.service.local";
    struct dns_fixture_options o = options;
    assert_false(send_query(name, DNS_A, DNS_IN).flags & DNS_RA);
    assert_int_equal(send_query("version.bind", DNS_TXT, DNS_CH).an, 1);
    o.has_ra = o.no_chaos = true;
    assert_int_equal(reload_visits(&o), 0);
    assert_true(send_query(name, DNS_A, DNS_IN).flags & DNS_RA);
    assert_int_equal(send_query("version.bind", DNS_TXT, DNS_CH).flags & DNS_RCODE_MASK, DNS_REFUSED);
    o.has_ra = o.no_chaos = false;
    assert_int_equal(reload_visits(&o), 0);
    assert_false(send_query(name, DNS_A, DNS_IN).flags & DNS_RA);
    assert_int_equal(send_query("version.bind", DNS_TXT, DNS_CH).an, 1);
    dns_fixture_fini(&f);
}

/* ── changes that require a new snapshot ── */

static const uint8_t ns_v4[2][4] = {{192, 0, 2, 53}, {192, 0, 2, 54}};
static const uint8_t ns_v6[1][16] = {{0x20, 1, 0xd, 0xb8, [15] = 0x53}};

static struct zone *zone_of(const char *text)
{
    struct dns_name apex;
    struct zone *z = NULL;
    struct err e;
    assert_int_equal(dns_name_parse("service.local", &apex, NULL), 0);
    assert_int_equal(zone_parse(&(struct zone_source){text, strlen(text), "zone", NULL}, &apex, 300, &z, &e), 0);
    return z;
}

static void domain_of(struct publish_domain *d, const char *name, const struct zone *z)
{
    assert_int_equal(dns_name_parse(name, &d->apex, NULL), 0);
    d->zone = z;
}

static bool replaces_snapshot(const struct publish_options *o)
{
    uint64_t before = f.answer_db->snapshot->stamp;
    publish_configure(f.publisher, o, f.now_ms);
    return f.answer_db->snapshot->stamp != before;
}

/* Switches from `base` to `other` and back. Each switch must replace the snapshot; reapplying the same options must
 * not. */
static void expect_new_snapshot(const struct publish_options *base, const struct publish_options *other)
{
    assert_true(replaces_snapshot(other));
    assert_false(replaces_snapshot(other));
    assert_true(replaces_snapshot(base));
    assert_false(replaces_snapshot(base));
}

static void test_changed_options_rebuild_snapshot(void **state)
{
    setup();
    add_services(N_CACHED);
    struct publish_domain domain, two[2];
    domain_of(&domain, "service.local", NULL);
    domain_of(&two[0], "service.local", NULL);
    domain_of(&two[1], "corp.example", NULL);
    const struct publish_options base = {.domains = &domain,
                                         .n_domains = 1,
                                         .negative_ttl_s = 5,
                                         .ttl_min_s = 1,
                                         .ttl_s = 5,
                                         .ns_v4 = ns_v4,
                                         .n_ns_v4 = 1,
                                         .answer = {.version = "rollcall 0", .server_id = "node1"}};
    assert_true(replaces_snapshot(&base));
    struct publish_options o[9];
    for (unsigned i = 0; i < 9; i++)
        o[i] = base;
    o[0].negative_ttl_s = 6;
    o[1].ttl_min_s = 2;
    o[2].ttl_s = 6;
    o[3].ns_v4 = &ns_v4[1];
    o[4].n_ns_v4 = 2;
    o[5].ns_v6 = ns_v6;
    o[5].n_ns_v6 = 1;
    o[6].answer.server_id = "node2";
    o[7].answer.version = "rollcall 1";
    o[8].domains = two;
    o[8].n_domains = 2;
    for (unsigned i = 0; i < 9; i++)
        expect_new_snapshot(&base, &o[i]);
    struct publish_options floor = base;
    floor.ttl_min_s = 0; /* 0 is treated as 1, so nothing changes. */
    assert_false(replaces_snapshot(&floor));
    struct publish_domain swapped[2] = {two[1], two[0]};
    assert_true(replaces_snapshot(&o[8]));
    o[0] = o[8];
    o[0].domains = swapped;
    expect_new_snapshot(&o[8], &o[0]);
    dns_fixture_fini(&f);
}

static void test_changed_zone_rebuilds_snapshot(void **state)
{
    setup();
    add_services(N_CACHED);
    static const char *const others[] = {
        "$TTL 60\nwww A 192.0.2.1\nwww A 192.0.2.3\nmail MX 10 www\n", /* Different address. */
        "$TTL 60\nwww A 192.0.2.2\nwww A 192.0.2.1\nmail MX 10 www\n", /* Different record order. */
        "$TTL 61\nwww A 192.0.2.1\nwww A 192.0.2.2\nmail MX 10 www\n", /* Different TTL. */
        "$TTL 60\nwwx A 192.0.2.1\nwwx A 192.0.2.2\nmail MX 10 www\n", /* Different owner name. */
        "$TTL 60\nwww A 192.0.2.1\nwww A 192.0.2.2\nmail MX 11 www\n", /* Different MX preference. */
        "$TTL 60\nwww A 192.0.2.1\nwww A 192.0.2.2\nmail MX 10 wwW\n", /* Different case in the MX target. */
        "$TTL 60\nwww A 192.0.2.1\nwww A 192.0.2.2\n",                 /* One record removed. */
        "$TTL 60\nwww A 192.0.2.1\nwww A 192.0.2.2\nmail MX 10 www\nmail TXT x\n",
        "",
    };
    struct zone *base_zone = zone_of(zone_text);
    struct publish_domain domain, other_domain;
    domain_of(&domain, "service.local", base_zone);
    const struct publish_options base = {
        .domains = &domain, .n_domains = 1, .negative_ttl_s = 5, .ttl_min_s = 1, .ttl_s = 5};
    assert_true(replaces_snapshot(&base));
    for (unsigned i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        struct zone *z = zone_of(others[i]);
        domain_of(&other_domain, "service.local", z);
        struct publish_options o = base;
        o.domains = &other_domain;
        expect_new_snapshot(&base, &o);
        zone_free(z);
    }
    assert_int_equal(send_query("www.service.local", DNS_A, DNS_IN).an, 2);
    publisher_free(f.publisher);
    f.publisher = NULL;
    zone_free(base_zone);
    dns_fixture_fini(&f);
}

static void test_new_snapshot_keeps_rotation(void **state)
{
    setup();
    add_services(N_SERVICES / 100);
    unsigned last[N_CACHED];
    for (unsigned i = 0; i < N_CACHED; i++)
        last[i] = first_address(service_name(i, ".service.local"));
    struct dns_fixture_options o = options;
    o.zones[0] = "s7 A 192.0.2.7\n";
    assert_int_equal(reload_visits(&o), 1); /* Only the shadowed service is published again. */
    for (unsigned i = 0; i < N_CACHED; i++)
        if (i != 7)
            assert_int_equal(first_address(service_name(i, ".service.local")), 3 - last[i]);
    assert_int_equal(first_address("s7.service.local"), 7);
    assert_int_equal(send_query("www.service.local", DNS_A, DNS_IN).flags & DNS_RCODE_MASK, DNS_NXDOMAIN);
    assert_int_equal(reload_visits(&options), 1);
    for (unsigned i = 0; i < N_CACHED; i++)
        if (i != 7)
            assert_int_equal(first_address(service_name(i, ".service.local")), last[i]);
    assert_int_equal(send_query("s7.service.local", DNS_A, DNS_IN).an, 2);
    dns_fixture_fini(&f);
}

/* ── policies ── */

static void test_policy_change_publishes_affected_names(void **state)
{
    setup();
    add_services(N_SERVICES);
    struct service_policy other = policy;
    dns_fixture_policy(&f, &policy, NULL, 0);
    assert_int_equal(reload_visits(&options), 0);
    other.ttl_s = 40;
    dns_fixture_policy(&f, &other, NULL, 0);
    uint64_t before = publish_visits(f.publisher);
    dns_fixture_configure(&f, &options);
    /* The reload itself publishes only some of the names, so that it does not hold up other requests. */
    for (uint64_t done = before; publish_is_catching_up(f.publisher);) {
        assert_true(publish_visits(f.publisher) - done <= N_SERVICES / 4 && publish_next_ms(f.publisher) == 0);
        done = publish_visits(f.publisher);
        assert_int_equal(dns_fixture_flush(&f), 0);
    }
    assert_int_equal(publish_visits(f.publisher) - before, N_SERVICES);
    assert_int_equal(ttl("s9999.service.local"), 40);
    assert_int_equal(ttl("s3.service.local"), 40);
    assert_int_equal(ttl("s99.service.local"), 40);
    struct service_section section = {.name = "s5", .policy = policy};
    dns_fixture_policy(&f, &other, &section, 1);
    assert_int_equal(reload_visits(&options), 1);
    assert_int_equal(ttl("s5.service.local"), 5);
    dns_fixture_fini(&f);
}

/* With on_empty = nxdomain, the SRV aliases of a service without served instances do not exist. Changing this policy
 * must therefore update uncached names too. */
static void test_on_empty_change_updates_uncached_names(void **state)
{
    setup();
    add_services(N_CACHED);
    const char *uncached = "_quiet._tcp.service.local", *service = "quiet";
    dns_fixture_add(&f, service, &(struct test_instance){.id = "a", .address = "10.0.0.1", .check = "ttl 1h"});
    assert_int_equal(dns_fixture_flush(&f), 0);
    struct service_policy other = policy;
    other.on_empty = ON_EMPTY_NXDOMAIN;
    dns_fixture_policy(&f, &other, NULL, 0);
    assert_int_equal(reload_visits(&options), N_CACHED + 1);
    assert_int_equal(send_query(uncached, DNS_SRV, DNS_IN).flags & DNS_RCODE_MASK, DNS_NXDOMAIN);
    dns_fixture_policy(&f, &policy, NULL, 0);
    assert_int_equal(reload_visits(&options), N_CACHED + 1);
    assert_int_equal(send_query(uncached, DNS_SRV, DNS_IN).flags & DNS_RCODE_MASK, DNS_NOERROR);
    dns_fixture_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_unchanged_config_rebuilds_nothing),
        cmocka_unit_test(test_limits_apply_without_rebuild),
        cmocka_unit_test(test_changed_options_rebuild_snapshot),
        cmocka_unit_test(test_changed_zone_rebuilds_snapshot),
        cmocka_unit_test(test_new_snapshot_keeps_rotation),
        cmocka_unit_test(test_policy_change_publishes_affected_names),
        cmocka_unit_test(test_on_empty_change_updates_uncached_names),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
