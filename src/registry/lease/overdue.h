/* RENEW_TIMEOUT. These functions do nothing for an instance that has health checks or lacks the attribute. */
#ifndef REGISTRY_LEASE_OVERDUE_H
#define REGISTRY_LEASE_OVERDUE_H

#include "registry/entry.h"

uint32_t renew_timeout_ms(const struct instance_spec *d); /* Returns 0 if the attribute is unset or has no effect. */
/* Restarts the timeout together with the lease. Returns true if it was not running, so the timer needs rearming. */
bool overdue_restart(struct entry *e, uint64_t now_ms);
/* Call one of these after overdue_restart if the lease started without a renewal. `state` is the last known state. */
void overdue_restore(struct entry *e, enum instance_state state);
void overdue_adopt(struct entry *e, enum instance_state state, const struct owner *previous);
void overdue_extend(struct entry *e, uint64_t resumed_ms); /* Grants a full timeout after a pause of the node. */
uint64_t overdue_due_ms(const struct entry *e);            /* Returns UINT64_MAX unless the timeout is running. */
void overdue_expire(struct entry *e, uint64_t now_ms);     /* Applies the timeout if it is due. */
void overdue_postpone(struct entry *e, uint64_t now_ms);   /* Revokes an ended timeout, and retries it shortly. */

#endif
