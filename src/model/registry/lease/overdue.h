/* Detects that a client has not renewed a lease within the instance's RENEW_TIMEOUT. These functions do nothing for an
 * instance that lacks the attribute. */
#ifndef MODEL_REGISTRY_LEASE_OVERDUE_H
#define MODEL_REGISTRY_LEASE_OVERDUE_H

#include "model/registry/entry.h"

/* A client's instances are probed after this part of the time to their first deadline. That allows for two missed
 * renewals, and leaves time for a probe. */
#define PROBE_PERCENT 60

/* Returns the spec's RENEW_TIMEOUT, the time without a renewal after which its client is silent. Returns 0 if it is not
 * set or the instance is permanent. */
uint32_t renew_timeout_ms(const struct instance_spec *d);
/* Restarts the RENEW_TIMEOUT countdown and clears is_overdue, and is_suspected unless the instance is stored as silent.
 * Returns true if the entry's timer needs rearming. */
bool overdue_restart(struct entry *e, uint64_t now_ms);
/* Returns whether a node that starts from this complete verdict counts the client as silent. A failed instance whose
 * client has already missed renewals gets no new RENEW_TIMEOUT, in which another machine could take its address. */
bool overdue_continues(const struct instance *i, struct verdict v);
/* Marks the renewal as overdue, or the host as suspected, if a complete verdict says so. Call it after
 * overdue_restart for a lease that started without a renewal, as after a restart. */
void overdue_restore(struct entry *e, struct verdict v, uint64_t now_ms);
/* Adjusts a running RENEW_TIMEOUT after this node has taken the instance over from `previous`. If that node's host is
 * reachable, the countdown stops until the next renewal. If it is not, and the instance is on that host, the time for
 * which it has been unreachable is deducted. */
void overdue_adopt(struct entry *e, const struct node_info *previous);
/* Makes a running RENEW_TIMEOUT last at least until `earliest_ms`. */
void overdue_extend(struct entry *e, uint64_t earliest_ms);
/* Returns when the instance's RENEW_TIMEOUT ends, or UINT64_MAX if it is not counting down. */
uint64_t overdue_due_ms(const struct entry *e);
void overdue_expire(struct entry *e, uint64_t now_ms); /* Marks the renewal as overdue if RENEW_TIMEOUT has ended. */

#endif
