/* Tests that workers answer from the published data alone, and the limits of their template caches. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/db/snapshot.h"
#include "base/rng.h"
#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"

static struct dns_fixture f;

/* ── ID filter ── */

static void test_id_filter_is_a_multiset(void **state)
{
    enum { HASHES = 40 };
    struct id_filter *r = NULL;
    struct retire_batch batch = {0};
    unsigned count[HASHES] = {0}, total = 0;
    struct rng rng = {.state = 5};
    for (int i = 0; i < 20000; i++) {
        uint32_t k = rng_below(&rng, HASHES), hash = 2 + k * 7;
        bool is_growing = i / 1000 % 2 == 0;
        if (count[k] > 0 && rng_below(&rng, 10) >= (is_growing ? 3 : 7)) {
            id_filter_remove(&r, hash, &batch);
            count[k]--;
            total--;
        } else {
            id_filter_add(&r, hash, &batch);
            count[k]++;
            total++;
        }
        assert_true((total == 0) == (r == NULL));
        for (uint32_t h = 0; r != NULL && h < HASHES; h++)
            assert_int_equal(id_filter_has(r, 2 + h * 7), count[h] > 0);
        if (r != NULL)
            assert_false(id_filter_has(r, 3));
        retire_free_all(&batch);
    }
    for (uint32_t k = 0; k < HASHES; k++)
        for (; count[k] > 0; count[k]--)
            id_filter_remove(&r, 2 + k * 7, &batch);
    assert_null(r);
    retire_free_all(&batch);
}

/* The filter grows with the number of IDs and shrinks when they are removed. */
static void test_id_filter_grows_and_shrinks(void **state)
{
    struct id_filter *r = NULL;
    struct retire_batch batch = {0};
    for (uint32_t i = 1; i <= 10; i++)
        id_filter_add(&r, i * 1000003, &batch);
    assert_int_equal(r->mask, 15);
    for (uint32_t i = 11; i <= 5000; i++)
        id_filter_add(&r, i * 1000003, &batch);
    assert_int_equal(r->mask, 8191);
    for (uint32_t i = 11; i <= 5000; i++)
        id_filter_remove(&r, i * 1000003, &batch);
    assert_true(r->mask < 256);
    for (uint32_t i = 1; i <= 10; i++)
        assert_true(id_filter_has(r, i * 1000003));
    for (uint32_t i = 1; i <= 10; i++)
        id_filter_remove(&r, i * 1000003, &batch);
    retire_free_all(&batch);
}

/* ── queries ── */

static void setup(void)
{
    dns_fixture_init(&f, &(struct dns_fixture_options){0});
}

static void add(const char *service, const char *id, uint32_t lease_ms)
{
    dns_fixture_add(&f, service, &(struct test_instance){.id = id, .address = "10.0.0.1", .lease_ms = lease_ms});
}

static size_t last_len; /* Length of the last response from query(). */

/* Returns the number of answer records for type A, or the negated RCODE. The publisher does not run. */
static int query(unsigned reader, const char *name)
{
    last_len = dns_fixture_query(&f, &(struct test_query){.name = name, .type = DNS_A, .reader = reader});
    struct test_header h = test_header_parse(f.packet);
    return (h.flags & DNS_RCODE_MASK) != 0 ? -(h.flags & DNS_RCODE_MASK) : h.an;
}

static struct template_cache *cache(unsigned reader)
{
    return &answer_db_reader(f.answer_db, reader)->cache;
}

static void test_second_query_caches_the_template(void **state)
{
    setup();
    add("web", "a", 0);
    dns_fixture_flush(&f);
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(query(0, i % 2 == 0 ? "web.service.local" : "WEB.service.local"), 1);
        assert_int_equal(cache(0)->n, i > 0);
        assert_int_equal(answer_db_reader(f.answer_db, 0)->counters.cache_misses, i > 0 ? 2 : 1);
    }
    assert_int_equal(cache(1)->n, 0);
    assert_int_equal(query(1, "web.service.local"), 1);
    dns_fixture_fini(&f);
}

/* Repeatedly registers, updates and removes an instance, querying its name after each change. */
static void test_instance_name_lifecycle(void **state)
{
    setup();
    add("web", "b", 0);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(query(0, "a.web.service.local"), -DNS_NXDOMAIN);
        add("web", "a", 0);
        dns_fixture_flush(&f);
        assert_int_equal(query(0, "a.web.service.local"), 1);
        assert_int_equal(query(0, "a.web.service.local"), 1);
        assert_int_equal(f.packet[last_len - 1], 1);
        if (i == 1)
            dns_fixture_remove(&f, "web", "a");
        dns_fixture_add(&f, "web", &(struct test_instance){.id = "A", .address = "10.0.0.2"});
        dns_fixture_flush(&f);
        assert_int_equal(query(0, "A.web.service.local"), 1);
        assert_int_equal(f.packet[last_len - 1], 2);
        dns_fixture_remove(&f, "web", "a");
        dns_fixture_flush(&f);
        assert_int_equal(query(1, "a.web.service.local"), -DNS_NXDOMAIN);
    }
    dns_fixture_remove(&f, "web", "b");
    dns_fixture_flush(&f);
    assert_int_equal(publish_name_count(f.publisher), 0);
    dns_fixture_fini(&f);
}

/* A batch replaces and evicts templates that its earlier queries have already selected. */
static void test_batch_outlives_evicted_templates(void **state)
{
    static uint8_t packets[ANSWER_BATCH][DNS_UDP_MAX];
    struct answer_item items[ANSWER_BATCH];
    char name[64], address[16];
    setup();
    for (int i = 0; i < 5; i++) {
        snprintf(name, sizeof(name), "s%d", i);
        snprintf(address, sizeof(address), "10.0.0.%d", i);
        dns_fixture_add(&f, name, &(struct test_instance){.id = "a", .address = address});
    }
    dns_fixture_flush(&f);
    cache(0)->budget = 1;
    for (int round = 0; round < 3; round++) {
        for (int i = 0; i < ANSWER_BATCH; i++) {
            snprintf(name, sizeof(name), "s%d.service.local", i / 2 % 5);
            size_t len = test_query_encode(packets[i], &(struct test_query){.name = name, .type = DNS_A});
            items[i] = (struct answer_item){.packet = packets[i], .len = len, .cap = DNS_UDP_MAX};
        }
        answer_batch(answer_db_reader(f.answer_db, 0), &(struct answer_request){0}, items, ANSWER_BATCH);
        for (int i = 0; i < ANSWER_BATCH; i++)
            assert_int_equal(wire_get32(packets[i] + items[i].len - 4), 0x0a000000 + i / 2 % 5);
    }
    dns_fixture_fini(&f);
}

static void test_random_names_build_nothing(void **state)
{
    setup();
    for (int i = 0; i < 1000; i++) {
        char id[16];
        snprintf(id, sizeof(id), "n%d", i);
        add("web", id, 0);
    }
    dns_fixture_flush(&f);
    struct rng rng = {.state = 3};
    for (int i = 0; i < 100000; i++) {
        static const char *const below[] = {"web.", "n1.web.", "", "_tcp.web."};
        char name[128];
        snprintf(name, sizeof(name), "%s%llx.%sservice.local", i % 3 == 0 ? "n1x" : "",
                 (unsigned long long)rng_u64(&rng), below[i % 4]);
        assert_int_equal(query(0, name), -DNS_NXDOMAIN);
    }
    assert_int_equal(answer_db_reader(f.answer_db, 0)->counters.cache_misses, 0);
    dns_fixture_fini(&f);
}

static void test_id_hidden_by_static_name(void **state)
{
    dns_fixture_init(&f, &(struct dns_fixture_options){
                             .zones = {"a_b.web IN A 192.0.2.1\ntoid IN CNAME c.web\nweb_1 IN A 192.0.2.2\n"}});
    add("web", "a-b", 0);
    add("web", "c", 0);
    add("web-1", "d", 0);
    dns_fixture_flush(&f);
    assert_int_equal(query(0, "a-b.web.service.local"), -DNS_NXDOMAIN);
    assert_int_equal(query(0, "a_b.web.service.local"), 1);
    assert_int_equal(query(0, "toid.service.local"), 2);
    /* The service is hidden by web_1, but its name exists because an instance name is below it. */
    assert_int_equal(query(0, "web-1.service.local"), 0);
    assert_int_equal(query(0, "d.web_1.service.local"), 1);
    dns_fixture_remove(&f, "web-1", "d");
    dns_fixture_flush(&f);
    assert_int_equal(query(0, "web-1.service.local"), -DNS_NXDOMAIN);
    assert_int_equal(query(0, "d.web_1.service.local"), -DNS_NXDOMAIN);
    dns_fixture_fini(&f);
}

/* ── eviction ── */

/* Queries the services from `first` to before `end` twice, which caches them. */
static void query_services(int first, int end)
{
    for (int i = 2 * first; i < 2 * end; i++) {
        char name[64];
        snprintf(name, sizeof(name), "s%d.service.local", i / 2);
        assert_int_equal(query(0, name), 1);
    }
}

static void add_services(int n)
{
    for (int i = 0; i < n; i++) {
        char name[16];
        snprintf(name, sizeof(name), "s%d", i);
        add(name, "a", 0);
    }
    dns_fixture_flush(&f);
}

static void test_cache_stays_within_budget(void **state)
{
    setup();
    add_services(1000);
    cache(0)->budget = 20000;
    query_services(0, 1000);
    assert_in_range(cache(0)->bytes, 19000, 20000);
    dns_fixture_fini(&f);
}

/* The table grows instead of evicting, so the cached templates and their rotation positions stay. */
static void test_entries_survive_table_growth(void **state)
{
    setup();
    add_services(6000);
    uint32_t mask = cache(0)->mask;
    query_services(0, 6000);
    assert_true(cache(0)->mask > mask);
    query_services(0, 6000);
    assert_in_range(answer_db_reader(f.answer_db, 0)->counters.cache_misses, 12000, 12010);
    dns_fixture_fini(&f);
}

/* New names displace idle ones, so the cache does not grow with the names that were ever queried. */
static void test_idle_templates_are_evicted(void **state)
{
    setup();
    add_services(2000);
    for (int round = 0; round < 19; round++) {
        uint64_t misses = answer_db_reader(f.answer_db, 0)->counters.cache_misses;
        query_services(0, 100);
        assert_true(round == 0 || answer_db_reader(f.answer_db, 0)->counters.cache_misses == misses);
        query_services(100 + 100 * round, 200 + 100 * round);
        assert_in_range(cache(0)->n, 200, 500);
        f.now_ms += CACHE_IDLE_MS;
    }
    for (int i = 0; i < 3; i++, f.now_ms += CACHE_IDLE_MS) { /* Without new names, the periodic sweep frees them. */
        query_services(0, 1);
        answer_reader_sweep(answer_db_reader(f.answer_db, 0), f.now_ms + DNS_FIXTURE_LAG_MS);
    }
    assert_int_equal(cache(0)->n, 1);
    dns_fixture_fini(&f);
}

/* PICK can select an instance by ID, whether or not its name is cached. */
static void test_pick_by_id(void **state)
{
    setup();
    add("web", "a", 0);
    add("web", "b", 0);
    for (int i = 0; i < 2; i++) {
        struct publish_pick pick;
        assert_int_equal(publish_pick(f.publisher, &(struct pick_request){.service = "web", .tag = "B"}, &pick, NULL),
                         0);
        assert_string_equal(pick.instance->spec->id, "b");
        assert_int_equal(publish_pick(f.publisher, &(struct pick_request){.service = "web", .tag = "c"}, &pick, NULL),
                         ERR_NOTFOUND);
        dns_fixture_lookup(&f, "b.web.service.local", DNS_A);
    }
    dns_fixture_fini(&f);
}

/* The zone file has a name below the instance's name, which therefore already exists as an empty non-terminal. */
static void test_id_above_a_static_name(void **state)
{
    dns_fixture_init(&f, &(struct dns_fixture_options){.zones = {"x.a.web IN A 192.0.2.1\ntoid IN CNAME a.web\n"}});
    add("web", "b", 0);
    dns_fixture_flush(&f);
    assert_int_equal(query(0, "a.web.service.local"), 0);
    add("web", "a", 0);
    dns_fixture_flush(&f);
    assert_int_equal(query(0, "a.web.service.local"), 1);
    assert_int_equal(query(0, "toid.service.local"), 2);
    dns_fixture_remove(&f, "web", "a");
    dns_fixture_flush(&f);
    assert_int_equal(query(0, "a.web.service.local"), 0);
    dns_fixture_fini(&f);
}

/* ── stalled workers ── */

/* Changes retire memory that cannot be freed while a worker is stalled. That memory must stay bounded. */
static void test_stalled_worker_bounds_retired_memory(void **state)
{
    setup();
    for (int i = 0; i < 250; i++) {
        char id[16];
        snprintf(id, sizeof(id), "n%d", i);
        add("web", id, 0);
    }
    dns_fixture_flush(&f);
    answer_reader_online(answer_db_reader(f.answer_db, 1));
    unsigned n_stalled = 0;
    for (int i = 0; i < 80000; i++) {
        dns_fixture_drain(&f, "web", "n0", i % 2 == 1);
        n_stalled += dns_fixture_flush(&f) == ERR_UNAVAILABLE;
        assert_true(answer_db_retired(f.answer_db) < 2 * PUBLISH_RETIRED_MAX + (1 << 20));
    }
    assert_true(n_stalled > 0);
    assert_int_not_equal(publish_stalled_since_ms(f.publisher), 0);
    assert_in_range(publish_next_ms(f.publisher), f.now_ms + 1, f.now_ms + 1000); /* It neither spins nor gives up. */

    add("late", "a", 0);
    assert_int_equal(dns_fixture_flush(&f), ERR_UNAVAILABLE);
    assert_int_equal(query(0, "late.service.local"), -DNS_NXDOMAIN);

    answer_reader_offline(answer_db_reader(f.answer_db, 1));
    assert_int_equal(dns_fixture_flush(&f), 0);
    assert_int_equal(publish_stalled_since_ms(f.publisher), 0);
    assert_int_equal(query(0, "late.service.local"), 1);
    assert_int_equal(answer_db_retired(f.answer_db), 0);
    dns_fixture_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_id_filter_is_a_multiset),
        cmocka_unit_test(test_id_filter_grows_and_shrinks),
        cmocka_unit_test(test_second_query_caches_the_template),
        cmocka_unit_test(test_instance_name_lifecycle),
        cmocka_unit_test(test_batch_outlives_evicted_templates),
        cmocka_unit_test(test_random_names_build_nothing),
        cmocka_unit_test(test_id_hidden_by_static_name),
        cmocka_unit_test(test_cache_stays_within_budget),
        cmocka_unit_test(test_entries_survive_table_growth),
        cmocka_unit_test(test_idle_templates_are_evicted),
        cmocka_unit_test(test_pick_by_id),
        cmocka_unit_test(test_id_above_a_static_name),
        cmocka_unit_test(test_stalled_worker_bounds_retired_memory),
    };
    return cmocka_run_group_tests_name("publish_cache", tests, NULL, NULL);
}
