/* Runs the real control plane (registry, memory store, publisher, health scheduler, changelog and core) on virtual
 * time, with a store and a publisher that may fail. Every request must get exactly one reply, an acknowledged write
 * must be visible in DNS when its reply is sent, and DNS must match the registry afterwards. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "control/core/core.h"
#include "tests/lib/c/dns_fixture.h"

#define REQUESTS     16
#define ITERATION_MS 25

struct plane_fixture {
    struct dns_fixture s;
    struct core *core;
    struct store_vtable vtable;
    struct store *store;
    struct health *health;
    struct changelog *changelog;
    unsigned replies[REQUESTS]; /* Number of replies received, indexed by request ID. */
    int code[REQUESTS];
    unsigned n_probes, n_wakeups;
    bool is_stalled;
    uint64_t follow_up; /* The ID of a renewal that the next reply submits, or 0. */
};

static bool is_publishing_stalled;

int __real_publish_flush(struct publisher *p, uint64_t now_ms, uint64_t mono_ms);
int __wrap_publish_flush(struct publisher *p, uint64_t now_ms, uint64_t mono_ms);

int __wrap_publish_flush(struct publisher *p, uint64_t now_ms, uint64_t mono_ms)
{
    return is_publishing_stalled ? ERR_UNAVAILABLE : __real_publish_flush(p, now_ms, mono_ms);
}

static struct loop_time plane_time(const struct plane_fixture *p)
{
    return (struct loop_time){
        .now_ms = p->s.now_ms, .mono_ms = p->s.now_ms + DNS_FIXTURE_LAG_MS, .wall_us = p->s.now_ms * 1000};
}

/* Returns the number of A records served for "web". */
static unsigned count_addresses(struct plane_fixture *p)
{
    dns_fixture_lookup(&p->s, "web.service.local", DNS_A);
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
    if (p->follow_up != 0) {
        const struct event renewal = {.type = EVENT_RENEW, .request = p->follow_up, .service = "web", .id = "a"};
        struct loop_time t = plane_time(p);
        p->follow_up = 0;
        core_event(p->core, &renewal, &t);
    }
}

static void on_probe(void *arg, const struct probe_job *job)
{
    struct plane_fixture *p = arg;
    struct loop_time t = plane_time(p);
    const struct probe_result not_started = {.status = CHECK_NONE, .summary = ""};
    p->n_probes++;
    core_probe_done(p->core, job->probe, &not_started, &t);
}

static void on_changed(void *arg)
{
    ((struct plane_fixture *)arg)->n_wakeups++;
}

static bool is_stalled(void *arg)
{
    return ((struct plane_fixture *)arg)->is_stalled;
}

static void plane_init(struct plane_fixture *p)
{
    struct err e;
    memset(p, 0, sizeof(*p));
    p->vtable = store_memory;
    dns_fixture_init(&p->s, &(struct dns_fixture_options){0});
    assert_int_equal(store_memory.open(NULL, NULL, NULL, &p->store, &e), 0);
    p->health = health_new(8, 1, p->s.now_ms);
    p->changelog = changelog_new(16, registry_revision(p->s.registry));
    struct core_deps deps = {
        .registry = p->s.registry,
        .publisher = p->s.publisher,
        .health = p->health,
        .changelog = p->changelog,
        .store_vtable = &p->vtable,
        .store = p->store,
    };
    struct core_callbacks callbacks = {.arg = p, .probe = on_probe, .changed = on_changed, .is_stalled = is_stalled};
    p->core = core_new(&deps, &callbacks);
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

/* Registers three instances: a, b and c (with a check). Renews and drains a, then deregisters and re-registers a. */
static void scenario(struct plane_fixture *p)
{
    struct instance_spec *a = make_spec("a", "10.0.0.1", 5000, NULL), *b = make_spec("b", "10.0.0.2", 2000, NULL),
                         *c = make_spec("c", "10.0.0.3", 60000, "tcp://:80 interval=1s");
    feed(p, (struct event){.type = EVENT_REGISTER, .request = 1, .service = "web", .u.reg = {.spec = a}});
    run_iterations(p, 1);
    feed(p, (struct event){.type = EVENT_REGISTER, .request = 2, .service = "web", .u.reg = {.spec = b}});
    feed(p, (struct event){.type = EVENT_REGISTER, .request = 3, .service = "web", .u.reg = {.spec = c}});
    feed(p, (struct event){.type = EVENT_RENEW, .request = 4, .service = "web", .id = "a"});
    run_iterations(p, 2);
    feed(p, (struct event){.type = EVENT_DRAIN, .request = 5, .service = "web", .id = "a"});
    feed(p, (struct event){.type = EVENT_DRAIN, .request = 6, .service = "web", .id = "a", .u.drain.off = true});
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
    run_iterations(p, 10);
    for (unsigned i = 1; i <= 8; i++)
        assert_int_equal(p->replies[i], 1);
    assert_int_equal(count_addresses(p), count_served(p));
    run_iterations(p, 300); /* After 7.5 s the leases of a and b have expired; only c remains. */
    assert_int_equal(count_served(p), 0);
    assert_int_equal(count_addresses(p), 0);
    const struct service *s = registry_service(p->s.registry, "web");
    assert_int_equal(s != NULL ? s->n_registered : 0, 1);
    assert_true(p->n_probes > 0);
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

static void replies_wait_while_publishing_is_stalled(void **state)
{
    struct plane_fixture p;
    plane_init(&p);
    is_publishing_stalled = true;
    scenario(&p);
    is_publishing_stalled = false;
    for (unsigned i = 1; i <= 8; i++)
        assert_int_equal(p.replies[i], 0);
    assert_true(core_next_ms(p.core) > p.s.now_ms);
    check(&p);
    plane_fini(&p);
}

/* ── single requests ── */

static struct plane_fixture plane;

static void submit_registration(uint64_t request, const char *id, const char *address)
{
    struct instance_spec *spec = make_spec(id, address, 30000, NULL);
    feed(&plane, (struct event){.type = EVENT_REGISTER, .request = request, .service = "web", .u.reg = {.spec = spec}});
    spec_unref(spec);
}

static void submit_renewal(uint64_t request)
{
    feed(&plane, (struct event){.type = EVENT_RENEW, .request = request, .service = "web", .id = "a"});
}

/* Starts with the instance web/a. */
static int setup(void **state)
{
    plane_init(&plane);
    submit_registration(1, "a", "10.0.0.1");
    run_iterations(&plane, 1);
    return 0;
}

static int teardown(void **state)
{
    plane_fini(&plane);
    return 0;
}

static void count_reply(void *arg, const struct effect *reply)
{
    (*(unsigned *)arg)++;
}

static void burst_is_answered_in_one_iteration_by_the_handler_of_its_tag(void **state)
{
    unsigned n_replies = 0;
    uint64_t tag = core_add_reply_handler(plane.core, count_reply, &n_replies);
    for (uint64_t i = 1; i <= 10000; i++)
        submit_renewal(tag | i);
    submit_renewal(2);
    assert_false(core_is_full(plane.core));
    run_iterations(&plane, 1);
    assert_int_equal(n_replies, 10000);
    assert_int_equal(plane.replies[2], 1);
}

static void writes_per_iteration_are_limited_and_all_complete(void **state)
{
    unsigned n_writes = 0, n_replies = 0;
    uint64_t tag = core_add_reply_handler(plane.core, count_reply, &n_replies);
    while (!core_is_full(plane.core)) {
        char id[16];
        assert_true(++n_writes < 2000);
        snprintf(id, sizeof(id), "i%u", n_writes);
        submit_registration(tag | n_writes, id, "10.0.0.2");
    }
    assert_false(core_is_idle(plane.core));
    run_iterations(&plane, 1);
    assert_int_equal(n_replies, n_writes);
    assert_false(core_is_full(plane.core));
    assert_true(core_is_idle(plane.core));
}

static void request_from_a_reply_handler_is_answered_without_delay(void **state)
{
    plane.follow_up = 3;
    submit_renewal(2);
    run_iterations(&plane, 1);
    assert_int_equal(core_next_ms(plane.core), 0);
    run_iterations(&plane, 1);
    assert_int_equal(plane.replies[3], 1);
}

static int reject(struct store *s, const struct store_op *op)
{
    return ERR_UNAVAILABLE;
}

static void rejected_write_fails_only_its_own_request(void **state)
{
    plane.vtable.submit = reject;
    submit_registration(2, "b", "10.0.0.2");
    submit_renewal(3);
    run_iterations(&plane, 1);
    assert_int_equal(plane.code[2], ERR_UNAVAILABLE);
    assert_true(plane.replies[3] == 1 && plane.code[3] == 0);
    assert_int_equal(count_addresses(&plane), 1);
}

/* The pending replies of a process that has stalled may be outdated. */
static void stalled_iteration_fails_its_replies(void **state)
{
    submit_renewal(2);
    plane.is_stalled = true;
    run_iterations(&plane, 1);
    assert_int_equal(plane.code[2], ERR_UNAVAILABLE);
}

static size_t poll_endlessly(struct store *s, struct store_update *out, size_t cap)
{
    size_t n = store_memory.poll(s, out, cap);
    while (n < cap)
        out[n++] = (struct store_update){.kind = UPDATE_DONE};
    return n;
}

static void leases_expire_although_the_store_has_a_backlog(void **state)
{
    plane.vtable.poll = poll_endlessly;
    run_iterations(&plane, 31000 / ITERATION_MS);
    assert_int_equal(count_addresses(&plane), 0);
}

/* A request would otherwise be decided on stale state. */
static void updates_of_a_shared_store_precede_requests(void **state)
{
    plane.vtable.is_shared = true;
    struct loop_time t = plane_time(&plane);
    submit_registration(2, "b", "10.0.0.2");
    core_begin(plane.core, &t);
    assert_int_equal(count_served(&plane), 2);
}

static void restored_instance_is_served_but_no_news_for_watchers(void **state)
{
    const struct store_record record = {
        .service = "web", .id = "b", .spec = make_spec("b", "10.0.0.2", 0, NULL), .state = STATE_PASSING};
    struct loop_time t = plane_time(&plane);
    assert_int_equal(plane.n_wakeups, 1);
    assert_int_equal(core_restore(plane.core, &record, &t), 0);
    spec_unref(record.spec);
    run_iterations(&plane, 1);
    assert_int_equal(count_addresses(&plane), 2);
    assert_int_equal(plane.n_wakeups, 1);
}

/* A node replays the store with quiet changes, and then makes its watchers start over. */
static void quiet_change_is_served_and_a_gap_wakes_the_watchers(void **state)
{
    struct instance_spec *spec = make_spec("b", "10.0.0.2", 0, NULL);
    struct effects *x = &plane.s.effects;
    struct loop_time t = plane_time(&plane);
    assert_int_equal(registry_add_static(plane.s.registry, "web", spec, "web.json", t.now_ms, x, NULL), 0);
    spec_unref(spec);
    for (size_t i = 0; i < x->n; i++)
        if (x->items[i].type == EFFECT_CHANGE)
            x->items[i].u.change.is_quiet = true;
    core_effects(plane.core, x, &t);
    run_iterations(&plane, 1);
    assert_int_equal(count_addresses(&plane), 2);
    assert_int_equal(plane.n_wakeups, 1);

    struct effect gap = {.type = EFFECT_GAP, .u.gap.revision = registry_revision(plane.s.registry)};
    core_effects(plane.core, &(struct effects){.items = &gap, .n = 1, .cap = 1}, &t);
    run_iterations(&plane, 1);
    assert_int_equal(plane.n_wakeups, 2);
    assert_int_equal(changelog_complete_after(plane.changelog), registry_revision(plane.s.registry));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(acknowledged_write_is_visible),
        cmocka_unit_test(replies_wait_while_publishing_is_stalled),
        cmocka_unit_test_setup_teardown(burst_is_answered_in_one_iteration_by_the_handler_of_its_tag, setup, teardown),
        cmocka_unit_test_setup_teardown(writes_per_iteration_are_limited_and_all_complete, setup, teardown),
        cmocka_unit_test_setup_teardown(request_from_a_reply_handler_is_answered_without_delay, setup, teardown),
        cmocka_unit_test_setup_teardown(rejected_write_fails_only_its_own_request, setup, teardown),
        cmocka_unit_test_setup_teardown(stalled_iteration_fails_its_replies, setup, teardown),
        cmocka_unit_test_setup_teardown(leases_expire_although_the_store_has_a_backlog, setup, teardown),
        cmocka_unit_test_setup_teardown(updates_of_a_shared_store_precede_requests, setup, teardown),
        cmocka_unit_test_setup_teardown(restored_instance_is_served_but_no_news_for_watchers, setup, teardown),
        cmocka_unit_test_setup_teardown(quiet_change_is_served_and_a_gap_wakes_the_watchers, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
