/* The recent registry changes, in strictly increasing revision order, for WATCH, SUBSCRIBE, event streams and the audit
 * trail. A reader stores only a revision, so a slow reader uses no extra memory, but it cannot retrieve changes that
 * have been dropped. Control thread only.
 *
 * The newest changes are complete. Of the older ones, each token keeps an equal number, so a writer that makes many
 * changes drops only its own. An entry has at most about 1 KiB, however large its instance is. */
#ifndef MODEL_REGISTRY_CHANGELOG_H
#define MODEL_REGISTRY_CHANGELOG_H

#include <stdbool.h>
#include <stdint.h>

#include "model/registry/registry.h"

#define CHANGELOG_OLDER_MAX 4096 /* changes that are kept in addition to the newest ones */
/* Covers the whole changelog of the default size, and bounds the time of one request if that is larger. */
#define CHANGELOG_SEARCH_MAX (10000 + CHANGELOG_OLDER_MAX)

/* A change of an instance or of a setting. */
struct change {
    uint64_t revision, wall_us;
    char *service;     /* An instance's service name in its original spelling, or the result of setting_service. */
    const char *actor; /* From actor_format, to save memory. All strings share the allocation of `service`. */
    struct registry_setting *setting; /* The new value or the deletion. NULL for an instance. */
    uint64_t tenant;                  /* A hash of the token or service that is charged for the entry. */

    /* The remaining members describe an instance after the change, or before it if it was removed. */
    enum change_kind kind;
    enum instance_state old_state, new_state;
    uint16_t port;
    const char *id;
    const char *address;    /* See spec_address. */
    const char *check_tags; /* See spec_check_tags. */
    const char *host_name;  /* The HOST_NAME that a deregistered instance stated, or NULL. */
};

/* Storage for the strings that a change derives from a spec. */
struct change_text {
    char address[ADDRESS_TEXT_MAX];
    char check_tags[CHECK_TAGS_SIZE];
};

/* Describes an existing instance as a change, for a watcher's snapshot. The result points into `i` and `text`. */
struct change change_present(const struct instance *i, uint64_t wall_us, struct change_text *text);
/* Returns whether the event that watchers get for an instance's change lists its check tags, which are the tags that
 * passing checks grant. It does if the instance has any, or if they have changed. */
static inline bool change_shows_check_tags(const struct change *c)
{
    return c->kind == CHANGE_TAGS || c->check_tags[0] != '\0';
}

struct changelog;

/* Creates a changelog that starts after `first_revision`. It keeps the newest max(cap, 1) changes, and up to as many
 * older ones, but no more of those than CHANGELOG_OLDER_MAX. */
struct changelog *changelog_new(uint32_t cap, uint64_t first_revision);
void changelog_free(struct changelog *c); /* Accepts NULL. */
/* Records an EFFECT_SETTING or the EFFECT_CHANGE of an instance, and ignores other effects. */
void changelog_record(struct changelog *c, const struct effect *x, uint64_t wall_us);
/* Clears the changelog. Readers that have not reached `revision` must resynchronize from a snapshot. */
void changelog_reset(struct changelog *c, uint64_t revision);
/* Returns the oldest change with a revision above `after`, or NULL. The result is valid until the changelog is
 * modified. O(1) for the newest change, otherwise O(log n). */
const struct change *changelog_after(const struct changelog *c, uint64_t after);
/* Returns the newest change of an instance of `service`, or NULL if there is none among the newest
 * CHANGELOG_SEARCH_MAX changes. The result is valid until the changelog is modified. */
const struct change *changelog_latest_of(const struct changelog *c, const char *service);
/* Returns the revision that precedes the newest `n` changes, or 0 if the changelog has no more than `n`. */
uint64_t changelog_before(const struct changelog *c, uint32_t n);
/* Returns the revision above which the changelog contains every change. */
uint64_t changelog_complete_after(const struct changelog *c);
/* Returns whether a change with a revision above `after` may have been dropped from a service for which `selects` is
 * true. `selects` receives a folded name, or "" for a setting that concerns no single service. */
bool changelog_has_dropped(const struct changelog *c, uint64_t after,
                           bool (*selects)(const void *arg, const char *service), const void *arg);

#endif
