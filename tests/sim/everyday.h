/* Scripts of everyday events for one service. A script is a pure function of the time, and only adds to the conditions
 * that it is given, so that several can run at once. */
#ifndef TESTS_SIM_EVERYDAY_H
#define TESTS_SIM_EVERYDAY_H

#include "tests/sim/world.h"

struct moment {
    uint32_t ms; /* Since the script began. */
    unsigned n;  /* The service has one instance on each of the hosts 1 to n. */
    uint64_t seed;
};

/* Zeros mean that all is well. */
struct conditions {
    unsigned victims[N_FAULT_KINDS]; /* See struct fault. */
    unsigned flaky;                  /* The hosts that fail 80 % of their requests and probes. */
    unsigned failing_checks;         /* The hosts on which only the health check fails. */
    unsigned flaky_checks;           /* The same, 60 % of the time. */
    unsigned slow_checks;            /* The hosts on which only the probes time out. */
    unsigned primary;                /* The index of the backend that has that role. */
    bool is_surge;                   /* The load is 150 %. */
};

typedef void script_fn(struct moment at, struct conditions *c);

script_fn bad_reload, quick_bad_reloads, blue_green, most_are_flaky, one_is_lost, flaky_checks, most_checks_fail,
    no_check_passes, surge, break_after_surge, rolling_deployment, crash_loop, reboots, switchovers,
    untagged_switchovers, most_hang, most_checks_are_slow, switch_after_rollback, draining_deployments, errors_in_turn,
    random_mix;

/* These begin within the first 20 s, and affect only the servers. */
script_fn etcd_down, etcd_full, servers_restart, server_dies;

/* Makes the changes that lead from one set of conditions to the next. */
void conditions_apply(struct world *w, const struct conditions *from, const struct conditions *to);
unsigned most_of(unsigned n); /* Returns 2 of 3, 3 of 4, and 7 of 10. */

#endif
