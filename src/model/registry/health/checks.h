/* The state of an instance's checks, and the instance state that follows from it. */
#ifndef MODEL_REGISTRY_HEALTH_CHECKS_H
#define MODEL_REGISTRY_HEALTH_CHECKS_H

#include "model/registry/entry.h"

/* Initializes the state of a new check. A TTL check starts its countdown. */
void check_begin(struct check_state *c, const struct check_spec *spec, uint64_t now_ms);
/* Allocates empty state for the checks of `d`, or for the service's default check. Returns 0 or ERR_NOMEM. */
int checks_alloc(const struct instance_spec *d, struct instance_checks **out) MUST_CHECK;
/* Points `checks` to the check specs in `owner`, and takes a reference to `owner`. `epoch` is the generation number
 * that a probe result must have to be accepted. */
void checks_attach(struct instance_checks *checks, struct instance_spec *owner, uint32_t epoch);
/* Gives `checks` to the entry, frees its old checks, and counts a check change of the service. The probe schedule, the
 * flap suppression state and the takeover hold-down carry over. */
void checks_replace(struct entry *e, struct instance_checks *checks);
/* Removes all checks, and resets flap suppression and RENEW_TIMEOUT. The struct stays allocated, because the probe
 * scheduler still needs its `health` pointer. Accepts NULL. */
void checks_clear(struct instance_checks *checks);
void checks_free(struct instance_checks *checks); /* Accepts NULL. */
/* Returns the status that matches `state` if that is passing, warning or critical, and otherwise CHECK_NONE. */
enum check_status check_status_of(enum instance_state state);
/* Sets each check's status to check_status_of(state). It skips checks with a tag, and those whose status the
 * registration states. Accepts NULL. */
void checks_restore(struct instance_checks *checks, enum instance_state state);

enum instance_state check_health(const struct check_state *c); /* Maps a check's status to an instance state. */
/* Returns STATE_CRITICAL if the renewal is overdue, STATE_STARTING if a health check has no result yet, and otherwise
 * the worst state. Checks with a tag do not count, and no checks means passing. Accepts NULL. */
enum instance_state health_state(const struct instance_checks *checks);
/* Returns the state that results from the entry's health checks, flap suppression and a lost address. If another
 * node owns the instance, it is critical while that node is down, and otherwise starting, or passing if it has no
 * health check. */
enum instance_state entry_health(const struct entry *e, uint64_t now_ms);
/* Returns the state that the instance should have now: lost if it already is, or if its lease has expired and
 * protection mode retains it; else draining if it is drained; else the result of entry_health, unless that is a
 * recovery that the quota postpones. */
enum instance_state entry_desired_state(const struct entry *e, uint64_t now_ms);
/* Revokes a fast failure, one that has lasted only seconds, if the service can no longer spare the instance: its
 * critical health checks pass again, and an overdue renewal is postponed. In a cluster, other nodes can remove
 * instances between the decision and its commit. */
void checks_reconsider(struct entry *e, uint64_t now_ms);

uint64_t checks_due_ms(const struct entry *e); /* Earliest expiry of a TTL check, or UINT64_MAX. */
/* Returns when the `remove=` option of a critical check deregisters the instance, or UINT64_MAX for never. A pause of
 * this node and protection mode postpone that. A static instance, or a failure that awaits another node's confirmation,
 * causes no removal. */
uint64_t remove_due_ms(const struct entry *e);

#endif
