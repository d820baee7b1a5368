/* Sets the single timer of a registered instance, which fires at its earliest deadline, such as the end of its lease.
 *
 * Renewals do not move the timer. When it fires, it usually finds that the deadline has moved and is simply rearmed. */
#include "model/registry/lease/timer.h"

#include "base/clock.h"
#include "base/minmax.h"
#include "model/registry/entry.h"
#include "model/registry/health/check_tags.h"
#include "model/registry/health/checks.h"
#include "model/registry/health/evidence.h"
#include "model/registry/health/verdict.h"
#include "model/registry/lease/overdue.h"
#include "model/registry/lease/silent.h"
#include "model/registry/private.h"
#include "model/registry/quota/enforce.h"

#define PACE_MS 100 /* Delay of a health change that waits for others of its author (quota_paces_health). */

uint64_t instance_state_end_ms(const struct instance *i)
{
    if (i->verdict.state == STATE_LOST)
        return instance_end_ms(i);
    bool has_local_checks = i->checks != NULL && i->remote_owner == NULL;
    if (i->verdict.state == STATE_SUPPRESSED && has_local_checks)
        return i->checks->suppressed_until_ms;
    return UINT64_MAX;
}

/* Returns when a registered instance expires, or its flap suppression, its lost state or its RENEW_TIMEOUT ends, or its
 * client counts as silent. While the quota postpones its recovery, it is looked at regularly. */
static uint64_t timeout_ms(const struct entry *e, uint64_t now_ms)
{
    uint64_t end_ms = instance_state_end_ms(&e->pub);
    if (e->pub.verdict.state != STATE_LOST && quota_postpones_recovery(e, now_ms))
        end_ms = now_ms + RETRY_MS;
    if (e->pub.verdict.state == STATE_LOST) /* A failed delete waits for its retry. */
        end_ms = MAX(end_ms, (uint64_t)e->retry_ms);
    else
        end_ms = MIN(end_ms, instance_end_ms(&e->pub));
    end_ms = MIN(end_ms, MAX(silent_due_ms(e), (uint64_t)e->retry_ms));
    return clock_earlier(end_ms, overdue_due_ms(e));
}

/* Returns the retry time if a failed state write or a changed static definition is outstanding. Otherwise returns when
 * a check's `remove=` option removes the instance, but not before the retry time, or UINT64_MAX for never. */
static uint64_t next_write_ms(const struct entry *e)
{
    uint64_t retry_ms = e->retry_ms;
    if (e->is_unsaved || e->is_static_dirty)
        return retry_ms;
    uint64_t remove_ms = remove_due_ms(e);
    return MAX(remove_ms, retry_ms);
}

/* Returns the earliest time at which entry_reconcile has work for a locally owned entry without a pending write. */
static uint64_t due_ms(const struct entry *e, uint64_t now_ms)
{
    if (e->is_static_dirty && e->retry_ms <= now_ms)
        return now_ms;
    if (!entry_is_registered(e)) {
        uint64_t block_end_ms = MAX(e->pub.deadline_ms, now_ms);
        if (e->is_static_dirty)
            return clock_earlier(e->retry_ms, block_end_ms);
        return block_end_ms;
    }
    if (entry_is_outdated(e, now_ms) || check_tags_are_outdated(e, now_ms))
        /* A shortened lease may already have expired. Use the past deadline so that the timing wheel adds no delay. */
        return clock_earlier(now_ms, e->pub.deadline_ms);
    uint64_t due = clock_earlier(timeout_ms(e, now_ms), next_write_ms(e));
    if (e->pub.checks == NULL)
        return due;
    return clock_earlier(due, clock_earlier(checks_due_ms(e), evidence_due_ms(&e->pub, now_ms)));
}

uint64_t entry_due_ms(const struct entry *e, uint64_t now_ms)
{
    if (e->pending != NULL || e->pub.remote_owner != NULL)
        return UINT64_MAX;
    uint64_t due = due_ms(e, now_ms);
    if (due <= now_ms && entry_is_registered(e) && quota_paces_health(e))
        due = MAX(due, clock_earlier(now_ms + PACE_MS, e->pub.deadline_ms));
    if (!service_of(e)->registry->options.is_shared)
        return due;
    if (due <= now_ms && entry_has_tombstone(e)) /* The block has ended, but the entry must stay with its record. */
        return UINT64_MAX;
    /* In a cluster, a failed write has no effect and is retried at retry_ms. */
    return MAX(due, (uint64_t)e->retry_ms);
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
