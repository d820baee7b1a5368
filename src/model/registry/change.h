/* Numbers the changes of the registry with revisions, and reports each change to the registry's caller as an
 * EFFECT_CHANGE. */
#ifndef MODEL_REGISTRY_CHANGE_H
#define MODEL_REGISTRY_CHANGE_H

#include "model/registry/entry.h"

/* Gives a standalone registry the revision for its next change: the current one plus 1, or the store's revision
 * `from_store` if that is higher. Does nothing in a cluster. */
void revision_advance(struct registry *r, uint64_t from_store);
/* Stamps the entry and its service with the current revision, and appends an EFFECT_CHANGE from `old_state` to the
 * entry's state. Returns the change, in which both specs are the current one, for the caller to adjust. */
struct registry_change *change_add(struct registry *r, struct effects *out, struct entry *e, enum change_kind kind,
                                   enum instance_state old_state);
/* Like change_add, for a change that only this node makes and that is not stored. It first increments the registry's
 * revision. In a cluster, the instance keeps its own revision, because the next write compares that with the
 * store's. */
struct registry_change *change_add_local(struct registry *r, struct effects *out, struct entry *e,
                                         enum change_kind kind, enum instance_state old);
/* Reports that a share has changed the weight or the priority of an instance. Watchers have seen the change that has
 * caused that, so it is quiet and no revision changes. */
void change_add_reweighted(struct registry *r, struct effects *out, struct entry *e);
/* Appends an EFFECT_CHANGE for a service as a whole, and returns it. The revision does not advance. */
struct registry_change *service_changed(struct registry *r, struct service_entry *s, enum change_kind kind,
                                        struct effects *out);
/* Reports a change that has no effect, and so reaches neither DNS nor watchers. See registry_set_observer. */
void service_touch(const struct registry *r, struct service *s, bool is_catalog);

/* Updates a cluster node's revision before it applies a write that the store committed at `revision`. Watchers need
 * increasing revisions, so the node takes the store's number if it is higher, or the next free one if unstored local
 * changes have used it. Otherwise the write is out of order and cannot be reported: it sets has_gap, which hides
 * changes from watchers until they are told to resynchronize. */
void replica_advance_revision(struct registry *r, uint64_t revision);
/* Call this after applying a committed write in a cluster; `from` is the index of the write's first effect. It hides
 * from watchers (is_quiet) each change of only the owner or the evidence, and every instance change if writes have
 * arrived out of order (has_gap). It then also appends EFFECT_GAP, unless the node is paused. */
void replica_finish_write(struct registry *r, struct effects *out, size_t from);
/* Ends a period in which changes were hidden from watchers (has_gap). Increments the revision and appends EFFECT_GAP,
 * which makes them resynchronize. */
void replica_close_gap(struct registry *r, struct effects *out);

#endif
