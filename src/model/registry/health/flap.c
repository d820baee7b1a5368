/* Flap suppression: an instance whose health changes too often is temporarily excluded from DNS responses.
 *
 * Each transition between served and not served adds one to a leaky bucket, which drains by flap_changes per
 * flap_window. A transition that takes the bucket above flap_changes starts a suppression instead. Checks keep running
 * during it, but transitions are not counted; afterwards the checks determine the state again. The first suppression
 * lasts flap_hold, and each further one twice as long, up to 10 minutes. Each flap_window without a suppression undoes
 * one doubling.
 *
 * The bucket is stored with the check state, as the time at which it will be empty, so an instance without checks
 * cannot flap. It survives re-registration, which would otherwise bypass suppression, but not removal. If a reload
 * disables the feature, a suppressed instance is released at its next check result.
 *
 * The feature is off by default, because `rise` and `fall` handle the common cases, and a suppressed instance is not
 * served even while it works. */
#include "model/registry/health/flap.h"

#include "base/minmax.h"
#include "model/registry/entry.h"
#include "model/registry/health/verdict.h"
#include "model/registry/private.h"

#define DOUBLINGS_MAX 31 /* Maximum number of times that the suppression duration is doubled. */

static bool follows_checks(enum instance_state state)
{
    return instance_state_is_healthy(state) || state == STATE_CRITICAL;
}

static enum finding finding_without_suspicion(struct verdict v)
{
    return v.finding == FINDING_SUSPECTED ? FINDING_NONE : v.finding;
}

/* Returns whether the instance's checks take it out of its service's name, or back. */
static bool is_flap(const struct instance *i, struct verdict to)
{
    const struct verdict from = instance_stored_verdict(i);
    if (!follows_checks(from.state) || !follows_checks(to.state))
        return false;
    return instance_would_be_chosen(i, finding_without_suspicion(from)) !=
           instance_would_be_chosen(i, finding_without_suspicion(to));
}

/* Adds one transition to the leaky bucket and returns whether the bucket overflows. Levels are expressed as the time
 * at which the bucket will be empty. */
static bool count_transition(struct instance_checks *c, const struct registry_options *o, uint64_t now_ms)
{
    uint64_t transition_ms = o->flap_window_ms / o->flap_changes;
    uint64_t full_ms = now_ms + o->flap_window_ms;
    uint64_t level_ms = MAX(c->flap_ms, now_ms) + transition_ms;
    c->flap_ms = MIN(level_ms, full_ms + transition_ms);
    return level_ms > full_ms;
}

/* Starts a suppression. Each recent one doubles its duration, and each quiet window since the last forgives one. */
static void suppress(struct instance_checks *c, const struct registry_options *o, uint64_t now_ms)
{
    uint64_t quiet_windows = (now_ms - c->suppressed_until_ms) / o->flap_window_ms;
    c->n_suppressions -= (uint8_t)MIN(quiet_windows, c->n_suppressions);
    uint64_t ms = (uint64_t)o->flap_suppress_ms << c->n_suppressions;
    c->suppressed_until_ms = now_ms + MIN(ms, FLAP_SUPPRESS_MAX_MS);
    if (c->n_suppressions < DOUBLINGS_MAX)
        c->n_suppressions++;
}

struct verdict flap_next_verdict(struct registry *r, struct entry *e, uint64_t now_ms)
{
    const struct registry_options *o = &r->options;
    const struct verdict next = entry_desired_verdict(e, now_ms);
    if (o->flap_changes == 0 || instance_n_checks(&e->pub) == 0)
        return next;
    bool is_retry = o->is_shared && e->retry_ms != 0; /* A retry of a failed write was already counted. */
    if (is_retry || !is_flap(&e->pub, next))
        return next;
    bool has_overflowed = count_transition(e->pub.checks, o, now_ms);
    if (!has_overflowed)
        return next;
    suppress(e->pub.checks, o, now_ms);
    r->counts.suppressions++;
    return verdict_in_state(next, STATE_SUPPRESSED);
}
