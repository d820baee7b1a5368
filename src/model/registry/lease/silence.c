/* The owner writes the instance again with the attribute SILENT and, unless the server checks it anyway, with a TCP
 * check of its port. The scheduler, the stores and the other nodes treat that like any registration, so the state
 * survives restarts and adoptions. The client's next REGISTER or RENEW replaces it. */
#include "model/registry/lease/silence.h"

#include <string.h>

#include "base/minmax.h"
#include "model/registry/emit.h"
#include "model/registry/health/checks.h"
#include "model/registry/lease/holder.h"
#include "model/registry/lease/lease.h"
#include "model/registry/lease/overdue.h"

#define SILENT_PERCENT 60 /* Of the time to the first deadline: two missed renewals, and time for a probe. */
#define EXTENSION_S    10

/* ── beginning and end ── */

/* Returns when the client last renewed the lease, or when this node started it. */
static uint64_t renewed_ms(const struct entry *e)
{
    uint64_t granted_ms = e->pub.spec->lease_ms + lease_slack(service_of(e)->registry, e);
    if (e->pub.checks != NULL)
        granted_ms += e->pub.checks->extended_s * UINT64_C(1000);
    return e->pub.deadline_ms - MIN(granted_ms, e->pub.deadline_ms);
}

uint64_t silence_due_ms(const struct entry *e)
{
    const struct instance_spec *d = e->pub.spec;
    if (!spec_has_keeper(d) || e->pub.is_silent)
        return UINT64_MAX;
    if (e->pub.state == STATE_LOST || e->pub.drains != 0)
        return UINT64_MAX;
    bool is_overlaid = e->pub.state == STATE_CRITICAL && e->pub.overlaid != STATE_NONE;
    if (is_overlaid) /* A write would end the overlay, and serve the instance again. */
        return UINT64_MAX;
    uint64_t limit_ms = d->lease_ms;
    if (renew_timeout_ms(d) != 0)
        limit_ms = MIN(limit_ms, renew_timeout_ms(d));
    uint64_t since_ms = MAX(renewed_ms(e), service_of(e)->registry->resumed_ms); /* A pause rejects renewals. */
    return since_ms + limit_ms * SILENT_PERCENT / 100;
}

/* Returns the value of SILENT, which says how the server can confirm the instance. */
static const char *choose_evidence(const struct instance *i)
{
    const struct instance_spec *d = i->spec;
    if (spec_is_checked_by_server(d, i->service->policy.check))
        return SILENT_CHECKED;
    bool has_default_check = d->n_checks == 0 && i->service->policy.check != NULL; /* A probe would replace it. */
    if (has_default_check || d->n_checks == SPEC_CHECKS_MAX)
        return SILENT_UNPROBED;
    return instance_is_healthy(i) && spec_may_accept_tcp(d) ? SILENT_PROBED : SILENT_UNPROBED;
}

struct silent_edit {
    const char **checks; /* has room for SPEC_CHECKS_MAX */
    const char *evidence;
};

static void set_silent(struct spec_input *in, const void *arg)
{
    const struct silent_edit *edit = arg;
    in->silent = edit->evidence;
    if (strcmp(edit->evidence, SILENT_PROBED) != 0)
        return;
    for (size_t k = 0; k < in->n_checks; k++)
        edit->checks[k] = in->checks[k];
    edit->checks[in->n_checks++] = PORT_PROBE;
    in->checks = edit->checks;
}

int silence_begin(const struct entry *e, struct instance_spec **out)
{
    const char *checks[SPEC_CHECKS_MAX];
    const struct silent_edit edit = {.checks = checks, .evidence = choose_evidence(&e->pub)};
    return spec_edit(e->pub.spec, set_silent, &edit, out, NULL) == 0 ? 0 : ERR_NOMEM;
}

static void clear_silent(struct spec_input *in, const void *spec)
{
    in->silent = NULL;
    if (spec_has_port_probe(spec))
        in->n_checks--;
}

int silence_end(const struct entry *e, struct instance_spec **out)
{
    return spec_edit(e->pub.spec, clear_silent, e->pub.spec, out, NULL) == 0 ? 0 : ERR_NOMEM;
}

/* ── evidence ── */

/* Returns the state of the instance's port probe, or NULL if this node runs none. */
static const struct check_state *port_probe_of(const struct instance *i)
{
    if (instance_n_checks(i) == 0 || !spec_has_port_probe(i->spec))
        return NULL;
    return &i->checks->states[i->checks->n - 1];
}

static bool is_heard(const struct instance *i)
{
    return !i->is_silent;
}

/* Returns whether the latest result of a health check is a failure, among the agent's checks or the server's. */
static bool has_failing_check(const struct instance *i, bool is_delegated)
{
    for (size_t k = 0; k < instance_n_checks(i); k++) {
        const struct check_spec *spec = &i->checks->specs[k];
        if (spec->is_delegated == is_delegated && !spec->has_tag && i->checks->states[k].fall > 0)
            return true;
    }
    return false;
}

bool silence_is_in_doubt(const struct instance *i)
{
    return i->is_silent && has_failing_check(i, false);
}

/* Returns whether this node has reason to believe that a healthy instance works. */
static bool is_confirmed(const struct instance *i)
{
    if (is_heard(i))
        return true;
    if (i->owner != NULL) /* See silence_is_in_doubt. */
        return i->state == STATE_PASSING && strcmp(attribute_text(i->spec, ATTRIBUTE_SILENT), SILENT_UNPROBED) != 0;
    for (size_t k = 0; k < instance_n_checks(i); k++) {
        const struct check_state *c = &i->checks->states[k];
        if (i->checks->specs[k].type != CHECK_TTL && c->has_succeeded && c->fall == 0)
            return true;
    }
    return false;
}

/* Returns whether one of the instance's names has nothing better than unconfirmed instances. */
static bool is_last_resort(const struct instance *i)
{
    bool has_other_cluster = i->service->policy.failover[0] != 0;
    return !has_other_cluster && instance_is_last_of_a_name(i, is_confirmed);
}

/* Returns whether the instances of clients that are heard could replace this one: they are half of the service, and
 * have its tags. If other silent instances counted, they would leave one by one until only one was left. */
static bool can_spare(const struct instance *i)
{
    const struct service *s = i->service;
    int64_t n_heard = (int64_t)s->n_served - s->n_silent;
    return 2 * n_heard >= (int64_t)s->n_served + s->n_failed && !instance_is_last_of_a_name(i, is_heard);
}

/* Returns whether the result of the port probe, or the lack of one, is enough to keep the instance. An open port is
 * weak evidence, because another program may have it by now. */
static bool is_port_sufficient(const struct instance *i, bool is_mass_silence)
{
    const struct check_state *port = port_probe_of(i);
    if (port == NULL)
        return is_mass_silence && is_last_resort(i);
    bool awaits_probe = port->rise == 0 && port->fall == 0; /* Thousands of first probes take some seconds. */
    if (port->has_succeeded || awaits_probe)
        return is_mass_silence || !can_spare(i);
    return port->kind != FAILURE_REFUSED && is_mass_silence && is_last_resort(i);
}

const char *instance_silence_reason(const struct instance *i)
{
    if (spec_is_from_consul(i->spec))
        return SILENT_CONSUL_REASON;
    if (!spec_has_port_probe(i->spec))
        return attribute_silent_reason(attribute_text(i->spec, ATTRIBUTE_SILENT));
    bool is_mass_silence = registry_silence_counts(const_service_entry_of(i->service)->registry).is_mass;
    if (is_mass_silence && is_confirmed(i))
        return "its client is silent; it stays because its port is open and most hosts are silent";
    if (is_mass_silence)
        return "its client is silent, like most, and its port does not respond; it stays if nothing better is left";
    if (!is_confirmed(i))
        return "its client is silent, and its port does not respond; it is about to leave";
    if (can_spare(i))
        return "its client is silent; it is about to leave, because other instances can replace it";
    return "its client is silent; it stays because its port is open and it cannot be spared";
}

/* Returns whether a silent instance is to stay registered. */
static bool should_stay(struct registry *r, struct entry *e, uint64_t now_ms)
{
    const struct instance *i = &e->pub;
    struct instance_checks *checks = i->checks;
    if (spec_is_from_consul(i->spec)) /* No client would register it again, so it outlasts a failure of its probe. */
        return checks->extended_s < SILENCE_MAX_S;
    bool is_mass_silence = hosts_are_mostly_silent(r, now_ms);
    bool is_healthy = instance_is_healthy(i) && instance_state_is_served(entry_health(e, now_ms));
    if (!is_healthy || has_failing_check(i, true)) /* The agent's last word outweighs an open port. */
        return false;
    if (registrant_is_revoked(i) || checks->extended_s >= SILENCE_MAX_S)
        return false;
    if (spec_is_checked_by_server(i->spec, i->service->policy.check))
        return true;
    checks->is_reassigned |= hosts_have_rival_claim(r, i->spec, renewed_ms(e));
    return !checks->is_reassigned && is_port_sufficient(i, is_mass_silence);
}

/* ── effects ── */

bool silence_defers_overdue(struct registry *r, struct entry *e, uint64_t now_ms)
{
    return e->pub.is_silent && should_stay(r, e, now_ms);
}

void silence_update_lease(struct registry *r, struct entry *e, uint64_t now_ms, struct effects *out)
{
    struct instance *i = &e->pub;
    uint64_t old_ms = i->deadline_ms;
    if (!i->is_silent || i->state == STATE_LOST)
        return;
    bool has_expired = old_ms <= now_ms;
    if (!has_expired && i->checks->extended_s == 0)
        return;
    if (!should_stay(r, e, now_ms)) {
        i->deadline_ms = MIN(old_ms, now_ms);
    } else if (has_expired) {
        i->deadline_ms = now_ms + EXTENSION_S * 1000;
        i->checks->extended_s += EXTENSION_S;
        lease_changed(out, e, old_ms);
    }
}

uint32_t silence_patience_ms(const struct instance *i, const struct check_spec *check, enum failure_kind kind,
                             uint32_t usual_ms)
{
    const struct check_state *port = port_probe_of(i);
    if (spec_is_from_consul(i->spec)) {
        bool has_closed_port = kind == FAILURE_REFUSED && port != NULL && port->has_succeeded;
        return !has_closed_port && is_last_resort(i) ? UINT32_MAX : usual_ms; /* A firewall may be the cause. */
    }
    bool is_port_probe = port != NULL && strcmp(check->text, PORT_PROBE) == 0;
    if (is_port_probe && !port->has_succeeded) /* A firewall may be the cause, so the lease decides as usual. */
        return UINT32_MAX;
    bool is_mass_silence = registry_silence_counts(const_service_entry_of(i->service)->registry).is_mass;
    bool may_be_cut_off = kind == FAILURE_TIMEOUT && is_mass_silence;
    return may_be_cut_off && is_last_resort(i) ? UINT32_MAX : usual_ms;
}
