/* The timer of an entry. */
#ifndef REGISTRY_LEASE_TIMER_H
#define REGISTRY_LEASE_TIMER_H

#include "registry/entry.h"

/* Returns when the entry's timer must fire, or UINT64_MAX while a write is pending. entry_arm sets the timer to it. */
uint64_t entry_due_ms(const struct entry *e, uint64_t now_ms);
void entry_arm(struct registry *r, struct entry *e, uint64_t now_ms);

#endif
