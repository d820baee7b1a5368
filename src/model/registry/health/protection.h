/* Protection mode, which serves failed instances for a limited time when many of them fail at once. */
#ifndef MODEL_REGISTRY_HEALTH_PROTECTION_H
#define MODEL_REGISTRY_HEALTH_PROTECTION_H

#include "model/registry/entry.h"

/* Allocates the protection mode state for a service; release it with free(). Returns 0 or ERR_NOMEM. */
int protection_new(struct service_entry *s, struct protection **out) MUST_CHECK;
/* Updates the flags that protection mode uses, after the entry's state or drains has changed: has_passed (it has
 * been healthy), is_failed (it has failed since, and is not drained), and the service's count n_failed. */
void protection_count(struct entry *e);
/* Ends protection mode, in which failed instances are still served, if the service's healthy share has recovered.
 * Starts it if the share is below the threshold, `may_begin` is set and protect_time is not used up. Appends at most
 * one effect, which the caller has reserved. */
void protection_update(struct registry *r, struct service_entry *s, bool may_begin, uint64_t now_ms,
                       struct effects *out);
/* Starts or ends the service's protection mode after the entry has left the state `old`. It can start only if the
 * instance has just gone from served to failed. Appends at most one effect, which the caller has reserved. */
void protection_state_changed(struct registry *r, const struct entry *e, enum instance_state old, uint64_t now_ms,
                              struct effects *out);
/* Applies a changed policy to the service's protection mode: starts (only if `may_begin`) or ends it, and moves its
 * timeout. s->protection must be allocated if a threshold is set, and is freed if the threshold is 0. */
void protection_configured(struct registry *r, struct service_entry *s, bool may_begin, uint64_t now_ms,
                           struct effects *out);
/* Ends up to `max` protection periods that have timed out. Returns their number, or ERR_NOMEM if it made no
 * progress. */
int protections_expire(struct registry *r, uint32_t max, uint64_t now_ms, struct effects *out) MUST_CHECK;

#endif
