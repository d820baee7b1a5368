/* The history of changes: a ring of the newest ones, for WATCH, SUBSCRIBE and HTTP's blocking queries. Readers keep a
 * revision, not a position, so a reader that falls behind costs no memory: what the ring has lost it cannot get any
 * more. Revisions in the ring grow strictly. Control thread only. */
#ifndef REGISTRY_CHANGELOG_H
#define REGISTRY_CHANGELOG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/json.h"
#include "registry/registry.h"

struct change {
    uint64_t revision, wall_us;
    enum change_kind kind;
    enum instance_state old_state, new_state;
    char *service;            /* as shown */
    struct description *desc; /* a reference: the new one, or the last one if it is gone */
};

/* What a snapshot tells of an instance that is there, in the form of a change. It borrows from the instance. */
struct change change_present(const struct instance *i, uint64_t wall_us);
/* The members of an object that is open. `kind`: change_kind_name, or "present". */
void change_json(struct json *j, const char *kind, const struct change *c);

struct changes;

/* Keeps `cap` changes at most (at least one). What happened up to `first_revision` is not in the history. ERR_NOMEM. */
int changes_new(uint32_t cap, uint64_t first_revision, struct changes **out) MUST_CHECK;
void changes_free(struct changes *c); /* NULL is allowed */
/* EFFECT_CHANGE of an instance; others are ignored. When there is no memory the ring is emptied: readers then get a
 * snapshot, so that none misses a change unknowingly. */
void changes_effect(struct changes *c, const struct effect *x, uint64_t wall_us);
/* Forgets them all: readers of what was before `revision` get a snapshot. */
void changes_restart(struct changes *c, uint64_t revision);
/* The oldest change with a revision above `after`; NULL if there is none. Valid until the next changes_effect. O(1) for
 * readers near the newest change, O(log n) for others. */
const struct change *changes_after(const struct changes *c, uint64_t after);
/* The revision after which the newest `n` changes come, or all that are here if those are fewer. */
uint64_t changes_before(const struct changes *c, uint32_t n);
/* True if every change after that revision is still here. */
bool changes_reach(const struct changes *c, uint64_t after);

#endif
