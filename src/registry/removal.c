/* Removes instances on DEREGISTER, on lease expiry, and when a check stays critical for longer than `remove=`. After
 * the store commits the delete, delete_apply unregisters the instance and blocks re-registration if HOLD was given.
 *
 * If the delete fails, a DEREGISTER is rejected. An expired instance instead becomes `lost`, unless it already is
 * (protection.c), and is no longer served. The delete is then retried every second, and a RENEW or REGISTER in the
 * meantime restores the instance. */
#include "registry/private.h"

int deregister_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    if (static_reject_write(r, op, out)) {
        op_free(r, op);
        return 0;
    }
    if (entry_is_registered(op->entry)) {
        op_persist(r, op, STORE_DELETE, out);
        return 0;
    }
    reply_ok(r, out, op->request); /* Deregistering an unknown instance succeeds with removed = false. */
    op_free(r, op);
    return 0;
}

/* Handles a delete that the store failed to commit. */
static void delete_failed(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    enum instance_state old = e->pub.state;
    if (op->cause == OP_DEREGISTER) {
        reply_error(r, out, op->request, ERR_UNAVAILABLE,
                    "cannot write the change to the store; nothing has changed, try again");
        return;
    }
    e->retry_ms = now_ms + RETRY_MS;
    if (op->cause != OP_EXPIRE || old == STATE_LOST)
        return;
    entry_set_state(r, e, STATE_LOST);
    e->is_unsaved = true;
    revision_advance(r, 0);
    change_add(r, out, e, CHANGE_STATE, old);
    protection_update(r, service_of(e), instance_state_is_served(old) && e->pub.is_failed, now_ms, out);
    r->counts.state_changes++;
}

static void uninstall(struct registry *r, struct entry *e)
{
    entry_set_owner(e, NULL);
    entry_unbind(r, e);
    checks_clear(e->pub.checks);
    r->dead_spec = e->pub.spec;
    cursors_step_back(r, &e->pub.link);
    list_remove(&e->pub.link);
    e->pub.spec = NULL;
    resolved_spec_changed(r, e, r->dead_spec);
    override_spec_changed(r, e, r->dead_spec);
    e->pub.is_draining = e->is_unsaved = e->is_static = false;
    e->pub.deadline_ms = 0;
    e->retry_ms = 0;
    entry_set_state(r, e, STATE_NONE);
}

enum change_kind removal_kind(enum op_cause cause)
{
    return cause == OP_EXPIRE ? CHANGE_EXPIRED : cause == OP_REMOVE ? CHANGE_REMOVED : CHANGE_DEREGISTERED;
}

void entry_unregister(struct registry *r, struct entry *e, enum change_kind kind, uint64_t now_ms, struct effects *out)
{
    enum instance_state old = e->pub.state;
    struct instance_spec *spec = e->pub.spec;
    uninstall(r, e);
    /* This must precede the removal effect, which may announce that the service no longer exists. */
    protection_update(r, service_of(e), false, now_ms, out);
    struct effect *at = change_add(r, out, e, kind, old);
    at->u.change.old_spec = spec;
    at->u.change.is_removed = true;
    at->u.change.is_service_removed = !service_exists(e->pub.service);
}

void delete_apply(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
                  struct effects *out)
{
    struct entry *e = op->entry;
    enum change_kind kind = removal_kind(op->cause);
    if (update->kind != UPDATE_DONE) {
        delete_failed(r, op, now_ms, out);
        return;
    }
    if (op->cause == OP_ADD_STATIC) {
        static_row_deleted(e);
        return;
    }
    revision_advance(r, update->revision);
    entry_unregister(r, e, kind, now_ms, out);
    e->pub.deadline_ms = op->hold_ms > 0 ? now_ms + op->hold_ms : 0;
    r->counts.expiries += kind == CHANGE_EXPIRED;
    r->counts.deregisters += kind == CHANGE_DEREGISTERED;
    reply_ok(r, out, op->request)->u.reply.removed = true;
}
