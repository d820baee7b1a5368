/* Tests building responses on demand: how a worker handles a cache miss, how the control thread serves the build
 * request, and that names without queries cause no work. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "answer/db/build_queue.h"
#include "answer/db/id_filter.h"
#include "base/rng.h"
#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/heap.h"

#define EVICT_MS 60000

static struct dns_fixture f;

/* ── ID filter and build request queue ── */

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
            assert_int_equal(id_filter_add(&r, hash, &batch), 0);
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
        assert_int_equal(id_filter_add(&r, i * 1000003, &batch), 0);
    assert_int_equal(r->mask, 15);
    for (uint32_t i = 11; i <= 5000; i++)
        assert_int_equal(id_filter_add(&r, i * 1000003, &batch), 0);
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

static void test_build_request_queue(void **state)
{
    static struct build_queue r;
    uint8_t name[] = {2, 'a', 'a', 0};
    atomic_store(&r.posted, UINT32_MAX - 100); /* Start just before the counters wrap around. */
    atomic_store(&r.taken, UINT32_MAX - 100);
    atomic_store(&r.completed, UINT32_MAX - 100);
    for (unsigned round = 0; round < 3; round++) {
        for (unsigned i = 0; i < BUILD_QUEUE_SIZE; i++) {
            name[1] = (uint8_t)i;
            name[2] = (uint8_t)(i >> 8);
            assert_true(build_queue_post(&r, name, sizeof(name), 0));
            assert_true(build_queue_post(&r, name, sizeof(name), 0)); /* A duplicate request is not queued again. */
            assert_int_equal(atomic_load(&r.posted) - atomic_load(&r.taken), i + 1);
        }
        name[2] = UINT8_MAX;
        assert_false(build_queue_post(&r, name, sizeof(name), 0));
        assert_false(build_queue_complete(&r));
        for (unsigned i = 0; i < BUILD_QUEUE_SIZE; i++) {
            assert_int_equal(build_queue_peek(&r)->name.wire[1] + 256 * build_queue_peek(&r)->name.wire[2], i);
            build_queue_pop(&r);
        }
        assert_null(build_queue_peek(&r));
        assert_true(build_queue_complete(&r));
        assert_true(answer_is_built(atomic_load(&r.posted), atomic_load(&r.completed)));
        assert_false(answer_is_built(atomic_load(&r.posted) + 1, atomic_load(&r.completed)));
    }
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

/* Results of try_query() other than an RCODE: a cache miss whose build request was queued, and one that found the queue
 * full. */
#define MISS            1000u
#define MISS_QUEUE_FULL 1001u

static size_t last_len; /* Length of the last response from try_query(). */

static unsigned try_query(unsigned reader, const char *name, uint8_t round)
{
    struct answer_request rq = {.now_ms = f.now_ms + DNS_FIXTURE_LAG_MS, .retries = round};
    struct answer_item item = {.packet = f.packet, .cap = DNS_UDP_MAX};
    item.len = test_query_encode(f.packet, &(struct test_query){.name = name, .type = DNS_A});
    answer_batch(answer_db_reader(f.answer_db, reader), &rq, &item, 1);
    last_len = item.len;
    if (item.deferred_len > 0)
        return item.is_build_queued ? MISS : MISS_QUEUE_FULL;
    return test_header_parse(f.packet).flags & DNS_RCODE_MASK;
}

static struct publish_counts counts(void)
{
    struct publish_counts c;
    publish_counts(f.publisher, &c);
    return c;
}

static void test_first_query_triggers_build(void **state)
{
    setup();
    add("web", "a", 0);
    dns_fixture_flush(&f);
    assert_int_equal(try_query(0, "web.service.local", 0), MISS);
    assert_int_equal(try_query(0, "web.service.local", 1), MISS);
    assert_int_equal(counts().cached, 0);
    assert_false(answer_db_take_wakeup(f.answer_db, 0));
    dns_fixture_flush(&f);
    assert_true(answer_db_take_wakeup(f.answer_db, 0));
    assert_false(answer_db_take_wakeup(f.answer_db, 0));
    assert_false(answer_db_take_wakeup(f.answer_db, 1));
    assert_int_equal(counts().cached, 1);
    assert_int_equal(counts().build_requests, 1);
    assert_int_equal(try_query(0, "web.service.local", 1), DNS_NOERROR);
    assert_int_equal(test_header_parse(f.packet).an, 1);
    assert_int_equal(try_query(1, "WEB.service.local", 0), DNS_NOERROR);
    dns_fixture_fini(&f);
}

static void test_two_workers_request_same_name(void **state)
{
    setup();
    add("web", "a", 0);
    dns_fixture_flush(&f);
    assert_int_equal(try_query(0, "a.web.service.local", 0), MISS);
    assert_int_equal(try_query(1, "a.web.service.local", 0), MISS);
    dns_fixture_flush(&f);
    assert_int_equal(counts().cached, 1);
    for (unsigned reader = 0; reader < 2; reader++) {
        assert_true(answer_db_take_wakeup(f.answer_db, reader));
        assert_int_equal(try_query(reader, "a.web.service.local", 1), DNS_NOERROR);
    }
    dns_fixture_fini(&f);
}

/* Repeatedly registers, updates and removes an instance, querying its name after each change. */
static void test_instance_name_lifecycle(void **state)
{
    setup();
    add("web", "b", 0);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(try_query(0, "a.web.service.local", 0), DNS_NXDOMAIN);
        add("web", "a", 0);
        /* In the first round, the service itself has not been published yet. */
        assert_int_equal(try_query(0, "a.web.service.local", 0), i == 0 ? DNS_NXDOMAIN : MISS);
        dns_fixture_flush(&f);
        dns_fixture_lookup(&f, "a.web.service.local", DNS_A);
        assert_int_equal(test_header_parse(f.packet).an, 1);
        /* The name is cached now, so the next flush rebuilds it without a build request. */
        dns_fixture_add(&f, "web", &(struct test_instance){.id = "a", .address = "10.0.0.2"});
        dns_fixture_flush(&f);
        assert_int_equal(try_query(0, "A.web.service.local", 0), DNS_NOERROR);
        assert_int_equal(f.packet[last_len - 1], 2);
        dns_fixture_remove(&f, "web", "a");
        dns_fixture_flush(&f);
        assert_int_equal(try_query(1, "a.web.service.local", 0), DNS_NXDOMAIN);
    }
    dns_fixture_fini(&f);
}

/* Workers recognize each ID as soon as it is registered, even while the ID filter is resized. */
static void test_ids_are_visible_immediately(void **state)
{
    enum { N = 300 };
    char id[16], name[64];
    setup();
    add("web", "first", 0);
    dns_fixture_flush(&f);
    for (int i = 0; i < 2 * N; i++) {
        snprintf(id, sizeof(id), "n%d", i % N);
        snprintf(name, sizeof(name), "%s.web.service.local", id);
        if (i < N)
            add("web", id, 0);
        else
            dns_fixture_remove(&f, "web", id);
        if (i < N)
            assert_int_equal(try_query(0, name, 0), MISS);
        dns_fixture_flush(&f);
        assert_int_equal(try_query(0, name, 1), i < N ? DNS_NOERROR : DNS_NXDOMAIN);
        assert_int_equal(try_query(0, "first.web.service.local", 0), i == 0 ? MISS : DNS_NOERROR);
        dns_fixture_lookup(&f, "first.web.service.local", DNS_A);
    }
    dns_fixture_fini(&f);
}

/* The instance is removed and registered again between two flushes, so workers never see it missing. */
static void test_reregistered_id_stays_cached(void **state)
{
    setup();
    add("web", "a", 0);
    add("web", "b", 0);
    dns_fixture_flush(&f);
    dns_fixture_lookup(&f, "a.web.service.local", DNS_A);
    dns_fixture_remove(&f, "web", "a");
    dns_fixture_add(&f, "web", &(struct test_instance){.id = "A", .address = "10.0.0.2"});
    dns_fixture_flush(&f);
    assert_int_equal(try_query(0, "a.web.service.local", 0), DNS_NOERROR);
    assert_int_equal(f.packet[last_len - 1], 2);
    dns_fixture_fini(&f);
}

/* A name is removed while its build request is pending. */
static void test_name_removed_before_build(void **state)
{
    setup();
    add("web", "a", 0);
    add("db", "a", 0);
    dns_fixture_flush(&f);
    assert_int_equal(try_query(0, "a.web.service.local", 0), MISS);
    assert_int_equal(try_query(0, "db.service.local", 0), MISS);
    dns_fixture_remove(&f, "web", "a");
    dns_fixture_remove(&f, "db", "a");
    dns_fixture_flush(&f);
    assert_true(answer_db_take_wakeup(f.answer_db, 0));
    assert_int_equal(try_query(0, "a.web.service.local", 1), DNS_NXDOMAIN);
    assert_int_equal(try_query(0, "db.service.local", 1), DNS_NXDOMAIN);
    assert_int_equal(counts().names, 0);
    dns_fixture_fini(&f);
}

/* Workers answer NXDOMAIN for nonexistent names without posting a build request. */
static void test_random_names_request_no_builds(void **state)
{
    setup();
    for (int i = 0; i < 1000; i++) {
        char id[16];
        snprintf(id, sizeof(id), "n%d", i);
        add("web", id, 0);
    }
    dns_fixture_flush(&f);
    struct rng rng = {.state = 3};
    uint32_t posted = answer_reader_posted(answer_db_reader(f.answer_db, 0));
    for (int i = 0; i < 100000; i++) {
        static const char *const below[] = {"web.", "n1.web.", "", "_tcp.web."};
        char name[128];
        snprintf(name, sizeof(name), "%s%llx.%sservice.local", i % 3 == 0 ? "n1x" : "",
                 (unsigned long long)rng_u64(&rng), below[i % 4]);
        assert_int_equal(try_query(0, name, 0), DNS_NXDOMAIN);
    }
    assert_int_equal(answer_reader_posted(answer_db_reader(f.answer_db, 0)), posted);
    dns_fixture_fini(&f);
}

/* The ID filter matches, but no response can be built because a static name hides the instance. */
static void test_id_hidden_by_static_name(void **state)
{
    dns_fixture_init(&f, &(struct dns_fixture_options){
                             .zones = {"a_b.web IN A 192.0.2.1\ntoid IN CNAME c.web\nweb_1 IN A 192.0.2.2\n"}});
    add("web", "a-b", 0);
    add("web", "c", 0);
    add("web-1", "d", 0);
    dns_fixture_flush(&f);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(try_query(0, "a-b.web.service.local", 0), MISS);
        dns_fixture_flush(&f);
        assert_int_equal(try_query(0, "a-b.web.service.local", 1), DNS_NXDOMAIN);
    }
    assert_int_equal(try_query(0, "a_b.web.service.local", 0), DNS_NOERROR);
    assert_int_equal(try_query(0, "toid.service.local", 0), MISS); /* The cache miss is for the CNAME's target. */
    dns_fixture_flush(&f);
    assert_int_equal(try_query(0, "toid.service.local", 1), DNS_NOERROR);
    assert_int_equal(test_header_parse(f.packet).an, 2);
    /* The service is hidden by web_1, but its name exists because an instance name is below it. */
    assert_int_equal(try_query(0, "web-1.service.local", 0), DNS_NOERROR);
    assert_int_equal(try_query(0, "d.web_1.service.local", 0), MISS);
    dns_fixture_remove(&f, "web-1", "d");
    dns_fixture_flush(&f);
    assert_int_equal(try_query(0, "web-1.service.local", 0), DNS_NXDOMAIN);
    assert_int_equal(try_query(0, "d.web_1.service.local", 1), DNS_NXDOMAIN);
    dns_fixture_fini(&f);
}

static void test_full_build_queue(void **state)
{
    setup();
    char name[64];
    for (int i = 0; i <= BUILD_QUEUE_SIZE; i++) {
        snprintf(name, sizeof(name), "s%d", i);
        add(name, "a", 0);
    }
    dns_fixture_flush(&f);
    for (int i = 0; i <= BUILD_QUEUE_SIZE; i++) {
        snprintf(name, sizeof(name), "s%d.service.local", i);
        assert_int_equal(try_query(0, name, 0), i < BUILD_QUEUE_SIZE ? MISS : MISS_QUEUE_FULL);
    }
    assert_int_equal(try_query(1, name, 0), MISS); /* Each worker has its own queue. */
    dns_fixture_flush(&f);
    for (int i = 0; i <= BUILD_QUEUE_SIZE; i++) {
        snprintf(name, sizeof(name), "s%d.service.local", i);
        assert_int_equal(try_query(0, name, 1), DNS_NOERROR);
    }
    dns_fixture_fini(&f);
}

/* Expensive build requests are spread over event loop iterations. While some remain, the publisher requests another
 * iteration even if nothing has changed. */
static void test_builds_per_iteration_are_bounded(void **state)
{
    enum { SERVICES = 8, EACH = 4000 };
    setup();
    char name[64], id[16];
    for (int s = 0; s < SERVICES; s++) {
        snprintf(name, sizeof(name), "s%d", s);
        for (int i = 0; i < EACH; i++) {
            snprintf(id, sizeof(id), "n%d", i);
            add(name, id, 0);
        }
    }
    dns_fixture_flush(&f);
    for (int s = 0; s < SERVICES; s++) {
        snprintf(name, sizeof(name), "s%d.service.local", s);
        assert_int_equal(try_query(s % 2, name, 0), MISS);
    }
    dns_fixture_flush(&f);
    assert_in_range(counts().cached, 4, 5);
    assert_int_equal(publish_next_ms(f.publisher), 0);
    assert_int_equal(try_query(0, "s0.service.local", 1), DNS_NOERROR);
    dns_fixture_flush(&f);
    assert_int_equal(counts().cached, SERVICES);
    assert_true(publish_next_ms(f.publisher) > f.now_ms);
    dns_fixture_fini(&f);
}

static void test_repeated_miss_is_servfail(void **state)
{
    setup();
    add("web", "a", 0);
    dns_fixture_flush(&f);
    assert_int_equal(try_query(0, "web.service.local", ANSWER_RETRIES_MAX), DNS_SERVFAIL);
    dns_fixture_fini(&f);
}

/* ── eviction ── */

static void test_idle_names_are_evicted(void **state)
{
    setup();
    add("web", "a", 0);
    add("web", "b", 0);
    dns_fixture_flush(&f);
    dns_fixture_lookup(&f, "web.service.local", DNS_A);
    dns_fixture_lookup(&f, "a.web.service.local", DNS_A);
    assert_int_equal(counts().cached, 2);
    assert_int_equal(counts().names, 2);
    dns_fixture_advance(&f, EVICT_MS + 100); /* Both names were queried after being built, so they stay. */
    assert_int_equal(counts().cached, 2);
    dns_fixture_lookup(&f, "web.service.local", DNS_A);
    assert_true(publish_next_ms(f.publisher) <= f.now_ms + EVICT_MS);
    dns_fixture_advance(&f, EVICT_MS);
    assert_int_equal(counts().cached, 1);
    assert_int_equal(counts().names, 1);
    assert_int_equal(try_query(0, "a.web.service.local", 0), MISS);
    assert_int_equal(try_query(0, "web.service.local", 0), DNS_NOERROR);
    dns_fixture_advance(&f, 2 * EVICT_MS + 100); /* The requested instance name is built, then also evicted. */
    assert_int_equal(counts().cached, 0);
    assert_true(publish_next_ms(f.publisher) == UINT64_MAX);
    assert_int_equal(try_query(0, "web.service.local", 0), MISS);
    dns_fixture_flush(&f);
    assert_int_equal(try_query(0, "web.service.local", 1), DNS_NOERROR);
    dns_fixture_fini(&f);
}

static void test_uncached_names_are_not_rebuilt(void **state)
{
    setup();
    for (int i = 0; i < 1000; i++) {
        char id[16];
        snprintf(id, sizeof(id), "n%d", i);
        dns_fixture_add(&f, "web",
                        &(struct test_instance){
                            .id = id, .address = "10.0.0.1", .tags = {"blue"}, .lease_ms = 10000, .check = "ttl 1h"});
    }
    dns_fixture_flush(&f);
    uint64_t visits = publish_visits(f.publisher);
    for (int round = 0; round < 20; round++) {
        for (int i = 0; i < 1000; i++) {
            char id[16];
            snprintf(id, sizeof(id), "n%d", i);
            dns_fixture_report(&f, "web", id, (i + round) % 2 == 0 ? CHECK_PASSING : CHECK_CRITICAL);
            if (round % 5 == 4)
                dns_fixture_renew(&f, "web", id);
        }
        dns_fixture_advance(&f, 1000);
    }
    assert_int_equal(publish_visits(f.publisher), visits);
    assert_true(publish_next_ms(f.publisher) == UINT64_MAX);
    dns_fixture_lookup(&f, "blue.web.service.local", DNS_SRV);
    assert_true(publish_visits(f.publisher) >= visits + 1000);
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
        assert_string_equal(pick.instance->desc->id, "b");
        assert_int_equal(publish_pick(f.publisher, &(struct pick_request){.service = "web", .tag = "c"}, &pick, NULL),
                         ERR_NOTFOUND);
        dns_fixture_lookup(&f, "b.web.service.local", DNS_A);
    }
    dns_fixture_fini(&f);
}

/* ── allocation failures ── */

/* Fails each allocation of a lazy build in turn. The query stays deferred and is answered after a later flush. */
static void test_build_survives_allocation_failure(void **state)
{
    static const char *const names[] = {"a.web.service.local", "web.service.local", "blue.web.service.local",
                                        "_web._blue.service.local"};
    unsigned failures = 0;
    for (size_t k = 0; k < 4; k++) {
        for (unsigned n = 0;; n++) {
            setup();
            dns_fixture_add(&f, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1", .tags = {"blue"}});
            dns_fixture_flush(&f);
            assert_int_equal(try_query(0, names[k], 0), MISS);
            heap_fail_at(n);
            int rc = dns_fixture_flush(&f);
            bool has_failed = heap_reset();
            assert_int_equal(rc, has_failed ? ERR_NOMEM : 0);
            assert_int_equal(answer_db_take_wakeup(f.answer_db, 0), rc == 0);
            failures += has_failed;
            assert_true(rc == 0 || publish_next_ms(f.publisher) <= f.now_ms + 1000);
            if (rc != 0)
                assert_int_equal(dns_fixture_flush(&f), 0);
            assert_int_equal(try_query(0, names[k], 1), DNS_NOERROR);
            dns_fixture_fini(&f);
            if (!has_failed)
                break;
        }
    }
    assert_true(failures > 12);
}

/* The zone file has a name below the instance's name, which therefore already exists as an empty non-terminal. */
static void test_id_above_a_static_name(void **state)
{
    dns_fixture_init(&f, &(struct dns_fixture_options){.zones = {"x.a.web IN A 192.0.2.1\ntoid IN CNAME a.web\n"}});
    add("web", "b", 0);
    dns_fixture_flush(&f);
    assert_int_equal(try_query(0, "a.web.service.local", 0), DNS_NOERROR);
    assert_int_equal(test_header_parse(f.packet).an, 0);
    add("web", "a", 0);
    dns_fixture_flush(&f);
    assert_int_equal(try_query(0, "a.web.service.local", 0), MISS);
    assert_int_equal(try_query(0, "toid.service.local", 0), MISS);
    dns_fixture_flush(&f);
    assert_int_equal(try_query(0, "a.web.service.local", 1), DNS_NOERROR);
    assert_int_equal(test_header_parse(f.packet).an, 1);
    assert_int_equal(try_query(0, "toid.service.local", 0), DNS_NOERROR);
    assert_int_equal(test_header_parse(f.packet).an, 2);
    dns_fixture_remove(&f, "web", "a");
    dns_fixture_flush(&f);
    assert_int_equal(try_query(0, "a.web.service.local", 0), DNS_NOERROR);
    assert_int_equal(test_header_parse(f.packet).an, 0);
    dns_fixture_fini(&f);
}

/* ── stalled workers ── */

/* Evicting and rebuilding names retires memory that cannot be freed while a worker is stalled. That memory must stay
 * bounded. */
static void test_stalled_worker_bounds_retired_memory(void **state)
{
    enum { EACH = 2000, ROUNDS = 1000 };
    setup();
    for (int i = 0; i < EACH; i++) {
        char id[16];
        snprintf(id, sizeof(id), "n%d", i);
        add("web", id, 0);
    }
    dns_fixture_flush(&f);
    answer_reader_online(answer_db_reader(f.answer_db, 1));
    unsigned n_stalled = 0;
    for (int i = 0; i < ROUNDS; i++) {
        (void)try_query(0, "web.service.local", 0);
        n_stalled += dns_fixture_flush(&f) == ERR_UNAVAILABLE;
        f.now_ms += 2 * EVICT_MS;
        n_stalled += dns_fixture_flush(&f) == ERR_UNAVAILABLE;
        f.now_ms += 2 * EVICT_MS;
        n_stalled += dns_fixture_flush(&f) == ERR_UNAVAILABLE;
        assert_true(answer_db_retired(f.answer_db) < 2 * PUBLISH_RETIRED_MAX + (1 << 20));
    }
    assert_true(n_stalled > 0);
    answer_reader_offline(answer_db_reader(f.answer_db, 1));
    assert_int_equal(dns_fixture_flush(&f), 0);
    assert_int_equal(answer_db_retired(f.answer_db), 0);
    dns_fixture_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_id_filter_is_a_multiset),
        cmocka_unit_test(test_id_filter_grows_and_shrinks),
        cmocka_unit_test(test_build_request_queue),
        cmocka_unit_test(test_first_query_triggers_build),
        cmocka_unit_test(test_two_workers_request_same_name),
        cmocka_unit_test(test_instance_name_lifecycle),
        cmocka_unit_test(test_ids_are_visible_immediately),
        cmocka_unit_test(test_reregistered_id_stays_cached),
        cmocka_unit_test(test_name_removed_before_build),
        cmocka_unit_test(test_random_names_request_no_builds),
        cmocka_unit_test(test_id_hidden_by_static_name),
        cmocka_unit_test(test_full_build_queue),
        cmocka_unit_test(test_builds_per_iteration_are_bounded),
        cmocka_unit_test(test_repeated_miss_is_servfail),
        cmocka_unit_test(test_idle_names_are_evicted),
        cmocka_unit_test(test_uncached_names_are_not_rebuilt),
        cmocka_unit_test(test_pick_by_id),
        cmocka_unit_test(test_build_survives_allocation_failure),
        cmocka_unit_test(test_id_above_a_static_name),
        cmocka_unit_test(test_stalled_worker_bounds_retired_memory),
    };
    return cmocka_run_group_tests_name("publish_cold", tests, NULL, NULL);
}
