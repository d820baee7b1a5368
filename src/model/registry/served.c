/* To add a rule, add a reason, its row here and in docs/architecture.md, and its condition below.
 *
 * DNS does not call these functions for a query. The publisher stores instance_is_healthy and is_failed with each
 * member, and a name selects members by these flags, so that protection mode and on_empty cost no pass over a service.
 * A change of what instance_own_reason reads must therefore be counted and reported, as in entry_set_unresolved. */
#include "model/registry/served.h"

const struct served_rule served_rules[N_SERVED_REASONS] = {
    [REASON_HIDDEN] = {"hidden", true, false, "a dot in its service's name or the zone file keeps it out of DNS"},
    [REASON_STANDBY] = {"standby", true, true, "standby, because another instance has a lower priority value"},
    [REASON_PASSING] = {"passing", true, true, "it is healthy"},
    [REASON_WARNING] = {"warning", true, true, "a check reports a warning"},
    [REASON_PROTECTED] = {"protected", true, true, "it has failed, but protection mode serves it"},
    [REASON_ANY_STATE] = {"any_state", false, true, "the name includes it regardless of health"},
    [REASON_ON_EMPTY] = {"on_empty", false, true, "no instance is healthy, so on_empty = all includes it"},
    [REASON_DRAINING] = {"draining", false, false, "it is drained"},
    [REASON_MAINTENANCE] = {"maintenance", false, false, "its host is drained"},
    [REASON_LOST] = {"lost", false, false, "its lease was not renewed"},
    [REASON_HELD] = {"held", false, false, "its health changes too often"},
    [REASON_UNRESOLVED] = {"unresolved", false, false, "its host name has no address"},
    [REASON_STARTING] = {"starting", false, false, "its checks have not passed yet"},
    [REASON_CRITICAL] = {"critical", false, false, "it has failed"},
};

enum served_reason instance_own_reason(const struct instance *i)
{
    if (i->state == STATE_DRAINING)
        return REASON_DRAINING;
    if (i->state == STATE_MAINTENANCE)
        return REASON_MAINTENANCE;
    if (i->state == STATE_LOST)
        return REASON_LOST;
    if (i->state == STATE_HELD)
        return REASON_HELD;
    if (i->is_unresolved)
        return REASON_UNRESOLVED;
    if (i->state == STATE_STARTING)
        return REASON_STARTING;
    if (i->state == STATE_PASSING)
        return REASON_PASSING;
    if (i->state == STATE_WARNING)
        return REASON_WARNING;
    return REASON_CRITICAL;
}

enum served_reason instance_reason(const struct instance *i, struct served_name name)
{
    enum served_reason own = instance_own_reason(i);
    bool is_healthy = served_rules[own].is_served;
    bool is_protected = i->is_failed && i->service->is_protected;
    if (is_healthy || is_protected) {
        if (name.is_hidden)
            return REASON_HIDDEN;
        if (name.is_outranked)
            return REASON_STANDBY;
        return is_healthy ? own : REASON_PROTECTED;
    }
    if (name.is_hidden || i->is_unresolved)
        return own;
    if (name.ignores_health)
        return REASON_ANY_STATE;
    if (name.is_fallback)
        return REASON_ON_EMPTY;
    return own;
}

uint16_t instance_srv_weight(const struct instance *i)
{
    uint16_t weight = i->spec->weight;
    if (i->state == STATE_WARNING)
        weight = spec_warning_weight(i->spec, weight);
    if (weight == 0) /* The rotation schedule needs positive weights. */
        weight = 1;
    if (i->has_override)
        return instance_overridden_weight(i, weight);
    return weight;
}
