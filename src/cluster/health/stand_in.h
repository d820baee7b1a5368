/* Decides which health checks a cluster node runs itself when it cannot rely on etcd or on an instance's owner.
 * overlay.c calls it from its scan of the registry, and applies the results. */
#ifndef CLUSTER_HEALTH_STAND_IN_H
#define CLUSTER_HEALTH_STAND_IN_H

#include "base/map.h"
#include "cluster/health/health.h"
#include "model/registry/instance.h"

#define STAND_IN_RANKS 4 /* Classes of instances, which get their token's probe budget in ascending order. */

/* Probe rates are in probes per 1,000 seconds. */
struct stand_ins {
    const struct shared_health_deps *deps;
    struct list tokens;       /* The tokens whose instances have needed a stand-in in this scan or the previous one. */
    struct map by_token;      /* The same. */
    uint64_t granted;         /* The probe rate that the current scan has admitted. */
    uint32_t min_interval_ms; /* Between this node's regular probes of one check. */
    bool lacks_etcd, is_settling; /* See stand_ins_begin_scan. */
};

void stand_ins_init(struct stand_ins *s, const struct shared_health_deps *deps);
void stand_ins_fini(struct stand_ins *s);
/* Returns true if the instances of this node need a stand-in even while etcd works. */
bool stand_in_is_needed_for(const struct node *owner);
/* Starts a scan. With `lacks_etcd`, the replica is out of date, so all instances need a stand-in. With `is_settling`,
 * etcd is unwritable or has only just returned, so running checks continue until their instance is written, and the
 * instances of all owners without a session need a stand-in. */
void stand_ins_begin_scan(struct stand_ins *s, bool lacks_etcd, bool is_settling);
/* Starts or stops the local checks of an instance that this node does not own. */
void stand_ins_update(struct stand_ins *s, struct instance *i);

#endif
