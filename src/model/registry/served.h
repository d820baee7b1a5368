/* Decides whether an instance is served, and why. Everything that shows or exports instances uses this result. The
 * rules are listed under "Whether an instance is served" in docs/architecture.md. */
#ifndef MODEL_REGISTRY_SERVED_H
#define MODEL_REGISTRY_SERVED_H

#include "model/registry/instance.h"

/* In order of precedence: the first reason that applies is the result. */
enum served_reason {
    REASON_HIDDEN,
    REASON_STANDBY,
    REASON_PASSING,
    REASON_WARNING,
    REASON_PROTECTED,
    REASON_ANY_STATE,
    REASON_ON_EMPTY,
    REASON_DRAINING,
    REASON_MAINTENANCE,
    REASON_LOST,
    REASON_HELD,
    REASON_UNRESOLVED,
    REASON_STARTING,
    REASON_CRITICAL,
    N_SERVED_REASONS,
};

struct served_rule {
    const char *name; /* For programs; it never changes. A reason that only repeats a state has the name of that. */
    bool is_served;   /* The field "served". It does not depend on the DNS name. */
    bool is_in_name;  /* The name's responses include the instance; for a standby, only those for SRV. */
    const char *text; /* For people. */
};
extern const struct served_rule served_rules[N_SERVED_REASONS];

/* What the decision needs to know about a DNS name. With all members false, it judges the instance alone. */
struct served_name {
    bool is_hidden;      /* The name is not in DNS, or static zone data takes precedence. */
    bool ignores_health; /* It is an instance name or a peers name. */
    bool is_fallback;    /* See service_falls_back. */
    bool is_outranked;   /* Its A and AAAA responses omit the instance for others with a lower priority value. */
};

/* Returns why one of the instance's names does or does not have it. */
enum served_reason instance_reason(const struct instance *i, struct served_name name);
/* Returns the reason that would apply without protection mode and without the rules of any name. */
enum served_reason instance_own_reason(const struct instance *i);

/* Returns whether the instance is served on its own merit. Such instances are counted in service.n_served. */
static inline bool instance_is_healthy(const struct instance *i)
{
    return served_rules[instance_own_reason(i)].is_served;
}

/* Returns whether the instance is served, either as healthy or through protection mode. */
static inline bool instance_is_served(const struct instance *i)
{
    return served_rules[instance_reason(i, (struct served_name){0})].is_served;
}

/* Returns the number of the service's instances for which instance_is_served is true. */
static inline uint32_t service_served_count(const struct service *s)
{
    if (s->is_protected)
        return s->n_served + s->n_failed;
    return s->n_served;
}

/* Returns whether a name of the service that has `n_served` served instances falls back on all the others. */
static inline bool service_falls_back(const struct service *s, uint32_t n_served)
{
    return n_served == 0 && s->policy.on_empty == ON_EMPTY_ALL;
}

/* Returns the weight of the instance's SRV records before they are scaled: an override, or else its warning weight in
 * the warning state, or else its registered weight. It is at least 1. */
uint16_t instance_srv_weight(const struct instance *i);

#endif
