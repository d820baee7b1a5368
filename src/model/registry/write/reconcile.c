/* Queues the operations of an entry, and starts the changes that are due.
 *
 * op_submit queues the operation if the instance already has a pending write, and otherwise starts it. When EVENT_STORE
 * reports the result, op_complete applies it and reconciles the entry: it starts queued requests, then any state change
 * or removal that is due, and rearms the timer. A probe result and the entry's timer also reconcile it.
 *
 * If memory runs out, op_submit and op_complete change nothing and can be called again, a queued request fails with
 * ERR_NOMEM, and internal changes are retried by the timer. */
#include "model/registry/write/reconcile.h"

#include <stdlib.h>

#include "base/must.h"
#include "model/registry/cluster/proxy.h"
#include "model/registry/emit.h"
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

/* Starts an operation on an entry without a pending write: sends it to the store, or replies and frees it. On ERR_NOMEM
 * the caller still owns `op`. */
static int start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    if (op->inherits_holder && holder_inherit(op) != 0) /* The writes before it may have changed the holder. */
        return ERR_NOMEM;
    if (r->options.is_shared)
        return proxy_op_start(r, op, now_ms, out);
    return request_start(r, op, now_ms, out);
}

int op_submit(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    op->since_ms = now_ms;
    if (e->pending != NULL) {
        list_push(&e->pending->waiting, &op->link);
        e->pending->n_waiting++;
        return 0;
    }
    int rc = effects_reserve(out, 2 * START_EFFECTS, 1); /* to start and to reconcile */
    if (rc == 0)
        rc = start(r, op, now_ms, out);
    if (rc == 0)
        entry_reconcile(r, e, NULL, now_ms, out);
    return rc;
}

/* Ends a completed operation. Reconciling its entry starts the requests behind it, and reuses or frees it. */
static void op_end(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    op_clear(r, op);
    entry_reconcile(r, op->entry, op, now_ms, out);
}

int op_complete(struct registry *r, const struct store_update *update, uint64_t now_ms, struct effects *out)
{
    struct op *op = op_find(r, update->ticket);
    must(op != NULL || r->options.is_shared); /* In a cluster, a conflict may have cancelled the operation. */
    if (op == NULL)
        return 0;
    /* Reserve for each queued request, and for applying, restarting and reconciling. */
    int rc = effects_reserve(out, (size_t)START_EFFECTS * (op->n_waiting + 3), op->n_waiting + 1);
    if (rc != 0)
        return rc;
    if (update->kind == UPDATE_DONE)
        quota_commit(r, op, now_ms);
    op_untrack(r, op);
    bool is_deferred = r->options.is_shared && op->cause == OP_REMOVE; /* It fails until a peer has been reached. */
    if (update->kind != UPDATE_DONE && !is_deferred)
        r->counts.store_failures++;
    if (!r->options.is_shared) {
        op_apply(r, op, update, now_ms, out);
        op_end(r, op, now_ms, out);
        return 0;
    }
    if (op->cause == OP_SYNC) {
        sync_complete(r, op, update, out);
        return 0;
    }
    bool must_restart = proxy_op_complete(r, op, update, now_ms, out);
    if (must_restart)
        op_restart(r, op, now_ms, out);
    else
        op_end(r, op, now_ms, out);
    return 0;
}

/* Starts the operations queued behind `completed`. Once one is sent to the store, the rest are queued behind it. An
 * operation that cannot start for lack of memory gets an error reply. */
static void start_waiting(struct registry *r, struct entry *e, struct op *completed, uint64_t now_ms,
                          struct effects *out)
{
    while (e->pending == NULL && completed->n_waiting > 0) {
        struct op *op = op_pop_waiting(completed);
        quota_unreserve(r, op);
        if (start(r, op, now_ms, out) == 0)
            continue;
        reply_error(r, out, op->request, ERR_NOMEM, "out of memory");
        op_free(r, op);
    }
    if (completed->n_waiting == 0)
        return;
    list_splice(&e->pending->waiting, &completed->waiting);
    e->pending->n_waiting = completed->n_waiting;
    completed->n_waiting = 0;
}

void op_restart(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    put_release(r, op);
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
    entry_reconcile(r, e, NULL, now_ms, out);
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

/* Allocates what the write of a due change needs. Returns 0 or ERR_NOMEM. */
static int prepare_due_change(struct registry *r, struct op *op, uint64_t now_ms)
{
    if (op->cause == OP_STATE) {
        const struct tag_tally tally = check_tags_tally_all(&op->entry->pub);
        return check_tags_prepare(r, op, &tally, now_ms);
    }
    if (op->cause != OP_MARK_SILENT)
        return 0;
    int rc = silent_mark(op->entry, &op->spec);
    return rc != 0 ? rc : put_prepare(r, op, now_ms);
}

/* Applies the timeouts of a registered entry, and starts the write that is due, if any. The write uses the operation
 * *spare, which is allocated if it is NULL. Returns 0, or ERR_NOMEM if nothing has changed. */
static int start_due_change(struct registry *r, struct entry *e, struct op **spare, uint64_t now_ms,
                            struct effects *out)
{
    if (r->is_paused)
        return 0;
    silent_review(r, e, now_ms);
    remove_postpone(e, now_ms);
    if (entry_due_ms(e, now_ms) > now_ms)
        return 0;
    if (*spare == NULL) {
        int rc = op_new(OP_STATE, e, NULL, spare);
        if (rc != 0)
            return rc;
    }
    bool has_expired_check = checks_due_ms(e) <= now_ms;
    int rc = checks_expire(e, now_ms);
    if (rc != 0)
        return rc;
    size_t n_effects = out->n;
    overdue_expire(e, now_ms);
    silent_extend_lease(e, now_ms, out);
    enum op_cause cause;
    if (!find_due_change(e, now_ms, &cause))
        return 0;
    struct op *op = *spare;
    op->cause = cause;
    rc = prepare_due_change(r, op, now_ms);
    if (rc != 0 && (has_expired_check || out->n > n_effects))
        return 0; /* That was a change. The timer retries the write in either case. */
    if (rc != 0)
        return ERR_NOMEM;
    *spare = NULL;
    op->drains = e->pub.drains;
    if (cause == OP_MARK_SILENT) {
        if (r->hosts.n_writes == 0)
            r->hosts.writing_ms = now_ms;
        op_persist(r, op, STORE_PUT, out);
    } else if (cause == OP_STATE) {
        op->verdict = flap_next_verdict(r, e, now_ms);
        op_write_state(r, op, now_ms, out);
    } else {
        op->verdict = instance_own_verdict(&e->pub);
        op_persist(r, op, STORE_DELETE, out);
    }
    return 0;
}

/* Starts the next change of an entry without a pending write: a changed static definition, or else an expiry, removal
 * or state change that is due. It may use up the reusable operation *spare. Returns 0 or ERR_NOMEM. */
static int start_next_change(struct registry *r, struct entry *e, struct op **spare, uint64_t now_ms,
                             struct effects *out)
{
    if (e->is_static_dirty) {
        bool is_busy;
        int rc = static_reconcile(r, e, spare, &is_busy, now_ms, out);
        if (rc != 0 || is_busy)
            return rc;
    }
    if (!entry_is_registered(e))
        return 0;
    return start_due_change(r, e, spare, now_ms, out);
}

/* Returns whether the entry stands for nothing: no instance, write, definition or re-registration block. */
static bool is_unused(const struct entry *e, uint64_t now_ms)
{
    if (entry_is_registered(e) || e->pending != NULL || e->is_static_dirty)
        return false;
    bool is_blocked = e->pub.deadline_ms > now_ms;
    return !is_blocked && !entry_has_tombstone(e);
}

int entry_reconcile(struct registry *r, struct entry *e, struct op *spare, uint64_t now_ms, struct effects *out)
{
    if (spare != NULL)
        start_waiting(r, e, spare, now_ms, out);
    if (e->pub.is_silent)
        hosts_observe(&r->hosts, now_ms);
    if (r->resumed_ms != 0)
        entry_extend_after_pause(r, e, out);
    int rc = 0;
    if (e->pending == NULL)
        rc = start_next_change(r, e, &spare, now_ms, out);
    op_free(r, spare);
    entry_release_expired_block(e, now_ms);
    if (is_unused(e, now_ms))
        entry_discard(r, e);
    else
        entry_arm(r, e, now_ms);
    return rc;
}

/* Allocates everything first, including an operation that may not be needed, so that ERR_NOMEM changes nothing. */
int probe_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    struct entry *e = probe_find_entry(r, ev);
    struct op *op = NULL;
    struct check_output output;
    if (e == NULL)
        return 0;
    int rc = effects_reserve(out, 2 * START_EFFECTS, 0);
    if (rc == 0)
        rc = check_output_of_probe(&ev->u.probe.result, &output);
    if (rc != 0)
        return rc;
    if (e->pending == NULL)
        rc = op_new(OP_STATE, e, NULL, &op);
    if (rc != 0) {
        free(output.text);
        return rc;
    }
    probe_apply(e, ev, output, now_ms);
    if (e->pending == NULL)
        entry_reconcile(r, e, op, now_ms, out);
    return 0;
}

/* Reconciles up to expiry_slice entries whose timer is due. If memory runs out, the current entry stays due and the
 * step ends. It fails only if it has changed nothing. */
int time_event(struct registry *r, uint64_t now_ms, struct effects *out)
{
    if (r->is_paused)
        return 0;
    uint32_t n = 0;
    int rc = 0;
    while (n < r->options.expiry_slice) {
        rc = effects_reserve(out, START_EFFECTS, 0);
        if (rc != 0)
            break;
        struct wheel_entry *timer = wheel_pop(&r->wheel, now_ms);
        if (timer == NULL)
            break;
        rc = entry_reconcile(r, CONTAINER_OF(timer, struct entry, timer), NULL, now_ms, out);
        if (rc != 0)
            break;
        n++;
        if (r->dead_spec != NULL)
            break; /* A static instance changed, and a step can release only one spec. */
    }
    if (n == 0)
        return rc;
    return 0;
}
