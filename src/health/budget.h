/* The probe budget. Checks without an explicit interval may together cost about 1,000 plain probes a second, which
 * takes about a tenth of a core. Beyond that, their intervals grow, the shortest first. */
#ifndef HEALTH_BUDGET_H
#define HEALTH_BUDGET_H

#include <stdint.h>

#include "spec/check_spec.h"

#define BUDGET_COST_PER_S 1000 /* the budget, in plain probes per second */

enum probe_cost {
    PROBE_COST_PLAIN = 1,      /* a TCP probe, or a request on an open connection */
    PROBE_COST_CONNECTION = 2, /* a request on a new connection */
    PROBE_COST_HANDSHAKE = 10, /* a new TLS connection */
};

enum budget_class {
    BUDGET_EXEMPT,   /* The check sets its interval. */
    BUDGET_ADAPTIVE, /* CHECK_ADAPTIVE_INTERVAL_MS */
    BUDGET_DEFAULT,  /* CHECK_DEFAULT_INTERVAL_MS */
    BUDGET_CLASSES
};

struct probe_budget {
    uint64_t cost[BUDGET_CLASSES]; /* of probing every check of a class once; the caller keeps it current */
};

/* Returns the class of the probe budget that a check counts towards. */
enum budget_class budget_class_of(const struct check_spec *spec);
/* Returns the shortest interval, in milliseconds, at which the checks without an explicit interval stay within the
 * budget of probes per second. It may be less than their default intervals. */
uint32_t budget_min_interval_ms(const struct probe_budget *b);
/* Returns the interval in effect for a check, in milliseconds. */
uint32_t budget_interval_ms(const struct probe_budget *b, const struct check_spec *spec);

#endif
