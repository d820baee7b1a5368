/* The running start allowances. Times are on the wall clock. Control thread only. */
#ifndef CONTROL_NOTIFY_ALLOWANCE_H
#define CONTROL_NOTIFY_ALLOWANCE_H

#include "model/registry/instance.h"

enum allowance_kind {
    ALLOWANCE_INSTANCE, /* An instance has yet to become healthy. */
    ALLOWANCE_COUNT,    /* A service has yet to reach min_instances. */
    ALLOWANCE_TAG,      /* The last holder of a check tag has stopped cleanly, and may return. */
    ALLOWANCE_VERDICT,  /* The verdict on a service is pending. It may have left the registry. */
};

struct allowance {
    struct map_node node;
    struct list link;
    enum allowance_kind kind;
    const struct instance *instance; /* for ALLOWANCE_INSTANCE */
    uint64_t began_us;
    char *reason; /* Owned. Why the instance is critical, or the tag, or NULL. */
    char service[];
};

struct allowances {
    struct map by_subject;
    struct list oldest_first;
    uint64_t hash_key;
};

int allowances_init(struct allowances *all, uint64_t hash_key) MUST_CHECK; /* Returns 0 or ERR_NOMEM. */
void allowances_fini(struct allowances *all);
/* These return NULL if no allowance is running. */
struct allowance *allowance_of_instance(const struct allowances *all, const struct instance *i);
struct allowance *allowance_of_service(const struct allowances *all, const char *service, enum allowance_kind kind);
/* Begins an allowance unless one is running, and returns it, or NULL if out of memory. `i` is NULL for a service. The
 * caller must end the allowance of an instance before that leaves the registry. */
struct allowance *allowance_begin(struct allowances *all, enum allowance_kind kind, const char *service,
                                  const struct instance *i, uint64_t wall_us);
void allowance_end(struct allowances *all, struct allowance *a); /* Frees it. Accepts NULL. */

#endif
