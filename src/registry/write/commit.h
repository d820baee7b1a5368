/* Writes to the store, and the application of their results. The caller reserves the effects. */
#ifndef REGISTRY_WRITE_COMMIT_H
#define REGISTRY_WRITE_COMMIT_H

#include "registry/write/op.h"

/* Preallocates everything that put_apply needs for op->spec. Returns 0 or ERR_NOMEM. */
int put_prepare(struct registry *r, struct op *op, uint64_t now_ms) MUST_CHECK;
/* Calls put_prepare and sends the write to the store. Returns 0 or ERR_NOMEM. */
int put_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Writes the instance to the store again, using its current spec if `op` has none. Returns 0 or ERR_NOMEM. */
int put_rewrite(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Sends a state change to the store, or applies it immediately for a static instance. Takes ownership of `op`. */
void op_write_state(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out);

/* Applies a committed write to the registry, or handles its failure. */
void op_apply(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
              struct effects *out);
/* Each of these handles the commit or failure of one kind of write. They cannot fail. */
void put_apply(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
               struct effects *out);
void delete_apply(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
                  struct effects *out);

/* These append the success reply of REGISTER and of DRAIN. */
void reply_registered(struct registry *r, const struct op *op, struct effects *out);
void reply_drained(struct registry *r, uint64_t request, const struct entry *e, uint64_t now_ms, struct effects *out);
/* Returns the seconds until caches have dropped the records of a service. */
uint32_t service_safe_s(const struct service_entry *s, uint64_t now_ms);

#endif
