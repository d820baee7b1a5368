/* Computes when an instance's lease expires, and extends it on renewal or after a pause of the server.
 *
 * A renewal normally only moves the deadline, without touching the store, the timing wheel or the allocator. A lease
 * can still be renewed after its deadline if the expiry has not been processed yet. */
#include "model/registry/lease/lease.h"

#include "model/registry/emit.h"
#include "model/registry/entry.h"
#include "model/registry/lease/overdue.h"
#include "model/registry/lease/slack.h"
#include "model/registry/lease/timer.h"
#include "model/registry/private.h"

void registry_set_lease_slack(struct registry *r, uint32_t slack_ms)
{
    r->options.lease_slack_ms = slack_ms;
}

uint64_t lease_end(const struct registry *r, const struct entry *e, uint64_t now_ms)
{
    if (e->pub.spec->lease_ms == 0)
        return UINT64_MAX;
    return now_ms + e->pub.spec->lease_ms + lease_slack(r, e);
}

void lease_renew(struct registry *r, struct entry *e, uint64_t now_ms, struct effects *out)
{
    uint64_t old = e->pub.deadline_ms;
    e->pub.deadline_ms = lease_end(r, e, now_ms);
    lease_changed(out, e, old);
    e->pub.was_heard = true;
    bool has_new_timeout = overdue_restart(e, now_ms);
    if (e->pub.deadline_ms < old || has_new_timeout)
        entry_arm(r, e, now_ms);
}

/* ── after a pause or a backlog of this node ── */

/* Gives each TTL check at least half of its duration. A delegated one expires only if it must confirm its tag. A
 * backlog extends no tag, because a successor may have gained it meanwhile. */
static void extend_ttl_checks(struct registry *r, struct entry *e)
{
    for (size_t i = 0; i < instance_n_checks(&e->pub); i++) {
        struct check_state *c = &e->pub.checks->states[i];
        const struct check_spec *spec = &e->pub.checks->specs[i];
        uint64_t remainder_ms = spec->is_delegated ? CHECK_TAG_CONFIRM_MS : remainder_after_pause_ms(spec->interval_ms);
        uint64_t earliest_ms = spec->has_tag ? r->resumed_ms + remainder_ms : grace_end_ms(&e->pub, remainder_ms, 100);
        if (c->expiry_ms < earliest_ms)
            c->expiry_ms = earliest_ms;
    }
}

void entry_grant_grace(struct registry *r, struct entry *e, struct effects *out)
{
    uint64_t old_ms = e->pub.deadline_ms;
    if (!entry_is_registered(e) || e->pub.remote_owner != NULL || e->pub.verdict.state == STATE_LOST)
        return;
    uint64_t earliest_ms =
        grace_end_ms(&e->pub, remainder_after_pause_ms(e->pub.spec->lease_ms) + lease_slack(r, e), 100);
    if (old_ms < earliest_ms) {
        e->pub.deadline_ms = earliest_ms;
        lease_changed(out, e, old_ms);
    }
    overdue_extend(e, grace_end_ms(&e->pub, renew_timeout_ms(e->pub.spec), 100));
    if (e->pub.verdict.state != STATE_CRITICAL) /* A critical instance needs a REPORT to return to service. */
        extend_ttl_checks(r, e);
}
