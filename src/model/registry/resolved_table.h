/* Holds the resolved IP addresses of instances that were registered by host name. Other files read them with
 * registry_addresses. */
#ifndef MODEL_REGISTRY_RESOLVED_TABLE_H
#define MODEL_REGISTRY_RESOLVED_TABLE_H

#include "model/registry/entry.h"

/* Gives the entry a reference to `addresses`, which may be NULL. */
void resolved_set(struct registry *r, const struct entry *e, struct address_set *addresses);
void resolved_forget(struct registry *r, const struct entry *e); /* Accepts an entry that has no addresses. */
/* Frees all resolved addresses at shutdown. */
void resolved_free(struct registry *r);

#endif
