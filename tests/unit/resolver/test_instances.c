/* Tests instances that are registered by host name, on virtual time. The test plays the role of the resolver. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/c/heap.h"
#include "tests/lib/c/protocol_world.h"

#define A_MINUTE 60000

static const struct host_answer nothing = {.why = "host name not found"};

static struct host_answer answer(uint8_t last)
{
    struct host_answer a = {.ttl_s = 30};
    host_addresses_add(&a.addresses, false, (const uint8_t[]){10, 0, 0, last});
    return a;
}

/* Asserts that the only lookup due is for `name`, completes it with `a`, and runs one event loop iteration. */
static void resolve(struct protocol_world *w, const char *name, const struct host_answer *a)
{
    struct host *due[2];
    assert_int_equal(hosts_due(w->hosts, w->time.mono_ms, due, 2), 1);
    assert_string_equal(hosts_name(due[0]), name);
    hosts_done(w->hosts, due[0], a, w->time.mono_ms);
    assert_int_equal(core_next_ms(w->core), 0);
    protocol_advance(w, 1);
}

static const struct instance *find(const struct protocol_world *w, const char *id)
{
    return registry_instance(registry_service(w->registry, "db"), id);
}

/* Returns the last octet of the instance's resolved address, or 0 if the instance is not served. */
static int served_at(const struct protocol_world *w, const char *id)
{
    const struct instance *i = find(w, id);
    const struct host_addresses *a = registry_addresses(w->registry, i);
    assert_int_equal(instance_is_served(i), a != NULL);
    return a != NULL ? a->v4[0][3] : 0;
}

static uint64_t n_served(const struct protocol_world *w)
{
    struct registry_counts n;
    registry_counts(w->registry, &n);
    assert_int_equal(n.served, registry_service(w->registry, "db")->n_served);
    return n.served;
}

static void test_served_while_resolved(void **state)
{
    struct protocol_world w;
    struct host_answer one = answer(1), two = answer(2);
    protocol_world_init(&w, NULL);
    protocol_say(&w, "REGISTER db db.example 5432 ID a TTL 1h\r\nREGISTER db 10.0.0.9 5432 ID b TTL 1h\r\n");
    uint64_t revision = registry_revision(w.registry);
    assert_int_equal(served_at(&w, "a"), 0);
    assert_int_equal(n_served(&w), 1);
    resolve(&w, "db.example", &one);
    assert_int_equal(served_at(&w, "a"), 1);
    assert_int_equal(n_served(&w), 2);
    protocol_advance(&w, A_MINUTE);
    resolve(&w, "db.example", &two);
    assert_int_equal(served_at(&w, "a"), 2);
    protocol_advance(&w, A_MINUTE);
    resolve(&w, "db.example", &nothing);
    assert_int_equal(served_at(&w, "a"), 0);
    assert_int_equal(n_served(&w), 1);
    assert_string_equal(residents_why(w.residents, find(&w, "a")), nothing.why);
    assert_int_equal(registry_revision(w.registry), revision); /* Address changes create no new revision. */
    protocol_world_fini(&w);
}

static void test_other_descriptions(void **state)
{
    struct protocol_world w;
    struct host_answer one = answer(1), two = answer(2);
    protocol_world_init(&w, NULL);
    protocol_say(&w, "REGISTER db db.example 5432 ID a TTL 1h\r\n");
    resolve(&w, "db.example", &one);
    protocol_say(&w, "REGISTER db DB.example 5432 ID a TTL 1h WEIGHT 7\r\n");
    protocol_advance(&w, 1);
    assert_int_equal(served_at(&w, "a"), 1); /* The host name is cached, so no lookup is needed. */
    protocol_say(&w, "REGISTER db other.example 5432 ID a TTL 1h\r\n");
    assert_int_equal(served_at(&w, "a"), 0);
    resolve(&w, "other.example", &two);
    assert_int_equal(served_at(&w, "a"), 2);
    protocol_say(&w, "REGISTER db 10.0.0.9 5432 ID a TTL 1h\r\n");
    assert_true(instance_is_served(find(&w, "a")));
    assert_null(registry_addresses(w.registry, find(&w, "a")));
    protocol_say(&w, "REGISTER db other.example 5432 ID a TTL 1h\r\nDEREGISTER db a\r\n");
    protocol_advance(&w, A_MINUTE);
    struct host *due[1];
    assert_int_equal(hosts_due(w.hosts, w.time.mono_ms, due, 1), 0); /* No host name has a subscriber any more. */
    protocol_world_fini(&w);
}

static void test_names_of_ours(void **state)
{
    struct protocol_world w;
    struct dns_name domain;
    protocol_world_init(&w, NULL);
    assert_int_equal(dns_name_parse("Service.local", &domain, NULL), 0);
    w.options.domains = &domain;
    w.options.n_domains = 1;
    struct effects x;
    effects_init(&x);
    static const struct service_policy policy = {.ttl_s = 5, .max_answers = 8};
    assert_int_equal(registry_configure(w.registry, &w.options, &policy, NULL, 0, w.time.now_ms, &x), 0);
    effects_fini(&x);
    assert_non_null(
        strstr(protocol_say(&w, "REGISTER db web.SERVICE.local 80\r\n"), "the name is in this server's own domain"));
    assert_null(strstr(protocol_say(&w, "REGISTER db service.local.example 80\r\n"), "-BADARG"));
    protocol_world_fini(&w);
}

/* Fails each allocation in turn. The instances must have the correct addresses shortly afterwards. */
static void test_short_of_memory(void **state)
{
    struct host_answer one = answer(1), two = answer(2);
    for (unsigned n = 0, has_failed = 1; has_failed; n++) {
        struct protocol_world w;
        struct host *due[1];
        heap_suspend();
        protocol_world_init(&w, NULL);
        protocol_say(&w, "REGISTER db 10.0.0.9 5432 ID b TTL 1h\r\nREGISTER db db.example 5432 ID a TTL 1h\r\n");
        assert_int_equal(hosts_due(w.hosts, w.time.mono_ms, due, 1), 1);
        hosts_done(w.hosts, due[0], &one, w.time.mono_ms);
        heap_resume();
        heap_fail_at(n);
        protocol_advance(&w, 1);
        protocol_say(&w, "REGISTER db other.example 5432 ID b TTL 1h\r\n");
        has_failed = heap_reset();
        protocol_advance(&w, 100);
        assert_int_equal(served_at(&w, "a"), 1);
        /* Retry, because the first attempt may have run out of memory. */
        protocol_say(&w, "REGISTER db other.example 5432 ID b TTL 1h\r\n");
        resolve(&w, "other.example", &two);
        assert_int_equal(served_at(&w, "b"), 2);
        protocol_world_fini(&w);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_served_while_resolved),
        cmocka_unit_test(test_other_descriptions),
        cmocka_unit_test(test_names_of_ours),
        cmocka_unit_test(test_short_of_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
