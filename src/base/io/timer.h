/* Helpers that start or restart a one-shot libev timer. */
#ifndef BASE_IO_TIMER_H
#define BASE_IO_TIMER_H

#include <ev.h>

#include "base/io/clock.h"

/* Makes the timer fire once, `after_s` seconds after the loop's cached time. It may be running.
 * Unlike ev_timer_set and ev_timer_start, this also clears a pending event: a timer that has expired, but whose
 * callback has not run yet, waits again. */
static inline void timer_restart(struct ev_loop *loop, ev_timer *timer, double after_s)
{
    ev_timer_stop(loop, timer);
    ev_timer_set(timer, after_s, 0.);
    ev_timer_start(loop, timer);
}

/* Like timer_restart, unless the timer is due earlier. */
static inline void timer_hasten(struct ev_loop *loop, ev_timer *timer, double within_s)
{
    if (!ev_is_active(timer) || ev_timer_remaining(loop, timer) > within_s)
        timer_restart(loop, timer, within_s);
}

/* Like timer_restart, but counts from now. The loop's cached time may be stale after a long iteration. */
static inline void timer_restart_from_now(struct ev_loop *loop, ev_timer *timer, uint64_t after_ms)
{
    ev_now_update(loop);
    timer_restart(loop, timer, (double)after_ms / 1e3);
}

/* Like timer_restart, for a deadline on the clock of clock_mono_ms. UINT64_MAX (never) only stops the timer. */
static inline void timer_restart_at(struct ev_loop *loop, ev_timer *timer, uint64_t deadline_ms)
{
    if (deadline_ms == UINT64_MAX) {
        ev_timer_stop(loop, timer);
        return;
    }
    uint64_t now_ms = clock_mono_ms();
    timer_restart_from_now(loop, timer, deadline_ms > now_ms ? deadline_ms - now_ms : 0);
}

#endif
