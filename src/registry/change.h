/* Revisions, and the EFFECT_CHANGE that reports each change. The caller reserves the effects. */
#ifndef REGISTRY_CHANGE_H
#define REGISTRY_CHANGE_H

#include "registry/entry.h"

/* Increments the revision, or raises it to `from_store` if that is higher. Does nothing in a cluster. */
void revision_advance(struct registry *r, uint64_t from_store);
/* Stamps the entry and its service with the current revision, and appends an EFFECT_CHANGE. */
struct effect *change_add(struct registry *r, struct effects *out, struct entry *e, enum change_kind kind,
                          enum instance_state old_state);
/* Like change_add, for a change that is not stored. In a cluster, the instance keeps the revision that writes
 * compare. */
struct effect *change_add_local(struct registry *r, struct effects *out, struct entry *e, enum change_kind kind,
                                enum instance_state old);
/* Appends an EFFECT_CHANGE for a service as a whole. */
struct effect *service_changed(const struct registry *r, struct service_entry *s, enum change_kind kind,
                               struct effects *out);

/* Call the first before applying a committed write, and the second afterwards with the index of the write's first
 * effect. Together they detect revision gaps and mark the changes that watchers must not see. */
void replica_advance_revision(struct registry *r, uint64_t revision);
void replica_finish_write(struct registry *r, struct effects *out, size_t from);
/* Appends EFFECT_GAP, after which changes are reported individually again. */
void replica_close_gap(struct registry *r, struct effects *out);

#endif
