/* Handles unsolicited updates from a cluster store: writes by other nodes, orphaned instances, and pauses.
 *
 * Replicated writes arrive in revision order and immediately replace the local record. An instance that another node
 * owns has no local deadline, session or checks. When this node becomes the owner, the instance gets a full lease and
 * keeps its last known state until the local checks change it.
 *
 * Special cases:
 * - A local write for the same ID is in flight. It was based on an old revision, so the store rejects it and the
 *   operation is evaluated again.
 * - The replica may be stale. The registry pauses: it rejects requests and runs no timers. Checks continue, and their
 *   results are written later. Clients cannot renew during the pause, so afterwards every lease lasts for at least half
 *   its duration. entry_extend_after_pause applies this when a timer fires, to avoid scanning all entries.
 * - Records arrive out of order, during the initial load or a full resync. They are not reported individually;
 *   EFFECT_GAP makes watchers resynchronize afterwards. */
#include "registry/cluster/replica.h"

#include <string.h>

#include "base/must.h"
#include "registry/change.h"
#include "registry/emit.h"
#include "registry/entry.h"
#include "registry/health/check_tags.h"
#include "registry/health/checks.h"
#include "registry/health/protection.h"
#include "registry/lease/lease.h"
#include "registry/lease/overdue.h"
#include "registry/override/apply.h"
#include "registry/private.h"
#include "registry/resolved.h"
#include "registry/write/install.h"
#include "registry/write/op.h"
#include "registry/write/reconcile.h"

/* ── replicated writes ── */

/* A replicated write, with the resources that were allocated before applying it. */
struct replica_update {
    const struct store_record *rec;
    struct entry *entry;
    enum change_kind kind;          /* How the record's spec differs from the entry's. */
    bool starts_lease;              /* A local lease starts: the instance is newly owned, replaced or revived. */
    struct instance_checks *checks; /* Preallocated check state, if starts_lease is set. */
};

static void update_spec(struct registry *r, const struct replica_update *c, uint64_t now_ms)
{
    struct entry *e = c->entry;
    if (c->starts_lease) {
        entry_install(r, e, c->rec->spec, c->checks, now_ms);
    } else if (c->kind == CHANGE_TAGS) {
        check_tags_install(r, e, c->rec->spec);
    } else if (c->kind != CHANGE_STATE) {
        r->dead_spec = e->pub.spec;
        e->pub.spec = spec_ref(c->rec->spec);
        resolved_spec_changed(r, e, r->dead_spec);
        override_spec_changed(r, e, r->dead_spec);
    }
}

/* Updates the owner. Drops the local lease and checks for a remote owner, or starts a local lease if required. */
static void change_owner(struct registry *r, const struct replica_update *c, uint64_t now_ms)
{
    struct entry *e = c->entry;
    /* If only the node failed, the checks start over, so that neither `rise` nor `remove=` applies. */
    bool was_down = c->rec->health_reason != NULL && strcmp(c->rec->health_reason, NODE_DOWN_REASON) == 0;
    if (c->rec->owner != NULL) {
        entry_hand_over(r, e, c->rec->owner);
    } else if (c->starts_lease) {
        e->pub.deadline_ms = lease_end(r, e, false, now_ms);
        overdue_restore(e, (enum instance_state)c->rec->state);
        if (!was_down && (e->pub.owner != NULL || e->pub.state == STATE_NONE)) {
            checks_restore(e->pub.checks,
                           c->rec->has_failed_since ? STATE_CRITICAL : (enum instance_state)c->rec->state);
            check_tags_resume(e);
        }
    } else if (was_down && instance_n_checks(&e->pub) > 0) { /* A suspended process has only outdated results. */
        checks_restore(e->pub.checks, STATE_STARTING);
        check_tags_restore(e->pub.checks, "");
        e->pub.checks->epoch = ++r->next_epoch;
    }
    entry_set_owner(e, c->rec->owner);
}

static void set_overlay(struct registry *r, struct entry *e, enum instance_state state)
{
    enum instance_state stored = instance_stored_state(&e->pub);
    entry_set_state(r, e, state);
    e->pub.overlaid = e->pub.state != stored ? stored : STATE_NONE;
}

static void update_instance(struct registry *r, const struct replica_update *c, uint64_t now_ms, struct effects *out)
{
    struct entry *e = c->entry;
    struct instance_spec *old_spec = e->pub.spec;
    enum instance_state old = e->pub.state;
    if (old_spec != NULL && c->rec->owner == NULL) /* This may be a write of this node that had timed out. */
        checks_reconsider(e, now_ms);
    update_spec(r, c, now_ms);
    change_owner(r, c, now_ms);
    if (old_spec == NULL)
        entry_append(r, e, now_ms);
    e->pub.is_draining = c->rec->is_draining;
    e->pub.has_passed = c->rec->has_passed;
    entry_set_state(r, e, (enum instance_state)c->rec->state);
    if (c->rec->has_failed_since)
        set_overlay(r, e, STATE_CRITICAL);
    struct effect *change = change_add(r, out, e, c->kind, old);
    change->u.change.old_spec = old_spec;
    change->u.change.reason = c->rec->health_reason;
    protection_update(r, service_of(e), instance_state_is_served(old) && e->pub.is_failed, now_ms, out);
}

static void update_apply(struct registry *r, const struct replica_update *c, uint64_t now_ms, struct effects *out)
{
    struct entry *e = c->entry;
    const struct store_record *rec = c->rec;
    size_t from = out->n;
    bool is_newer = rec->revision > e->pub.revision; /* Otherwise only the owning node has changed. */
    if (is_newer)
        replica_advance_revision(r, rec->revision);
    if (rec->spec != NULL)
        update_instance(r, c, now_ms, out);
    else if (entry_is_registered(e)) /* A record with hold_ms can only come from DEREGISTER. */
        entry_unregister(r, e, rec->hold_ms > 0 ? CHANGE_DEREGISTERED : (enum change_kind)rec->reason, now_ms, out);
    if (rec->spec == NULL)
        e->pub.deadline_ms = rec->hold_ms > 0 ? now_ms + rec->hold_ms : 0;
    e->pub.revision = rec->spec != NULL || rec->hold_ms > 0 ? rec->revision : 0;
    e->is_unsaved = false;
    e->is_delete_in_doubt &= !is_newer;
    e->retry_ms = 0;
    if (rec->actor != NULL)
        effects_set_actor(out, from, rec->actor);
    replica_finish_write(r, out, from);
}

/* Allocates everything needed to apply a replicated write. On ERR_NOMEM nothing changes. */
static int update_prepare(struct registry *r, struct entry *e, const struct store_record *rec,
                          struct replica_update *out)
{
    const struct instance *i = &e->pub;
    *out = (struct replica_update){.rec = rec, .entry = e};
    if (rec->spec == NULL)
        return 0;
    out->kind = change_kind_between(i->spec, rec->spec);
    bool is_new_spec = out->kind == CHANGE_REGISTERED || out->kind == CHANGE_REPLACED;
    bool is_revived = i->state == STATE_LOST && rec->state != STATE_LOST;
    bool needs_lease = is_new_spec || is_revived || i->owner != NULL;
    out->starts_lease = rec->owner == NULL && needs_lease;
    return out->starts_lease ? checks_alloc(rec->spec, &out->checks) : 0;
}

/* Cancels and returns the entry's in-flight write, which conflicts with a newer replicated one. Returns NULL if
 * none. */
static struct op *cancel_conflicting_write(struct registry *r, struct entry *e)
{
    struct op *op = e->pending;
    if (op == NULL || op->kind == STORE_PROXY || op->kind == STORE_SYNC)
        return NULL;
    op_untrack(r, op);
    return op;
}

/* Returns whether the record has already been applied, as most have during a full resync. */
static bool is_known(const struct entry *e, const struct store_record *rec)
{
    uint64_t revision = e->pub.revision;
    return rec->revision < revision || (rec->revision == revision && rec->owner == e->pub.owner);
}

static int handle_replicated(struct registry *r, const struct store_record *rec, uint64_t now_ms, struct effects *out)
{
    struct replica_update update;
    struct entry *e = entry_lookup(r, rec->service, rec->id, 0);
    if (e != NULL && is_known(e, rec))
        return 0;
    if (rec->spec == NULL && rec->hold_ms == 0 && (e == NULL || e->pub.revision == 0)) {
        r->revision = rec->revision > r->revision ? rec->revision : r->revision;
        return 0; /* The deleted instance was not in the local replica. */
    }
    size_t n = e != NULL && e->pending != NULL ? e->pending->n_waiting + 1 : 0;
    int rc = effects_reserve(out, START_EFFECTS * (n + 2), n + (rec->actor != NULL));
    if (rc == 0 && e == NULL)
        rc = entry_create_unlimited(r, rec->service, rec->id, &e);
    if (rc != 0)
        return rc == ERR_BADARG ? 0 : rc; /* Ignore records with invalid names. */
    rc = update_prepare(r, e, rec, &update);
    if (rc != 0) {
        entry_discard_if_unused(r, e);
        return rc;
    }
    struct op *op = rec->revision > e->pub.revision ? cancel_conflicting_write(r, e) : NULL;
    update_apply(r, &update, now_ms, out);
    if (op != NULL)
        op_restart(r, op, now_ms, out);
    else
        entry_reconcile(r, e, NULL, now_ms, out);
    return 0;
}

/* ── orphaned instances ── */

static int handle_orphaned(struct registry *r, const struct store_record *rec, enum op_cause cause, uint64_t now_ms,
                           struct effects *out)
{
    struct entry *e = entry_lookup(r, rec->service, rec->id, 0);
    struct op *op;
    int rc = effects_reserve(out, 2 * START_EFFECTS, 1);
    if (rc != 0 || e == NULL || !entry_is_registered(e))
        return rc;
    if (e->pub.owner == NULL) { /* This node owns the instance, but the store has lost it. Write it again. */
        e->pub.revision = 0;
        e->is_unsaved = true;
        entry_reconcile(r, e, NULL, now_ms, out);
        return 0;
    }
    rc = op_new(cause, e, NULL, &op);
    if (rc != 0)
        return rc;
    op->unreachable = e->pub.owner;
    rc = op_submit(r, op, now_ms, out);
    if (rc != 0)
        op_free(r, op);
    return rc;
}

/* ── pauses ── */

int overlay_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    struct instance *i = registry_find(r, ev->service, ev->id);
    int rc = effects_reserve(out, 2, 0);
    if (rc != 0 || i == NULL)
        return rc;
    enum instance_state old = i->state;
    set_overlay(r, entry_of(i), ev->u.overlay);
    change_add_local(r, out, entry_of(i), CHANGE_STATE, old);
    protection_update(r, service_of(entry_of(i)), instance_state_is_served(old) && i->is_failed, now_ms, out);
    return 0;
}

static int start_stand_in(struct registry *r, struct entry *e, uint64_t now_ms)
{
    struct instance_spec *owner = e->pub.spec;
    struct instance_checks *checks;
    if (owner->n_checks == 0)
        owner = service_of(e)->check_owner;
    if (owner == NULL)
        return 0;
    int rc = checks_alloc(owner, &checks);
    if (rc != 0)
        return rc;
    checks_attach(checks, owner, ++r->next_epoch);
    for (size_t k = 0; k < checks->n; k++)
        check_begin(&checks->states[k], &checks->specs[k], now_ms);
    checks_restore(checks, instance_own_state(&e->pub));
    checks_replace(e, checks);
    check_tags_resume(e);
    return 0;
}

int stand_in_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    struct instance *i = registry_find(r, ev->service, ev->id);
    int rc = effects_reserve(out, 1, 0);
    if (rc != 0 || i == NULL || i->owner == NULL)
        return rc;
    if (ev->u.stands_in)
        rc = start_stand_in(r, entry_of(i), now_ms);
    else
        checks_clear(i->checks);
    if (rc != 0)
        return rc;
    /* Only the probe scheduler needs this change, so it gets no revision. */
    uint64_t revision = i->revision;
    uint64_t service_revision = i->service->revision;
    change_add(r, out, entry_of(i), CHANGE_STATE, i->state)->u.change.is_quiet = true;
    i->revision = revision;
    i->service->revision = service_revision;
    return 0;
}

/* Ends a pause. A resync may have hidden individual failures, so protection mode is reevaluated for every service. */
static int handle_resumed(struct registry *r, uint64_t now_ms, struct effects *out)
{
    int rc = effects_reserve(out, r->has_gap ? r->services.len + 1 : 0, 0);
    if (rc != 0 || !r->is_paused)
        return rc;
    r->is_paused = false;
    r->resumed_ms = now_ms;
    if (!r->has_gap)
        return 0;
    LIST_FOR_EACH (struct service_entry, entry, &r->order, link)
        protection_update(r, entry, true, now_ms, out);
    replica_close_gap(r, out);
    return 0;
}

int replica_store_event(struct registry *r, const struct store_update *update, uint64_t now_ms, struct effects *out)
{
    switch (update->kind) {
    case UPDATE_DONE:
    case UPDATE_FAILED:
    case UPDATE_OUTCOME_UNKNOWN:
        return op_complete(r, update, now_ms, out);
    case UPDATE_REPLICATED:
        return handle_replicated(r, update->record, now_ms, out);
    case UPDATE_ORPHANED:
        return handle_orphaned(r, update->record, OP_ADOPT, now_ms, out);
    case UPDATE_STRANDED:
        return handle_orphaned(r, update->record, OP_STRAND, now_ms, out);
    case UPDATE_PAUSED:
        r->is_paused = true;
        return 0;
    case UPDATE_RESUMED:
        return handle_resumed(r, now_ms, out);
    }
    must(!"a kind of the enum");
    return 0;
}
