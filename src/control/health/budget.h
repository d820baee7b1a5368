/* Limits the total rate of health probes. Checks without an explicit interval may together cost about 1,000 plain
 * probes a second, which takes about a tenth of a core. Beyond that, their intervals grow, the shortest first. Tokens
 * divide the budget by max-min fairness, so only those that use the most slow down. */
#ifndef CONTROL_HEALTH_BUDGET_H
#define CONTROL_HEALTH_BUDGET_H

#include <stdint.h>

#include "base/fair.h"
#include "model/spec/author.h"
#include "model/spec/check_spec.h"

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
    struct list accounts;
    struct map by_token; /* the same */
    uint64_t level;      /* the most that a token may use, in cost per hour */
    uint32_t longest_ms; /* the greatest budget_min_interval_ms of any token */
    size_t n_changes;    /* of costs, since those two were computed */
    uint64_t n_checks;
};

/* What the checks of one token, or of all administrators, cost. */
struct budget_account {
    struct fair_demand demand; /* in budget->accounts; cost per hour at the default intervals */
    struct map_node node;
    struct probe_budget *budget;
    uint64_t cost[BUDGET_CLASSES]; /* of probing every check of a class once */
    uint64_t n_checks;
    uint32_t refs;
    char token[AUTHOR_SIZE]; /* "" for the administrators */
};

void budget_init(struct probe_budget *b);
void budget_fini(struct probe_budget *b); /* Frees all accounts. */
/* Returns a reference to a token's account. `token` is NULL for administrators. */
struct budget_account *budget_get(struct probe_budget *b, const char *token);
void budget_put(struct budget_account *a); /* Releases a reference. */

/* Returns the class of the probe budget that a check counts towards. */
enum budget_class budget_class_of(const struct check_spec *spec);
/* Changes the cost of one check. A cost of 0 stands for a check that is not in the account. */
void budget_charge(struct budget_account *a, enum budget_class class, unsigned old_cost, unsigned new_cost);
/* Returns the shortest interval, in milliseconds, at which the token's checks without an explicit interval stay within
 * its part of the budget. It may be less than their default intervals. */
uint32_t budget_min_interval_ms(const struct budget_account *a);
/* Returns the greatest budget_min_interval_ms of any token. */
uint32_t budget_longest_interval_ms(struct probe_budget *b);
/* Returns the interval in effect for a check, in milliseconds. */
uint32_t budget_interval_ms(const struct budget_account *a, const struct check_spec *spec);
/* Returns whether the token has more checks than the average token. */
bool budget_is_large(const struct budget_account *a);

#endif
