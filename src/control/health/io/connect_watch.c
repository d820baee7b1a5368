#include "control/health/io/connect_watch.h"

#define CONNECT_LATE_S 0.6 /* The second test then follows the first retransmission of a SYN, which takes 1 s. */

static void on_timer(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct connect_watch *w = timer->data;
    if (w->callbacks->is_connecting(w->probe)) {
        w->is_late = true;
        if (w->has_timeout)
            w->callbacks->on_timeout(w->probe);
        return;
    }
    ev_timer_stop(loop, timer);
    if (w->is_late)
        w->callbacks->on_late_connection(w->probe);
}

void connect_watch_init(struct connect_watch *w, const struct connect_callbacks *callbacks, void *probe)
{
    *w = (struct connect_watch){.callbacks = callbacks, .probe = probe};
    ev_init(&w->timer, on_timer);
    w->timer.data = w;
}

void connect_watch_start(struct connect_watch *w, struct ev_loop *loop, const struct probe_job *job)
{
    w->has_timeout = job->connect_timeout_ms != 0;
    if (!w->has_timeout && !job->check_spec->is_adaptive)
        return;
    double period_s = CONNECT_LATE_S;
    if (w->has_timeout)
        period_s = job->connect_timeout_ms / 1e3;
    ev_timer_set(&w->timer, period_s, period_s);
    ev_timer_start(loop, &w->timer);
}

void connect_watch_stop(struct connect_watch *w, struct ev_loop *loop)
{
    ev_timer_stop(loop, &w->timer);
}
