/* Derives an instance's health state (its verdict) from the evidence of its checks, and decides when to store it. Data
 * flows one way: from the results of checks to evidence, and from there to a verdict, which is stored together with
 * that evidence. verdict_complete goes back, for a record without evidence. */
#include "model/registry/health/verdict.h"

#include "model/registry/cluster/host.h"
#include "model/registry/health/checks.h"
#include "model/registry/health/evidence.h"
#include "model/registry/health/flap.h"
#include "model/registry/lease/overdue.h"
#include "model/registry/quota/enforce.h"

/* ── records without evidence ── */

static enum check_outcome implied_outcome(const struct instance *i, struct verdict v, size_t k)
{
    char tag[CHECK_SPEC_TEXT_MAX];
    const struct check_spec *check = instance_check_spec(i, k);
    if (check->has_tag)
        return spec_has_check_tag(i->spec, check_tag(check, tag)) ? CHECK_OUTCOME_PASSING : CHECK_OUTCOME_NONE;
    if (v.state == STATE_PASSING)
        return CHECK_OUTCOME_PASSING;
    if (v.state == STATE_WARNING)
        return CHECK_OUTCOME_WARNING;
    if (v.state != STATE_CRITICAL)
        return CHECK_OUTCOME_NONE;
    bool is_blameless = check->is_delegated && finding_rules[v.finding].is_from_silent_client;
    return is_blameless ? CHECK_OUTCOME_PASSING : CHECK_OUTCOME_CRITICAL;
}

static bool implies_overdue(const struct instance *i, struct verdict v)
{
    bool is_kept = i->is_silent && spec_has_keeper(i->spec);
    if (!is_kept && renew_timeout_ms(i->spec) == 0)
        return false;
    if (finding_rules[v.finding].is_from_silent_client || v.finding == FINDING_LAST_REPORT)
        return true;
    return v.state == STATE_CRITICAL && !spec_has_health_check(i->spec, i->service->policy.check);
}

struct verdict verdict_complete(const struct instance *i, struct verdict v)
{
    if (v.evidence.is_recorded || i->spec == NULL)
        return v;
    v.evidence = (struct stored_evidence){.is_overdue = implies_overdue(i, v)};
    for (size_t k = 0; k < instance_n_check_specs(i); k++)
        stored_outcome_add(&v.evidence, k, implied_outcome(i, v, k));
    return v;
}

/* ── building ── */

struct verdict verdict_build(const struct instance *i, const struct instance_spec *spec, const struct evidence *ev,
                             uint64_t now_ms)
{
    struct verdict v = {.finding = grade_instance(ev), .evidence = ev->checks};
    v.evidence.is_overdue = ev->is_silent && v.finding > FINDING_UNSTEADY;
    if (v.evidence.is_overdue || i->stored.evidence.is_overdue) /* This needs a record even without checks. */
        v.evidence.is_recorded = true;
    if (instance_has_lost_address(i, spec))
        v = verdict_in_state(v, STATE_CRITICAL);
    else if (ev->probed.sign == SIGN_PENDING || ev->reported.sign == SIGN_PENDING)
        v = verdict_in_state(v, STATE_STARTING);
    else if (entry_is_suppressed(const_entry_of(i), now_ms))
        v = verdict_in_state(v, STATE_SUPPRESSED);
    else if (v.finding >= FINDING_FAILING)
        v.state = STATE_CRITICAL;
    else
        v.state = ev->has_warning ? STATE_WARNING : STATE_PASSING;
    return v;
}

struct verdict verdict_of_dead_node(const struct instance *i)
{
    struct verdict v = plain_verdict(STATE_CRITICAL);
    for (size_t k = 0; k < instance_n_check_specs(i); k++) {
        stored_outcome_add(&v.evidence, k, CHECK_OUTCOME_NONE);
        v.evidence.is_recorded = true;
    }
    return v;
}

struct verdict entry_health(const struct entry *e, uint64_t now_ms)
{
    const struct instance *i = &e->pub;
    if (i->remote_owner == NULL) {
        const struct evidence ev = evidence_collect(i, now_ms);
        return verdict_build(i, i->spec, &ev, now_ms);
    }
    if (i->remote_owner->is_down)
        return verdict_of_dead_node(i);
    bool awaits_owner = spec_has_health_check(i->spec, i->service->policy.check);
    return verdict_in_state(instance_stored_verdict(i), awaits_owner ? STATE_STARTING : STATE_PASSING);
}

/* ── writing ── */

/* Returns whether the transition undoes a failure or a warning. */
static bool is_recovery(enum instance_state from, enum instance_state to)
{
    if (from == STATE_WARNING)
        return to == STATE_PASSING;
    bool has_failed = from == STATE_CRITICAL || from == STATE_SUPPRESSED;
    return has_failed && instance_state_is_healthy(to);
}

struct verdict entry_desired_verdict(const struct entry *e, uint64_t now_ms)
{
    if (e->pub.verdict.state == STATE_LOST)
        return plain_verdict(STATE_LOST);
    const struct verdict health = entry_health(e, now_ms);
    if (e->pub.drains != 0)
        return verdict_in_state(health, STATE_DRAINING);
    if (is_recovery(e->pub.stored.state, health.state) && quota_postpones_recovery(e, now_ms))
        return instance_stored_verdict(&e->pub);
    return health;
}

/* The spec has the status of an external check, and the finding says what matters of a port probe. */
static bool deserves_own_write(const struct instance_checks *checks, size_t k, uint64_t now_ms)
{
    const struct check_state *c = &checks->states[k];
    if (c->is_external || check_is_port_probe(checks->source, k))
        return false;
    return check_has_results(c) && check_noisy_until_ms(c) <= now_ms;
}

static bool has_new_evidence(const struct instance *i, struct stored_evidence evidence, uint64_t now_ms)
{
    if (!evidence.is_recorded)
        return false;
    for (size_t k = 0; k < instance_n_checks(i); k++)
        if (stored_outcome(evidence, k) != certain_outcome(i->stored.evidence, k) &&
            deserves_own_write(i->checks, k, now_ms))
            return true;
    return evidence.is_overdue != i->stored.evidence.is_overdue || evidence.syns != i->stored.evidence.syns;
}

bool verdict_needs_write(const struct entry *e, struct verdict v, uint64_t now_ms)
{
    if (!verdict_equal(v, instance_stored_verdict(&e->pub)))
        return true;
    return has_new_evidence(&e->pub, v.evidence, now_ms) && !quota_postpones_recovery(e, now_ms);
}

bool entry_is_outdated(const struct entry *e, uint64_t now_ms)
{
    return verdict_needs_write(e, entry_desired_verdict(e, now_ms), now_ms);
}
