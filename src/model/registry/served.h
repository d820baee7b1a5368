/* Decides whether the responses for a DNS name include an instance, and why. It adds the options of a service to the
 * name's choice (grade/choice.h). Everything that shows or exports instances uses this result. */
#ifndef MODEL_REGISTRY_SERVED_H
#define MODEL_REGISTRY_SERVED_H

#include "model/registry/instance.h"

/* In order of precedence: the first reason that applies is the result. */
enum served_reason {
    REASON_HIDDEN,
    REASON_STANDBY,
    REASON_PASSING,
    REASON_WARNING,
    REASON_DOUBTFUL,
    REASON_LAST_RESORT,
    REASON_ANY_STATE,
    REASON_ON_EMPTY,
    REASON_DRAINING,
    REASON_MAINTENANCE,
    REASON_LOST,
    REASON_SUPPRESSED,
    REASON_UNRESOLVED,
    REASON_STARTING,
    REASON_SILENT,
    REASON_CRITICAL,
    N_SERVED_REASONS,
};

struct served_rule {
    const char *name; /* For programs; it never changes. A reason that only repeats a state has the name of that. */
    bool is_served;   /* The field "served". */
    bool is_in_name;  /* The name's responses include the instance; for a standby, only those for SRV. */
    const char *text; /* For people. */
};
extern const struct served_rule served_rules[N_SERVED_REASONS];

/* What the decision needs to know about a DNS name. */
struct served_name {
    struct name_choice choice;
    bool is_hidden;      /* The name is not in DNS, or static zone data takes precedence. */
    bool ignores_health; /* It is an instance name or a peers name. */
    bool is_fallback;    /* See service_falls_back. */
    bool is_outranked;   /* Its A and AAAA responses omit the instance for others with a lower priority value. */
};

/* Returns the facts of the service's own name, apart from on_empty, standbys and whether it is hidden. */
static inline struct served_name served_name_of(const struct service *s)
{
    return (struct served_name){.choice = name_choose(&s->tally)};
}

/* Returns why one of the instance's names does or does not have it. */
enum served_reason instance_reason(const struct instance *i, struct served_name name);
/* Returns the reason that would apply without the rules of any name. */
enum served_reason instance_own_reason(const struct instance *i);

/* Returns whether the instance is passing or warning, and has an address. service.n_healthy counts these. */
static inline bool instance_is_healthy(const struct instance *i)
{
    return instance_state_is_healthy(i->verdict.state) && !i->is_unresolved;
}

/* Returns whether the instance is out of service whatever its health, so that even on_empty = all omits it. */
static inline bool instance_is_withdrawn(const struct instance *i)
{
    return instance_is_drained(i) || i->verdict.state == STATE_LOST || spec_is_unready(i->spec);
}

/* Returns whether the service's name has chosen the instance. */
static inline bool instance_is_served(const struct instance *i)
{
    return name_has(name_choose(&i->service->tally), instance_grade(i), instance_priority(i));
}

/* Returns whether the service's name would choose the instance if it had this finding. */
static inline bool instance_would_be_chosen(const struct instance *i, enum finding finding)
{
    return name_would_have(i->service->tally, i->spec, instance_finding(i), finding, instance_priority(i));
}

/* Returns whether one of the instance's names chooses it. See registry_set_names. */
bool instance_is_named(const struct instance *i);

/* For the registry: counts the instance in the tally of its service. Call it with -1 before its grade or priority
 * changes, and with 1 afterwards. */
void service_count_grade(const struct instance *i, int change);
/* For the registry: brings the choice of the service's name up to date with its tally. That costs a pass over the
 * service only if it seems overloaded and n_at_up_priority is 0. A share is applied again later. */
struct registry;
void service_choose(struct registry *r, struct service *s);

/* Returns whether a name of the service that has `n_served` served instances falls back on all that are not
 * withdrawn. */
static inline bool service_falls_back(const struct service *s, uint32_t n_served)
{
    return n_served == 0 && s->policy.on_empty == ON_EMPTY_ALL;
}

/* Returns the facts of one of the service's names from the tally of its members, apart from standbys and whether it is
 * hidden. */
static inline struct served_name served_name_from(const struct name_tally *tally, const struct service *s)
{
    const struct name_choice choice = name_choose(tally);
    return (struct served_name){.choice = choice, .is_fallback = service_falls_back(s, tally->n[choice.worst])};
}

/* Returns the weight from which a share starts: an override, or else the instance's warning weight in the warning
 * state, or else its registered weight. It is at least 1. */
uint16_t instance_unshared_weight(const struct instance *i);
/* Returns the weight of the instance's SRV records before they are scaled: that, unless its service has a share. */
uint16_t instance_srv_weight(const struct instance *i);

#endif
