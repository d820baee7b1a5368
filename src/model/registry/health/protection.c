/* Protection mode. When many instances of a service fail at once, a fault in this server or the network is the more
 * likely cause, so the failed instances are still served for a limited time.
 *
 * An instance counts as failed if it was served and is now critical, suppressed or lost (its lease has expired).
 * Instances that deregistered, are draining or never passed a check are neither counted nor served.
 *
 *     ratio = served / (served + failed)
 *     off ──a failure takes the ratio below the threshold──► on ──the ratio recovers, or time runs out──► off
 *
 * A failure can start protection, but a deregistration that lowers the ratio cannot. protect_time is a total budget
 * that resets once the service has been healthy for the same duration, so repeated failures cannot extend protection
 * forever. If a threshold is set, a lost instance is retained for protect_time even while protection is off, because
 * the first leases expire before a mass failure is detected.
 *
 * Counters are updated in O(1) at each state change, and the publisher reads `is_protected` and `is_failed`. The only
 * allocation happens when the service is created or a reload sets the threshold. */
#include "model/registry/health/protection.h"

#include <stdlib.h>

#include "model/registry/change.h"
#include "model/registry/emit.h"
#include "model/registry/entry.h"
#include "model/registry/private.h"

/* The protection mode state of a service. */
struct protection {
    struct wheel_entry timer; /* Armed in registry->protections while protection is active. */
    struct service_entry *service;
    uint64_t began_ms;     /* Start of the current protection period, on the lease clock. */
    uint64_t used_ms;      /* Part of the protect_time budget that earlier periods have consumed. */
    uint64_t recovered_ms; /* Lease clock time at which the healthy ratio last returned to the threshold. */
    bool is_low;           /* The ratio of healthy instances is below protect_threshold. */
};

int protection_new(struct service_entry *s, struct protection **out)
{
    struct protection *p = calloc(1, sizeof(*p));
    if (p == NULL)
        return ERR_NOMEM;
    wheel_entry_init(&p->timer);
    p->service = s;
    *out = p;
    return 0;
}

void protection_count(struct entry *e)
{
    struct instance *i = &e->pub;
    if (finding_rules[instance_own_verdict(i).finding].grade != GRADE_DOWN)
        i->has_passed = true;
    else if (i->state == STATE_NONE || instance_own_state(i) == STATE_STARTING)
        i->has_passed = false;
    bool has_failed = i->state == STATE_CRITICAL || i->state == STATE_HELD || i->state == STATE_LOST;
    bool is_drained = i->drains != 0 || i->is_host_drained;
    bool is_failed = has_failed && i->has_passed && !is_drained;
    i->service->n_failed += (uint32_t)is_failed - (uint32_t)i->is_failed;
    i->is_failed = is_failed;
}

/* Returns whether the healthy instances are less than protect_threshold percent of the healthy and failed ones. */
static bool is_below_threshold(const struct service *s)
{
    uint64_t all = (uint64_t)s->n_healthy + s->n_failed;
    return s->n_failed > 0 && (uint64_t)s->n_healthy * 100 < all * s->policy.protect_threshold;
}

/* Returns the part of the protect_time budget that earlier periods have left. */
static uint64_t remaining_ms(const struct protection *p)
{
    uint64_t budget_ms = p->service->pub.policy.protect_time_ms;
    if (p->used_ms >= budget_ms)
        return 0;
    return budget_ms - p->used_ms;
}

uint64_t service_protection_end_ms(const struct service *s)
{
    if (!s->is_protected)
        return UINT64_MAX;
    const struct protection *p = const_service_entry_of(s)->protection;
    return p->began_ms + remaining_ms(p);
}

uint64_t instance_state_end_ms(const struct instance *i)
{
    if (i->state == STATE_LOST)
        return instance_end_ms(i);
    bool has_local_checks = i->checks != NULL && i->owner == NULL;
    if (i->state == STATE_HELD && has_local_checks)
        return i->checks->suppressed_until_ms;
    return UINT64_MAX;
}

/* Puts the service in protection mode for the rest of its protect_time budget, and reports the change. */
static void begin_protection(struct registry *r, struct protection *p, uint64_t now_ms, struct effects *out)
{
    p->began_ms = now_ms;
    wheel_arm(&r->protections, &p->timer, now_ms + remaining_ms(p));
    r->counts.protections_started++;
    r->counts.protections++;
    p->service->pub.is_protected = true;
    service_changed(r, p->service, CHANGE_PROTECTION_STARTED, out);
}

/* Takes the service out of protection mode, deducts the period from its protect_time budget, and reports the change. */
static void end_protection(struct registry *r, struct protection *p, uint64_t now_ms, struct effects *out)
{
    p->used_ms += now_ms - p->began_ms;
    wheel_disarm(&r->protections, &p->timer);
    r->counts.protections--;
    p->service->pub.is_protected = false;
    service_changed(r, p->service, CHANGE_PROTECTION_ENDED, out);
}

/* Records whether the service is below its threshold. If it falls below after being healthy for protect_time, it has
 * its whole budget again. */
static void set_low(struct protection *p, bool is_low, uint64_t now_ms)
{
    if (is_low == p->is_low)
        return;
    p->is_low = is_low;
    if (!is_low)
        p->recovered_ms = now_ms;
    else if (now_ms - p->recovered_ms >= p->service->pub.policy.protect_time_ms)
        p->used_ms = 0;
}

void protection_update(struct registry *r, struct service_entry *s, bool may_begin, uint64_t now_ms,
                       struct effects *out)
{
    struct protection *p = s->protection;
    if (p == NULL)
        return;
    set_low(p, is_below_threshold(&s->pub), now_ms);
    if (s->pub.is_protected) {
        if (!p->is_low)
            end_protection(r, p, now_ms, out);
        return;
    }
    if (p->is_low && may_begin && remaining_ms(p) > 0)
        begin_protection(r, p, now_ms, out);
}

void protection_state_changed(struct registry *r, const struct entry *e, enum instance_state old, uint64_t now_ms,
                              struct effects *out)
{
    bool has_just_failed = instance_state_is_healthy(old) && e->pub.is_failed;
    protection_update(r, service_of(e), has_just_failed, now_ms, out);
}

void protection_configured(struct registry *r, struct service_entry *s, bool may_begin, uint64_t now_ms,
                           struct effects *out)
{
    protection_update(r, s, may_begin, now_ms, out);
    if (s->pub.is_protected)
        wheel_arm(&r->protections, &s->protection->timer, service_protection_end_ms(&s->pub));
    if (s->pub.policy.protect_threshold > 0)
        return;
    free(s->protection); /* With a threshold of 0, protection has already ended above. */
    s->protection = NULL;
}

int protections_expire(struct registry *r, uint32_t max, uint64_t now_ms, struct effects *out)
{
    uint32_t n = 0;
    for (; n < max; n++) {
        int rc = effects_reserve(out, 1, 0);
        if (rc != 0 && n == 0)
            return rc;
        if (rc != 0)
            break;
        struct wheel_entry *timer = wheel_pop(&r->protections, now_ms);
        if (timer == NULL)
            break;
        end_protection(r, CONTAINER_OF(timer, struct protection, timer), now_ms, out);
    }
    return (int)n;
}
