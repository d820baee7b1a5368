/* Tests the registry at scale: memory per instance, and bounded work per step when many events coincide. */
#include "model/registry/registry.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "tests/lib/c/heap.h"

#define SLICE       100
#define LEASE_MS    60000
#define BYTES       357 /* Limit per instance: 353 bytes measured by this test. */
#define CHECK       "http://:8080/healthz interval=10s"
#define CHECK_BYTES 704 /* Limit per instance with CHECK: 700 bytes measured by this test. */

static struct {
    struct registry *registry;
    struct effects effects;
    uint64_t tickets[4096];
    size_t n_tickets;
} f;

static int setup(void **state)
{
    static const struct registry_options options = {.lease_default_ms = LEASE_MS,
                                                    .lease_min_ms = 1000,
                                                    .lease_max_ms = 86400000,
                                                    .max_services = 100000,
                                                    .max_instances = 100000,
                                                    .expiry_slice = SLICE};
    static const struct service_policy policy = {.ttl_s = 5};
    memset(&f, 0, sizeof(f));
    effects_init(&f.effects);
    f.registry = registry_new(&options, &policy, 100, 42, 0);
    return 0;
}

static int teardown(void **state)
{
    registry_free(f.registry);
    effects_fini(&f.effects);
    return 0;
}

static void step(const struct event *ev, uint64_t now_ms)
{
    registry_step(f.registry, ev, now_ms, &f.effects);
}

static void complete_op(enum store_update_kind kind, uint64_t ticket, uint64_t now_ms)
{
    const struct store_update update = {.kind = kind, .ticket = ticket};
    step(&(struct event){.type = EVENT_STORE, .u.update = &update}, now_ms);
}

static size_t count(enum effect_type type)
{
    size_t n = 0;
    for (size_t i = 0; i < f.effects.n; i++)
        n += f.effects.items[i].type == type;
    return n;
}

static void collect_tickets(void)
{
    for (size_t i = 0; i < f.effects.n; i++)
        if (f.effects.items[i].type == EFFECT_PERSIST)
            f.tickets[f.n_tickets++] = f.effects.items[i].u.persist.ticket;
    effects_clear(&f.effects);
}

/* Completes all pending store writes. Returns the number of instances removed. */
static size_t commit(uint64_t now_ms)
{
    size_t removed = 0;
    collect_tickets();
    for (size_t i = 0; i < f.n_tickets; i++) {
        complete_op(UPDATE_DONE, f.tickets[i], now_ms);
        for (size_t k = 0; k < f.effects.n; k++)
            removed += f.effects.items[k].type == EFFECT_CHANGE && f.effects.items[k].u.change.is_removed;
        effects_clear(&f.effects);
    }
    f.n_tickets = 0;
    return removed;
}

static void name_service(unsigned n, char out[32])
{
    snprintf(out, 32, "service-%u", n / 10);
}

static void name_id(unsigned n, char out[32])
{
    snprintf(out, 32, "10-20-%u-%u-8080", 100 + n / 156, 100 + n % 156); /* The ID is 18 bytes long. */
}

static void request_add_with(unsigned n, const char *check, uint64_t now_ms)
{
    static const struct spec_limits limits = {.tags = 1, .checks = 1};
    char service[32], address[32];
    struct spec_input in = {
        .address = address, .port = "8080", .lease_ms = LEASE_MS, .checks = &check, .n_checks = check != NULL};
    struct event ev = {.type = EVENT_REGISTER, .request = 1, .service = service};
    name_service(n, service);
    snprintf(address, sizeof(address), "10.20.%u.%u", 100 + n / 156, 100 + n % 156);
    assert_int_equal(spec_new(&in, &limits, &ev.u.reg.spec, NULL), 0);
    step(&ev, now_ms);
    spec_unref(ev.u.reg.spec);
}

static void request_add(unsigned n, uint64_t now_ms)
{
    request_add_with(n, NULL, now_ms);
}

static void add(unsigned n, uint64_t now_ms)
{
    request_add(n, now_ms);
    commit(now_ms);
}

static const struct instance *find(unsigned n)
{
    char service[32], id[32];
    name_service(n, service);
    name_id(n, id);
    struct service *s = registry_service(f.registry, service);
    return s != NULL ? registry_instance(s, id) : NULL;
}

static void request(enum event_type type, unsigned n, uint64_t now_ms)
{
    char service[32], id[32];
    name_service(n, service);
    name_id(n, id);
    struct event ev = {.type = type, .request = 1, .service = service, .id = id};
    step(&ev, now_ms);
}

/* ── memory ── */

static long bytes_per_instance(const char *check)
{
    enum { N = 20000 };
    long before = heap_bytes();
    for (unsigned n = 0; n < N; n++) {
        request_add_with(n, check, 0);
        commit(0);
    }
    assert_non_null(find(N - 1));
    assert_int_equal(instance_n_checks(find(N - 1)), check != NULL);
    return (heap_bytes() - before) / N;
}

static void instance_memory_is_bounded(void **state)
{
    assert_in_range(bytes_per_instance(NULL), 100, BYTES);
}

static void check_memory_is_bounded(void **state)
{
    assert_in_range(bytes_per_instance(CHECK), 100, CHECK_BYTES);
}

/* ── bounded work per step ── */

static void mass_expiry_is_batched(void **state)
{
    enum { N = 2000 };
    const struct event tick = {.type = EVENT_TIME};
    for (unsigned n = 0; n < N; n++)
        add(n, 0);
    size_t steps = 0, removed = 0;
    while (registry_next_ms(f.registry) <= LEASE_MS) {
        step(&tick, LEASE_MS);
        assert_true(f.effects.n <= SLICE);
        assert_int_equal(count(EFFECT_PERSIST), f.effects.n);
        removed += commit(LEASE_MS);
        assert_true(++steps < N);
    }
    assert_int_equal(removed, N);
    assert_true(steps >= N / SLICE);
}

/* The timers of renewed leases are also rescheduled in batches. */
static void timer_rescheduling_is_batched(void **state)
{
    enum { N = 2000 };
    const struct event tick = {.type = EVENT_TIME};
    for (unsigned n = 0; n < N; n++)
        add(n, 0);
    for (unsigned n = 0; n < N; n++)
        request(EVENT_RENEW, n, 30000);
    effects_clear(&f.effects);
    size_t steps = 0;
    for (; registry_next_ms(f.registry) <= LEASE_MS; steps++) {
        step(&tick, LEASE_MS);
        assert_int_equal(f.effects.n, 0);
    }
    assert_in_range(steps, N / SLICE, N / SLICE + 20);
}

/* ── prefetching ── */

/* Prefetching is only a hint: renewals have the same results with and without it, even for invalid names. */
static void prefetch_does_not_change_results(void **state)
{
    static const char longest[] = "a123456789012345678901234567890123456789012345678901234567890123456789";
    static const struct {
        const char *service, *id;
        int code;
    } rows[] = {
        {"service-0", "10-20-100-100-8080", 0},
        {"SERVICE_0", "10_20-100-100-8080", 0},
        {"service-0", "10-20-100-101-8080", ERR_NOLEASE},
        {"nosuch", "10-20-100-100-8080", ERR_NOLEASE},
        {longest, "a", ERR_BADARG},
        {"a", longest, ERR_BADARG},
        {"", "", ERR_BADARG},
    };
    enum { N = sizeof(rows) / sizeof(rows[0]) };
    struct event events[2 * N] = {0};
    add(0, 0);
    for (size_t i = 0; i < 2 * N; i++)
        events[i] =
            (struct event){.type = EVENT_RENEW, .request = i + 1, .service = rows[i % N].service, .id = rows[i % N].id};
    registry_prefetch(f.registry, events, N);
    for (size_t i = 0; i < 2 * N; i++) { /* The second half of the events was not prefetched. */
        effects_clear(&f.effects);
        step(&events[i], 1000);
        const struct effect *last = &f.effects.items[f.effects.n - 1];
        assert_int_equal(last->u.reply.request, i + 1);
        assert_int_equal(last->u.reply.code, rows[i % N].code);
    }
    registry_prefetch(f.registry, events, 0);
    assert_int_equal(find(0)->deadline_ms, 1000 + LEASE_MS);
}

/* ── error messages ── */

/* When one step rejects many requests, each error message stays valid until the effects are cleared. */
static void each_error_keeps_its_message(void **state)
{
    enum { N = 300 };
    request_add(0, 0);
    collect_tickets();
    for (unsigned i = 0; i < N; i++)
        request(i % 2 == 0 ? EVENT_RENEW : EVENT_DRAIN, 0, 0);
    f.n_tickets = 0;
    complete_op(UPDATE_FAILED, f.tickets[0], 0); /* The registration fails, so the queued requests find no instance. */
    assert_int_equal(f.effects.n, N + 1);
    for (unsigned i = 0; i < N; i++)
        assert_string_equal(f.effects.items[1 + i].u.reply.text,
                            i % 2 == 0 ? "no instance \"10-20-100-100-8080\" of service \"service-0\"; register again"
                                       : "no instance \"10-20-100-100-8080\" of service \"service-0\"");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(instance_memory_is_bounded, setup, teardown),
        cmocka_unit_test_setup_teardown(check_memory_is_bounded, setup, teardown),
        cmocka_unit_test_setup_teardown(mass_expiry_is_batched, setup, teardown),
        cmocka_unit_test_setup_teardown(timer_rescheduling_is_batched, setup, teardown),
        cmocka_unit_test_setup_teardown(prefetch_does_not_change_results, setup, teardown),
        cmocka_unit_test_setup_teardown(each_error_keeps_its_message, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
