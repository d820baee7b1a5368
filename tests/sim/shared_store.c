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
uint64_t all_taken, all_expired, all_refused, all_gaps;
const char *const ids[IDS] = {"a", "b", "c", "d"};

_Noreturn void fail(const char *what, int line)
{
    fprintf(stderr, "seed %" PRIu64 ", step %" PRIu64 ", at %" PRIu64 " ms, line %d: %s\n", m->seed, m->step, m->now_ms,
            line, what);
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

bool is_cut(const struct node *n)
{
    return n->registry == NULL || n->cut_until_ms > m->now_ms;
}

/* ── registry effects ── */

static void on_persist(struct node *n, const struct store_op *op)
{
    struct pending *p = m->ops;
    while (p->is_used)
        p++;
    expect(p < m->ops + OPS_MAX - 1);
    *p = (struct pending){.is_used = true, .node = (unsigned)(n - m->nodes), .op = *op, .log_end = m->n_log};
    p->id = op->id[0] != '\0' ? id_of(op->id) : 0;
    p->begun_ms = m->now_ms;
    p->due_ms = m->now_ms + rng_below(&m->rng, OP_MS);
    if (op->desc != NULL)
        /* Use the model's identical instance spec, which stays allocated for the whole run. */
        p->op.desc = m->descs[p->id][op->desc->port - 1];
}

const struct instance *find(const struct node *n, unsigned id)
{
    const struct service *s = registry_service(n->registry, "web");
    return s != NULL ? registry_instance(s, ids[id]) : NULL;
}

static void on_reply(struct node *n, const struct effect *x)
{
    struct asked *a = &m->asked[x->u.reply.request - 1];
    int code = x->u.reply.code;
    expect(x->u.reply.request <= m->n_asked && !a->is_answered && a->node == (unsigned)(n - m->nodes));
    a->is_answered = true;
    bool was_absent = m->rows[a->id].desc == NULL || m->there_since[a->id] > a->step;
    bool is_lease = a->type == EVENT_RENEW || a->type == EVENT_REGISTER;
    if (a->passed == NULL && (code == ERR_NOLEASE || (a->type == EVENT_DEREGISTER && code == 0 && !x->u.reply.removed)))
        expect(was_absent);
    if (code == 0 && is_lease) {
        expect(x->u.reply.lease_ms == LEASE_MS);
        m->promised_ms[a->id] = m->is_relaying ? m->promised_ms[a->id] : m->now_ms + LEASE_MS;
    }
    if (a->passed != NULL && a->passed->is_used && a->passed->op.ticket == a->ticket) {
        a->passed->is_answered = true;
        a->passed->code = code;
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
            unsigned id = id_of((e->u.change.gone ? e->u.change.old_desc : e->u.change.new_desc)->id);
            expect(e->u.change.revision > n->revision);
            expect(n->seen[id] == e->u.change.old_state);
            n->revision = e->u.change.revision;
            n->seen[id] = e->u.change.new_state;
        } else if (e->type == EFFECT_GAP) {
            expect(e->u.gap.revision > n->revision);
            n->revision = e->u.gap.revision;
            for (unsigned id = 0; id < IDS; id++)
                n->seen[id] = find(n, id) != NULL ? find(n, id)->state : STATE_NONE;
            all_gaps++;
        }
    }
    effects_fini(&x);
}

void step(struct node *n, const struct event *ev)
{
    int rc = registry_step(n->registry, ev, m->now_ms, &n->effects);
    expect(rc == 0);
    on_effects(n);
    expect(registry_revision(n->registry) >= n->revision);
}

void tell(struct node *n, const struct store_news *news)
{
    const struct event ev = {.type = EVENT_STORE, .u.news = news};
    step(n, &ev);
}

/* ── commits and replication ── */

static void log_write(struct pending *p, const struct row *row)
{
    struct row *old = &m->rows[p->id];
    bool was_there = old->desc != NULL;
    expect(m->n_log < LOG_MAX);
    if (row->desc == NULL && was_there && row->reason == CHANGE_EXPIRED) {
        expect(m->promised_ms[p->id] <= m->now_ms);
        all_expired++;
    }
    if (was_there && row->desc != NULL && row->owner != old->owner)
        all_taken++;
    if (row->desc == NULL)
        m->promised_ms[p->id] = 0;
    if (!was_there)
        m->there_since[p->id] = m->step;
    *old = *row;
    m->log[m->n_log++] = (struct write){
        .row = *row, .id = p->id, .writer = p->node, .ticket = p->is_ghost ? 0 : p->op.ticket, .base = p->op.base};
}

static void commit(struct pending *p)
{
    const struct store_op *op = &p->op;
    struct row *old = &m->rows[p->id], row = {.revision = (m->n_log + 1) * 128, .reason = op->reason};
    bool has_row = old->desc != NULL || old->held_until_ms != 0;
    /* Write conflict. The winning write must be among the log entries that this node has yet to receive. */
    if (op->base != (has_row ? old->revision : 0)) {
        size_t i = m->nodes[p->node].told;
        while (i < m->n_log && m->log[i].id != p->id)
            i++;
        expect(p->is_ghost || i < m->n_log);
        all_refused++;
        return;
    }
    if (op->kind != STORE_DELETE) {
        row.desc = m->descs[p->id][op->desc->port - 1];
        row.owner = op->owner != NULL ? (unsigned)(op->owner - m->nodes[p->node].others) : p->node;
        row.state = op->state;
        row.is_draining = op->is_draining;
        row.has_passed = op->has_passed;
    } else if (op->hold_ms != 0) {
        row.held_until_ms = m->now_ms + op->hold_ms;
    }
    log_write(p, &row);
}

/* Abandons the node's writes to this instance that are based on an older revision. They will fail their comparison,
 * except that a create can still commit if the instance has been deleted again. */
static void overtake(const struct node *n, unsigned id, uint64_t revision, bool is_nothing)
{
    for (size_t i = n->told; i < m->n_log; i++)
        if (&m->nodes[m->log[i].writer] == n && m->log[i].id == id && m->log[i].base < revision &&
            (m->log[i].base != 0 || !is_nothing))
            m->log[i].ticket = 0;
    for (size_t i = 0; i < OPS_MAX; i++) {
        struct pending *p = &m->ops[i];
        if (p->is_used && !p->is_ghost && &m->nodes[p->node] == n && p->id == id && p->op.kind < STORE_PASS &&
            p->op.base < revision && (p->op.base != 0 || !is_nothing))
            p->is_ghost = true;
    }
}

static void copy(struct node *n, unsigned id, const struct row *row)
{
    uint64_t left_ms = row->held_until_ms > m->now_ms ? row->held_until_ms - m->now_ms : 1;
    const struct store_record rec = {.service = "web",
                                     .id = ids[id],
                                     .desc = row->desc,
                                     .state = row->state,
                                     .is_draining = row->is_draining,
                                     .has_passed = row->has_passed,
                                     .hold_ms = row->held_until_ms != 0 ? left_ms : 0,
                                     .revision = row->revision,
                                     .owner = row->desc != NULL && &m->nodes[row->owner] != n ? &n->others[row->owner]
                                                                                              : NULL,
                                     .reason = row->reason};
    overtake(n, id, row->revision, rec.desc == NULL && rec.hold_ms == 0);
    tell(n, &(struct store_news){.kind = NEWS_COPIED, .record = &rec});
}

void deliver(struct node *n, size_t end)
{
    while (n->told < end) {
        const struct write *w = &m->log[n->told++];
        if (&m->nodes[w->writer] == n && w->ticket != 0)
            tell(n, &(struct store_news){.kind = NEWS_DONE, .ticket = w->ticket, .revision = w->row.revision});
        else
            copy(n, w->id, &w->row);
    }
}

void copy_all(struct node *n)
{
    struct row none = {.revision = m->n_log * 128, .reason = CHANGE_DEREGISTERED};
    if (!n->is_paused)
        tell(n, &(struct store_news){.kind = NEWS_PAUSED});
    n->is_paused = true;
    n->told = m->n_log;
    for (unsigned id = IDS; id-- > 0;)
        copy(n, id, m->rows[id].desc != NULL || m->rows[id].held_until_ms != 0 ? &m->rows[id] : &none);
}

/* ── operation outcomes ── */

static void end(struct pending *p, enum store_news_kind kind)
{
    struct store_news news = {
        .kind = kind, .ticket = p->op.ticket, .code = p->code, .text = "so it says", .lease_ms = LEASE_MS};
    p->is_used = false;
    m->is_relaying = p->op.kind == STORE_PASS && kind == NEWS_DONE;
    tell(&m->nodes[p->node], &news);
    m->is_relaying = false;
}

struct asked *ask_slot(const struct node *n, enum event_type type, unsigned id)
{
    expect(m->n_asked < REQUESTS_MAX);
    struct asked *a = &m->asked[m->n_asked++];
    *a = (struct asked){.node = (unsigned)(n - m->nodes), .id = id, .type = type, .step = m->step};
    return a;
}

/* Forwards a proxied renewal or health report to the lease owner, and relays the reply. */
static void run_pass(struct pending *p)
{
    struct node *asking = &m->nodes[p->node], *owner = &m->nodes[p->op.owner - asking->others];
    bool is_late = m->now_ms - p->begun_ms > 1000;
    if (p->is_answered || is_late || is_cut(asking) || is_cut(owner)) {
        end(p, p->is_answered && p->code != ERR_UNAVAILABLE && !chance(10) ? NEWS_DONE : NEWS_FAILED);
        return;
    }
    if (p->is_asked || m->n_asked >= REQUESTS_MAX - 1)
        return;
    p->is_asked = true;
    enum event_type type = p->op.status == CHECK_NONE ? EVENT_RENEW : EVENT_REPORT;
    struct asked *a = ask_slot(owner, type, p->id);
    a->passed = p;
    a->ticket = p->op.ticket;
    struct event ev = {.type = type, .request = m->n_asked, .service = "web", .id = ids[p->id], .is_passed = true};
    if (type == EVENT_REPORT)
        ev.u.report.status = (enum check_status)p->op.status;
    step(owner, &ev);
}

static void run_write(struct pending *p)
{
    if (p->is_ghost || !chance(8)) {
        if (!is_cut(&m->nodes[p->node]))
            commit(p);
        p->is_used = is_cut(&m->nodes[p->node]) && !p->is_ghost && m->now_ms - p->begun_ms < 1000;
        if (p->is_used || !is_cut(&m->nodes[p->node]) || p->is_ghost)
            return;
    } else if (chance(2)) {
        end(p, NEWS_FAILED);
        return;
    }
    struct pending ghost = *p;
    end(p, NEWS_UNDECIDED);
    ghost.is_ghost = true;
    ghost.due_ms = m->now_ms + rng_below(&m->rng, 3000);
    for (size_t i = 0; i < OPS_MAX && chance(2); i++)
        if (!m->ops[i].is_used) {
            m->ops[i] = ghost;
            return;
        }
}

void run_ops(void)
{
    for (size_t i = 0; i < OPS_MAX; i++) {
        struct pending *p = &m->ops[i];
        if (!p->is_used || p->due_ms > m->now_ms)
            continue;
        if (p->op.kind == STORE_PASS)
            run_pass(p);
        else if (p->op.kind != STORE_SYNC)
            run_write(p);
        else if (m->nodes[p->node].told >= p->log_end && !is_cut(&m->nodes[p->node]))
            end(p, NEWS_DONE);
        else if (m->now_ms - p->begun_ms > 1000)
            end(p, NEWS_FAILED);
    }
}
