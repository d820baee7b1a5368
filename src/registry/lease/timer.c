/* The single timer of an entry, which fires at its earliest deadline.
 *
 * Renewals do not move the timer. When it fires, it usually finds that the deadline has moved and is simply rearmed. */
#include "registry/lease/timer.h"

#include "base/clock.h"
#include "registry/entry.h"
#include "registry/health/check_tags.h"
#include "registry/health/checks.h"
#include "registry/lease/overdue.h"
#include "registry/private.h"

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
