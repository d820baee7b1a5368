/* Tests instances that are registered by host name, on virtual time. The test plays the role of the resolver. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/c/protocol_fixture.h"

#define MINUTE_MS 60000

static const struct host_answer nxdomain = {.reason = "host name not found"};

static struct host_answer make_result(uint8_t last)
{
    struct host_answer a = {.ttl_s = 30};
    host_addresses_add(&a.addresses, false, (const uint8_t[]){10, 0, 0, last});
    return a;
}

/* Asserts that the only lookup due is for `name`, completes it with `a`, and runs one event loop iteration. */
static void resolve(struct protocol_fixture *f, const char *name, const struct host_answer *a)
{
    struct host *due[2];
    assert_int_equal(host_cache_due(f->host_cache, f->time.mono_ms, due, 2), 1);
    assert_string_equal(host_cache_name(due[0]), name);
    host_cache_done(f->host_cache, due[0], a, f->time.mono_ms);
    assert_int_equal(core_next_ms(f->core), 0);
    protocol_advance(f, 1);
}

static const struct instance *find(const struct protocol_fixture *f, const char *id)
{
    return registry_instance(registry_service(f->registry, "db"), id);
}

/* Returns the last octet of the instance's resolved address, or 0 if the instance is not served. */
static int served_octet(const struct protocol_fixture *f, const char *id)
{
    const struct instance *i = find(f, id);
    const struct address_set *a = registry_addresses(f->registry, i);
    assert_int_equal(instance_is_served(i), a != NULL);
    return a != NULL ? a->v4[0][3] : 0;
}

static uint64_t n_chosen(const struct protocol_fixture *f)
{
    struct registry_counts n;
    registry_counts(f->registry, &n);
    assert_int_equal(n.served, registry_service(f->registry, "db")->n_chosen);
    return n.served;
}

static void test_served_while_resolved(void **state)
{
    struct protocol_fixture f;
    struct host_answer one = make_result(1), two = make_result(2);
    protocol_fixture_init(&f, NULL);
    protocol_exchange(&f, "REGISTER db db.example 5432 ID a TTL 1h\r\nREGISTER db 10.0.0.9 5432 ID b TTL 1h\r\n");
    uint64_t revision = registry_revision(f.registry);
    assert_int_equal(served_octet(&f, "a"), 0);
    assert_int_equal(n_chosen(&f), 1);
    resolve(&f, "db.example", &one);
    assert_int_equal(served_octet(&f, "a"), 1);
    assert_int_equal(n_chosen(&f), 2);
    protocol_advance(&f, MINUTE_MS);
    resolve(&f, "db.example", &two);
    assert_int_equal(served_octet(&f, "a"), 2);
    protocol_advance(&f, MINUTE_MS);
    resolve(&f, "db.example", &nxdomain);
    assert_int_equal(served_octet(&f, "a"), 0);
    assert_int_equal(n_chosen(&f), 1);
    assert_string_equal(host_instances_error(f.host_instances, find(&f, "a")), nxdomain.reason);
    assert_int_equal(registry_revision(f.registry), revision); /* Address changes create no new revision. */
    protocol_fixture_fini(&f);
}

static void test_reregistration_changes_host(void **state)
{
    struct protocol_fixture f;
    struct host_answer one = make_result(1), two = make_result(2);
    protocol_fixture_init(&f, NULL);
    protocol_exchange(&f, "REGISTER db db.example 5432 ID a TTL 1h\r\n");
    resolve(&f, "db.example", &one);
    protocol_exchange(&f, "REGISTER db DB.example 5432 ID a TTL 1h WEIGHT 7\r\n");
    protocol_advance(&f, 1);
    assert_int_equal(served_octet(&f, "a"), 1); /* The host name is cached, so no lookup is needed. */
    protocol_exchange(&f, "REGISTER db other.example 5432 ID a TTL 1h\r\n");
    assert_int_equal(served_octet(&f, "a"), 0);
    resolve(&f, "other.example", &two);
    assert_int_equal(served_octet(&f, "a"), 2);
    protocol_exchange(&f, "REGISTER db 10.0.0.9 5432 ID a TTL 1h\r\n");
    assert_true(instance_is_served(find(&f, "a")));
    assert_null(registry_addresses(f.registry, find(&f, "a")));
    protocol_exchange(&f, "REGISTER db other.example 5432 ID a TTL 1h\r\nDEREGISTER db a\r\n");
    protocol_advance(&f, MINUTE_MS);
    struct host *due[1];
    assert_int_equal(host_cache_due(f.host_cache, f.time.mono_ms, due, 1),
                     0); /* No host name has a subscriber any more. */
    protocol_fixture_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_served_while_resolved),
        cmocka_unit_test(test_reregistration_changes_host),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
