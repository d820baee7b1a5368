/* Translates check states into the terms of grade/grade.h. It decides nothing, and changes nothing. */
#include "model/registry/health/evidence.h"

#include "base/minmax.h"
#include "model/registry/health/checks.h"
#include "model/registry/lease/overdue.h"
#include "model/registry/lease/silent.h"

struct evidence evidence_begin(const struct instance *i, uint64_t now_ms)
{
    struct evidence ev = {.previous = instance_own_verdict(i).finding, .has_passed = i->has_passed};
    ev.sighted_ms = UINT32_MAX;
    if (i->checks != NULL && i->checks->blind_ms != 0)
        ev.sighted_ms = (uint32_t)MIN(now_ms - i->checks->blind_ms, UINT32_MAX);
    if (i->is_silent && hosts_are_all_silent(&const_service_entry_of(i->service)->registry->hosts))
        ev.sighted_ms = 0; /* Only the owner keeps blind_ms up to date. */
    return ev;
}

static struct observation observe(const struct check_spec *spec, const struct check_state *c, uint64_t now_ms)
{
    if (c->status != CHECK_CRITICAL)
        return (struct observation){.sign = c->status == CHECK_NONE ? SIGN_PENDING : SIGN_SUCCESS};
    struct observation o = {.sign = SIGN_ERROR};
    if (c->kind == FAILURE_REFUSED)
        o.sign = SIGN_REFUSED;
    else if (spec->type != CHECK_TTL && probe_is_unanswered(spec, c->kind, c->timeout))
        o.sign = SIGN_NO_REPLY;
    bool has_never_passed = c->is_assumed && spec->initial != CHECK_NONE;
    bool has_reached_fixed_threshold = c->fall > 0 && !check_is_adaptive(c, spec);
    if (c->is_external || has_never_passed || has_reached_fixed_threshold)
        o.failing_ms = FAILING_FINAL;
    else if (c->fall > 0) /* Otherwise it is recovering, or was restored from a verdict. */
        o.failing_ms = (uint32_t)MIN(now_ms - c->failing_since_ms, FAILING_FINAL - 1);
    return o;
}

static void merge(struct observation *all, struct observation one)
{
    all->sign = MAX(all->sign, one.sign);
    all->failing_ms = MAX(all->failing_ms, one.failing_ms);
}

void evidence_add_check(struct evidence *ev, const struct instance_spec *source, size_t k, const struct check_state *c,
                        uint64_t now_ms)
{
    const struct check_spec *spec = &source->more->checks[k];
    if (spec->has_tag)
        return;
    const struct observation o = observe(spec, c, now_ms);
    ev->has_warning |= c->status == CHECK_WARNING;
    if (spec->is_delegated)
        merge(&ev->reported, o);
    else if (!check_is_port_probe(source, k))
        merge(&ev->probed, o);
    else if (c->kind != FAILURE_ERROR) /* Otherwise the server may not probe the address. */
        ev->port = o;
}

struct evidence evidence_collect(const struct instance *i, uint64_t now_ms)
{
    struct evidence ev = evidence_begin(i, now_ms);
    bool is_imported = i->is_silent && spec_is_from_consul(i->spec);
    for (size_t k = 0; k < instance_n_checks(i); k++) {
        struct check_state c = i->checks->states[k];
        /* Nobody has planned for this node to probe such an instance, so a firewall may always have been in the way. */
        bool is_unplanned = (is_imported || i->remote_owner != NULL) && i->checks->specs[k].type != CHECK_TTL;
        if (is_unplanned && !c.has_succeeded && c.fall > 0) {
            c.kind = FAILURE_TIMEOUT;
            c.timeout = TIMEOUT_NONE;
            if (c.is_unconfirmed)
                ev.sighted_ms = 0;
        }
        evidence_add_check(&ev, i->checks->source, k, &c, now_ms);
    }
    if (is_imported) /* No client could bring it back, and whatever has cut off Consul may affect the probes. */
        ev.sighted_ms = 0;
    else
        silent_add_evidence(i, now_ms, &ev);
    return ev;
}

/* Returns the evidence that the verdict of another node's instance implies. */
static struct evidence infer_evidence(const struct instance *i, uint64_t now_ms)
{
    const struct verdict v = instance_own_verdict(i);
    struct evidence ev = evidence_begin(i, now_ms);
    const struct check_spec *fallback = i->service->policy.check;
    bool is_probed = spec_is_checked_by_server(i->spec, fallback);
    const struct check_spec spec = {.type = CHECK_TTL, .is_delegated = !is_probed};
    const struct check_state state = {.status = check_status_of(v, &spec)};
    if (spec_has_health_check(i->spec, fallback))
        *(is_probed ? &ev.probed : &ev.reported) = observe(&spec, &state, now_ms);
    if (v.finding == FINDING_FAILED && spec_is_bound(i->spec)) /* Its node may be down. */
        ev.probed = (struct observation){SIGN_ERROR, FAILING_FINAL};
    ev.has_warning = v.state == STATE_WARNING;
    ev.is_silent = verdict_implies_overdue(i, v);
    if (finding_rests_on_port(v.finding))
        ev.port.sign = SIGN_PENDING;
    return ev;
}

struct evidence instance_evidence(const struct instance *i, uint64_t now_ms)
{
    if (i->remote_owner != NULL && instance_n_checks(i) == 0)
        return infer_evidence(i, now_ms);
    struct evidence ev = evidence_collect(i, now_ms);
    for (size_t k = 0; i->remote_owner == NULL && k < instance_n_checks(i); k++) /* No timer runs during a pause. */
        if (!i->checks->specs[k].has_tag && i->checks->states[k].expiry_ms <= now_ms)
            merge(&ev.probed, (struct observation){SIGN_ERROR, FAILING_FINAL});
    return ev;
}

struct verdict evidence_verdict(const struct evidence *ev)
{
    if (ev->probed.sign == SIGN_PENDING || ev->reported.sign == SIGN_PENDING)
        return plain_verdict(STATE_STARTING);
    enum finding finding = grade_instance(ev);
    if (finding >= FINDING_FAILING)
        return (struct verdict){STATE_CRITICAL, finding};
    return (struct verdict){ev->has_warning ? STATE_WARNING : STATE_PASSING, finding};
}

uint64_t evidence_due_ms(const struct instance *i, uint64_t now_ms)
{
    uint64_t due_ms = UINT64_MAX;
    for (size_t k = 0; k < instance_n_checks(i); k++) {
        const struct check_state *c = &i->checks->states[k];
        uint64_t end_ms = c->failing_since_ms + GRADE_PATIENCE_MS;
        if (c->status == CHECK_CRITICAL && c->fall > 0 && end_ms > now_ms)
            due_ms = MIN(due_ms, end_ms);
    }
    if (i->is_silent && i->checks != NULL && i->checks->renewed_ms + GRADE_VACANCY_MS > now_ms)
        due_ms = MIN(due_ms, i->checks->renewed_ms + GRADE_VACANCY_MS);
    uint64_t limit_ms = silent_limit_ms(i);
    return limit_ms > now_ms ? MIN(due_ms, limit_ms) : due_ms;
}
