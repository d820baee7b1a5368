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
#include "registry/health/protection.h"

#include <stdlib.h>

#include "registry/change.h"
#include "registry/emit.h"
#include "registry/entry.h"
#include "registry/private.h"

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
    struct protection *g = calloc(1, sizeof(*g));
    if (g == NULL)
        return ERR_NOMEM;
    wheel_entry_init(&g->timer);
    g->service = s;
    *out = g;
    return 0;
}

void protection_count(struct entry *e)
{
    struct instance *i = &e->pub;
    if (instance_state_is_served(instance_own_state(i)))
        i->has_passed = true;
    else if (i->state == STATE_NONE || instance_own_state(i) == STATE_STARTING)
        i->has_passed = false;
    bool has_failed = i->state == STATE_CRITICAL || i->state == STATE_HELD || i->state == STATE_LOST;
    bool is_failed = has_failed && i->has_passed && !i->is_draining && !i->is_host_drained;
    i->service->n_failed += (uint32_t)is_failed - (uint32_t)i->is_failed;
    i->is_failed = is_failed;
}

static bool is_below_threshold(const struct service *s)
{
    uint64_t all = (uint64_t)s->n_served + s->n_failed;
    return s->n_failed > 0 && (uint64_t)s->n_served * 100 < all * s->policy.protect_threshold;
}

static uint64_t remaining_ms(const struct protection *g)
{
    uint64_t budget_ms = g->service->pub.policy.protect_time_ms;
    return budget_ms > g->used_ms ? budget_ms - g->used_ms : 0;
}

uint64_t service_protection_end_ms(const struct service *s)
{
    const struct protection *g = CONTAINER_OF((struct service *)(uintptr_t)s, struct service_entry, pub)->protection;
    return s->is_protected ? g->began_ms + remaining_ms(g) : UINT64_MAX;
}

uint64_t instance_state_end_ms(const struct instance *i)
{
    if (i->state == STATE_HELD)
        return i->checks != NULL && i->owner == NULL ? i->checks->suppressed_until_ms : UINT64_MAX;
    return i->state == STATE_LOST ? instance_end_ms(i) : UINT64_MAX;
}

static void set_protected(struct registry *r, struct protection *g, bool is_on, uint64_t now_ms, struct effects *out)
{
    if (is_on) {
        g->began_ms = now_ms;
        wheel_arm(&r->protections, &g->timer, now_ms + remaining_ms(g));
        r->counts.protections_started++;
    } else {
        g->used_ms += now_ms - g->began_ms;
        wheel_disarm(&r->protections, &g->timer);
    }
    r->counts.protections += (uint64_t)is_on - (uint64_t)!is_on;
    g->service->pub.is_protected = is_on;
    service_changed(r, g->service, is_on ? CHANGE_PROTECTION_STARTED : CHANGE_PROTECTION_ENDED, out);
}

void protection_update(struct registry *r, struct service_entry *s, bool may_begin, uint64_t now_ms,
                       struct effects *out)
{
    struct protection *g = s->protection;
    if (g == NULL)
        return;
    bool is_low = is_below_threshold(&s->pub);
    if (is_low && !g->is_low && now_ms - g->recovered_ms >= s->pub.policy.protect_time_ms)
        g->used_ms = 0;
    if (!is_low && g->is_low)
        g->recovered_ms = now_ms;
    g->is_low = is_low;
    if (s->pub.is_protected ? !is_low : is_low && may_begin && remaining_ms(g) > 0)
        set_protected(r, g, is_low, now_ms, out);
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
        struct wheel_entry *w = rc == 0 ? wheel_pop(&r->protections, now_ms) : NULL;
        if (w == NULL)
            return n > 0 ? (int)n : rc;
        set_protected(r, CONTAINER_OF(w, struct protection, timer), false, now_ms, out);
    }
    return (int)n;
}
