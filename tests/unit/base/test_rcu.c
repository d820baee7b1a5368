/* Tests RCU grace periods: a retired object is freed exactly when no reader can still reference it, and a stalled
 * reader pins only a bounded amount of memory. Readers are simulated on one thread;
 * tests/unit/nameserver/publish/test_threads.c uses real threads. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/rcu.h"
#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/heap.h"

/* ── Grace periods ── */

#define N_READERS 3

static struct rcu rcu;
static struct rcu_reader readers[N_READERS];
static struct retire_batch batch;
static long live_before;

static int setup(void **state)
{
    rcu_init(&rcu);
    for (unsigned i = 0; i < N_READERS; i++)
        rcu_add_reader(&rcu, &readers[i]);
    live_before = heap_live();
    return 0;
}

static int teardown(void **state)
{
    for (unsigned i = 0; i < N_READERS; i++)
        rcu_offline(&readers[i]);
    rcu_flush(&rcu, &batch);
    assert_int_equal(heap_live(), live_before);
    assert_int_equal(batch.bytes + rcu.waiting.bytes, 0);
    return 0;
}

static void retire_some(unsigned n)
{
    for (; n > 0; n--) {
        struct retired *object = malloc(sizeof(*object) + 100);
        assert_non_null(object);
        retire(&batch, object);
    }
}

/* Runs reclamation and returns the number of retired objects that are still allocated. */
static long count_unfreed(void)
{
    rcu_flush(&rcu, &batch);
    return heap_live() - live_before;
}

static void objects_are_freed_without_online_readers(void **state)
{
    retire_some(3);
    assert_true(batch.bytes >= 3 * (sizeof(struct retired) + 100));
    assert_int_equal(count_unfreed(), 0);
    assert_int_equal(batch.bytes, 0);
}

static void online_reader_delays_reclamation(void **state)
{
    rcu_online(&rcu, &readers[1]);
    retire_some(3);
    assert_int_equal(count_unfreed(), 3);
    assert_int_equal(count_unfreed(), 3);
    assert_int_equal(batch.bytes, 0);
    assert_true(rcu.waiting.bytes >= 3 * (sizeof(struct retired) + 100));
    rcu_offline(&readers[1]);
    assert_int_equal(count_unfreed(), 0);
}

static void reclamation_waits_for_all_readers(void **state)
{
    for (unsigned i = 0; i < N_READERS; i++)
        rcu_online(&rcu, &readers[i]);
    retire_some(1);
    for (unsigned i = 0; i < N_READERS; i++) {
        assert_int_equal(count_unfreed(), 1);
        rcu_offline(&readers[i]);
    }
    assert_int_equal(count_unfreed(), 0);
}

/* A reader that goes online after an object was retired cannot reference it. Overlapping busy readers therefore cannot
 * extend a grace period forever. */
static void later_reader_does_not_delay_reclamation(void **state)
{
    rcu_online(&rcu, &readers[0]);
    retire_some(1);
    assert_int_equal(count_unfreed(), 1);
    rcu_online(&rcu, &readers[1]);
    rcu_offline(&readers[0]);
    rcu_online(&rcu, &readers[0]);
    assert_int_equal(count_unfreed(), 0);
}

/* Objects retired during a grace period need a new one, because a reader that went online in the meantime may reference
 * them. */
static void later_objects_need_new_grace_period(void **state)
{
    rcu_online(&rcu, &readers[0]);
    retire_some(1);
    assert_int_equal(count_unfreed(), 1);
    rcu_online(&rcu, &readers[1]);
    retire_some(2);
    assert_int_equal(count_unfreed(), 3);
    assert_true(batch.bytes > 0);
    rcu_offline(&readers[0]);
    assert_int_equal(count_unfreed(), 2);
    rcu_online(&rcu, &readers[0]);
    assert_int_equal(count_unfreed(), 2);
    rcu_offline(&readers[1]);
    assert_int_equal(count_unfreed(), 0);
}

/* ── Stalled worker ── */

#define N_CHANGES         120000
#define N_INSTANCES       250 /* Each change copies the member list of these instances. */
#define MAX_RETIRED_BYTES (2 * PUBLISH_RETIRED_MAX + (1 << 20))

static unsigned count_answers(struct dns_fixture *s, const char *name)
{
    dns_fixture_query(s, &(struct test_query){.name = name, .type = DNS_A, .is_tcp = true});
    return test_header_parse(s->packet).an;
}

static void set_registered(struct dns_fixture *s, unsigned k, bool is_registered)
{
    char id[16], address[16];
    snprintf(id, sizeof(id), "n%u", k);
    snprintf(address, sizeof(address), "10.0.0.%u", k);
    if (is_registered)
        dns_fixture_add(s, "web", &(struct test_instance){.id = id, .address = address});
    else
        dns_fixture_remove(s, "web", id);
}

static void stalled_reader_pins_bounded_memory(void **state)
{
    struct dns_fixture s;
    dns_fixture_init(
        &s, &(struct dns_fixture_options){
                .policy = {.ttl_s = 5, .max_answers = N_INSTANCES + 1, .answer = ANSWER_ALL, .order = ORDER_ROTATE}});
    dns_fixture_add(&s, "web", &(struct test_instance){.id = "stays", .address = "10.0.1.1"});
    assert_int_equal(dns_fixture_flush(&s), 0);
    assert_int_equal(count_answers(&s, "web.service.local"), 1);
    answer_reader_online(answer_db_reader(s.answer_db, 1));
    unsigned n_published = 0, n_stalled = 0;
    for (unsigned i = 0; i < N_CHANGES; i++) {
        set_registered(&s, i % N_INSTANCES, i / N_INSTANCES % 2 == 0);
        int rc = dns_fixture_flush(&s);
        n_published += rc == 0;
        n_stalled += rc == ERR_UNAVAILABLE;
        assert_int_equal(publish_stalled_since_ms(s.publisher) != 0, rc == ERR_UNAVAILABLE);
        assert_true(answer_db_retired(s.answer_db) <= MAX_RETIRED_BYTES);
    }
    assert_true(n_published > 1000 && n_stalled > 1000);
    assert_int_equal(n_published + n_stalled, N_CHANGES);
    for (unsigned k = 0; k < N_INSTANCES; k++)
        set_registered(&s, k, k % 2 == 0);
    assert_int_equal(dns_fixture_flush(&s), ERR_UNAVAILABLE);
    assert_true(count_answers(&s, "web.service.local") >
                0); /* Other workers keep answering from the last published data. */
    answer_reader_offline(answer_db_reader(s.answer_db, 1));
    assert_int_equal(dns_fixture_flush(&s), 0);
    assert_int_equal(publish_stalled_since_ms(s.publisher), 0);
    assert_int_equal(answer_db_retired(s.answer_db), 0);
    assert_int_equal(count_answers(&s, "web.service.local"), N_INSTANCES / 2 + 1);
    assert_int_equal(count_answers(&s, "n0.web.service.local"), 1);
    assert_int_equal(count_answers(&s, "n1.web.service.local"), 0);
    dns_fixture_fini(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(objects_are_freed_without_online_readers, setup, teardown),
        cmocka_unit_test_setup_teardown(online_reader_delays_reclamation, setup, teardown),
        cmocka_unit_test_setup_teardown(reclamation_waits_for_all_readers, setup, teardown),
        cmocka_unit_test_setup_teardown(later_reader_does_not_delay_reclamation, setup, teardown),
        cmocka_unit_test_setup_teardown(later_objects_need_new_grace_period, setup, teardown),
        cmocka_unit_test(stalled_reader_pins_bounded_memory),
    };
    return cmocka_run_group_tests_name("grace", tests, NULL, NULL);
}
