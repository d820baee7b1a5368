/* Derives a stable identity that makes an agent's instance IDs unique, and locks it so that no second agent uses it.
 * Use only on the event loop's thread. */
#ifndef AGENT_IO_IDENTITY_H
#define AGENT_IO_IDENTITY_H

#include <ev.h>
#include <stdint.h>

#include "base/err.h"

/* Returns a value that stays the same when this agent restarts, and that differs from that of any other agent. Hosts
 * that are clones of each other still differ in their addresses, which the inventory adds. */
uint64_t identity_find(const char *host_name, const char *services_path);

struct identity_lock { /* A zeroed one is not held. */
    ev_io listener;
    uint64_t key;
};

/* Takes the lock for an identity and an address, in place of any that `lock` holds. Blocks for up to two seconds while
 * another agent has it, and then returns ERR_BLOCKED. Any other obstacle is only logged. */
int identity_lock(struct identity_lock *lock, struct ev_loop *loop, uint64_t identity, const char *address,
                  struct err *e) MUST_CHECK;
void identity_unlock(struct identity_lock *lock, struct ev_loop *loop);

#endif
