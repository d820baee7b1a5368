/* Installs or removes an instance's registered data (its spec), owning node and health check state in the registry. */
#ifndef MODEL_REGISTRY_WRITE_INSTALL_H
#define MODEL_REGISTRY_WRITE_INSTALL_H

#include "model/registry/entry.h"

/* Returns the verdict that the entry would have if `spec` were installed now. */
struct verdict entry_verdict_with(const struct entry *e, struct instance_spec *spec, uint64_t now_ms);
/* Lists the check tags that the entry would have if `spec` were installed now. Returns `out`. */
char *entry_check_tags_with(const struct entry *e, struct instance_spec *spec, uint64_t now_ms,
                            char out[CHECK_TAGS_SIZE]);

/* Appends a newly registered instance to its service's list. */
void entry_append(struct registry *r, struct entry *e, uint64_t now_ms);
/* Gives the entry a reference to `spec`, and state for its checks. Unchanged checks keep their state. It also restarts
 * RENEW_TIMEOUT, charges the instance to its author, and updates the resolved addresses and override flags. The next
 * step releases the old spec. */
void entry_install(struct registry *r, struct entry *e, struct instance_spec *spec, uint64_t now_ms);
/* Sets the node that owns the lease (NULL for this node), and updates the per-node instance counts. */
void entry_set_remote_owner(struct entry *e, struct node_info *remote_owner);
/* Like entry_set_remote_owner for another node, and also drops the local lease and checks. */
void entry_hand_over(struct entry *e, struct node_info *remote_owner);
/* Unregisters an instance and appends the change. The caller sets the revision first, and any HOLD afterwards. */
void entry_unregister(struct registry *r, struct entry *e, enum change_kind kind, struct effects *out);

#endif
