/* A ring buffer of the most recent registry changes, in strictly increasing revision order, for WATCH, SUBSCRIBE and
 * HTTP blocking queries. A reader stores only a revision, so a slow reader uses no extra memory, but it cannot retrieve
 * changes that have been evicted. Control thread only. */
#ifndef REGISTRY_CHANGELOG_H
#define REGISTRY_CHANGELOG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "registry/registry.h"

/* A change of an instance or of a setting. */
struct change {
    uint64_t revision, wall_us;
    char *service;     /* An instance's service name in its original spelling, or the result of setting_service. */
    const char *actor; /* See ACTOR_MAX. Shares the allocation of `service`. */
    struct registry_setting *setting; /* The new value or the deletion. NULL for an instance. */

    /* The remaining members describe an instance. */
    enum change_kind kind;
    enum instance_state old_state, new_state;
    struct instance_spec *spec; /* Reference to the new spec, or to the last one if the instance was removed. */
};

/* Describes an existing instance as a change, for a watcher's snapshot. The result points into the instance. */
struct change change_present(const struct instance *i, uint64_t wall_us);
/* Returns whether the event that watchers get for an instance's change lists its check tags, which are the tags that
 * passing checks grant. It does if the instance has any, or if they have changed. */
static inline bool change_shows_check_tags(const struct change *c)
{
    return c->kind == CHANGE_TAGS || c->spec->n_check_tags > 0;
}

struct changelog;

/* Creates a changelog for up to max(cap, 1) changes, starting after `first_revision`. Returns 0 or ERR_NOMEM. */
int changelog_new(uint32_t cap, uint64_t first_revision, struct changelog **out) MUST_CHECK;
void changelog_free(struct changelog *c); /* Accepts NULL. */
/* Records an EFFECT_SETTING or the EFFECT_CHANGE of an instance, and ignores other effects. If memory runs out, the
 * changelog is cleared, so that readers resynchronize from a snapshot instead of silently missing a change. */
void changelog_record(struct changelog *c, const struct effect *x, uint64_t wall_us);
/* Clears the changelog. Readers that have not reached `revision` must resynchronize from a snapshot. */
void changelog_reset(struct changelog *c, uint64_t revision);
/* Returns the oldest change with a revision above `after`, or NULL. The result is valid until the changelog is
 * modified. O(1) for the newest change, otherwise O(log n). */
const struct change *changelog_after(const struct changelog *c, uint64_t after);
/* Returns the revision that precedes the newest `n` changes, or all retained changes if there are fewer. */
uint64_t changelog_before(const struct changelog *c, uint32_t n);
/* Returns whether the changelog still contains every change with a revision above `after`. */
bool changelog_covers(const struct changelog *c, uint64_t after);

#endif
