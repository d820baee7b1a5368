/* One-shot timers of libev. */
#ifndef BASE_IO_TIMER_H
#define BASE_IO_TIMER_H

#include <ev.h>

/* Makes the timer fire once, `after_s` seconds after the loop's cached time. It may be running. */
static inline void timer_restart(struct ev_loop *loop, ev_timer *timer, double after_s)
{
    ev_timer_stop(loop, timer);
    ev_timer_set(timer, after_s, 0.);
    ev_timer_start(loop, timer);
}

#endif
