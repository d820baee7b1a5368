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
#define GRACE_MS    5000
#define BYTES       303 /* Limit per instance: 288 bytes measured with a million instances, plus 5%. */
#define CHECK       "http://:8080/healthz interval=10s"
#define CHECK_BYTES 624 /* Limit per instance with CHECK: 620 bytes measured by this test. */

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
                                                    .session_grace_ms = GRACE_MS,
                                                    .max_services = 100000,
                                                    .max_instances = 100000,
                                                    .expiry_slice = SLICE};
    static const struct service_policy policy = {.ttl_s = 5};
    memset(&f, 0, sizeof(f));
    effects_init(&f.effects);
    return registry_new(&options, &policy, 100, 42, 0, &f.registry);
}

static int teardown(void **state)
{
    registry_free(f.registry);
    effects_fini(&f.effects);
    return 0;
}

static void step(const struct event *ev, uint64_t now_ms)
{
    assert_int_equal(registry_step(f.registry, ev, now_ms, &f.effects), 0);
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

static void request_add_with(unsigned n, uint64_t session, const char *check, uint64_t now_ms)
{
    static const struct spec_limits limits = {.tags = 1, .checks = 1};
    char service[32], address[32];
    struct spec_input in = {
        .address = address, .port = "8080", .lease_ms = LEASE_MS, .checks = &check, .n_checks = check != NULL};
    struct event ev = {.type = EVENT_REGISTER, .request = 1, .service = service, .u.reg.session = session};
    name_service(n, service);
    snprintf(address, sizeof(address), "10.20.%u.%u", 100 + n / 156, 100 + n % 156);
    assert_int_equal(spec_new(&in, &limits, &ev.u.reg.spec, NULL), 0);
    step(&ev, now_ms);
    spec_unref(ev.u.reg.spec);
}

static void request_add(unsigned n, uint64_t session, uint64_t now_ms)
{
    request_add_with(n, session, NULL, now_ms);
}

static void add(unsigned n, uint64_t session, uint64_t now_ms)
{
    request_add(n, session, now_ms);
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
        request_add_with(n, 0, check, 0);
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
        add(n, 0, 0);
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
        add(n, 0, 0);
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

static void session_close_is_batched(void **state)
{
    enum { N = 1000 };
    const struct event tick = {.type = EVENT_TIME};
    struct event close = {.type = EVENT_SESSION_CLOSED, .u.closed.session = 7};
    for (unsigned n = 0; n < N; n++)
        add(n, 7, 0);
    step(&close, 1000);
    assert_int_equal(f.effects.n, SLICE);
    assert_int_equal(find(0)->deadline_ms, 1000 + GRACE_MS);
    assert_int_equal(registry_next_ms(f.registry), 0);
    effects_clear(&f.effects);

    /* These requests arrive before the close has reached their instances. They must still take effect after the
     * close. */
    request(EVENT_RENEW, N - 1, 2000);
    request_add(N - 2, 0, 2000);
    request_add(N - 3, 8, 2000);
    request(EVENT_DEREGISTER, N - 4, 2000);
    assert_int_equal(commit(2000), 1);
    add(N, 7, 2000); /* A new connection may reuse the session number. */

    size_t shortened = SLICE;
    while (registry_next_ms(f.registry) <= 2000) {
        step(&tick, 2000);
        assert_true(count(EFFECT_LEASE) <= (SLICE + 1) / 2);
        shortened += count(EFFECT_LEASE);
        assert_int_equal(commit(2000), 0);
    }
    assert_int_equal(shortened, N - 4);
    for (unsigned n = 0; n < N - 4; n++)
        /* The grace period starts at the close, not when the instance's batch is processed. */
        assert_int_equal(find(n)->deadline_ms, 1000 + GRACE_MS);
    for (unsigned n = N - 3; n <= N; n++)
        assert_int_equal(find(n)->deadline_ms, 2000 + LEASE_MS);
    assert_null(find(N - 4));
    close.u.closed.session = 8;
    step(&close, 3000);
    assert_int_equal(find(N - 3)->deadline_ms, 3000 + GRACE_MS);
    close.u.closed.session = 7;
    step(&close, 3000);
    assert_int_equal(find(N)->deadline_ms, 3000 + GRACE_MS);
}

/* A lost instance that renews after its session has closed gets a full lease, even if the close has not reached it
 * yet. */
static void lost_instance_renews_during_session_close(void **state)
{
    enum { N = 1000, LAST = N - 1 };
    const struct event tick = {.type = EVENT_TIME};
    const struct event close = {.type = EVENT_SESSION_CLOSED, .u.closed.session = 7};
    const uint64_t now_ms = LEASE_MS + 500;
    for (unsigned n = 0; n < N; n++)
        add(n, 7, 0);
    for (unsigned n = 0; n < LAST; n++)
        request(EVENT_RENEW, n, 30000);
    effects_clear(&f.effects);
    while (registry_next_ms(f.registry) <= LEASE_MS)
        step(&tick, LEASE_MS);
    collect_tickets();
    assert_int_equal(f.n_tickets, 1);
    complete_op(UPDATE_FAILED, f.tickets[--f.n_tickets], LEASE_MS);
    assert_int_equal(find(LAST)->state, STATE_LOST);
    effects_clear(&f.effects);

    step(&close, now_ms);
    request(EVENT_RENEW, LAST, now_ms);
    commit(now_ms);
    while (registry_next_ms(f.registry) <= now_ms)
        step(&tick, now_ms);
    assert_int_equal(find(LAST - 1)->deadline_ms, now_ms + GRACE_MS);
    assert_int_equal(find(LAST)->deadline_ms, now_ms + LEASE_MS);
}

/* Lease expiry gets half of each batch while a closed session's leases are being shortened. Despite allocation
 * failures, each lease is shortened exactly once. */
static void session_close_shares_batch_and_survives_oom(void **state)
{
    enum { N = 500, OTHERS = 400 };
    const struct event tick = {.type = EVENT_TIME};
    const struct event close = {.type = EVENT_SESSION_CLOSED, .u.closed.session = 7};
    for (unsigned n = 0; n < OTHERS; n++)
        add(n, 0, 0);
    for (unsigned n = OTHERS; n < OTHERS + N; n++)
        add(n, 7, 40000);
    size_t shortened = 0, removed = 0;
    step(&close, LEASE_MS);
    shortened += count(EFFECT_LEASE);
    effects_clear(&f.effects);
    while (registry_next_ms(f.registry) <= LEASE_MS) {
        effects_fini(&f.effects); /* Free the effect list, so that the step has to allocate. */
        heap_fail_from(0);
        int rc = registry_step(f.registry, &tick, LEASE_MS, &f.effects);
        assert_true(heap_reset());
        assert_int_equal(rc, ERR_NOMEM);
        assert_int_equal(f.effects.n, 0);
        step(&tick, LEASE_MS);
        assert_true(count(EFFECT_LEASE) + count(EFFECT_PERSIST) <= SLICE);
        if (shortened < N)
            assert_true(count(EFFECT_LEASE) > 0);
        shortened += count(EFFECT_LEASE);
        removed += commit(LEASE_MS);
    }
    assert_int_equal(shortened, N);
    assert_int_equal(removed, OTHERS);
}

/* A session closes while one of its registrations is pending, and renewals detach all its other instances. The pending
 * instance must still get the shortened lease. */
static void closed_session_applies_to_pending_registration(void **state)
{
    enum { N = 2 * SLICE };
    const struct event tick = {.type = EVENT_TIME};
    const struct event close = {.type = EVENT_SESSION_CLOSED, .u.closed.session = 7};
    for (unsigned n = 0; n < N; n++)
        add(n, 7, 0);
    request_add(N, 7, 0);
    collect_tickets();
    step(&close, 0);
    effects_clear(&f.effects);
    for (unsigned n = 0; n < N; n++)
        request(EVENT_RENEW, n, 0);
    effects_clear(&f.effects);
    assert_true(registry_next_ms(f.registry) > 0); /* No lease remains to be shortened. */
    step(&tick, 0);
    assert_int_equal(f.effects.n, 0);
    commit(10);
    assert_int_equal(find(N)->deadline_ms, 10 + GRACE_MS);
    assert_int_equal(find(N - 1)->deadline_ms, LEASE_MS);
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
    add(0, 0, 0);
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
    request_add(0, 0, 0);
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
        cmocka_unit_test_setup_teardown(session_close_is_batched, setup, teardown),
        cmocka_unit_test_setup_teardown(lost_instance_renews_during_session_close, setup, teardown),
        cmocka_unit_test_setup_teardown(session_close_shares_batch_and_survives_oom, setup, teardown),
        cmocka_unit_test_setup_teardown(closed_session_applies_to_pending_registration, setup, teardown),
        cmocka_unit_test_setup_teardown(prefetch_does_not_change_results, setup, teardown),
        cmocka_unit_test_setup_teardown(each_error_keeps_its_message, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
