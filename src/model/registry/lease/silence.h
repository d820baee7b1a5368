/* Keeps a working instance registered while its client cannot reach the server. This applies only to an instance with
 * the attribute KEEPER. See "Silent clients" in docs/design/registry.md. */
#ifndef MODEL_REGISTRY_LEASE_SILENCE_H
#define MODEL_REGISTRY_LEASE_SILENCE_H

#include "model/registry/entry.h"

/* Returns when the owner is to write the instance as silent, or UINT64_MAX for never. */
uint64_t silence_due_ms(const struct entry *e);
/* Builds the spec for that write, or the one that a renewal restores. The caller owns it. Returns 0 or ERR_NOMEM. */
int silence_begin(const struct entry *e, struct instance_spec **out) MUST_CHECK;
int silence_end(const struct entry *e, struct instance_spec **out) MUST_CHECK;

/* Returns whether the instance is silent, and the owner's latest probe of it has failed. It is then `warning` instead
 * of `passing`, so that no node counts on it. */
bool silence_is_in_doubt(const struct instance *i);
/* Returns whether the instance is to stay although its RENEW_TIMEOUT has ended. */
bool silence_defers_overdue(struct registry *r, struct entry *e, uint64_t now_ms);
/* Extends the expired lease of a silent instance that is to stay, and ends such an extension otherwise. */
void silence_update_lease(struct registry *r, struct entry *e, uint64_t now_ms, struct effects *out);

/* Returns how long failures of a silent instance's check must last, if `usual_ms` would apply to any other instance. */
uint32_t silence_patience_ms(const struct instance *i, const struct check_spec *check, enum failure_kind kind,
                             uint32_t usual_ms);

#endif
