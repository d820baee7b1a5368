/* How the rest of the registry applies overrides. */
#ifndef REGISTRY_OVERRIDE_APPLY_H
#define REGISTRY_OVERRIDE_APPLY_H

#include "registry/entry.h"

int override_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Applies the records to one instance. Adds up to two effects. Returns 0 or ERR_NOMEM. */
int override_refresh(struct registry *r, struct entry *e, const char *actor, uint64_t now_ms, struct effects *out);
/* Like entry_find_or_create, with the limits for overrides. */
int override_entry(struct registry *r, const struct instance_spec *record, struct entry **out, struct err *x);
/* Updates the override flags after the spec has changed from `before`, which may be NULL. Set the state afterwards. */
void override_spec_changed(struct registry *r, struct entry *e, const struct instance_spec *before);
/* Returns the seconds until caches have dropped all records of the host that `e` drains. */
uint32_t override_safe_s(const struct registry *r, const struct entry *e, uint64_t now_ms);

#endif
