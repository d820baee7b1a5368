/* Sets the timer that fires at the earliest deadline of a registered instance. */
#ifndef MODEL_REGISTRY_LEASE_TIMER_H
#define MODEL_REGISTRY_LEASE_TIMER_H

#include "model/registry/entry.h"

/* Returns when the entry's timer must fire. UINT64_MAX means never: a write is pending, another node owns the instance,
 * or it has no deadline. */
uint64_t entry_due_ms(const struct entry *e, uint64_t now_ms);
/* Makes the entry's timer fire no later than entry_due_ms, or stops it if that is never. */
void entry_arm(struct registry *r, struct entry *e, uint64_t now_ms);

#endif
