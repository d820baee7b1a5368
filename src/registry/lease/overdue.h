/* RENEW_TIMEOUT. These functions do nothing for an instance that has health checks or lacks the attribute. */
#ifndef REGISTRY_LEASE_OVERDUE_H
#define REGISTRY_LEASE_OVERDUE_H

#include "registry/entry.h"

uint32_t renew_timeout_ms(const struct instance_spec *d); /* Returns 0 if the attribute is unset or has no effect. */
/* Restarts the timeout together with the lease. Returns true if it was not running, so the timer needs rearming. */
bool overdue_restart(struct entry *e, uint64_t now_ms);
/* Call this or overdue_adopt after overdue_restart if the lease started without a renewal. If the last known `state` is
 * critical, the instance is overdue at once. */
void overdue_restore(struct entry *e, enum instance_state state);
/* Like overdue_restore, after a takeover from `previous`. Unless that node is unreachable, the timeout stops until the
 * next renewal. If it is, and the instance is on its host, the time for which it has been unreachable counts. */
void overdue_adopt(struct entry *e, enum instance_state state, const struct owner *previous);
void overdue_extend(struct entry *e, uint64_t resumed_ms); /* Grants a full timeout after a pause of the node. */
uint64_t overdue_due_ms(const struct entry *e);            /* Returns UINT64_MAX unless the timeout is running. */
void overdue_expire(struct entry *e, uint64_t now_ms);     /* Applies the timeout if it is due. */
void overdue_postpone(struct entry *e, uint64_t now_ms);   /* Revokes an ended timeout, and retries it shortly. */

#endif
