/* Flap suppression: an instance whose health changes too often is temporarily excluded from DNS responses.
 *
 * Each transition between served and critical adds one to a leaky bucket, which drains by flap_changes per flap_window.
 * A transition that takes the bucket above flap_changes starts a suppression instead. Checks keep running during it,
 * but transitions are not counted; afterwards the checks determine the state again. The first suppression lasts
 * flap_hold, and each further one twice as long, up to 10 minutes. Each flap_window without a suppression undoes one
 * doubling.
 *
 * The bucket is stored with the check state, as the time at which it will be empty, so an instance without checks
 * cannot flap. It survives re-registration, which would otherwise bypass suppression, but not removal. If a reload
 * disables the feature, a suppressed instance is released at its next check result. */
#include "model/registry/health/flap.h"

#include "base/minmax.h"
#include "model/registry/entry.h"
#include "model/registry/health/checks.h"
#include "model/registry/private.h"

#define DOUBLINGS_MAX 31 /* Maximum number of times that the suppression duration is doubled. */

/* Returns whether the transition leads from a served state to critical, or back. */
static bool is_flap(enum instance_state from, enum instance_state to)
{
    if (to == STATE_CRITICAL)
        return instance_state_is_served(from);
    return from == STATE_CRITICAL && instance_state_is_served(to);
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
    uint64_t ms = (uint64_t)o->flap_hold_ms << c->n_suppressions;
    c->suppressed_until_ms = now_ms + MIN(ms, FLAP_HOLD_MAX_MS);
    if (c->n_suppressions < DOUBLINGS_MAX)
        c->n_suppressions++;
}

enum instance_state flap_next_state(struct registry *r, struct entry *e, uint64_t now_ms)
{
    const struct registry_options *o = &r->options;
    enum instance_state next = entry_desired_state(e, now_ms);
    if (o->flap_changes == 0 || instance_n_checks(&e->pub) == 0)
        return next;
    bool is_retry = o->is_shared && e->retry_ms != 0; /* A retry of a failed write was already counted. */
    if (is_retry || !is_flap(instance_stored_state(&e->pub), next))
        return next;
    bool has_overflowed = count_transition(e->pub.checks, o, now_ms);
    if (!has_overflowed)
        return next;
    suppress(e->pub.checks, o, now_ms);
    r->counts.suppressions++;
    return STATE_HELD;
}
