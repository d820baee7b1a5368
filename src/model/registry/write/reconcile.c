/* Queues the store writes of each instance, and starts those that the registry itself finds due, such as a state change
 * or an expiry.
 *
 * op_submit queues the operation if the instance already has a pending write, and otherwise starts it. When EVENT_STORE
 * reports the result, op_complete applies it and reconciles the entry: it starts queued requests, then any state change
 * or removal that is due, and rearms the timer. A probe result and the entry's timer also reconcile it. */
#include "model/registry/write/reconcile.h"

#include "base/must.h"
#include "model/registry/cluster/proxy.h"
#include "model/registry/entry.h"
#include "model/registry/health/check_tags.h"
#include "model/registry/health/checks.h"
#include "model/registry/health/flap.h"
#include "model/registry/health/results.h"
#include "model/registry/health/verdict.h"
#include "model/registry/lease/holder.h"
#include "model/registry/lease/lease.h"
#include "model/registry/lease/overdue.h"
#include "model/registry/lease/silent.h"
#include "model/registry/lease/timer.h"
#include "model/registry/private.h"
#include "model/registry/write/commit.h"
#include "model/registry/write/op.h"
#include "model/registry/write/start.h"
#include "model/registry/write/static.h"

/* ── the queue ── */

/* Returns whether a lease client registers an existing instance, as it does on a new connection. */
static bool is_return(const struct op *op)
{
    return op->cause == OP_REGISTER && entry_is_registered(op->entry) && spec_has_keeper(op->spec);
}

/* Starts an operation on an entry without a pending write: sends it to the store, or replies and frees it. */
static void start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    if (op->inherits_holder) /* The writes before it may have changed the holder. */
        holder_inherit(op);
    if (r->options.is_shared)
        proxy_op_start(r, op, now_ms, out);
    else
        request_start(r, op, now_ms, out);
}

void op_submit(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    op->since_ms = now_ms;
    if (is_return(op))
        backlog_note_return(&r->backlog, instance_client(&e->pub), now_ms);
    if (e->pending != NULL) {
        list_push(&e->pending->waiting, &op->link);
        e->pending->n_waiting++;
        return;
    }
    start(r, op, now_ms, out);
    entry_reconcile(r, e, now_ms, out);
}

/* Starts the operations queued behind `completed`. Once one is sent to the store, the rest are queued behind it. */
static void start_waiting(struct registry *r, struct entry *e, struct op *completed, uint64_t now_ms,
                          struct effects *out)
{
    while (e->pending == NULL && completed->n_waiting > 0) {
        struct op *op = op_pop_waiting(completed);
        quota_unreserve(r, op);
        start(r, op, now_ms, out);
    }
    if (completed->n_waiting == 0)
        return;
    list_splice(&e->pending->waiting, &completed->waiting);
    e->pending->n_waiting = completed->n_waiting;
    completed->n_waiting = 0;
}

/* Frees a completed operation, starts the requests behind it, and reconciles its entry. */
static void op_end(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    start_waiting(r, e, op, now_ms, out);
    op_free(r, op);
    entry_reconcile(r, e, now_ms, out);
}

void op_complete(struct registry *r, const struct store_update *update, uint64_t now_ms, struct effects *out)
{
    struct op *op = op_find(r, update->ticket);
    must(op != NULL || r->options.is_shared); /* In a cluster, a conflict may have cancelled the operation. */
    if (op == NULL)
        return;

    if (update->kind == UPDATE_DONE)
        quota_commit(r, op, now_ms);
    op_untrack(r, op);

    if (is_return(op) && op->kind != STORE_PROXY)
        backlog_note_write(&r->backlog, op->since_ms, now_ms);
    bool is_deferred = r->options.is_shared && op->cause == OP_REMOVE; /* It fails until a peer has been reached. */
    if (update->kind != UPDATE_DONE && !is_deferred)
        r->counts.store_failures++;

    if (!r->options.is_shared) {
        op_apply(r, op, update, now_ms, out);
        op_end(r, op, now_ms, out);
        return;
    }

    if (op->cause == OP_SYNC) {
        sync_complete(r, op, update, out);
        return;
    }
    bool must_restart = proxy_op_complete(r, op, update, now_ms, out);
    if (must_restart)
        op_restart(r, op, now_ms, out);
    else
        op_end(r, op, now_ms, out);
}

void op_restart(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    if (op->cause != OP_REGISTER) {
        spec_unref(op->spec);
        op->spec = NULL;
    }
    if (op_is_internal(op) || op->cause == OP_STRAND) {
        op_end(r, op, now_ms, out);
        return;
    }
    op->n_tries++;
    struct op queue = {.n_waiting = op->n_waiting + 1}; /* Holds `op`, followed by the requests that were behind it. */
    list_init(&queue.waiting);
    list_push(&queue.waiting, &op->link);
    list_splice(&queue.waiting, &op->waiting);
    op->n_waiting = 0;
    start_waiting(r, e, &queue, now_ms, out);
    entry_reconcile(r, e, now_ms, out);
}

/* ── reconciliation ── */

/* Returns whether the store lacks the state or the check tags that the entry's lease and checks now call for. */
static bool needs_state_write(const struct entry *e, uint64_t now_ms)
{
    if (entry_is_outdated(e, now_ms))
        return true;
    if (e->is_unsaved && e->retry_ms <= now_ms)
        return true;
    return check_tags_are_outdated(e, now_ms);
}

/* Returns whether an expiry, removal or state change is due for a registered entry, and sets *cause accordingly. */
static bool find_due_change(const struct entry *e, uint64_t now_ms, enum op_cause *cause)
{
    bool may_retry = e->retry_ms <= now_ms;
    bool awaits_delete_retry = e->pub.verdict.state == STATE_LOST && !may_retry;
    if (instance_end_ms(&e->pub) <= now_ms && !awaits_delete_retry)
        *cause = OP_EXPIRE;
    else if (may_retry && remove_due_ms(e) <= now_ms)
        *cause = OP_REMOVE;
    else if (needs_state_write(e, now_ms))
        *cause = OP_STATE;
    else if (may_retry && silent_due_ms(e) <= now_ms)
        *cause = OP_MARK_SILENT;
    else
        return false;
    return true;
}

/* Applies the timeouts of a registered entry, and starts the write that is due, if any. */
static void start_due_change(struct registry *r, struct entry *e, uint64_t now_ms, struct effects *out)
{
    if (r->is_paused)
        return;

    silent_review(r, e, now_ms);
    remove_postpone(e, now_ms);
    if (entry_due_ms(e, now_ms) > now_ms)
        return;

    checks_expire(e, now_ms);
    overdue_expire(e, now_ms);
    silent_extend_lease(e, now_ms, out);

    enum op_cause cause;
    if (!find_due_change(e, now_ms, &cause))
        return;

    struct op *op = op_new(cause, e, NULL);
    op->drains = e->pub.drains;
    if (cause == OP_MARK_SILENT) {
        op->spec = silent_mark(e);
        if (r->hosts.n_writes == 0)
            r->hosts.writing_ms = now_ms;
        put_start(r, op, now_ms, out);
    } else if (cause == OP_STATE) {
        const struct tag_tally tally = check_tags_tally_all(&e->pub);
        check_tags_prepare(r, op, &tally, now_ms);
        op->verdict = flap_next_verdict(r, e, now_ms);
        op_write_state(r, op, now_ms, out);
    } else {
        op->verdict = instance_own_verdict(&e->pub);
        op_persist(r, op, STORE_DELETE, out);
    }
}

/* Starts the next change of an entry without a pending write: a changed static definition, or else an expiry, removal
 * or state change that is due. */
static void start_next_change(struct registry *r, struct entry *e, uint64_t now_ms, struct effects *out)
{
    bool is_busy = e->is_static_dirty && static_reconcile(r, e, now_ms, out);
    if (!is_busy && entry_is_registered(e))
        start_due_change(r, e, now_ms, out);
}

/* Returns whether the entry stands for nothing: no instance, write, definition or re-registration block. */
static bool is_unused(const struct entry *e, uint64_t now_ms)
{
    if (entry_is_registered(e) || e->pending != NULL || e->is_static_dirty)
        return false;
    bool is_blocked = e->pub.deadline_ms > now_ms;
    return !is_blocked && !entry_has_tombstone(e);
}

void entry_reconcile(struct registry *r, struct entry *e, uint64_t now_ms, struct effects *out)
{
    if (e->pub.is_silent)
        hosts_observe(&r->hosts, now_ms);
    if (r->resumed_ms != 0 || r->backlog.excused_ms != 0)
        entry_grant_grace(r, e, out);
    if (e->pending == NULL)
        start_next_change(r, e, now_ms, out);
    checks_report_statuses(r, e);
    entry_release_expired_block(e, now_ms);
    if (is_unused(e, now_ms))
        entry_discard(r, e);
    else
        entry_arm(r, e, now_ms);
}

void probe_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    struct entry *e = probe_find_entry(r, ev);
    if (e == NULL)
        return;
    probe_apply(e, ev, now_ms);
    if (e->pending == NULL)
        entry_reconcile(r, e, now_ms, out);
}

/* Reconciles up to expiry_slice entries whose timer is due. */
void time_event(struct registry *r, uint64_t now_ms, struct effects *out)
{
    if (r->is_paused)
        return;
    for (uint32_t n = 0; n < r->options.expiry_slice; n++) {
        struct wheel_entry *timer = wheel_pop(&r->wheel, now_ms);
        if (timer == NULL)
            break;
        entry_reconcile(r, CONTAINER_OF(timer, struct entry, timer), now_ms, out);
        if (r->dead_spec != NULL)
            break; /* A static instance changed, and a step can release only one spec. */
    }
}
