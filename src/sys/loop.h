/* Drives the iterations of the control thread's event loop.
 *
 *     poll ──► read the clocks ──► begin() ──► socket and probe events ──► end() ──► poll until next_ms()
 *
 * The clocks are read once per iteration, so all work in an iteration sees the same time. */
#ifndef SYS_LOOP_H
#define SYS_LOOP_H

#include <stdbool.h>

#include <ev.h>

#include "base/clock.h"
#include "base/err.h"

struct turn;

struct turn_hooks {
    void *arg;
    void (*begin)(void *arg); /* called before any event of the iteration is handled; may be NULL */
    /* Called at the end of each iteration to process the work that its events have queued. */
    void (*end)(void *arg);
    /* Returns the next deadline on the lease clock. If it is already due, the loop polls without blocking. */
    uint64_t (*next_ms)(void *arg);
};

/* Attaches the callbacks, which are copied, to `loop`. Returns 0 or ERR_NOMEM. */
int turn_new(struct ev_loop *loop, const struct turn_hooks *hooks, struct turn **out) MUST_CHECK;
void turn_free(struct turn *t); /* accepts NULL */
/* Reads the clocks and starts an iteration. Call before ev_run, so that the first iteration has the current time. */
void turn_begin(struct turn *t);
/* Pauses or resumes the lease clock. No lease expires while it is paused. */
void turn_hold(struct turn *t, bool is_held);
/* Returns the time of the current iteration. The struct is updated in place and lives as long as `t`. */
const struct loop_time *turn_time(const struct turn *t);

#define TURN_LENGTHS 11
extern const uint32_t turn_lengths_ms[TURN_LENGTHS]; /* histogram bounds; the last one is unlimited */

struct turn_counts {
    uint64_t turns, sum_ms;
    uint64_t by_length[TURN_LENGTHS];
    uint64_t longest_ms; /* longest iteration since startup; other requests had to wait this long */
    uint64_t recent_ms;  /* longest iteration in the current and the previous minute */
};
void turn_counts(const struct turn *t, struct turn_counts *out);
/* Requests another iteration. Thread-safe, and usable as the `wake` callback of store_vtable.open. */
void turn_wake(void *t);

#endif
