/* Indexes the registered instances by every address and name that may stand for their host, and those that are unwell.
 * registry_walk_host and registry_walk_unwell are its public side.
 *
 * A bucket is an array in the order of a walk over the whole registry. A name thus costs an instance one pointer, and a
 * position stays valid without the registry's help. Names may share a bucket, so callers test each instance. */
#ifndef MODEL_REGISTRY_INDEX_H
#define MODEL_REGISTRY_INDEX_H

#include "model/registry/entry.h"

/* Remove an entry before its spec or its resolved addresses change, and add it afterwards. Both functions ignore an
 * entry without a spec or a state, whose place in the order is not final. */
void index_add(struct registry *r, struct entry *e);
void index_remove(struct registry *r, struct entry *e);
void index_update_health(struct registry *r, struct entry *e); /* Call it after the verdict has been set. */
void index_free(struct registry *r);

/* Iterates over the instances for which override_host_has holds: pass NULL for the first. */
struct instance *index_next_on_host(const struct registry *r, const struct override_host *host,
                                    const struct instance *after);

/* The same for override_group_has. A whole iteration visits every service once. */
struct instance *index_next_in_group(const struct registry *r, const struct override *group,
                                     const struct instance *after);

/* registry_walk_service and registry_walk_instance for a limited cursor. */
struct service *index_walk_service(struct registry_cursor *c);
struct instance *index_walk_instance(struct registry_cursor *c);

#endif
