/* Sends random events to a registry whose store delays and rejects writes at random, and compares it with a simple
 * model. The invariants are:
 *
 * - A change is visible only after the store has committed it. Static (file-defined) instances are exempt.
 * - Each instance has at most one pending store operation.
 * - Every request gets exactly one reply. Requests for one instance, except RENEW, are answered in order.
 * - Each reply agrees with the model, which is built from the change events alone.
 * - Revisions of changes strictly increase.
 * - The registry's counters match its contents.
 * - An instance whose lease has expired is in the state `lost` or has a pending operation. It is never `lost` while
 *   the store accepts all writes. The exception is a plain drain, which outlasts the lease.
 * - An instance that is draining or has never passed its checks is not served.
 * - Flap suppression lasts at most flap_hold, doubled for each earlier suppression, up to FLAP_SUPPRESS_MAX_MS.
 * - Static instances are in the registry but not in the store. For all others, the store matches the registry once it
 *   accepts writes again.
 *
 * A failure prints its seed; `test_registry_random SEED` reruns that seed. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/must.h"
#include "base/rng.h"
#include "model/registry/registry.h"
#include "tests/lib/c/sample_result.h"

#define SERVICES     2
#define IDS          4
#define INSTANCES    (SERVICES * IDS)
#define REQUESTS_MAX 4096
#define STEPS        1500
#define VARIANTS     3

/* Model of one instance id: its state according to the change events, and its state in the store. */
struct model_instance {
    bool exists;
    enum instance_state state;
    struct instance_spec *spec; /* The registry's instance spec; not owned, used only for comparison. */
    bool is_stored;
    enum instance_state stored_state;
    unsigned n_pending;
    uint64_t last_answered; /* Id of the latest request that got a reply, excluding RENEW. */
    bool is_rejected;       /* The store rejected the latest operation for this instance. */
    bool has_passed;
    uint64_t suppressed_since_ms;
    uint64_t hold_max_ms; /* Upper bound of the current suppression; 0 if the instance was never suppressed. */
    bool has_file;        /* A service file defines this instance. */
    bool is_static;       /* After the last step, the registry listed this instance as file-defined. */
};

struct pending {
    struct store_op op;
    struct model_instance *instance;
    bool is_done;
};

struct tracked_request {
    enum event_type type;
    struct model_instance *instance;
    bool is_answered;
};

static struct model {
    struct registry *registry;
    struct effects effects;
    struct instance_spec *specs[IDS][VARIANTS], *file_specs[IDS][VARIANTS];
    struct model_instance instances[INSTANCES];
    struct service_policy policy;
    struct registry_options options;
    struct pending ops[REQUESTS_MAX * 4];
    size_t first_op, n_ops;
    struct tracked_request requests[REQUESTS_MAX];
    uint64_t n_requests, n_answered, now_ms, revision;
    uint64_t seed, n_suppressions;
    struct rng rng;
} * m;

/* Seeds outside the default range that have exposed bugs. */
static const uint64_t regression_seeds[] = {1286, 3909, 23113};

/* Total over all runs, used to verify that the test exercises flap suppression. */
static uint64_t total_suppressions;

#define expect(x) ((x) ? (void)0 : fail(#x, __LINE__))

static _Noreturn void fail(const char *condition, int line)
{
    fprintf(stderr, "seed %" PRIu64 ", at %" PRIu64 " ms, line %d: %s\n", m->seed, m->now_ms, line, condition);
    abort();
}

static const char *const services[SERVICES] = {"web", "db"};
static const char *const ids[IDS] = {"a", "b", "c", "d"};

static struct model_instance *find_instance(const char *service, const char *id)
{
    for (size_t i = 0; i < INSTANCES; i++)
        if (strcmp(services[i / IDS], service) == 0 && strcmp(ids[i % IDS], id) == 0)
            return &m->instances[i];
    fail("a known instance", __LINE__);
}

/* ── effects ── */

static void on_reply(const struct effect *x)
{
    uint64_t request = x->u.reply.request;
    expect(request >= 1 && request <= m->n_requests);
    struct tracked_request *a = &m->requests[request - 1];
    expect(!a->is_answered);
    a->is_answered = true;
    m->n_answered++;
    if (a->type != EVENT_RENEW) {
        expect(request > a->instance->last_answered);
        a->instance->last_answered = request;
    }
    if (x->u.reply.code == ERR_NOLEASE)
        expect(!a->instance->exists);
    if (x->u.reply.code != 0)
        return;
    if (a->type == EVENT_DEREGISTER)
        expect(!a->instance->exists);
    else
        expect(a->instance->exists);
    if (a->type == EVENT_RENEW || a->type == EVENT_REGISTER)
        expect(a->instance->state != STATE_LOST);
}

static void on_persist(const struct effect *x)
{
    struct model_instance *c = find_instance(x->u.persist.service, x->u.persist.id);
    expect(c->n_pending == 0);
    expect(m->n_ops < sizeof(m->ops) / sizeof(m->ops[0]));
    expect(m->n_ops == 0 || x->u.persist.ticket > m->ops[m->n_ops - 1].op.ticket);
    expect((x->u.persist.spec != NULL) == (x->u.persist.kind == STORE_PUT || x->u.persist.kind == STORE_STATE));
    c->n_pending++;
    m->ops[m->n_ops++] = (struct pending){.op = x->u.persist, .instance = c};
}

static void on_change(const struct effect *x, bool is_completion)
{
    if (x->u.change.kind == CHANGE_POLICY)
        return;
    const struct instance_spec *d =
        x->u.change.new_spec != NULL && !x->u.change.is_removed ? x->u.change.new_spec : x->u.change.old_spec;
    struct model_instance *c = find_instance(x->u.change.service->name, d->id);
    expect(is_completion || (!c->is_stored && c->n_pending == 0));
    if (x->u.change.is_quiet) /* Only the evidence has changed. */
        expect(x->u.change.revision == m->revision && x->u.change.new_state == x->u.change.old_state);
    else
        expect(x->u.change.revision > m->revision);
    m->revision = x->u.change.revision;
    expect(c->exists == (x->u.change.kind != CHANGE_REGISTERED));
    expect(c->state == x->u.change.old_state);
    expect(x->u.change.is_removed == (x->u.change.new_state == STATE_NONE));
    c->exists = !x->u.change.is_removed;
    if (x->u.change.new_state == STATE_SUPPRESSED && c->state != STATE_SUPPRESSED) {
        c->suppressed_since_ms = m->now_ms;
        c->hold_max_ms =
            c->hold_max_ms == 0 ? m->options.flap_suppress_ms : MIN(2 * c->hold_max_ms, FLAP_SUPPRESS_MAX_MS);
        m->n_suppressions++;
    }
    c->state = x->u.change.new_state;
    if (c->state == STATE_STARTING || c->state == STATE_NONE)
        c->has_passed = false;
    c->has_passed |= instance_state_is_healthy(c->state);
}

static void on_effects(bool is_completion)
{
    for (size_t i = 0; i < m->effects.n; i++) {
        const struct effect *x = &m->effects.items[i];
        if (x->type == EFFECT_REPLY)
            on_reply(x);
        else if (x->type == EFFECT_PERSIST)
            on_persist(x);
        else if (x->type == EFFECT_CHANGE)
            on_change(x, is_completion);
    }
    effects_clear(&m->effects);
}

static void step(const struct event *ev)
{
    registry_step(m->registry, ev, m->now_ms, &m->effects);
    on_effects(ev->type == EVENT_STORE);
}

/* ── invariants checked between steps ── */

static bool counts_as_failed(const struct instance *i)
{
    const struct model_instance *c = find_instance(i->service->name, i->spec->id);
    bool has_failed =
        i->verdict.state == STATE_CRITICAL || i->verdict.state == STATE_SUPPRESSED || i->verdict.state == STATE_LOST;
    return c->has_passed && has_failed && i->drains == 0;
}

static void check_instance(const struct instance *i, uint64_t counted[3])
{
    struct model_instance *c = find_instance(i->service->name, i->spec->id);
    c->is_static = registry_file(m->registry, i) != NULL;
    expect(c->exists && c->state == i->verdict.state);
    expect(!c->is_static || (c->has_file && !c->is_stored && i->deadline_ms == UINT64_MAX && c->n_pending == 0));
    expect(i->deadline_ms == UINT64_MAX || i->deadline_ms + WHEEL_TICK_MS > m->now_ms ||
           i->verdict.state == STATE_LOST || c->n_pending > 0 ||
           (i->verdict.state == STATE_DRAINING && (i->drains & DRAIN_PLAIN) != 0));
    expect(i->verdict.state != STATE_LOST || c->n_pending > 0 || c->is_rejected);
    expect(i->verdict.state != STATE_SUPPRESSED ||
           m->now_ms < c->suppressed_since_ms + c->hold_max_ms + WHEEL_TICK_MS || c->n_pending > 0);
    expect(i->is_failed == counts_as_failed(i));
    expect(!instance_is_served(i) || c->has_passed);
    counted[2] += counts_as_failed(i);
    expect(i->service->revision >= i->revision && i->revision <= m->revision);
    counted[0]++;
    counted[1] += instance_state_is_healthy(i->verdict.state);
}

static void check_invariants(void)
{
    struct registry_counts counts;
    uint64_t all[2] = {0}, n_existing = 0, n_services = 0;
    struct service *s = NULL;
    registry_counts(m->registry, &counts);
    while ((s = registry_each(m->registry, s)) != NULL) {
        uint64_t counted[3] = {0};
        for (struct list *at = s->ordered.next; at != &s->ordered; at = at->next)
            check_instance(CONTAINER_OF(at, struct instance, link), counted);
        expect(s->n_registered == counted[0] && s->n_healthy == counted[1]);
        expect(s->n_failed == counted[2]);
        all[0] += counted[0];
        all[1] += counted[1];
        n_services++;
    }
    for (size_t i = 0; i < INSTANCES; i++) {
        n_existing += m->instances[i].exists;
        m->instances[i].is_static = m->instances[i].is_static && m->instances[i].exists;
    }
    expect(counts.instances == all[0] && counts.served == all[1] && counts.services == n_services &&
           n_existing == all[0]);
    expect(registry_revision(m->registry) == m->revision);
}

/* ── random events ── */

static void complete(bool ok)
{
    if (m->first_op == m->n_ops)
        return;
    struct pending *p = &m->ops[m->first_op++];
    struct model_instance *c = p->instance;
    c->n_pending--;
    c->is_rejected = !ok;
    if (ok) {
        c->is_stored = p->op.kind != STORE_DELETE;
        c->stored_state = (enum instance_state)p->op.state;
    }
    struct store_update update = {.kind = ok ? UPDATE_DONE : UPDATE_FAILED, .ticket = p->op.ticket};
    const struct event ev = {.type = EVENT_STORE, .u.update = &update};
    if (ok && rng_below(&m->rng, 4) == 0)
        /* Simulate a store that assigns its own revisions, sometimes out of order. */
        update.revision = m->revision - 2 + rng_below(&m->rng, 6);
    step(&ev);
}

static void run_timers(void)
{
    const struct event tick = {.type = EVENT_TIME};
    while (registry_next_ms(m->registry) <= m->now_ms)
        step(&tick);
}

static void send_request(void)
{
    static const enum event_type types[] = {EVENT_REGISTER, EVENT_REGISTER,   EVENT_REGISTER, EVENT_RENEW,
                                            EVENT_RENEW,    EVENT_DEREGISTER, EVENT_DRAIN,    EVENT_REPORT};
    uint32_t id = rng_below(&m->rng, IDS), service = rng_below(&m->rng, SERVICES);
    struct event ev = {.type = types[rng_below(&m->rng, 8)], .service = services[service], .id = ids[id]};
    if (m->n_requests == REQUESTS_MAX)
        return;
    m->requests[m->n_requests] =
        (struct tracked_request){.type = ev.type, .instance = &m->instances[service * IDS + id]};
    ev.request = ++m->n_requests;
    if (ev.type == EVENT_REGISTER) {
        ev.u.reg.spec = m->specs[id][rng_below(&m->rng, VARIANTS)];
    } else if (ev.type == EVENT_DEREGISTER) {
        ev.u.deregister.hold_ms = rng_below(&m->rng, 3) == 0 ? 1500 : 0;
    } else if (ev.type == EVENT_DRAIN) {
        uint32_t kind = rng_below(&m->rng, 4);
        ev.u.drain.off = kind < 2;
        ev.holder = kind == 2 ? "h" : NULL;
    } else if (ev.type == EVENT_REPORT) {
        ev.u.report.status = (enum check_status)(1 + rng_below(&m->rng, 3));
        ev.u.report.note = "a note";
    }
    step(&ev);
}

static void probe(void)
{
    struct event ev = {.type = EVENT_PROBE_RESULT,
                       .service = services[rng_below(&m->rng, SERVICES)],
                       .id = ids[rng_below(&m->rng, IDS)]};
    const struct service *s = registry_service(m->registry, ev.service);
    const struct instance *i = s != NULL ? registry_instance(s, ev.id) : NULL;
    ev.u.probe.check = (uint16_t)rng_below(&m->rng, 3);
    ev.u.probe.epoch = i != NULL && i->checks != NULL ? i->checks->epoch - rng_below(&m->rng, 2) : 0;
    ev.u.probe.result = sample_result((enum check_status)(1 + rng_below(&m->rng, 3)), "out");
    step(&ev);
}

/* Gives both health checks of an instance the same random result, so that its state flaps often. */
static void flap_instance(void)
{
    uint32_t instance = rng_below(&m->rng, INSTANCES / 4);
    enum check_status status = rng_below(&m->rng, 2) == 0 ? CHECK_PASSING : CHECK_CRITICAL;
    struct event report = {
        .type = EVENT_REPORT, .service = services[0], .id = ids[instance], .u.report.status = status};
    struct event ev = {.type = EVENT_PROBE_RESULT, .service = services[0], .id = ids[instance]};
    const struct service *s = registry_service(m->registry, ev.service);
    const struct instance *i = s != NULL ? registry_instance(s, ev.id) : NULL;
    ev.u.probe.check = 1;
    ev.u.probe.epoch = i != NULL && i->checks != NULL ? i->checks->epoch : 0;
    ev.u.probe.result = sample_result(status, NULL);
    step(&report);
    step(&ev);
}

/* Simulates a reload with flap suppression on or off. */
static void reload(void)
{
    m->options.flap_changes = rng_below(&m->rng, 2);
    int rc = registry_configure(m->registry, &m->options, &m->policy, NULL, 0, m->now_ms, &m->effects);
    expect(rc == 0);
    on_effects(false);
    run_timers();
}

static void change_file(void)
{
    uint32_t id = rng_below(&m->rng, IDS), service = rng_below(&m->rng, SERVICES);
    struct model_instance *c = &m->instances[service * IDS + id];
    if (rng_below(&m->rng, 2) == 0) {
        c->has_file = true;
        int rc = registry_add_static(m->registry, services[service], m->file_specs[id][rng_below(&m->rng, VARIANTS)],
                                     "f.json", m->now_ms, &m->effects, NULL);
        expect(rc == 0);
    } else {
        c->has_file = false;
        registry_remove_static(m->registry, services[service], ids[id], m->now_ms, &m->effects);
    }
    on_effects(false);
}

static void random_event(void)
{
    uint32_t dice = rng_below(&m->rng, 100);
    if (dice < 4) {
        change_file();
    } else if (dice < 40) {
        send_request();
    } else if (dice < 75) {
        complete(rng_below(&m->rng, 4) != 0);
    } else if (dice < 80) {
        probe();
    } else if (dice < 85) {
        flap_instance();
    } else if (dice < 86) {
        reload();
    } else {
        m->now_ms += rng_below(&m->rng, 700);
        run_timers();
    }
}

/* ── running one seed ── */

static struct instance_spec *make_spec(uint32_t id, uint32_t variant, bool is_static)
{
    static const struct spec_limits limits = {.tags = 4, .meta = 4, .ports = 4, .checks = 4, .meta_bytes = 100};
    static const char *const checks[] = {"ttl 5s remove=3s", "tcp://:80 rise=1 fall=1"};
    static const char *const tags[] = {"blue", "green"};
    struct spec_input in = {.id = ids[id],
                            .address = "10.0.0.1",
                            .port = "80",
                            .lease_ms = is_static     ? 0
                                        : variant < 2 ? 2000 + 1000 * variant
                                                      : 60000,
                            .holder = is_static ? NULL : "h",
                            .tags = tags,
                            .n_tags = variant,
                            .checks = checks,
                            .n_checks = variant};
    struct instance_spec *d;
    int rc = spec_new(&in, &limits, &d, NULL);
    must(rc == 0);
    return d;
}

static void setup(uint64_t seed)
{
    static const struct registry_options o = {.lease_default_ms = 2000,
                                              .lease_min_ms = 1000,
                                              .lease_max_ms = 60000,
                                              .max_services = 10,
                                              .max_instances = 10,
                                              .expiry_slice = 3,
                                              .flap_window_ms = 60000,
                                              .flap_suppress_ms = 500};
    m = calloc(1, sizeof(*m));
    must(m != NULL);
    m->seed = m->rng.state = seed;
    m->revision = 1000;
    m->options = o;
    m->policy = (struct service_policy){.ttl_s = 5};
    m->registry = registry_new(&m->options, &m->policy, m->revision, seed, 0);
    effects_init(&m->effects);
    for (uint32_t i = 0; i < IDS; i++)
        for (uint32_t v = 0; v < VARIANTS; v++) {
            m->specs[i][v] = make_spec(i, v, false);
            m->file_specs[i][v] = make_spec(i, v, true);
        }
}

static void teardown(void)
{
    total_suppressions += m->n_suppressions;
    registry_free(m->registry);
    effects_fini(&m->effects);
    for (uint32_t i = 0; i < IDS; i++)
        for (uint32_t v = 0; v < VARIANTS; v++) {
            expect(m->specs[i][v]->refs == 1 && m->file_specs[i][v]->refs == 1);
            spec_unref(m->specs[i][v]);
            spec_unref(m->file_specs[i][v]);
        }
    free(m);
}

/* Commits all remaining writes, then verifies that every request has a reply and that the store matches the
 * registry. */
static void check_final_state(void)
{
    while (m->first_op < m->n_ops)
        complete(true);
    m->now_ms += 1000 + WHEEL_TICK_MS; /* Wait for the registry to retry the rejected writes. */
    run_timers();
    while (m->first_op < m->n_ops)
        complete(true);
    check_invariants();
    expect(m->n_answered == m->n_requests);
    for (size_t i = 0; i < INSTANCES; i++) {
        const struct model_instance *c = &m->instances[i];
        expect(c->has_file == c->is_static);
        expect(c->is_stored == (c->exists && !c->is_static));
        expect(!c->is_stored || c->stored_state == c->state);
    }
}

static void run(uint64_t seed, bool is_cut_short)
{
    setup(seed);
    for (int n = 0; n < STEPS; n++) {
        random_event();
        check_invariants();
    }
    if (!is_cut_short) /* A run that is cut short frees the registry with operations pending, to check for leaks. */
        check_final_state();
    teardown();
}

int main(int argc, char **argv)
{
    if (argc == 2) {
        run(strtoull(argv[1], NULL, 10), false);
        return 0;
    }
    for (uint64_t seed = 1; seed <= 150; seed++)
        run(seed, seed % 10 == 0);
    for (size_t i = 0; i < sizeof(regression_seeds) / sizeof(regression_seeds[0]); i++)
        run(regression_seeds[i], false);
    printf("%" PRIu64 " holds\n", total_suppressions);
    return total_suppressions < 100;
}
