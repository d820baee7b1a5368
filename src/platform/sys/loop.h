/* Drives the iterations of the control thread's event loop.
 *
 *     poll ──► read the clocks ──► begin() ──► socket and probe events ──► SLICES_REQUEST ──► end()
 *       ▲                                                                                       │
 *       └──────── until next_ms(), unless slices wait ◄── SLICES_HANDSHAKE ◄── SLICES_OUTPUT ◄──┘
 *
 * The clocks are read once per iteration, so all work in an iteration sees the same time. */
#ifndef PLATFORM_SYS_LOOP_H
#define PLATFORM_SYS_LOOP_H

#include <stdbool.h>

#include <ev.h>

#include "base/clock.h"
#include "platform/sys/slices.h"

struct main_loop;

struct main_loop_callbacks {
    void *arg;
    void (*begin)(void *arg); /* called before any event of the iteration is handled; may be NULL */
    /* Called at the end of each iteration to process the work that its events have queued. */
    void (*end)(void *arg);
    /* Returns the next deadline on the lease clock. If it is already due, the loop polls without blocking. */
    uint64_t (*next_ms)(void *arg);
    bool (*is_full)(void *arg); /* Returns true if end() has enough work, so that requests must wait. May be NULL. */
};

/* Each kind has its own budget, so that a flood of one kind does not starve the others. */
enum slices_kind { SLICES_HANDSHAKE, SLICES_REQUEST, SLICES_OUTPUT, N_SLICES_KINDS };

/* Attaches the callbacks, which are copied, to `loop`. */
struct main_loop *main_loop_new(struct ev_loop *loop, const struct main_loop_callbacks *callbacks);
void main_loop_free(struct main_loop *t); /* accepts NULL */
/* Reads the clocks and starts an iteration. Call before ev_run, so that the first iteration has the current time. */
void main_loop_begin(struct main_loop *t);
struct slices *main_loop_slices(struct main_loop *t, enum slices_kind kind); /* lives as long as `t` */
/* Pauses or resumes the lease clock. No lease expires while it is paused. */
void main_loop_pause_clock(struct main_loop *t, bool is_paused);
/* Returns the time on the lease clock since which every iteration has been slow or has left TLS handshakes waiting, or
 * 0 if the last one has done neither. */
uint64_t main_loop_behind_ms(const struct main_loop *t);
/* Sets loop_time.skew_ms, and corrects wall_us by it from the current iteration on. */
void main_loop_set_skew(struct main_loop *t, int64_t skew_ms);
/* Returns the time of the current iteration. The struct is updated in place and lives as long as `t`. */
const struct loop_time *main_loop_time(const struct main_loop *t);

#define MAIN_LOOP_BUCKETS 11
extern const uint32_t main_loop_buckets_ms[MAIN_LOOP_BUCKETS]; /* histogram bounds; the last one is unlimited */

struct main_loop_stats {
    uint64_t iterations, sum_ms;
    uint64_t buckets[MAIN_LOOP_BUCKETS];
    uint64_t longest_ms; /* longest iteration since startup; other requests had to wait this long */
    uint64_t recent_ms;  /* longest iteration in the current and the previous minute */
};
void main_loop_stats(const struct main_loop *t, struct main_loop_stats *out);
/* Requests another iteration. Thread-safe, and usable as the `wake` callback of store_vtable.open. */
void main_loop_wake(void *t);

#endif
