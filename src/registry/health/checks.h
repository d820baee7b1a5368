/* The state of an instance's checks, and the instance state that follows from it. */
#ifndef REGISTRY_HEALTH_CHECKS_H
#define REGISTRY_HEALTH_CHECKS_H

#include "registry/entry.h"

/* Initializes the state of a new check. A TTL check starts its countdown. */
void check_begin(struct check_state *c, const struct check_spec *spec, uint64_t now_ms);
/* Allocates empty state for the checks of `d`, or for the service's default check. Returns 0 or ERR_NOMEM. */
int checks_alloc(const struct instance_spec *d, struct instance_checks **out) MUST_CHECK;
/* Points `checks` to the check specs in `owner`, and takes a reference to `owner`. */
void checks_attach(struct instance_checks *checks, struct instance_spec *owner, uint32_t epoch);
/* Gives `checks` to the entry and frees its old checks. The flap suppression state is preserved. */
void checks_replace(struct entry *e, struct instance_checks *checks);
/* Removes all checks, but keeps the struct and its `health` pointer. Accepts NULL. */
void checks_clear(struct instance_checks *checks);
void checks_free(struct instance_checks *checks); /* Accepts NULL. */
/* Sets each health check to match `state` if that is passing, warning or critical, else to CHECK_NONE. Accepts NULL. */
void checks_restore(struct instance_checks *checks, enum instance_state state);

enum instance_state check_health(const struct check_state *c); /* Maps a check's status to an instance state. */
/* Returns STATE_CRITICAL if the renewal is overdue, STATE_STARTING if a health check has no result yet, and otherwise
 * the worst state. Checks with a tag do not count, and no checks means passing. Accepts NULL. */
enum instance_state health_state(const struct instance_checks *checks);
/* Returns the state that results from the entry's health checks and flap suppression. If another node owns the
 * instance, it is critical while that node is down, and otherwise starting, or passing if it has no health check. */
enum instance_state entry_health(const struct entry *e, uint64_t now_ms);
/* Like entry_health, but also accounts for draining and lease expiry. */
enum instance_state entry_desired_state(const struct entry *e, uint64_t now_ms);
/* Revokes a fast failure if the instance is still served and its service can no longer spare it. In a cluster, other
 * nodes can remove instances between the decision and its commit. */
void checks_reconsider(struct entry *e, uint64_t now_ms);

uint64_t checks_due_ms(const struct entry *e); /* Earliest expiry of a TTL check, or UINT64_MAX. */
/* Returns when a check's `remove=` option removes the instance, or UINT64_MAX. Static instances are never removed. */
uint64_t remove_due_ms(const struct entry *e);

#endif
