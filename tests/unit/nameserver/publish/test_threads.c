/* Tests concurrent reads: two threads answer queries continuously while the control thread changes, flushes and
 * reloads. Every response must be well-formed, and a name that always exists must always resolve. With
 * AddressSanitizer, the test also shows that no memory is freed while a reader uses it. */
#include <setjmp.h>
#include <stdarg.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/rcu.h"
#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/suspend.h"

/* Sanitizers detect latent errors, so they need fewer rounds. Other builds must run until a race corrupts a result. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define ROUNDS_DIVISOR 16
#else
#define ROUNDS_DIVISOR 1
#endif

#define N_READERS 2
#define N_ROUNDS  (20000 / ROUNDS_DIVISOR)

static struct dns_fixture f;
static _Atomic bool should_stop;

struct reader {
    pthread_t thread;
    unsigned index;
    uint64_t n_reads, n_errors;
};

/* ── names that exist throughout must always resolve ── */

/* Returns true if the records counted in the header end exactly at the end of the packet. */
static bool is_well_formed(const uint8_t *packet, size_t len, size_t question_end)
{
    size_t at = question_end;
    unsigned n = (unsigned)wire_get16(packet + 6) + wire_get16(packet + 8) + wire_get16(packet + 10);
    for (; n > 0; n--) {
        if (at >= len)
            return false;
        at += packet[at] == 0 ? 1 : 2; /* The owner name is the root (OPT) or a compression pointer. */
        if (at + 10 > len)
            return false;
        at += 10 + (size_t)wire_get16(packet + at + 8);
    }
    return at == len;
}

static bool check_query(struct reader *r, const char *name, uint16_t type, unsigned min_answers)
{
    uint8_t packet[DNS_UDP_MAX];
    size_t query_len =
        test_query_encode(packet, &(struct test_query){.name = name, .type = type, .has_edns = true, .udp_size = 1232});
    struct answer_request rq = {.now_ms = DNS_FIXTURE_START_MS + DNS_FIXTURE_LAG_MS};
    struct answer_item item = {.packet = packet, .len = query_len, .cap = sizeof(packet)};
    r->n_reads++;
    answer_batch(answer_db_reader(f.answer_db, r->index), &rq, &item, 1);
    bool has_answers = (packet[3] & DNS_RCODE_MASK) == DNS_NOERROR && wire_get16(packet + 6) >= min_answers;
    bool is_valid = is_well_formed(packet, item.len, query_len - DNS_OPT_LEN) && (has_answers || min_answers == 0);
    if (!is_valid)
        fprintf(stderr, "%s type %u: rcode %u, %u answers, %zu bytes\n", name, type, packet[3] & DNS_RCODE_MASK,
                wire_get16(packet + 6), item.len);
    return is_valid;
}

static void *read_all(void *arg)
{
    struct reader *r = arg;
    struct answer_reader *db_reader = answer_db_reader(f.answer_db, r->index);
    while (!atomic_load(&should_stop)) {
        answer_reader_online(db_reader); /* Like a worker, stay online for one batch of queries. */
        r->n_errors += !check_query(r, "web.service.local", DNS_A, 1);
        r->n_errors += !check_query(r, "web.service.local", DNS_SRV, 1);
        r->n_errors += !check_query(r, "stable.web.service.local", DNS_A, 1);
        r->n_errors += !check_query(r, "_web._blue.service.local", DNS_SRV, 1);
        r->n_errors += !check_query(r, "alias.service.local", DNS_AAAA, 2);
        r->n_errors += !check_query(r, "covered.service.local", DNS_A, 1);
        r->n_errors += !check_query(r, "n1.web.service.local", DNS_TXT, 0);
        r->n_errors += !check_query(r, "nowhere.service.local", DNS_A, 0);
        answer_reader_offline(db_reader);
    }
    return NULL;
}

static void change(unsigned round, const struct dns_fixture_options *o)
{
    char id[16], address[48];
    snprintf(id, sizeof(id), "n%u", round % 40);
    snprintf(address, sizeof(address), "10.0.0.%u,2001:db8::%x", round % 40, round % 40);
    if (round / 40 % 2 == 0)
        dns_fixture_add(&f, "web",
                        &(struct test_instance){.id = id,
                                                .address = address,
                                                .weight = 1 + round % 5,
                                                .tags = {"blue", round % 3 == 0 ? "red" : "green"},
                                                .ports = {{"http", "8080"}}});
    else
        dns_fixture_remove(&f, "web", id);
    if (round % 7 == 0) /* The names of an instance must not disappear while it is replaced. */
        dns_fixture_add(&f, "web",
                        &(struct test_instance){.id = "stable",
                                                .address = "10.1.0.1,2001:db8::1:1",
                                                .port = 1 + round % 5,
                                                .priority = round % 2,
                                                .tags = {"blue"}});
    struct dns_fixture_options changed = *o;
    changed.negative_ttl_s = 1 + round / 200;
    changed.domains[1] = round / 1000 % 2 == 1 ? "corp.example" : NULL;
    if (round / 20 % 2 == 0) /* This name exists throughout, as a static name or as a service. */
        changed.zones[0] = "alias IN CNAME web\ncovered IN A 192.0.2.1\n";
    if (round % 20 == 19)
        dns_fixture_configure(&f, &changed);
    assert_int_equal(dns_fixture_flush(&f), 0);
}

static void test_concurrent_responses_are_valid(void **state)
{
    struct dns_fixture_options o = {.zones = {"alias IN CNAME web\n"}};
    dns_fixture_init(&f, &o);
    dns_fixture_add(&f, "web",
                    &(struct test_instance){.id = "stable", .address = "10.1.0.1,2001:db8::1:1", .tags = {"blue"}});
    dns_fixture_add(&f, "covered", &(struct test_instance){.address = "10.2.0.1"});
    dns_fixture_flush(&f);
    suspend_init();
    struct reader readers[N_READERS] = {{.index = 0}, {.index = 1}};
    for (unsigned i = 0; i < N_READERS; i++)
        assert_int_equal(pthread_create(&readers[i].thread, NULL, read_all, &readers[i]), 0);
    for (unsigned round = 0; round < N_ROUNDS; round++) {
        suspend(readers[0].thread);
        change(round, &o);
    }
    atomic_store(&should_stop, true);
    for (unsigned i = 0; i < N_READERS; i++)
        pthread_join(readers[i].thread, NULL);
    for (unsigned i = 0; i < N_READERS; i++) {
        assert_true(readers[i].n_reads > 0);
        assert_int_equal(readers[i].n_errors, 0);
    }
    dns_fixture_fini(&f);
}

static void *read_covered(void *arg)
{
    struct reader *r = arg;
    struct answer_reader *db_reader = answer_db_reader(f.answer_db, r->index);
    while (!atomic_load(&should_stop)) {
        answer_reader_online(db_reader);
        r->n_errors += !check_query(r, "covered.service.local", DNS_A, 1);
        r->n_errors += !check_query(r, "alias.service.local", DNS_A, 2);
        answer_reader_offline(db_reader);
    }
    return NULL;
}

/* The old and the new snapshot share the service's node, which loses its records once a static name covers it. */
static void test_reload_moves_name_between_zone_and_service(void **state)
{
    const struct dns_fixture_options options[] = {{.zones = {"alias IN CNAME covered\n"}},
                                                  {.zones = {"alias IN CNAME covered\ncovered IN A 192.0.2.1\n"}}};
    dns_fixture_init(&f, &options[0]);
    dns_fixture_add(&f, "covered", &(struct test_instance){.address = "10.2.0.1"});
    dns_fixture_flush(&f);
    atomic_store(&should_stop, false);
    suspend_init();
    struct reader r = {.index = 0};
    assert_int_equal(pthread_create(&r.thread, NULL, read_covered, &r), 0);
    for (unsigned round = 1; round < N_ROUNDS; round++) {
        suspend(r.thread);
        dns_fixture_configure(&f, &options[round % 2]);
    }
    atomic_store(&should_stop, true);
    pthread_join(r.thread, NULL);
    assert_int_equal(r.n_errors, 0);
    dns_fixture_fini(&f);
}

/* ── a response's TTL must be consistent with its records ── */

#define LEASE_S      2 /* Lease of the instance that is repeatedly added and removed. */
#define LEASE_ROUNDS (40000 / ROUNDS_DIVISOR)

static void *read_ttls(void *arg)
{
    struct reader *r = arg;
    struct answer_reader *db_reader = answer_db_reader(f.answer_db, r->index);
    while (!atomic_load(&should_stop)) {
        uint8_t packet[DNS_UDP_MAX];
        struct answer_request rq = {.now_ms = DNS_FIXTURE_START_MS + DNS_FIXTURE_LAG_MS};
        size_t query_len = test_query_encode(packet, &(struct test_query){.name = "web.service.local", .type = DNS_A});
        answer_reader_online(db_reader);
        for (unsigned i = 0; i < 64; i++) {
            uint8_t response[DNS_UDP_MAX];
            memcpy(response, packet, query_len);
            struct answer_item item = {.packet = response, .len = query_len, .cap = sizeof(response)};
            answer_batch(db_reader, &rq, &item, 1);
            bool has_leased = wire_get16(response + 6) == 2;
            r->n_reads++;
            r->n_errors += has_leased && wire_get32(response + query_len + 6) > LEASE_S;
        }
        answer_reader_offline(db_reader);
    }
    return NULL;
}

static void test_concurrent_ttl_matches_records(void **state)
{
    dns_fixture_init(&f, &(struct dns_fixture_options){0});
    dns_fixture_add(&f, "web", &(struct test_instance){.id = "stays", .address = "10.0.0.1"});
    dns_fixture_flush(&f);
    atomic_store(&should_stop, false);
    struct reader r = {.index = 0};
    assert_int_equal(pthread_create(&r.thread, NULL, read_ttls, &r), 0);
    for (unsigned round = 0; round < LEASE_ROUNDS; round++) {
        if (round % 2 == 0)
            dns_fixture_add(&f, "web",
                            &(struct test_instance){.id = "goes", .address = "10.0.0.2", .lease_ms = LEASE_S * 1000});
        else
            dns_fixture_remove(&f, "web", "goes");
        assert_int_equal(dns_fixture_flush(&f), 0);
    }
    atomic_store(&should_stop, true);
    pthread_join(r.thread, NULL);
    assert_true(r.n_reads > 0);
    assert_int_equal(r.n_errors, 0);
    dns_fixture_fini(&f);
}

/* ── RCU: reading a pointer immediately after going online ── */

/* The reader's critical section is minimal, so the writer often checks it just as it goes online. This detects a memory
 * ordering bug in which the reader's "online" store becomes visible too late. */
#define SWAPS (3200000 / ROUNDS_DIVISOR)
#define READS 64 /* Number of reads of an object per critical section. */

struct object {
    struct retired retired;
    uint64_t words[8];
};

static struct rcu rcu;
static struct rcu_reader swap_reader;
static _Atomic(struct object *) current;

static struct object *object_new(uint64_t serial)
{
    struct object *o = malloc(sizeof(*o));
    assert_non_null(o);
    for (unsigned i = 0; i < 8; i++)
        o->words[i] = serial;
    return o;
}

static void *read_words(void *arg)
{
    struct reader *r = arg;
    while (!atomic_load_explicit(&should_stop, memory_order_relaxed)) {
        rcu_online(&rcu, &swap_reader);
        const volatile struct object *o = atomic_load_explicit(&current, memory_order_acquire);
        uint64_t serial = o->words[0];
        for (unsigned i = 1; i < READS; i++)
            r->n_errors +=
                o->words[i % 8] != serial; /* A freed object is quickly reused, which changes its contents. */
        rcu_offline(&swap_reader);
        r->n_reads++;
    }
    return NULL;
}

static void test_rcu_protects_newly_online_reader(void **state)
{
    struct retire_batch batch = {0};
    struct reader r = {0};
    rcu_init(&rcu);
    rcu_add_reader(&rcu, &swap_reader);
    atomic_store(&current, object_new(0));
    atomic_store(&should_stop, false);
    assert_int_equal(pthread_create(&r.thread, NULL, read_words, &r), 0);
    for (unsigned i = 0; i < SWAPS; i++) {
        struct object *old = atomic_load_explicit(&current, memory_order_relaxed);
        atomic_store_explicit(&current, object_new(i + 1), memory_order_release);
        retire(&batch, &old->retired);
        rcu_flush(&rcu, &batch);
    }
    atomic_store(&should_stop, true);
    pthread_join(r.thread, NULL);
    assert_int_equal(r.n_errors, 0);
    rcu_flush(&rcu, &batch);
    assert_int_equal(batch.bytes + rcu.waiting.bytes, 0);
    free(atomic_load(&current));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_concurrent_responses_are_valid),
        cmocka_unit_test(test_reload_moves_name_between_zone_and_service),
        cmocka_unit_test(test_concurrent_ttl_matches_records),
        cmocka_unit_test(test_rcu_protects_newly_online_reader),
    };
    return cmocka_run_group_tests_name("publish_threads", tests, NULL, NULL);
}
