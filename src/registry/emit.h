/* How the registry appends effects and replies (effects.c). change.h appends changes. */
#ifndef REGISTRY_EMIT_H
#define REGISTRY_EMIT_H

#include "registry/entry.h"

/* Reserves space for `more` effects, of which up to `replies` may be error replies, or returns ERR_NOMEM. The following
 * functions append to reserved space and cannot fail. */
int effects_reserve(struct effects *x, size_t more, size_t replies) MUST_CHECK;
/* Attributes the changes from index `from` on to `actor`, unless it is empty. Uses space reserved with a reply. */
void effects_set_actor(struct effects *x, size_t from, const char *actor);
/* Appends an effect to reserved space and returns it. Only its type is set. */
struct effect *effects_add(struct effects *x, enum effect_type type);
/* Appends a success reply with the current revision. The caller sets any command-specific fields. */
struct effect *reply_ok(struct registry *r, struct effects *x, uint64_t request);
/* These two append an error reply with a copy of the message. */
void reply_error(struct registry *r, struct effects *x, uint64_t request, int code, const char *fmt, ...)
    PRINTF_LIKE(5, 6);
void reply_err(struct registry *r, struct effects *x, uint64_t request, const struct err *e);
/* Appends EFFECT_LEASE if the entry's deadline differs from the old one. */
void lease_changed(struct effects *x, struct entry *e, uint64_t old_deadline_ms);

#endif
