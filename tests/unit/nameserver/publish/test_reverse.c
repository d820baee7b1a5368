/* Tests reverse lookups: which instances the PTR records name, their TTLs, and the cost of PTR queries. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <ldns/ldns.h>

#include "nameserver/answer/db/member_index.h"
#include "base/rng.h"
#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/heap.h"

static struct dns_fixture f;

/* ── member index ── */

#define HASHES    6
#define INSTANCES 40

#define MEMBERS_MAX 200000

/* Two versions of each member, with the same order. The index requires the alignment of malloc. */
static struct member *member_at(size_t k, unsigned version)
{
    static _Alignas(16) uint8_t memory[MEMBERS_MAX][2][48];
    struct member *m = (void *)memory[k][version];
    m->order = k;
    m->priority = version;
    return m;
}

static bool mark_seen(void *arg, const struct member *m)
{
    uint8_t *seen = arg;
    assert_int_equal(seen[m->order], 0);
    seen[m->order] = (uint8_t)(1 + m->priority);
    return true;
}

/* Randomly adds, replaces and removes many members with a few hashes. */
static void test_index_matches_model(void **state)
{
    struct member_index *a = calloc(1, sizeof(*a));
    struct retire_batch batch = {0};
    static uint8_t model[HASHES][INSTANCES]; /* 0 if absent, otherwise 1 plus the version. */
    struct rng rng = {.state = 3};
    for (int i = 0; i < 60000; i++) {
        bool is_growing = i / 2000 % 2 == 0;
        uint32_t h = rng_below(&rng, HASHES), k = rng_below(&rng, INSTANCES);
        uint32_t hash = h * 3 + (h % 2) * (1U << 19); /* Some hashes are close together; others are in another shard. */
        bool is_wanted = rng_below(&rng, 10) < (is_growing ? 8U : 1U);
        uint8_t *at = &model[h][k];
        if (*at != 0) {
            member_index_replace(a, hash, member_at(k, *at - 1U), is_wanted ? member_at(k, 2U - *at) : NULL, &batch);
            *at = is_wanted ? (uint8_t)(3 - *at) : 0;
        } else if (is_wanted) {
            member_index_add(a, hash, member_at(k, 0), &batch);
            *at = 1;
        }
        uint8_t seen[INSTANCES] = {0};
        member_index_each(a, hash, mark_seen, seen);
        member_index_each(a, hash + 1, mark_seen, seen);
        assert_memory_equal(seen, model[h], sizeof(seen));
        retire_free_all(&batch);
    }
    member_index_fini(a);
    free(a);
}

static void test_index_is_compact(void **state)
{
    long before = heap_bytes(), live = heap_live();
    struct member_index *a = calloc(1, sizeof(*a));
    struct retire_batch batch = {0};
    for (uint32_t i = 0; i < MEMBERS_MAX; i++)
        member_index_add(a, member_index_hash(&i, sizeof(i), 7), member_at(i, 0), &batch);
    retire_free_all(&batch);
    assert_in_range(heap_bytes() - before, 8L * MEMBERS_MAX, 16L * MEMBERS_MAX);
    for (uint32_t i = 0; i < MEMBERS_MAX; i++)
        member_index_replace(a, member_index_hash(&i, sizeof(i), 7), member_at(i, 0), NULL, &batch);
    retire_free_all(&batch);
    free(a);
    assert_int_equal(heap_live(), live);
}

/* ── queries ── */

#define NAME "5.0.0.10.in-addr.arpa"

/* Formats the last response as "RCODE target/ttl ...". */
static const char *format_response(size_t len)
{
    static char text[2048];
    ldns_pkt *p = NULL;
    assert_int_equal(ldns_wire2pkt(&p, f.packet, len), LDNS_STATUS_OK);
    char *rcode = ldns_pkt_rcode2str(ldns_pkt_get_rcode(p));
    size_t at = (size_t)snprintf(text, sizeof(text), "%s", rcode);
    free(rcode);
    for (size_t i = 0; i < ldns_rr_list_rr_count(ldns_pkt_answer(p)); i++) {
        const ldns_rr *rr = ldns_rr_list_rr(ldns_pkt_answer(p), i);
        char *target = ldns_rdf2str(ldns_rr_rdf(rr, 0));
        at += (size_t)snprintf(text + at, sizeof(text) - at, " %s/%u", target, ldns_rr_ttl(rr));
        free(target);
    }
    ldns_pkt_free(p);
    return text;
}

static const char *query_ptr(const char *name)
{
    assert_int_equal(dns_fixture_flush(&f), 0);
    dns_fixture_lookup(&f, name, DNS_PTR); /* The second query caches the template, which must not become outdated. */
    return format_response(dns_fixture_lookup(&f, name, DNS_PTR));
}

static void add(const char *service, const char *id, const char *address)
{
    dns_fixture_add(&f, service, &(struct test_instance){.id = id, .address = address});
    assert_int_equal(f.code, 0);
}

static void setup(void)
{
    dns_fixture_init(&f, &(struct dns_fixture_options){0});
}

static void test_ipv4_and_ipv6_resolve_to_instance(void **state)
{
    setup();
    add("User_Service", "a", "10.0.0.5,2001:db8::5");
    assert_string_equal(query_ptr(NAME), "NOERROR a.User-Service.service.local./5");
    assert_string_equal(query_ptr("5.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.B.D.0.1.0.0.2.IP6.arpa"),
                        "NOERROR a.User-Service.service.local./5");
    assert_string_equal(query_ptr("5.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.b.d.0.1.0.0.3.ip6.arpa"),
                        "REFUSED");
    assert_string_equal(query_ptr("6.0.0.10.in-addr.arpa"), "REFUSED");
    assert_string_equal(query_ptr("x." NAME), "REFUSED");
    assert_string_equal(query_ptr("0.0.10.in-addr.arpa"), "REFUSED");
    assert_string_equal(format_response(dns_fixture_lookup(&f, NAME, DNS_A)),
                        "NOERROR"); /* NODATA for types other than PTR. */
    dns_fixture_fini(&f);
}

/* Each flush updates the PTR records. They list instances in registration order, regardless of their state. */
static void test_instances_share_an_address(void **state)
{
    char id[16], expected[1024] = "NOERROR";
    setup();
    for (int i = 0; i < 20; i++) {
        snprintf(id, sizeof(id), "n%d", i);
        add(i % 2 == 0 ? "web" : "db", id, "10.0.0.5");
        if (i < 8)
            sprintf(expected + strlen(expected), " %s.%s.service.local./5", id, i % 2 == 0 ? "web" : "db");
        dns_fixture_flush(&f);
        if (i >= 7)
            assert_string_equal(query_ptr(NAME), expected);
    }
    dns_fixture_drain(&f, "web", "n0", false);
    assert_string_equal(query_ptr(NAME), expected);
    for (int i = 0; i < 18; i++) {
        snprintf(id, sizeof(id), "n%d", i);
        dns_fixture_remove(&f, i % 2 == 0 ? "web" : "db", id);
    }
    dns_fixture_flush(&f);
    assert_string_equal(query_ptr(NAME), "NOERROR n18.web.service.local./5 n19.db.service.local./5");
    add("web", "n18", "10.0.0.6"); /* The instance changes its address. */
    dns_fixture_flush(&f);
    assert_string_equal(query_ptr(NAME), "NOERROR n19.db.service.local./5");
    assert_string_equal(query_ptr("6.0.0.10.in-addr.arpa"), "NOERROR n18.web.service.local./5");
    dns_fixture_fini(&f);
}

/* Even with names of maximum length, the response fits in 512 bytes and does not set TC. */
static void test_responses_are_never_truncated(void **state)
{
    char service[63], id[64];
    setup();
    memset(service, 's', 62);
    service[62] = '\0';
    for (int i = 0; i < REVERSE_MAX; i++) {
        memset(id, 'a' + i, 63);
        id[63] = '\0';
        add(service, id, "2001:db8::5");
    }
    dns_fixture_flush(&f);
    size_t len = dns_fixture_query(
        &f, &(struct test_query){.name = "5.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.b.d.0.1.0.0.2.ip6.arpa",
                                 .type = DNS_PTR});
    assert_true(len <= DNS_UDP_MIN && (test_header_parse(f.packet).flags & DNS_TC) == 0);
    assert_int_equal(test_header_parse(f.packet).an, 2);
    dns_fixture_fini(&f);
}

static void test_ttl_follows_lease(void **state)
{
    setup();
    dns_fixture_add(&f, "web", &(struct test_instance){.id = "a", .address = "10.0.0.5", .lease_ms = 8000});
    assert_string_equal(query_ptr(NAME), "NOERROR a.web.service.local./5");
    dns_fixture_advance(&f, 6000);
    assert_string_equal(query_ptr(NAME), "NOERROR a.web.service.local./2");
    dns_fixture_renew(&f, "web", "a");
    dns_fixture_advance(&f, 5000);
    assert_string_equal(query_ptr(NAME), "NOERROR a.web.service.local./3");
    dns_fixture_advance(&f, 4000);
    assert_string_equal(query_ptr(NAME), "REFUSED");
    dns_fixture_fini(&f);
}

/* In a configured reverse zone, static PTR records take precedence. Other addresses resolve to their instances. */
static void test_static_name_takes_precedence(void **state)
{
    static const struct dns_fixture_options o = {
        .domains = {"0.0.10.in-addr.arpa", "service.local"},
        .zones = {"5 IN PTR printer.example.\n7 IN TXT \"no name\"\nx.8 IN TXT \"x\"\n"}};
    dns_fixture_init(&f, &o);
    for (int i = 5; i < 10; i++) {
        char address[16], id[8];
        snprintf(address, sizeof(address), "10.0.0.%d", i);
        snprintf(id, sizeof(id), "n%d", i);
        add("web", id, address);
    }
    dns_fixture_flush(&f);
    for (int i = 0; i < 2; i++) {
        assert_string_equal(query_ptr(NAME), "NOERROR printer.example./300");
        assert_string_equal(query_ptr("7.0.0.10.in-addr.arpa"), "NOERROR n7.web.service.local./5");
        assert_string_equal(query_ptr("8.0.0.10.in-addr.arpa"), "NOERROR n8.web.service.local./5");
        assert_string_equal(query_ptr("9.0.0.10.in-addr.arpa"), "NOERROR n9.web.service.local./5");
        assert_string_equal(query_ptr("10.0.0.10.in-addr.arpa"), "NXDOMAIN");
        dns_fixture_configure(&f, &o);
        dns_fixture_advance(&f, 10000);
    }
    struct publish_lookup owner;
    struct dns_name name;
    assert_int_equal(dns_name_parse(NAME, &name, NULL), 0);
    publish_lookup(f.publisher, &name, &owner);
    assert_int_equal(owner.n_at_address, 0);
    dns_fixture_configure(&f, &(struct dns_fixture_options){0});
    assert_string_equal(query_ptr(NAME), "NOERROR n5.web.service.local./5");
    dns_fixture_fini(&f);
}

/* ── cost ── */

/* Processes one PTR query as a worker with forwarding enabled. */
static struct answer_item try_query(const char *name)
{
    struct answer_request rq = {.now_ms = f.now_ms + DNS_FIXTURE_LAG_MS};
    struct answer_item item = {.packet = f.packet, .cap = DNS_UDP_MAX, .out_of_zone = OUT_OF_ZONE_FORWARDED};
    item.len = test_query_encode(f.packet, &(struct test_query){.name = name, .type = DNS_PTR});
    answer_batch(answer_db_reader(f.answer_db, 0), &rq, &item, 1);
    return item;
}

static void test_unknown_addresses_are_forwarded(void **state)
{
    struct rng rng = {.state = 9};
    setup();
    for (int i = 0; i < 5000; i++) {
        char address[24], id[8];
        snprintf(address, sizeof(address), "10.1.%d.%d", i / 250, i % 250);
        snprintf(id, sizeof(id), "n%d", i);
        add("web", id, address);
    }
    dns_fixture_flush(&f);
    for (int i = 0; i < 100000; i++) {
        char name[64];
        snprintf(name, sizeof(name), "%u.%u.%u.%u.in-addr.arpa", rng_below(&rng, 256), rng_below(&rng, 256),
                 rng_below(&rng, 256), 11 + rng_below(&rng, 200));
        struct answer_item item = try_query(name);
        assert_true(item.forward_len > 0 && !item.is_partial);
    }
    dns_fixture_fini(&f);
}

static void test_removed_address_is_forwarded(void **state)
{
    setup();
    add("web", "a", "10.0.0.5");
    dns_fixture_flush(&f);
    assert_true(try_query(NAME).is_partial); /* The upstream's record takes precedence over the local one. */
    dns_fixture_remove(&f, "web", "a");
    dns_fixture_flush(&f);
    assert_true(try_query(NAME).forward_len > 0 && !try_query(NAME).is_partial);
    dns_fixture_fini(&f);
}

/* One instance takes over the address of another before the flush. No PTR record may be missing or left over. */
static void test_address_passes_between_instances(void **state)
{
    setup();
    add("web", "a", "10.0.0.5");
    add("web", "b", "10.0.0.5,2001:db8::5");
    add("web", "a", "10.0.0.6,2001:db8::6");
    assert_string_equal(query_ptr(NAME), "NOERROR b.web.service.local./5");
    assert_string_equal(query_ptr("6.0.0.10.in-addr.arpa"), "NOERROR a.web.service.local./5");
    dns_fixture_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_index_matches_model),
        cmocka_unit_test(test_index_is_compact),
        cmocka_unit_test(test_ipv4_and_ipv6_resolve_to_instance),
        cmocka_unit_test(test_instances_share_an_address),
        cmocka_unit_test(test_responses_are_never_truncated),
        cmocka_unit_test(test_ttl_follows_lease),
        cmocka_unit_test(test_static_name_takes_precedence),
        cmocka_unit_test(test_unknown_addresses_are_forwarded),
        cmocka_unit_test(test_removed_address_is_forwarded),
        cmocka_unit_test(test_address_passes_between_instances),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
