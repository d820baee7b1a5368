/* The life cycle of a write operation.
 *
 * op_submit queues the operation if the instance already has a pending write. Otherwise it validates the operation and
 * appends EFFECT_PERSIST. When EVENT_STORE reports the result, op_complete applies it and reconciles the entry: it
 * starts queued requests, then any state change or removal that is due, and rearms the timer.
 *
 * If the store fails, the client gets an error and nothing changes. In standalone mode, expiry and health changes are
 * applied regardless, and their write is retried. If memory runs out, op_submit and op_complete change nothing and can
 * be called again, a queued request fails with ERR_NOMEM, and internal changes are retried by the timer. */
#include "registry/private.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/must.h"

static int (*const starters[])(struct registry *, struct op *, uint64_t, struct effects *) = {
    [OP_REGISTER] = register_start, [OP_RENEW] = renew_start,   [OP_DEREGISTER] = deregister_start,
    [OP_DRAIN] = drain_start,       [OP_REPORT] = report_start,
};

static void (*const appliers[])(struct registry *, struct op *, const struct store_update *, uint64_t,
                                struct effects *) = {
    [STORE_PUT] = put_apply,
    [STORE_DELETE] = delete_apply,
    [STORE_STATE] = state_apply,
};

int op_new(enum op_cause cause, struct entry *e, const struct event *request, struct op **out)
{
    struct op *op = calloc(1, sizeof(*op));
    if (op == NULL)
        return ERR_NOMEM;
    op->cause = cause;
    op->entry = e;
    op->request = request != NULL ? request->request : 0;
    if (request != NULL && request->actor != NULL)
        memcpy(op->actor, request->actor, strnlen(request->actor, ACTOR_MAX - 1));
    list_init(&op->link);
    list_init(&op->waiting);
    *out = op;
    return 0;
}

/* Releases the resources of an operation so that it can be reused. Its queue of waiting operations is preserved. */
static void op_clear(struct registry *r, struct op *op)
{
    put_release(r, op);
    spec_unref(op->spec);
    spec_unref(op->base);
    free(op->note);
    free(op->check);
    binding_free(r, op->binding);
    op->spec = op->base = NULL;
    op->note = op->check = NULL;
    op->binding = NULL;
    op->request = op->hold_ms = 0;
    op->actor[0] = '\0';
}

static struct op *waiting_pop(struct op *op)
{
    struct op *first = CONTAINER_OF(op->waiting.next, struct op, link);
    list_remove(&first->link);
    op->n_waiting--;
    return first;
}

void op_free(struct registry *r, struct op *op)
{
    if (op == NULL)
        return;
    while (op->n_waiting > 0)
        op_free(r, waiting_pop(op));
    op_clear(r, op);
    free(op);
}

static uint64_t ticket_hash(const struct registry *r, uint64_t ticket)
{
    return hash_mix(ticket ^ r->key, UINT64_C(0x9e3779b97f4a7c15));
}

/* Returns whether the change applies even if a standalone store fails: a lease expiry or a health change. */
static bool is_forced(enum op_cause cause)
{
    return cause == OP_REPORT || cause == OP_EXPIRE || cause == OP_REMOVE || cause == OP_STATE;
}

struct effect *op_send(struct registry *r, struct op *op, enum store_op_kind kind, struct effects *out)
{
    struct effect *at = effects_add(out, EFFECT_PERSIST);
    op->kind = kind;
    op->ticket = ++r->next_ticket;
    map_insert(&r->ops, &op->node, ticket_hash(r, op->ticket));
    at->u.persist = (struct store_op){.ticket = op->ticket, .kind = kind, .revision = r->revision};
    return at;
}

/* Fills in the cluster fields of a write: the data that other nodes need, and the compare-and-swap revision. */
static void add_cluster_fields(const struct op *op, struct store_op *to)
{
    const struct instance *i = &op->entry->pub;
    bool keeps_history = op->kind != STORE_DELETE && op->state != STATE_STARTING;
    to->base = i->revision;
    to->owner = op->kind != STORE_PUT ? i->owner : NULL;
    to->reason = (uint8_t)removal_kind(op->cause);
    to->has_passed = keeps_history && (i->has_passed || instance_state_is_served(op->state));
    to->status = (uint8_t)op->status;
    to->actor = op->actor[0] != '\0' ? op->actor : NULL;
    to->note = op->note;
    to->check = op->check;
    /* The owner must be the node that the client uses, or it would mistake that node's downtime for silence. */
    to->prefers_takeover = op->kind == STORE_PROXY && op->cause == OP_REGISTER && renew_timeout_ms(op->spec) > 0;
    if (op->kind == STORE_STATE && (op->state == STATE_CRITICAL || op->state == STATE_HELD))
        to->checks = i->checks;
}

static bool takes_out_of_dns(const struct op *op, enum store_op_kind kind)
{
    if (!instance_is_healthy(&op->entry->pub))
        return false;
    return kind == STORE_DELETE || !instance_state_is_served(op->state);
}

void op_persist(struct registry *r, struct op *op, enum store_op_kind kind, struct effects *out)
{
    struct entry *e = op->entry;
    must(e->pending == NULL);
    e->pending = op;
    op->is_leaving = takes_out_of_dns(op, kind);
    if (op->is_leaving)
        e->pub.service->n_leaving++;
    struct instance_spec *d = op->spec != NULL ? op->spec : e->pub.spec;
    struct store_op *to = &op_send(r, op, kind, out)->u.persist;
    to->service = e->pub.service->name;
    to->id = d != NULL ? d->id : e->folded;
    to->spec = kind == STORE_PUT || kind == STORE_STATE ? d : NULL;
    to->state = (uint8_t)op->state;
    to->is_draining = op->is_draining;
    to->hold_ms = op->hold_ms;
    to->is_forced = is_forced(op->cause);
    if (r->options.is_shared)
        add_cluster_fields(op, to);
}

void op_write_state(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    static const struct store_update done = {.kind = UPDATE_DONE};
    if (!op->entry->is_static) {
        op_persist(r, op, STORE_STATE, out);
        return;
    }
    op->kind = STORE_STATE;
    op_apply(r, op, &done, now_ms, out);
    op_free(r, op);
}

static int start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    int rc = r->options.is_shared ? proxy_op_start(r, op, now_ms, out) : 0;
    if (rc != 0)
        return rc < 0 ? rc : 0;
    return starters[op->cause](r, op, now_ms, out);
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
    int rc = effects_reserve(out, 2 * START_EFFECTS, 1);
    if (rc == 0)
        rc = start(r, op, now_ms, out);
    if (rc == 0)
        entry_reconcile(r, e, NULL, now_ms, out);
    return rc;
}

void op_apply(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
              struct effects *out)
{
    size_t from = out->n;
    appliers[op->kind](r, op, update, now_ms, out);
    effects_set_actor(out, from, op->actor);
}

void op_untrack(struct registry *r, struct op *op)
{
    map_remove(&r->ops, &op->node);
    if (op->entry != NULL)
        op->entry->pending = NULL;
    if (op->is_leaving)
        op->entry->pub.service->n_leaving--;
    op->is_leaving = false;
}

static void op_end(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    op_clear(r, op);
    entry_reconcile(r, op->entry, op, now_ms, out);
}

int op_complete(struct registry *r, const struct store_update *update, uint64_t now_ms, struct effects *out)
{
    struct map_node *n = map_first(&r->ops, ticket_hash(r, update->ticket));
    while (n != NULL && CONTAINER_OF(n, struct op, node)->ticket != update->ticket)
        n = map_next(n);
    must(n != NULL || r->options.is_shared); /* In a cluster, a conflict may have cancelled the operation. */
    if (n == NULL)
        return 0;
    struct op *op = CONTAINER_OF(n, struct op, node);
    int rc = effects_reserve(out, (size_t)START_EFFECTS * (op->n_waiting + 3), op->n_waiting + 1);
    if (rc != 0)
        return rc;
    op_untrack(r, op);
    bool is_deferred = r->options.is_shared && op->cause == OP_REMOVE; /* It fails until a peer has been reached. */
    r->counts.store_failures += update->kind != UPDATE_DONE && !is_deferred;
    if (!r->options.is_shared)
        op_apply(r, op, update, now_ms, out);
    else if (proxy_op_complete(r, op, update, now_ms, out))
        return 0;
    op_end(r, op, now_ms, out);
    return 0;
}

void revision_advance(struct registry *r, uint64_t from_store)
{
    if (r->options.is_shared) /* In a cluster, replica_advance_revision has already done this. */
        return;
    r->revision = from_store > r->revision ? from_store : r->revision + 1;
}

struct effect *change_add(struct registry *r, struct effects *out, struct entry *e, enum change_kind kind,
                          enum instance_state old_state)
{
    struct effect *at = effects_add(out, EFFECT_CHANGE);
    e->pub.revision = r->revision;
    e->pub.service->revision = r->revision;
    at->u.change.kind = kind;
    at->u.change.service = e->pub.service;
    at->u.change.instance = &e->pub;
    at->u.change.old_spec = e->pub.spec;
    at->u.change.new_spec = e->pub.spec;
    at->u.change.reason = at->u.change.actor = NULL;
    at->u.change.old_state = old_state;
    at->u.change.new_state = e->pub.state;
    at->u.change.revision = r->revision;
    at->u.change.is_quiet = false;
    at->u.change.is_removed = false;
    at->u.change.is_service_removed = false;
    return at;
}

/* ── reconciliation ── */

/* Starts the operations queued behind `completed`. Once one is sent to the store, the rest are queued behind it. */
static void start_waiting(struct registry *r, struct entry *e, struct op *completed, uint64_t now_ms,
                          struct effects *out)
{
    while (e->pending == NULL && completed->n_waiting > 0) {
        struct op *op = waiting_pop(completed);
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
    struct op queue = {.n_waiting = op->n_waiting + 1};
    struct entry *e = op->entry;
    put_release(r, op);
    if (op->cause != OP_REGISTER) {
        spec_unref(op->spec);
        op->spec = NULL;
    }
    if (op->cause == OP_EXPIRE || op->cause == OP_REMOVE || op->cause == OP_STATE || op->cause == OP_STRAND) {
        op_end(r, op, now_ms, out);
        return;
    }
    op->n_tries++;
    list_init(&queue.waiting);
    list_push(&queue.waiting, &op->link);
    list_splice(&queue.waiting, &op->waiting);
    op->n_waiting = 0;
    start_waiting(r, e, &queue, now_ms, out);
    entry_reconcile(r, e, NULL, now_ms, out);
}

/* Returns whether an expiry, removal or state change is due for a registered entry, and sets *cause accordingly. */
static bool find_due_change(const struct entry *e, uint64_t now_ms, enum op_cause *cause)
{
    bool may_retry = e->retry_ms <= now_ms;
    if (instance_end_ms(&e->pub) <= now_ms && (may_retry || e->pub.state != STATE_LOST))
        *cause = OP_EXPIRE;
    else if (may_retry && remove_due_ms(e) <= now_ms)
        *cause = OP_REMOVE;
    else if (entry_desired_state(e, now_ms) != instance_stored_state(&e->pub) || (e->is_unsaved && may_retry))
        *cause = OP_STATE;
    else if (check_tags_are_outdated(e))
        *cause = OP_STATE;
    else
        return false;
    return true;
}

static int start_due_change(struct registry *r, struct entry *e, struct op **spare, uint64_t now_ms,
                            struct effects *out)
{
    enum op_cause cause;
    int rc = 0;
    if (r->is_paused || entry_due_ms(e, now_ms) > now_ms)
        return 0;
    bool has_expired_check = checks_due_ms(e) <= now_ms;
    if (*spare == NULL)
        rc = op_new(OP_STATE, e, NULL, spare);
    if (rc == 0)
        rc = checks_expire(e, now_ms);
    if (rc != 0)
        return rc;
    overdue_expire(e, now_ms);
    if (r->options.is_shared)
        checks_reconsider(e, now_ms);
    if (!find_due_change(e, now_ms, &cause))
        return 0;
    char tags[CHECK_TAGS_SIZE];
    if (cause == OP_STATE && check_tags_prepare(r, *spare, instance_checked_tags(&e->pub, tags)) != 0)
        return has_expired_check ? 0 : ERR_NOMEM; /* ERR_NOMEM means that nothing changed. The timer retries both. */
    struct op *op = *spare;
    *spare = NULL;
    op->cause = cause;
    op->state = cause == OP_STATE ? flap_next_state(r, e, now_ms) : instance_own_state(&e->pub);
    op->is_draining = e->pub.is_draining;
    if (cause == OP_STATE)
        op_write_state(r, op, now_ms, out);
    else
        op_persist(r, op, STORE_DELETE, out);
    return 0;
}

int entry_reconcile(struct registry *r, struct entry *e, struct op *spare, uint64_t now_ms, struct effects *out)
{
    int rc = 0;
    if (spare != NULL)
        start_waiting(r, e, spare, now_ms, out);
    if (r->resumed_ms != 0)
        entry_extend_after_pause(r, e, out);
    if (e->pending == NULL && e->is_static_dirty)
        rc = static_reconcile(r, e, &spare, now_ms, out);
    if (rc == 0 && e->pending == NULL && entry_is_registered(e))
        rc = start_due_change(r, e, &spare, now_ms, out);
    rc = rc < 0 ? rc : 0;
    op_free(r, spare);
    if (e->pending == NULL && !entry_is_registered(e) && e->pub.deadline_ms <= now_ms && !e->is_static_dirty &&
        !entry_has_tombstone(e))
        entry_discard(r, e);
    else
        entry_arm(r, e, now_ms);
    return rc;
}
