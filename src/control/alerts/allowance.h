/* Tracks the grace periods (allowances) that delay alerts, such as that for a new instance to become healthy. Times are
 * on the wall clock. Control thread only. */
#ifndef CONTROL_ALERTS_ALLOWANCE_H
#define CONTROL_ALERTS_ALLOWANCE_H

#include "model/registry/instance.h"

enum allowance_kind {
    ALLOWANCE_INSTANCE, /* An instance has yet to become healthy. */
    ALLOWANCE_COUNT,    /* A service has yet to reach min_instances. */
    ALLOWANCE_TAG,      /* The last holder of a check tag has stopped cleanly, and may return. */
    ALLOWANCE_VERDICT,  /* The verdict on a service is pending. It may have left the registry. */
    ALLOWANCE_OUTAGE,   /* The name of a service or a check tag serves only instances that are critical. */
};

struct allowance {
    struct map_node node;
    struct list link;
    enum allowance_kind kind;
    const struct instance *instance; /* for ALLOWANCE_INSTANCE */
    uint64_t began_us;
    char *reason;    /* Owned. Why the instance is critical, or the latest failure of an outage, or NULL. */
    const char *tag; /* Follows `service`. "" unless the allowance is for a tag. */
    char service[];
};

struct allowances {
    struct map by_subject;
    struct list starts, outages; /* Oldest first. All in one list are equally long. */
    uint64_t hash_key;
};

void allowances_init(struct allowances *all, uint64_t hash_key);
void allowances_fini(struct allowances *all);
/* These return NULL if no allowance is running. */
struct allowance *allowance_of_instance(const struct allowances *all, const struct instance *i);
struct allowance *allowance_of_name(const struct allowances *all, enum allowance_kind kind, const char *service,
                                    const char *tag); /* `tag` is "" for the service itself. */
/* These begin an allowance unless one is running, and return it. The caller must end the allowance of an instance
 * before that leaves the registry. */
struct allowance *allowance_begin_instance(struct allowances *all, const struct instance *i, uint64_t wall_us);
struct allowance *allowance_begin_name(struct allowances *all, enum allowance_kind kind, const char *service,
                                       const char *tag, uint64_t wall_us);
void allowance_end(struct allowances *all, struct allowance *a); /* Frees it. Accepts NULL. */

#endif
