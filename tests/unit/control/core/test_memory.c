/* Runs the real control plane (registry, memory store, publisher, health scheduler, changelog and core) on virtual time
 * with injected allocation failures. Every request must get exactly one reply, an acknowledged write must be visible in
 * DNS when its reply is sent, and DNS must match the registry once allocations succeed again. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "control/core/core.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/heap.h"

#define REQUESTS     16
#define ITERATION_MS 25

struct plane_fixture {
    struct dns_fixture s;
    struct core *core;
    struct store *store;
    struct health *health;
    struct changelog *changelog;
    unsigned replies[REQUESTS]; /* Number of replies received, indexed by request ID. */
    int code[REQUESTS];
};

static struct loop_time plane_time(const struct plane_fixture *p)
{
    return (struct loop_time){
        .now_ms = p->s.now_ms, .mono_ms = p->s.now_ms + DNS_FIXTURE_LAG_MS, .wall_us = p->s.now_ms * 1000};
}

/* Returns the number of A records served for "web". Failure injection is suspended so that an uncached response can be
 * built. */
static unsigned count_addresses(struct plane_fixture *p)
{
    heap_suspend();
    dns_fixture_lookup(&p->s, "web.service.local", DNS_A);
    heap_resume();
    return test_header_parse(p->s.packet).an;
}

static unsigned count_served(const struct plane_fixture *p)
{
    const struct service *s = registry_service(p->s.registry, "web");
    return s != NULL ? s->n_healthy : 0;
}

/* Checks that the iteration's changes are published before any reply is delivered, whether it reports success or
 * failure. */
static void on_reply(void *arg, const struct effect *reply)
{
    struct plane_fixture *p = arg;
    size_t i = reply->u.reply.request;
    assert_in_range(i, 1, REQUESTS - 1);
    p->replies[i]++;
    p->code[i] = reply->u.reply.code;
    assert_int_equal(count_addresses(p), count_served(p));
}

static void on_probe(void *arg, const struct probe_job *job)
{
    struct plane_fixture *p = arg;
    struct loop_time t = plane_time(p);
    const struct probe_result not_started = {.status = CHECK_NONE, .summary = ""};
    core_probe_done(p->core, job->probe, &not_started, &t);
}

static void on_changed(void *arg)
{
    /* These tests have no watchers. */
}

static void plane_init(struct plane_fixture *p)
{
    struct err e;
    memset(p, 0, sizeof(*p));
    dns_fixture_init(&p->s, &(struct dns_fixture_options){0});
    assert_int_equal(store_memory.open(NULL, NULL, NULL, &p->store, &e), 0);
    assert_int_equal(health_new(8, 1, p->s.now_ms, &p->health), 0);
    assert_int_equal(changelog_new(16, registry_revision(p->s.registry), &p->changelog), 0);
    struct core_deps deps = {
        .registry = p->s.registry,
        .publisher = p->s.publisher,
        .health = p->health,
        .changelog = p->changelog,
        .store_vtable = &store_memory,
        .store = p->store,
    };
    struct core_callbacks callbacks = {.arg = p, .probe = on_probe, .changed = on_changed};
    assert_int_equal(core_new(&deps, &callbacks, &p->core), 0);
    core_add_reply_handler(p->core, on_reply, p);
}

static void plane_fini(struct plane_fixture *p)
{
    core_free(p->core);
    store_memory.close(p->store);
    changelog_free(p->changelog);
    health_free(p->health);
    dns_fixture_fini(&p->s);
}

static void run_iterations(struct plane_fixture *p, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        p->s.now_ms += ITERATION_MS;
        struct loop_time t = plane_time(p);
        core_tick(p->core, &t);
    }
}

static struct instance_spec *make_spec(const char *id, const char *address, uint32_t lease_ms, const char *check)
{
    struct instance_spec *d;
    struct err e;
    const struct spec_limits limits = {.tags = 8, .meta = 8, .ports = 8, .checks = 8, .meta_bytes = 4096};
    struct spec_input in = {
        .id = id, .address = address, .port = "80", .lease_ms = lease_ms, .checks = &check, .n_checks = check != NULL};
    assert_int_equal(spec_new(&in, &limits, &d, &e), 0);
    return d;
}

static void feed(struct plane_fixture *p, struct event ev)
{
    struct loop_time t = plane_time(p);
    core_event(p->core, &ev, &t);
}

/* Registers three instances: a, b (bound to a session) and c (with a check). Renews and drains a, closes b's session,
 * then deregisters and re-registers a. */
static void scenario(struct plane_fixture *p, void (*inject_failure)(unsigned), unsigned n)
{
    struct instance_spec *a = make_spec("a", "10.0.0.1", 5000, NULL), *b = make_spec("b", "10.0.0.2", 2000, NULL),
                         *c = make_spec("c", "10.0.0.3", 60000, "tcp://:80 interval=1s");
    inject_failure(n);
    feed(p, (struct event){.type = EVENT_REGISTER, .request = 1, .service = "web", .u.reg = {.spec = a}});
    run_iterations(p, 1);
    feed(p, (struct event){.type = EVENT_REGISTER, .request = 2, .service = "web", .u.reg = {.spec = b, .session = 7}});
    feed(p, (struct event){.type = EVENT_REGISTER, .request = 3, .service = "web", .u.reg = {.spec = c}});
    feed(p, (struct event){.type = EVENT_RENEW, .request = 4, .service = "web", .id = "a"});
    run_iterations(p, 2);
    feed(p, (struct event){.type = EVENT_DRAIN, .request = 5, .service = "web", .id = "a"});
    feed(p, (struct event){.type = EVENT_DRAIN, .request = 6, .service = "web", .id = "a", .u.drain.off = true});
    feed(p, (struct event){.type = EVENT_SESSION_CLOSED, .u.closed.session = 7});
    run_iterations(p, 2);
    feed(p, (struct event){.type = EVENT_DEREGISTER, .request = 7, .service = "web", .id = "a"});
    feed(p, (struct event){.type = EVENT_REGISTER, .request = 8, .service = "web", .u.reg = {.spec = a}});
    run_iterations(p, 5);
    spec_unref(a);
    spec_unref(b);
    spec_unref(c);
}

static void check(struct plane_fixture *p)
{
    run_iterations(p, 10); /* Let the core recover now that allocations succeed. */
    for (unsigned i = 1; i <= 8; i++)
        assert_int_equal(p->replies[i], 1);
    assert_int_equal(count_addresses(p), count_served(p));
    run_iterations(p, 300); /* After 7.5 s the leases of a and b have expired; only c remains. */
    assert_int_equal(count_served(p), 0);
    assert_int_equal(count_addresses(p), 0);
    const struct service *s = registry_service(p->s.registry, "web");
    assert_int_equal(s != NULL ? s->n_registered : 0, p->code[3] == 0 ? 1 : 0);
}

static void acknowledged_write_is_visible(void **state)
{
    struct plane_fixture p;
    plane_init(&p);
    struct instance_spec *d[4];
    for (unsigned i = 0; i < 4; i++) {
        char id[2] = {(char)('a' + i), '\0'}, address[16];
        snprintf(address, sizeof(address), "10.0.0.%u", i + 1);
        d[i] = make_spec(id, address, 30000, NULL);
    }
    for (unsigned i = 0; i < 4; i++) {
        feed(&p, (struct event){.type = EVENT_REGISTER, .request = i + 1, .service = "web", .u.reg = {.spec = d[i]}});
        run_iterations(&p, 1);
        assert_int_equal(count_addresses(&p), i + 1);
    }
    feed(&p, (struct event){.type = EVENT_DEREGISTER, .request = 5, .service = "web", .id = "b"});
    run_iterations(&p, 1);
    assert_int_equal(count_addresses(&p), 3);
    for (unsigned i = 1; i <= 5; i++) {
        assert_int_equal(p.replies[i], 1);
        assert_int_equal(p.code[i], 0);
    }
    for (unsigned i = 0; i < 4; i++)
        spec_unref(d[i]);
    plane_fini(&p);
}

static void core_recovers_from_single_allocation_failure(void **state)
{
    bool was_injected = true;
    unsigned n = 0;
    for (; was_injected; n++) {
        struct plane_fixture p;
        plane_init(&p);
        scenario(&p, heap_fail_at, n);
        was_injected = heap_reset();
        check(&p);
        plane_fini(&p);
    }
    assert_true(n > 20);
}

static void core_recovers_from_sustained_allocation_failure(void **state)
{
    bool was_injected = true;
    for (unsigned n = 0; was_injected; n++) {
        struct plane_fixture p;
        plane_init(&p);
        scenario(&p, heap_fail_from, n);
        was_injected = heap_reset();
        check(&p);
        plane_fini(&p);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(acknowledged_write_is_visible),
        cmocka_unit_test(core_recovers_from_single_allocation_failure),
        cmocka_unit_test(core_recovers_from_sustained_allocation_failure),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
