/* Divides slow work among the iterations of the control thread's event loop. Control thread only.
 *
 * A slice is about a millisecond of work or less: a TLS handshake step, a few requests, a piece of a long response.
 * All slices of one kind share a time budget per iteration, however many clients there are. Work that does not fit
 * waits in a queue, in which tokens and client addresses take turns. Renewals and check results bypass the queues.
 *
 *     if (slices_admit(s))
 *         work(c);
 *     else
 *         slices_defer(s, &c->slice, on_turn, source);    // on_turn calls work(c)
 */
#ifndef PLATFORM_SYS_SLICES_H
#define PLATFORM_SYS_SLICES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

#define SLICE_QUEUES 256 /* Clients are hashed to this many queues. */
#define SLICES_MAX   64  /* queued slices per iteration; bounds the work that they leave behind, such as sending */

struct slice { /* embedded in its owner, and initially zero */
    struct list link;
    struct slices *slices; /* NULL unless the slice is waiting */
    void (*run)(struct slice *slice);
};

struct slices {
    bool (*is_full)(void *arg); /* optional; returns true to end the budget of this iteration early */
    void *arg;
    struct list queues[SLICE_QUEUES];
    unsigned next, n_waiting;
    uint64_t until_us; /* end of the budget, or 0 before the iteration's first slice */
};

void slices_init(struct slices *s);
/* Returns true if a slice may run at once, because none is waiting and the budget allows it. The first admission in an
 * iteration starts that time budget. */
bool slices_admit(struct slices *s);
/* Calls `run` once, when it is the slice's turn. Does nothing if it is waiting. `source` is a hash of the client. */
void slices_defer(struct slices *s, struct slice *slice, void (*run)(struct slice *slice), uint64_t source);
bool slice_cancel(struct slice *slice); /* Returns true if the slice was waiting. */
/* Resets the time budget. Call once at the start of each event loop iteration. */
void slices_renew(struct slices *s);
/* Raises this iteration's budget to the time that other work has taken, up to 50 ms. */
void slices_match(struct slices *s, uint64_t spent_ms);
/* Dequeues and runs up to SLICES_MAX waiting slices (pieces of deferred work), taking the queues in turn, while the
 * iteration's time budget lasts. Call once per iteration. */
void slices_run(struct slices *s);

#endif
