/* See virtual_timers.h. The member `active` of a running timer is its 1-based index in a table. */
#include "tests/lib/c/virtual_timers.h"

#include <ev.h>
#include <string.h>

#include "base/must.h"

#define TIMERS_MAX 16

static struct {
    uint64_t due_ms[TIMERS_MAX];
    ev_timer *running[TIMERS_MAX];
} timers;

void __wrap_ev_now_update(struct ev_loop *loop);
void __wrap_ev_timer_start(struct ev_loop *loop, ev_timer *t);
void __wrap_ev_timer_stop(struct ev_loop *loop, ev_timer *t);
void __wrap_ev_timer_again(struct ev_loop *loop, ev_timer *t);

void __wrap_ev_now_update(struct ev_loop *loop)
{
}

void __wrap_ev_timer_start(struct ev_loop *loop, ev_timer *t)
{
    if (t->active != 0)
        return;
    int i = 0;
    while (i < TIMERS_MAX && timers.running[i] != NULL)
        i++;
    must(i < TIMERS_MAX);
    timers.running[i] = t;
    timers.due_ms[i] = fake_now_ms + (uint64_t)(t->at * 1000 + 0.5);
    t->active = i + 1;
}

void __wrap_ev_timer_stop(struct ev_loop *loop, ev_timer *t)
{
    if (t->active != 0)
        timers.running[t->active - 1] = NULL;
    t->active = 0;
}

void __wrap_ev_timer_again(struct ev_loop *loop, ev_timer *t)
{
    __wrap_ev_timer_stop(loop, t);
    t->at = t->repeat;
    if (t->repeat > 0)
        __wrap_ev_timer_start(loop, t);
}

void virtual_timers_reset(uint64_t now_ms)
{
    memset(&timers, 0, sizeof(timers));
    fake_now_ms = now_ms;
}

uint64_t virtual_timers_next_ms(void)
{
    uint64_t next_ms = UINT64_MAX;
    for (int i = 0; i < TIMERS_MAX; i++)
        if (timers.running[i] != NULL && timers.due_ms[i] < next_ms)
            next_ms = timers.due_ms[i];
    return next_ms;
}

void virtual_timers_advance(uint64_t ms)
{
    uint64_t end_ms = fake_now_ms + ms;
    while (virtual_timers_next_ms() <= end_ms) {
        fake_now_ms = virtual_timers_next_ms();
        int i = 0;
        while (timers.running[i] == NULL || timers.due_ms[i] != fake_now_ms)
            i++;
        ev_timer *t = timers.running[i];
        __wrap_ev_timer_again(NULL, t);
        t->cb(NULL, t, EV_TIMER);
    }
    fake_now_ms = end_ms;
}
