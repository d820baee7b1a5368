/* Holds the state of an instance's checks, and derives from it the state and the deadlines of the instance. */
#include "model/registry/health/checks.h"

#include <stdlib.h>

#include "base/minmax.h"
#include "model/registry/cluster/host.h"
#include "model/registry/entry.h"
#include "model/registry/health/fail_fast.h"
#include "model/registry/health/flap.h"
#include "model/registry/lease/overdue.h"
#include "model/registry/lease/silence.h"
#include "model/registry/private.h"
#include "model/registry/quota/enforce.h"

void check_begin(struct check_state *c, const struct check_spec *spec, uint64_t now_ms)
{
    *c = (struct check_state){.status = spec->initial, .since_ms = now_ms, .expiry_ms = UINT64_MAX};
    c->is_assumed = spec->initial != CHECK_NONE;
    if (spec->type == CHECK_TTL)
        c->expiry_ms = now_ms + spec->interval_ms;
}

int checks_alloc(const struct instance_spec *d, struct instance_checks **out)
{
    /* Allocate at least one slot, because a reload may give the service a default check before the commit. */
    size_t n = MAX(d->n_checks, 1U);
    *out = calloc(1, sizeof(**out) + n * sizeof((*out)->states[0]));
    if (*out == NULL)
        return ERR_NOMEM;
    return 0;
}

void checks_attach(struct instance_checks *checks, struct instance_spec *owner, uint32_t epoch)
{
    checks->owner = spec_ref(owner);
    checks->specs = owner->more->checks;
    checks->n = owner->n_checks;
    checks->epoch = epoch;
}

void checks_clear(struct instance_checks *checks)
{
    if (checks == NULL)
        return;
    for (size_t i = 0; i < checks->n; i++)
        free(checks->states[i].output);
    checks->n = 0;
    checks->n_suppressions = 0;
    checks->flap_ms = checks->suppressed_until_ms = 0;
    checks->renew_by_ms = 0;
    checks->is_overdue = checks->is_reassigned = false;
    checks->extended_s = 0;
    spec_unref(checks->owner);
    checks->owner = NULL;
    checks->specs = NULL;
}

void checks_free(struct instance_checks *checks)
{
    checks_clear(checks);
    free(checks);
}

void checks_replace(struct entry *e, struct instance_checks *checks)
{
    const struct instance_checks *old = e->pub.checks;
    if (old != NULL) {
        checks->health = old->health;
        checks->n_suppressions = old->n_suppressions;
        checks->flap_ms = old->flap_ms;
        checks->movable_ms = old->movable_ms;
        checks->suppressed_until_ms = old->suppressed_until_ms;
    }
    checks_free(e->pub.checks);
    e->pub.checks = checks;
    e->pub.service->check_changes++;
}

enum check_status check_status_of(enum instance_state state)
{
    if (state == STATE_PASSING)
        return CHECK_PASSING;
    if (state == STATE_WARNING)
        return CHECK_WARNING;
    if (state == STATE_CRITICAL)
        return CHECK_CRITICAL;
    return CHECK_NONE;
}

void checks_restore(struct instance_checks *checks, enum instance_state state)
{
    for (size_t i = 0; checks != NULL && i < checks->n; i++) {
        if (checks->states[i].is_external || checks->specs[i].has_tag)
            continue;
        checks->states[i].status = check_status_of(state);
        checks->states[i].is_assumed = false;
    }
}

/* ── states ── */

enum instance_state check_health(const struct check_state *c)
{
    static const enum instance_state states[] = {STATE_STARTING, STATE_PASSING, STATE_WARNING, STATE_CRITICAL};
    return states[c->status];
}

enum instance_state health_state(const struct instance_checks *checks)
{
    if (checks != NULL && checks->is_overdue)
        return STATE_CRITICAL;
    enum instance_state worst = STATE_PASSING;
    for (size_t i = 0; checks != NULL && i < checks->n; i++) {
        if (checks->specs[i].has_tag)
            continue;
        enum instance_state one = check_health(&checks->states[i]);
        if (one == STATE_STARTING)
            return STATE_STARTING;
        worst = MAX(one, worst);
    }
    return worst;
}

enum instance_state entry_health(const struct entry *e, uint64_t now_ms)
{
    if (e->pub.owner != NULL) {
        if (e->pub.owner->is_down)
            return STATE_CRITICAL;
        if (spec_has_health_check(e->pub.spec, e->pub.service->policy.check))
            return STATE_STARTING; /* The owner runs the checks and will report the actual state. */
        return STATE_PASSING;
    }
    if (instance_has_lost_address(&e->pub, e->pub.spec))
        return STATE_CRITICAL;
    enum instance_state state = health_state(e->pub.checks);
    if (state != STATE_STARTING && entry_is_suppressed(e, now_ms))
        return STATE_HELD;
    if (state == STATE_PASSING && silence_is_in_doubt(&e->pub))
        return STATE_WARNING;
    return state;
}

/* Returns whether the transition undoes a failure or a warning. */
static bool is_recovery(enum instance_state from, enum instance_state to)
{
    if (from == STATE_WARNING)
        return to == STATE_PASSING;
    bool has_failed = from == STATE_CRITICAL || from == STATE_HELD;
    return has_failed && instance_state_is_served(to);
}

enum instance_state entry_desired_state(const struct entry *e, uint64_t now_ms)
{
    if (e->pub.state == STATE_LOST)
        return STATE_LOST;
    bool is_expired = e->pub.deadline_ms <= now_ms;
    if (is_expired && instance_is_retained(&e->pub))
        return STATE_LOST;
    if (e->pub.drains != 0)
        return STATE_DRAINING;
    enum instance_state stored = instance_stored_state(&e->pub);
    enum instance_state health = entry_health(e, now_ms);
    if (is_recovery(stored, health) && quota_postpones_recovery(e, now_ms))
        return stored;
    return health;
}

enum instance_state instance_checked_state(struct instance *i, uint64_t now_ms)
{
    const struct entry *e = entry_of(i);
    if (i->drains != 0 || i->state == STATE_LOST)
        return i->state;
    if (i->owner != NULL) { /* This node only stands in, so it acknowledges no renewals. */
        bool may_be_overdue = instance_stored_state(i) == STATE_CRITICAL && renew_timeout_ms(i->spec) > 0;
        bool awaits_reports = !spec_is_checked_by_server(i->spec, NULL) && spec_has_health_check(i->spec, NULL);
        if (may_be_overdue && !awaits_reports)
            return STATE_CRITICAL;
        return health_state(i->checks);
    }
    for (size_t k = 0; k < instance_n_checks(i); k++) /* No timer runs during a pause. */
        if (!i->checks->specs[k].has_tag && i->checks->states[k].expiry_ms <= now_ms)
            return STATE_CRITICAL;
    return entry_health(e, now_ms);
}

bool instance_is_movable(struct instance *i, uint64_t now_ms)
{
    return entry_of(i)->binding == NULL && i->checks->movable_ms <= now_ms; /* A takeover would end a SESSION. */
}

void checks_reconsider(struct entry *e, uint64_t now_ms)
{
    enum failure_kind kind;
    struct instance_checks *checks = e->pub.checks;
    if (!instance_has_failed_fast(&e->pub, now_ms, &kind))
        return;
    if (instance_may_store_failure(&e->pub, kind))
        return;
    if (checks->is_overdue)
        overdue_postpone(e, now_ms);
    for (size_t k = 0; k < checks->n; k++)
        if (checks->states[k].status == CHECK_CRITICAL && !checks->specs[k].has_tag)
            checks->states[k].status = CHECK_PASSING; /* The failures still count towards the slow threshold. */
    e->pub.service->check_changes++;
}

/* ── deadlines ── */

uint64_t checks_due_ms(const struct entry *e)
{
    uint64_t due = UINT64_MAX;
    for (size_t i = 0; i < instance_n_checks(&e->pub); i++)
        due = MIN(e->pub.checks->states[i].expiry_ms, due);
    return due;
}

uint64_t remove_due_ms(const struct entry *e)
{
    if (e->is_static)
        return UINT64_MAX;
    uint64_t due_ms = UINT64_MAX;
    for (size_t i = 0; i < instance_n_checks(&e->pub); i++) {
        const struct check_state *c = &e->pub.checks->states[i];
        uint32_t remove_ms = e->pub.checks->specs[i].remove_ms;
        if (c->status != CHECK_CRITICAL || remove_ms == 0 || c->is_unconfirmed)
            continue;
        /* Allow extra time after a pause of this node, because it rejected every REPORT. */
        uint64_t earliest_ms = service_of(e)->registry->resumed_ms + remove_ms / 2;
        uint64_t end_ms = MAX(c->since_ms + remove_ms, earliest_ms);
        due_ms = MIN(due_ms, end_ms);
    }
    /* Removal is postponed during protection mode, because the failures may have a common external cause. */
    uint64_t protection_end_ms = service_protection_end_ms(e->pub.service);
    if (protection_end_ms != UINT64_MAX)
        return MAX(due_ms, protection_end_ms);
    return due_ms;
}
