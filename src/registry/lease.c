/* Lease renewal and the per-entry timer.
 *
 * RENEW normally only moves the deadline, without touching the store, the timing wheel or the allocator. When the timer
 * fires, it usually finds that the deadline has moved and is simply rearmed. A lease can still be renewed after its
 * deadline if the expiry has not been processed yet.
 *
 * If the instance's registration or removal is pending, the renewal is queued behind that operation. Renewing a lost
 * instance writes its spec again, because a delete with an unknown outcome may still be in flight. */
#include "registry/private.h"

#include "base/clock.h"

#define DRIFT_DIVISOR 1000 /* The clock rates of two nodes are assumed to differ by less than 1/1000. */

/* ── renewal ── */

uint64_t lease_slack(const struct registry *r, const struct entry *e)
{
    return r->options.is_shared ? r->options.lease_slack_ms + e->pub.spec->lease_ms / DRIFT_DIVISOR : 0;
}

uint64_t lease_end(const struct registry *r, struct entry *e, bool is_shortened, uint64_t now_ms)
{
    uint64_t end = e->pub.spec->lease_ms == 0 ? UINT64_MAX : now_ms + e->pub.spec->lease_ms + lease_slack(r, e);
    uint64_t grace_end = now_ms + r->options.session_grace_ms;
    e->is_shortened = is_shortened && grace_end < end;
    return e->is_shortened ? grace_end : end;
}

void lease_renew(struct registry *r, struct entry *e, bool is_shortened, uint64_t now_ms, struct effects *out)
{
    uint64_t old = e->pub.deadline_ms;
    if (binding_is_closed(e->binding))
        entry_unbind(r, e); /* The renewal came after the session closed, so do not shorten it. */
    e->pub.deadline_ms = lease_end(r, e, is_shortened, now_ms);
    lease_changed(out, e, old);
    bool has_new_timeout = overdue_restart(e, now_ms);
    if (e->pub.deadline_ms < old || has_new_timeout)
        entry_arm(r, e, now_ms);
}

static void reply_renewed(struct registry *r, uint64_t request, const struct entry *e, struct effects *out)
{
    r->counts.renews++;
    reply_ok(r, out, request)->u.reply.lease_ms = e->pub.spec->lease_ms;
}

/* Returns whether a pending write will remove the instance or mark it as lost. */
static bool is_leaving(const struct entry *e)
{
    const struct op *op = e->pending;
    return op != NULL && (op->kind == STORE_DELETE || (op->kind == STORE_STATE && op->state == STATE_LOST));
}

/* Returns whether this node can renew the lease without consulting the cluster. Always true in standalone mode. */
static bool can_renew_locally(const struct registry *r, const struct entry *e)
{
    return e->pub.owner == NULL && !e->is_delete_in_doubt && !r->is_paused;
}

int renew_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    struct entry *e = entry_lookup(r, ev->service, ev->id, ev->u.renew.hash);
    bool is_registered = e != NULL && entry_is_registered(e);
    int rc = effects_reserve(out, 2, 1);
    if (rc != 0)
        return rc;
    if (is_registered && can_renew_locally(r, e) && !entry_has_waiting(e) && e->pub.state != STATE_LOST &&
        !is_leaving(e)) {
        lease_renew(r, e, false, now_ms, out);
        reply_renewed(r, ev->request, e, out);
        return 0;
    }
    if (!r->options.is_shared && !is_registered && (e == NULL || e->pending == NULL)) {
        reply_not_found(r, ev, out);
        return 0;
    }
    return request_submit(r, ev, OP_RENEW, e, now_ms, out);
}

void registry_prefetch(const struct registry *r, struct event *renewals, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        renewals[i].u.renew.hash = entry_hash(r, renewals[i].service, renewals[i].id);
        map_prefetch_bucket(&r->instances, renewals[i].u.renew.hash);
    }
    for (size_t i = 0; i < n; i++)
        map_prefetch_first(&r->instances, renewals[i].u.renew.hash);
    for (size_t i = 0; i < n; i++)
        entry_prefetch(r, renewals[i].u.renew.hash);
}

int renew_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    if (!entry_is_registered(e)) {
        reply_error(r, out, op->request, ERR_NOLEASE, "no instance \"%s\" of service \"%s\"; register again", e->folded,
                    e->pub.service->name);
    } else if (e->pub.state == STATE_LOST && static_reject_write(r, op, out)) {
        /* The request was rejected. The instance will be restored from its service file. */
    } else if (e->pub.state == STATE_LOST) {
        return put_rewrite(r, op, now_ms, out);
    } else {
        lease_renew(r, e, false, now_ms, out);
        reply_renewed(r, op->request, e, out);
    }
    op_free(r, op);
    return 0;
}

/* ── entry timers ── */

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t due_ms(const struct entry *e, uint64_t now_ms)
{
    if (e->is_static_dirty && e->retry_ms <= now_ms)
        return now_ms;
    if (!entry_is_registered(e)) {
        uint64_t end = later(e->pub.deadline_ms, now_ms); /* End of the re-registration block. */
        return e->is_static_dirty ? clock_earlier(e->retry_ms, end) : end;
    }
    if (entry_desired_state(e, now_ms) != instance_stored_state(&e->pub) || check_tags_are_outdated(e))
        /* A shortened lease may already have expired. Use the past deadline so that the timing wheel adds no delay. */
        return clock_earlier(now_ms, e->pub.deadline_ms);
    uint64_t end = instance_state_end_ms(&e->pub);
    end = e->pub.state == STATE_LOST ? later(end, e->retry_ms) : clock_earlier(end, e->pub.deadline_ms);
    end = clock_earlier(end, overdue_due_ms(e));
    uint64_t other = later(e->is_unsaved || e->is_static_dirty ? 0 : remove_due_ms(e), e->retry_ms);
    return clock_earlier(checks_due_ms(e), clock_earlier(end, other));
}

uint64_t entry_due_ms(const struct entry *e, uint64_t now_ms)
{
    if (e->pending != NULL || e->pub.owner != NULL)
        return UINT64_MAX;
    uint64_t due = due_ms(e, now_ms);
    if (!service_of(e)->registry->options.is_shared)
        return due;
    if (due <= now_ms && entry_has_tombstone(e))
        return UINT64_MAX;
    return later(due, e->retry_ms); /* In a cluster, a failed write has no effect and is retried at retry_ms. */
}

/* An armed timer is only moved to an earlier time. For a later deadline, it is rearmed when it fires. */
void entry_arm(struct registry *r, struct entry *e, uint64_t now_ms)
{
    uint64_t due = entry_due_ms(e, now_ms);
    if (due == UINT64_MAX)
        wheel_disarm(&r->wheel, &e->timer);
    else if (!wheel_is_armed(&e->timer) || e->timer.deadline_ms > due)
        wheel_arm(&r->wheel, &e->timer, due);
}

/* Processes at most expiry_slice timers. Protection timeouts and the leases of closed sessions get up to half of this
 * budget. If memory runs out, the current entry stays due and the step ends. */
int time_event(struct registry *r, uint64_t now_ms, struct effects *out)
{
    if (r->is_paused)
        return 0;
    uint32_t half = (r->options.expiry_slice + 1) / 2;
    int n_protections = protections_expire(r, half, now_ms, out);
    if (n_protections < 0)
        return n_protections;
    int n_shortened = sessions_shorten_leases(r, half - (uint32_t)n_protections, now_ms, out);
    if (n_shortened < 0)
        return n_protections > 0 ? 0 : n_shortened;
    for (uint32_t n = (uint32_t)(n_protections + n_shortened); n < r->options.expiry_slice; n++) {
        int rc = effects_reserve(out, START_EFFECTS, 0);
        struct wheel_entry *w = rc == 0 ? wheel_pop(&r->wheel, now_ms) : NULL;
        if (w == NULL)
            return n > 0 ? 0 : rc;
        struct entry *e = CONTAINER_OF(w, struct entry, timer);
        if (entry_reconcile(r, e, NULL, now_ms, out) != 0)
            return n > 0 ? 0 : ERR_NOMEM;
        if (r->dead_spec != NULL)
            return 0; /* A static instance changed, and a step can release only one spec. */
    }
    return 0;
}
