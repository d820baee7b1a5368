/* Runs several registries against a simple model of a shared store, on virtual time. Writes are delayed, fail, or
 * report an unknown outcome and commit later. Nodes are partitioned, crash, restart and miss updates. The invariants
 * are:
 *
 * - A lease that any node has acknowledged does not expire early.
 * - Each write is based on the latest revision, or else the writer has yet to receive a newer revision.
 * - Every request to a running node gets exactly one reply. "No such instance" was true at some point between request
 *   and reply.
 * - A subscriber that follows a node's changes, and resyncs after a gap, has the same state as that node's registry.
 * - Once all updates are delivered, every registry matches the store, including the number of instances per owner.
 *   Without renewals, all leases expire.
 *
 * A failure prints its seed; `test_registry_shared FIRST [LAST]` runs a range of seeds. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "tests/sim/shared_store.h"

#define STEPS     1500
#define STEP_MS   150 /* Maximum virtual time between simulation steps. */
#define ORPHAN_MS 1000

static const char *const names[NODES] = {"north", "south", "east"};

/* ── nodes ── */

static void start(struct node *n)
{
    static const struct registry_options options = {.lease_default_ms = LEASE_MS,
                                                    .lease_min_ms = 1000,
                                                    .lease_max_ms = 60000,
                                                    .max_services = 10,
                                                    .max_instances = 100,
                                                    .expiry_slice = 100,
                                                    .is_shared = true,
                                                    .lease_slack_ms = MAX_STALENESS_MS};
    static const struct service_policy policy = {.ttl_s = 5};
    n->registry = registry_new(&options, &policy, 1, m->seed, m->now_ms);
    memset(n->others, 0, sizeof(n->others));
    memset(n->seen, 0, sizeof(n->seen));
    for (size_t i = 0; i < NODES; i++)
        n->others[i].name = names[i];
    n->revision = 0;
    n->is_paused = true;
    n->partitioned_until_ms = 0;
    full_resync(n);
}

/* Crashes the node. Its pending requests get no reply, and its pending store operations are discarded. */
static void stop(struct node *n)
{
    unsigned self = (unsigned)(n - m->nodes);
    registry_free(n->registry);
    n->registry = NULL;
    n->down_ms = m->now_ms;
    for (size_t i = 0; i < OPS_MAX; i++)
        m->ops[i].is_used = m->ops[i].is_used && m->ops[i].node != self;
    for (size_t i = 0; i < m->n_requests; i++)
        m->requests[i].is_answered |= m->requests[i].node == self;
}

/* Begins a node's event loop iteration: delivers log entries, and pauses or resumes the registry depending on whether
 * it is up to date. */
static void begin_iteration(struct node *n)
{
    /* A stale node must pause before it processes its backlog of updates. */
    bool must_pause = m->now_ms - n->fresh_ms > MAX_STALENESS_MS;
    if (must_pause && !n->is_paused)
        deliver_update(n, &(struct store_update){.kind = UPDATE_PAUSED});
    n->is_paused |= must_pause;
    if (!is_unreachable(n)) {
        size_t end =
            chance(3) ? n->n_delivered + rng_below(&m->rng, (uint32_t)(m->n_log - n->n_delivered + 1)) : m->n_log;
        deliver(n, end);
        if (end < m->n_log)
            return;
        n->fresh_ms = m->now_ms;
        if (n->is_paused)
            deliver_update(n, &(struct store_update){.kind = UPDATE_RESUMED});
        n->is_paused = false;
    }
}

static void adopt(const struct node *dead, struct node *adopter)
{
    for (unsigned id = 0; id < IDS; id++) {
        const struct store_record rec = {.service = "web", .id = ids[id]};
        const struct instance *i = find_instance(adopter, id);
        if (i != NULL && i->remote_owner == &adopter->others[dead - m->nodes])
            deliver_update(adopter, &(struct store_update){.kind = UPDATE_ORPHANED, .record = &rec});
    }
}

static void inject_faults(struct node *n)
{
    struct node *other = &m->nodes[rng_below(&m->rng, NODES)];
    if (n->registry == NULL) {
        if (m->now_ms - n->down_ms > ORPHAN_MS && !is_unreachable(other))
            adopt(n, other);
        if (chance(15))
            start(n);
    } else if (chance(100)) {
        stop(n);
    } else if (chance(60)) {
        n->partitioned_until_ms = m->now_ms + rng_below(&m->rng, 3000);
    } else if (chance(100) && !is_unreachable(n)) {
        full_resync(n);
    }
}

/* ── clients ── */

static void request(struct node *n)
{
    static const enum event_type types[] = {EVENT_REGISTER, EVENT_REGISTER,   EVENT_RENEW, EVENT_RENEW,
                                            EVENT_RENEW,    EVENT_DEREGISTER, EVENT_DRAIN, EVENT_REPORT};
    unsigned id = rng_below(&m->rng, IDS);
    struct event ev = {.type = types[rng_below(&m->rng, 8)], .service = "web", .id = ids[id]};
    if (m->n_requests >= REQUESTS_MAX - 1)
        return;
    (void)track_request(n, ev.type, id);
    ev.request = m->n_requests;
    if (ev.type == EVENT_REGISTER)
        ev.u.reg.spec = m->specs[id][rng_below(&m->rng, VARIANTS)];
    else if (ev.type == EVENT_DEREGISTER)
        ev.u.deregister.hold_ms = chance(3) ? 1000 : 0;
    else if (ev.type == EVENT_DRAIN && chance(2))
        ev.u.drain.off = true;
    else if (ev.type == EVENT_DRAIN)
        ev.holder = chance(2) ? "h" : NULL;
    else if (ev.type == EVENT_REPORT)
        ev.u.report.status = (enum check_status)(1 + rng_below(&m->rng, 3));
    step(n, &ev);
}

static void run_timers(struct node *n)
{
    const struct event tick = {.type = EVENT_TIME};
    while (registry_next_ms(n->registry) <= m->now_ms)
        step(n, &tick);
}

/* ── invariants ── */

static void check_subscriber(const struct node *n)
{
    for (unsigned id = 0; id < IDS && !n->is_paused; id++)
        expect(n->seen[id] == (find_instance(n, id) != NULL ? find_instance(n, id)->verdict.state : STATE_NONE));
}

/* Returns true if no operation is pending, and every node has received the whole log and is not paused. */
static bool is_idle(void)
{
    bool idle = true;
    for (size_t i = 0; i < OPS_MAX; i++)
        idle = idle && !m->ops[i].is_used;
    for (size_t i = 0; i < NODES; i++)
        idle = idle && m->nodes[i].n_delivered == m->n_log && !m->nodes[i].is_paused;
    return idle;
}

static void check_matches_store(const struct node *n)
{
    uint64_t owned[NODES] = {0};
    for (unsigned id = 0; id < IDS; id++) {
        const struct row *row = &m->rows[id];
        const struct instance *i = find_instance(n, id);
        expect((i != NULL) == (row->spec != NULL));
        if (i == NULL)
            continue;
        const struct node_info *owner = &m->nodes[row->owner] != n ? &n->others[row->owner] : NULL;
        expect(spec_equal(i->spec, row->spec) && i->verdict.state == row->state && i->drains == row->drains);
        expect(i->revision == row->revision && i->remote_owner == owner && i->has_passed == row->has_passed);
        owned[row->owner]++;
    }
    for (size_t i = 0; i < NODES; i++)
        expect(n->others[i].n_instances == (&m->nodes[i] != n ? owned[i] : 0));
}

/* ── running one seed ── */

/* Variant 0 has a keeper. Without a port, it expires although its client counts as silent. */
static struct instance_spec *make_spec(size_t id, size_t variant, const char *silent)
{
    static const struct spec_limits limits = {.tags = 1, .checks = 1};
    static const char *const ports[VARIANTS] = {"0", "1", "2"}, *const check = "ttl 3s";
    struct spec_input in = {.id = ids[id],
                            .address = "10.0.0.1",
                            .port = ports[variant],
                            .lease_ms = LEASE_MS,
                            .holder = "h",
                            .keeper = variant == 0 ? "token@host" : NULL,
                            .silent = silent,
                            .checks = &check,
                            .n_checks = variant == 2};
    struct instance_spec *d;
    int rc = spec_new(&in, &limits, &d, NULL);
    must(rc == 0);
    return d;
}

static void make_specs(void)
{
    for (size_t id = 0; id < IDS; id++) {
        for (size_t variant = 0; variant < VARIANTS; variant++)
            m->specs[id][variant] = make_spec(id, variant, NULL);
        m->specs[id][VARIANTS] = make_spec(id, 0, SILENT_UNPROBED);
    }
}

static void simulate_step(bool is_settling)
{
    m->step++;
    m->now_ms += 1 + rng_below(&m->rng, STEP_MS);
    for (size_t i = 0; i < NODES; i++) {
        struct node *n = &m->nodes[i];
        if (!is_settling)
            inject_faults(n);
        if (n->registry != NULL)
            begin_iteration(n);
    }
    run_ops();
    for (size_t i = 0; i < NODES; i++) {
        struct node *n = &m->nodes[i];
        if (n->registry == NULL)
            continue;
        /* The request rate depends on the seed, so that some runs are busy and others let leases expire. */
        if (!is_settling && chance(1 + (uint32_t)m->seed % 8))
            request(n);
        run_timers(n);
        check_subscriber(n);
    }
}

static void finish(void)
{
    size_t n_idle = 0;
    for (size_t i = 0; i < NODES; i++) {
        m->nodes[i].partitioned_until_ms = 0;
        if (m->nodes[i].registry == NULL)
            start(&m->nodes[i]);
    }
    for (unsigned n = 0; n < 400; n++) {
        simulate_step(true);
        bool idle = is_idle();
        for (size_t i = 0; i < NODES && idle; i++)
            check_matches_store(&m->nodes[i]);
        n_idle += idle;
    }
    expect(n_idle > 0);
    for (size_t i = 0; i < IDS; i++) {
        bool keeps_drain = m->rows[i].state == STATE_DRAINING && (m->rows[i].drains & DRAIN_PLAIN) != 0;
        expect(m->rows[i].spec == NULL || keeps_drain);
    }
    for (size_t i = 0; i < m->n_requests; i++)
        expect(m->requests[i].is_answered);
}

static void run(uint64_t seed)
{
    m = calloc(1, sizeof(*m));
    must(m != NULL);
    m->seed = seed;
    m->rng.state = seed;
    make_specs();
    for (size_t i = 0; i < NODES; i++)
        start(&m->nodes[i]);
    for (unsigned n = 0; n < STEPS; n++)
        simulate_step(false);
    finish();
    for (size_t i = 0; i < NODES; i++) {
        registry_free(m->nodes[i].registry);
        effects_fini(&m->nodes[i].effects);
    }
    for (size_t i = 0; i < IDS; i++)
        for (size_t variant = 0; variant <= VARIANTS; variant++)
            spec_unref(m->specs[i][variant]);
    free(m);
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 10) : 1;
    uint64_t last = argc > 2 ? strtoull(argv[2], NULL, 10) : argc > 1 ? first : 200;
    for (uint64_t seed = first; seed <= last; seed++)
        run(seed);
    printf("%" PRIu64 " taken over, %" PRIu64 " expired, %" PRIu64 " writes refused, %" PRIu64 " gaps\n",
           total_takeovers, total_expired, total_conflicts, total_gaps);
    return argc == 1 && (total_takeovers < 100 || total_expired < 100 || total_conflicts < 100 || total_gaps < 100);
}
