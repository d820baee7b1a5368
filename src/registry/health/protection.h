/* Protection mode, which serves failed instances for a limited time when many of them fail at once. */
#ifndef REGISTRY_HEALTH_PROTECTION_H
#define REGISTRY_HEALTH_PROTECTION_H

#include "registry/entry.h"

/* Allocates the protection mode state for a service; release it with free(). Returns 0 or ERR_NOMEM. */
int protection_new(struct service_entry *s, struct protection **out) MUST_CHECK;
/* Updates is_failed and the service's n_failed after the entry's state or is_draining has changed. */
void protection_count(struct entry *e);
/* Starts (only if `may_begin`) or ends protection mode after the service's counters have changed. Appends at most one
 * effect, which the caller has reserved. */
void protection_update(struct registry *r, struct service_entry *s, bool may_begin, uint64_t now_ms,
                       struct effects *out);
/* Like protection_update, after the entry has left the state `old`. Protection may begin if the instance has failed. */
void protection_state_changed(struct registry *r, const struct entry *e, enum instance_state old, uint64_t now_ms,
                              struct effects *out);
/* Like protection_update, but after a policy change. s->protection must be allocated if a threshold is set. */
void protection_configured(struct registry *r, struct service_entry *s, bool may_begin, uint64_t now_ms,
                           struct effects *out);
/* Ends up to `max` protection periods that have timed out. Returns their number, or ERR_NOMEM if it made no
 * progress. */
int protections_expire(struct registry *r, uint32_t max, uint64_t now_ms, struct effects *out) MUST_CHECK;

#endif
