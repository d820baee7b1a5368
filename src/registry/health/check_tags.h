/* Tags that follow a check. `tags` is a list separated by commas. */
#ifndef REGISTRY_HEALTH_CHECK_TAGS_H
#define REGISTRY_HEALTH_CHECK_TAGS_H

#include "registry/write/op.h"

/* Returns whether the checks of a locally owned instance call for other check tags than its spec has. */
bool check_tags_are_outdated(const struct entry *e);
/* If the instance's check tags differ from `tags`, sets op->spec to a copy of its spec with those tags, for a state
 * write. A static instance may have to wait for the next step. Returns 0 or ERR_NOMEM. */
int check_tags_prepare(struct registry *r, struct op *op, const char *tags) MUST_CHECK;
/* Replaces the entry's spec with one that differs only in its check tags. */
void check_tags_install(struct registry *r, struct entry *e, struct instance_spec *spec);
/* Makes the checks of `tags` passing, and resets the other tag checks. Accepts NULL for `checks`. */
void check_tags_restore(struct instance_checks *checks, const char *tags);
/* Like check_tags_restore with the entry's current tags, which then last until the checks say otherwise. */
void check_tags_resume(struct entry *e);
/* Returns the kind of change to report for a write that installs `after`. `before` may be NULL. */
enum change_kind change_kind_between(const struct instance_spec *before, const struct instance_spec *after);

#endif
