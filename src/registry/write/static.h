/* Static instances, which are defined by files. */
#ifndef REGISTRY_WRITE_STATIC_H
#define REGISTRY_WRITE_STATIC_H

#include "registry/write/op.h"

/* These set or remove the definition of an entry, which static_reconcile then applies. On ERR_NOMEM nothing changes. */
int static_def_set(struct registry *r, struct entry *e, struct instance_spec *spec, const char *file) MUST_CHECK;
void static_def_unset(struct registry *r, struct entry *e);
/* Applies a changed static definition. Returns 1 if it made, started or deferred a change, 0 if none is due, or
 * ERR_NOMEM. May consume the reusable operation *spare. */
int static_reconcile(struct registry *r, struct entry *e, struct op **spare, uint64_t now_ms,
                     struct effects *out) MUST_CHECK;
/* If a file defines the instance, appends an error reply and returns true. The caller reserves the effect. */
bool static_reject_write(struct registry *r, const struct op *op, struct effects *out);
/* Frees all static definitions at shutdown. */
void static_defs_free(struct registry *r);

#endif
