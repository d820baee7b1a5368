/* Quiescent-state-based RCU: delays freeing memory until no reader thread can still hold a pointer to it.
 *
 *     reader    ──online┄┄┄┄┄┄┄┄┄┄┄┄offline──────────online┄┄┄┄┄┄┄┄offline──
 *               seen = 4            seen = 0         seen = 5
 *     control   ────────unpublish, flush: epoch = 5, check ▲ ── flush: check ▲ free
 *
 * A reader holds pointers to published memory only while it is online, that is, between two polls. Memory that was
 * unpublished before an epoch began can be freed once every reader is offline or has come online in that epoch. One
 * grace period runs at a time; objects retired during it wait for the next. The implementation never allocates or
 * blocks and has no thread: the control thread checks the readers in rcu_flush.
 *
 * A reader that stays online, because it was stopped or is waiting on a page fault, delays all reclamation. The caller
 * must limit how much memory it retires in that case. */
#ifndef BASE_RCU_H
#define BASE_RCU_H

#include <stdatomic.h>
#include <stdint.h>

#include "base/rcu_retire.h"

struct rcu_reader {
    _Atomic uint64_t seen; /* Epoch in which the reader came online, or 0 while it is offline. */
    struct rcu_reader *next;
};

struct rcu {
    _Atomic uint64_t epoch;      /* Incremented at the start of each grace period. */
    struct rcu_reader *first;    /* List of all readers. It must not change while their threads run. */
    struct retire_batch waiting; /* Objects to free when the current grace period ends. */
};

/* Initializes `g` without readers or retired objects. */
void rcu_init(struct rcu *g);
/* Registers a reader, which starts offline. Register all readers before starting their threads. */
void rcu_add_reader(struct rcu *g, struct rcu_reader *r);

/* Called by an offline reader thread before it accesses published memory. */
void rcu_online(const struct rcu *g, struct rcu_reader *r);
/* Called by a reader thread when it no longer holds pointers to published memory. */
void rcu_offline(struct rcu_reader *r);

/* Frees the objects whose grace period has ended. If no grace period is running, takes over the objects in `*b` and
 * starts one; otherwise `*b` is left for a later call. The objects must already have been unpublished with release
 * stores. Control thread only. */
void rcu_flush(struct rcu *g, struct retire_batch *b);

#endif
