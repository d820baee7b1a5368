/* See shared_store.h. A write is applied after a random delay, and only if it is based on the instance's latest
 * revision. The store may report an unknown outcome, in which case the write commits later or never. Every node
 * receives the log in order. */
#include "tests/sim/shared_store.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define OP_MS 300 /* Maximum delay before a store operation is executed. */

struct model *m;
uint64_t total_takeovers, total_expired, total_conflicts, total_gaps;
const char *const ids[IDS] = {"a", "b", "c", "d"};

_Noreturn void fail(const char *condition, int line)
{
    fprintf(stderr, "seed %" PRIu64 ", step %" PRIu64 ", at %" PRIu64 " ms, line %d: %s\n", m->seed, m->step, m->now_ms,
            line, condition);
    abort();
}

bool chance(uint32_t one_in)
{
    return rng_below(&m->rng, one_in) == 0;
}

static unsigned id_of(const char *id)
{
    for (unsigned i = 0; i < IDS; i++)
        if (strcmp(ids[i], id) == 0)
            return i;
    fail("a known id", __LINE__);
}

bool is_unreachable(const struct node *n)
{
    return n->registry == NULL || n->partitioned_until_ms > m->now_ms;
}

/* ── registry effects ── */

/* Returns the model's identical instance spec, which stays allocated for the whole run. */
static struct instance_spec *model_spec(unsigned id, const struct instance_spec *d)
{
    return m->specs[id][spec_is_silent(d) ? VARIANTS : d->port];
}

static void on_persist(struct node *n, const struct store_op *op)
{
    struct pending *p = m->ops;
    while (p->is_used)
        p++;
    expect(p < m->ops + OPS_MAX - 1);
    *p = (struct pending){.is_used = true, .node = (unsigned)(n - m->nodes), .op = *op, .log_end = m->n_log};
    p->id = op->id[0] != '\0' ? id_of(op->id) : 0;
    p->started_ms = m->now_ms;
    p->due_ms = m->now_ms + rng_below(&m->rng, OP_MS);
    if (op->spec != NULL)
        p->op.spec = model_spec(p->id, op->spec);
}

const struct instance *find_instance(const struct node *n, unsigned id)
{
    const struct service *s = registry_service(n->registry, "web");
    return s != NULL ? registry_instance(s, ids[id]) : NULL;
}

static void on_reply(struct node *n, const struct effect *x)
{
    struct tracked_request *a = &m->requests[x->u.reply.request - 1];
    int code = x->u.reply.code;
    expect(x->u.reply.request <= m->n_requests && !a->is_answered && a->node == (unsigned)(n - m->nodes));
    a->is_answered = true;
    bool was_absent = m->rows[a->id].spec == NULL || m->created_step[a->id] > a->step;
    bool is_lease = a->type == EVENT_RENEW || a->type == EVENT_REGISTER;
    if (a->proxied == NULL &&
        (code == ERR_NOLEASE || (a->type == EVENT_DEREGISTER && code == 0 && !x->u.reply.removed)))
        expect(was_absent);
    if (code == 0 && is_lease) {
        expect(x->u.reply.lease_ms == LEASE_MS);
        m->lease_end_ms[a->id] = m->is_passing_on ? m->lease_end_ms[a->id] : m->now_ms + LEASE_MS;
    }
    if (a->proxied != NULL && a->proxied->is_used && a->proxied->op.ticket == a->ticket) {
        a->proxied->is_answered = true;
        a->proxied->code = code;
    }
}

/* Handles the effects of one registry step and updates the view of a simulated change subscriber. */
static void on_effects(struct node *n)
{
    struct effects x = n->effects;
    effects_init(&n->effects);
    for (size_t i = 0; i < x.n; i++) {
        const struct effect *e = &x.items[i];
        if (e->type == EFFECT_REPLY)
            on_reply(n, e);
        else if (e->type == EFFECT_PERSIST)
            on_persist(n, &e->u.persist);
        else if (e->type == EFFECT_CHANGE && e->u.change.instance != NULL && !e->u.change.is_quiet) {
            unsigned id = id_of((e->u.change.is_removed ? e->u.change.old_spec : e->u.change.new_spec)->id);
            expect(e->u.change.revision > n->revision);
            expect(n->seen[id] == e->u.change.old_state);
            n->revision = e->u.change.revision;
            n->seen[id] = e->u.change.new_state;
        } else if (e->type == EFFECT_GAP) {
            expect(e->u.gap.revision > n->revision);
            n->revision = e->u.gap.revision;
            for (unsigned id = 0; id < IDS; id++)
                n->seen[id] = find_instance(n, id) != NULL ? find_instance(n, id)->verdict.state : STATE_NONE;
            total_gaps++;
        }
    }
    effects_fini(&x);
}

void step(struct node *n, const struct event *ev)
{
    registry_step(n->registry, ev, m->now_ms, &n->effects);
    on_effects(n);
    expect(registry_revision(n->registry) >= n->revision);
}

void deliver_update(struct node *n, const struct store_update *update)
{
    const struct event ev = {.type = EVENT_STORE, .u.update = update};
    step(n, &ev);
}

/* ── commits and replication ── */

static void log_write(struct pending *p, const struct row *row)
{
    struct row *old = &m->rows[p->id];
    bool existed = old->spec != NULL;
    expect(m->n_log < LOG_MAX);
    if (row->spec == NULL && existed && row->reason == CHANGE_EXPIRED) {
        expect(m->lease_end_ms[p->id] <= m->now_ms);
        total_expired++;
    }
    if (existed && row->spec != NULL && row->owner != old->owner)
        total_takeovers++;
    if (row->spec == NULL)
        m->lease_end_ms[p->id] = 0;
    if (!existed)
        m->created_step[p->id] = m->step;
    *old = *row;
    m->log[m->n_log++] = (struct logged_write){
        .row = *row, .id = p->id, .writer = p->node, .ticket = p->is_abandoned ? 0 : p->op.ticket, .base = p->op.base};
}

static void commit(struct pending *p)
{
    const struct store_op *op = &p->op;
    struct row *old = &m->rows[p->id], row = {.revision = (m->n_log + 1) * 128, .reason = op->reason};
    bool has_row = old->spec != NULL || old->blocked_until_ms != 0;
    /* Write conflict. The winning write must be among the log entries that this node has yet to receive. */
    if (op->base != (has_row ? old->revision : 0)) {
        size_t i = m->nodes[p->node].n_delivered;
        while (i < m->n_log && m->log[i].id != p->id)
            i++;
        expect(p->is_abandoned || i < m->n_log);
        total_conflicts++;
        return;
    }
    if (op->kind != STORE_DELETE) {
        row.spec = model_spec(p->id, op->spec);
        row.owner = op->remote_owner != NULL ? (unsigned)(op->remote_owner - m->nodes[p->node].others) : p->node;
        row.state = op->state;
        row.finding = op->finding;
        row.evidence = op->evidence;
        row.drains = op->drains;
        row.has_passed = op->has_passed;
    } else if (op->hold_ms != 0) {
        row.blocked_until_ms = m->now_ms + op->hold_ms;
    }
    log_write(p, &row);
}

/* Abandons the node's writes to this instance that are based on an older revision. They will fail their comparison,
 * except that a create can still commit if the instance has been deleted again. */
static void abandon_conflicting(const struct node *n, unsigned id, uint64_t revision, bool is_absent)
{
    for (size_t i = n->n_delivered; i < m->n_log; i++)
        if (&m->nodes[m->log[i].writer] == n && m->log[i].id == id && m->log[i].base < revision &&
            (m->log[i].base != 0 || !is_absent))
            m->log[i].ticket = 0;
    for (size_t i = 0; i < OPS_MAX; i++) {
        struct pending *p = &m->ops[i];
        if (p->is_used && !p->is_abandoned && &m->nodes[p->node] == n && p->id == id && p->op.kind < STORE_PROXY &&
            p->op.base < revision && (p->op.base != 0 || !is_absent))
            p->is_abandoned = true;
    }
}

static void replicate_row(struct node *n, unsigned id, const struct row *row)
{
    uint64_t remaining_ms = row->blocked_until_ms > m->now_ms ? row->blocked_until_ms - m->now_ms : 1;
    const struct store_record rec = {
        .service = "web",
        .id = ids[id],
        .spec = row->spec,
        .state = row->state,
        .finding = row->finding,
        .evidence = row->evidence,
        .drains = row->drains,
        .has_passed = row->has_passed,
        .hold_ms = row->blocked_until_ms != 0 ? remaining_ms : 0,
        .revision = row->revision,
        .remote_owner = row->spec != NULL && &m->nodes[row->owner] != n ? &n->others[row->owner] : NULL,
        .reason = row->reason};
    abandon_conflicting(n, id, row->revision, rec.spec == NULL && rec.hold_ms == 0);
    deliver_update(n, &(struct store_update){.kind = UPDATE_REPLICATED, .record = &rec});
}

void deliver(struct node *n, size_t end)
{
    while (n->n_delivered < end) {
        const struct logged_write *w = &m->log[n->n_delivered++];
        if (&m->nodes[w->writer] == n && w->ticket != 0)
            deliver_update(
                n, &(struct store_update){.kind = UPDATE_DONE, .ticket = w->ticket, .revision = w->row.revision});
        else
            replicate_row(n, w->id, &w->row);
    }
}

void full_resync(struct node *n)
{
    struct row none = {.revision = m->n_log * 128, .reason = CHANGE_DEREGISTERED};
    if (!n->is_paused)
        deliver_update(n, &(struct store_update){.kind = UPDATE_PAUSED});
    n->is_paused = true;
    n->n_delivered = m->n_log;
    for (unsigned id = IDS; id-- > 0;)
        replicate_row(n, id, m->rows[id].spec != NULL || m->rows[id].blocked_until_ms != 0 ? &m->rows[id] : &none);
}

/* ── operation outcomes ── */

static void complete_op(struct pending *p, enum store_update_kind kind)
{
    struct store_update update = {
        .kind = kind, .ticket = p->op.ticket, .code = p->code, .text = "so it says", .lease_ms = LEASE_MS};
    p->is_used = false;
    m->is_passing_on = p->op.kind == STORE_PROXY && kind == UPDATE_DONE;
    deliver_update(&m->nodes[p->node], &update);
    m->is_passing_on = false;
}

struct tracked_request *track_request(const struct node *n, enum event_type type, unsigned id)
{
    expect(m->n_requests < REQUESTS_MAX);
    struct tracked_request *a = &m->requests[m->n_requests++];
    *a = (struct tracked_request){.node = (unsigned)(n - m->nodes), .id = id, .type = type, .step = m->step};
    return a;
}

/* Forwards a proxied renewal or health report to the lease owner, and passes on the reply. */
static void run_proxy(struct pending *p)
{
    struct node *sender = &m->nodes[p->node], *owner = &m->nodes[p->op.remote_owner - sender->others];
    bool has_timed_out = m->now_ms - p->started_ms > 1000;
    if (p->is_answered || has_timed_out || is_unreachable(sender) || is_unreachable(owner)) {
        complete_op(p, p->is_answered && p->code != ERR_UNAVAILABLE && !chance(10) ? UPDATE_DONE : UPDATE_FAILED);
        return;
    }
    if (p->is_sent || m->n_requests >= REQUESTS_MAX - 1)
        return;
    p->is_sent = true;
    enum event_type type = p->op.report.status == CHECK_NONE ? EVENT_RENEW : EVENT_REPORT;
    struct tracked_request *a = track_request(owner, type, p->id);
    a->proxied = p;
    a->ticket = p->op.ticket;
    struct event ev = {.type = type, .request = m->n_requests, .service = "web", .id = ids[p->id], .is_proxied = true};
    if (type == EVENT_REPORT)
        ev.u.report.status = p->op.report.status;
    step(owner, &ev);
}

static void run_write(struct pending *p)
{
    if (p->is_abandoned || !chance(8)) {
        if (!is_unreachable(&m->nodes[p->node]))
            commit(p);
        p->is_used = is_unreachable(&m->nodes[p->node]) && !p->is_abandoned && m->now_ms - p->started_ms < 1000;
        if (p->is_used || !is_unreachable(&m->nodes[p->node]) || p->is_abandoned)
            return;
    } else if (chance(2)) {
        complete_op(p, UPDATE_FAILED);
        return;
    }
    struct pending abandoned = *p;
    complete_op(p, UPDATE_OUTCOME_UNKNOWN);
    abandoned.is_abandoned = true;
    abandoned.due_ms = m->now_ms + rng_below(&m->rng, 3000);
    for (size_t i = 0; i < OPS_MAX && chance(2); i++)
        if (!m->ops[i].is_used) {
            m->ops[i] = abandoned;
            return;
        }
}

void run_ops(void)
{
    for (size_t i = 0; i < OPS_MAX; i++) {
        struct pending *p = &m->ops[i];
        if (!p->is_used || p->due_ms > m->now_ms)
            continue;
        if (p->op.kind == STORE_PROXY)
            run_proxy(p);
        else if (p->op.kind != STORE_SYNC)
            run_write(p);
        else if (m->nodes[p->node].n_delivered >= p->log_end && !is_unreachable(&m->nodes[p->node]))
            complete_op(p, UPDATE_DONE);
        else if (m->now_ms - p->started_ms > 1000)
            complete_op(p, UPDATE_FAILED);
    }
}
