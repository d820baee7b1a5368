/* The running start allowances: of instances that have yet to become healthy, and of services that have yet to reach
 * min_instances. Times are on the wall clock. Control thread only. */
#ifndef CONTROL_NOTIFY_ALLOWANCE_H
#define CONTROL_NOTIFY_ALLOWANCE_H

#include "model/registry/instance.h"

struct allowance {
    struct map_node node;
    struct list link;
    const struct service *service;
    const struct instance *instance; /* NULL for the allowance of the service */
    uint64_t began_us;
    char *reason; /* Owned. Why the instance is critical, or NULL. */
};

struct allowances {
    struct map by_subject;
    struct list oldest_first;
};

int allowances_init(struct allowances *all) MUST_CHECK; /* Returns 0 or ERR_NOMEM. */
void allowances_fini(struct allowances *all);
/* `i` is NULL for the service itself. Returns NULL if no allowance is running. */
struct allowance *allowance_find(const struct allowances *all, const struct service *s, const struct instance *i);
/* Begins an allowance unless one is running, and returns it, or NULL if out of memory. The caller must end it before
 * its subject leaves the registry. */
struct allowance *allowance_begin(struct allowances *all, const struct service *s, const struct instance *i,
                                  uint64_t wall_us);
void allowance_end(struct allowances *all, struct allowance *a); /* Frees it. Accepts NULL. */

#endif
