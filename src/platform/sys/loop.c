/* Drives the iterations of the control thread's event loop, and keeps its clocks.
 *
 * libev calls `check` watchers first after a poll and `prepare` watchers last before the next poll. Our check watcher
 * reads the clocks. Our prepare watcher ends the iteration and sets the timer for the next deadline.
 *
 * The lease clock advances by at most LEASE_CLOCK_STEP_MS per iteration, so that a suspended process does not expire
 * all leases when it resumes. An idle loop must therefore wake more often than that, or the clock would fall behind. */
#include "platform/sys/loop.h"

#include <stdlib.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/list.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/xalloc.h"

#define BEHIND_MS         250 /* A request needs several iterations. */
#define SLEEP_MAX_MS      (LEASE_CLOCK_STEP_MS * 9 / 10)
#define MINUTE_MS         60000
#define SLOW_ITERATION_MS 1000  /* An iteration that takes longer is logged. */
#define LOG_INTERVAL_MS   10000 /* minimum interval between warnings about slow iterations */

const uint32_t main_loop_buckets_ms[MAIN_LOOP_BUCKETS] = {1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, UINT32_MAX};

struct main_loop {
    struct ev_loop *loop;
    struct main_loop_callbacks callbacks;
    struct ev_prepare prepare;
    struct ev_check check;
    struct ev_timer timer;
    struct ev_async wake;
    struct slices slices[N_SLICES_KINDS];
    struct lease_clock clock;
    bool is_paused;
    struct loop_time time;
    uint64_t behind_ms; /* See main_loop_behind_ms. */
    uint64_t iterations, longest_ms, sum_ms, buckets[MAIN_LOOP_BUCKETS];
    /* Start of the current minute, and the longest iteration in the current and in the previous minute. */
    uint64_t minute_ms, cur_max_ms, prev_max_ms;
    uint64_t logged_ms; /* time of the last warning about a slow iteration, or 0 */
};

/* Updates t->time. The lease clock, now_ms, does not advance while it is paused. */
static void read_clocks(struct main_loop *t)
{
    t->time.mono_ms = clock_mono_ms();
    if (!t->is_paused)
        t->time.now_ms = lease_clock_advance(&t->clock, t->time.mono_ms);
    t->time.wall_us = clock_wall_us() - (uint64_t)t->time.skew_ms * 1000;
}

void main_loop_set_skew(struct main_loop *t, int64_t skew_ms)
{
    t->time.wall_us = loop_time_host_us(&t->time) - (uint64_t)skew_ms * 1000;
    t->time.skew_ms = skew_ms;
}

void main_loop_begin(struct main_loop *t)
{
    read_clocks(t);
    for (int kind = 0; kind < N_SLICES_KINDS; kind++)
        slices_renew(&t->slices[kind]);
    if (t->callbacks.begin != NULL)
        t->callbacks.begin(t->callbacks.arg);
}

/* Called after each poll, before any other watcher. */
static void on_check(struct ev_loop *loop, struct ev_check *check, int events)
{
    main_loop_begin(CONTAINER_OF(check, struct main_loop, check));
}

/* Starts a new minute of the statistics if the current one is over. */
static void advance_minute(struct main_loop *t, uint64_t now_ms)
{
    uint64_t elapsed_ms = now_ms - t->minute_ms;
    if (elapsed_ms < MINUTE_MS)
        return;
    bool was_previous_minute = elapsed_ms < 2 * MINUTE_MS;
    t->prev_max_ms = was_previous_minute ? t->cur_max_ms : 0;
    t->cur_max_ms = 0;
    t->minute_ms = now_ms;
}

/* Adds an iteration's duration to the statistics, and warns about a slow one at most once per LOG_INTERVAL_MS. */
static void record_duration(struct main_loop *t, uint64_t spent_ms)
{
    uint64_t now_ms = t->time.mono_ms;
    advance_minute(t, now_ms);
    size_t bucket = 0;
    while (bucket < MAIN_LOOP_BUCKETS - 1 && spent_ms > main_loop_buckets_ms[bucket])
        bucket++;
    t->buckets[bucket]++;
    t->sum_ms += spent_ms;
    t->iterations++;
    t->longest_ms = MAX(t->longest_ms, spent_ms);
    t->cur_max_ms = MAX(t->cur_max_ms, spent_ms);

    bool may_log = t->logged_ms == 0 || now_ms - t->logged_ms >= LOG_INTERVAL_MS;
    if (spent_ms > SLOW_ITERATION_MS && may_log) {
        t->logged_ms = now_ms;
        log_event(
            LOG_LEVEL_WARN, "slow_loop_iteration", "duration_ms", LOG_NUM(spent_ms), "reason",
            "the control thread was busy, which delayed registrations and health checks; DNS workers kept running",
            NULL);
    }
}

void main_loop_stats(const struct main_loop *t, struct main_loop_stats *out)
{
    *out = (struct main_loop_stats){
        .iterations = t->iterations,
        .sum_ms = t->sum_ms,
        .longest_ms = t->longest_ms,
        .recent_ms = MAX(t->cur_max_ms, t->prev_max_ms),
    };
    memcpy(out->buckets, t->buckets, sizeof(out->buckets));
}

/* Returns true if any deferred work is waiting for a later iteration. */
static bool has_waiting_slices(const struct main_loop *t)
{
    for (int kind = 0; kind < N_SLICES_KINDS; kind++)
        if (t->slices[kind].n_waiting > 0)
            return true;
    return false;
}

/* Returns how long the next poll may block: until `deadline_ms` on the lease clock, but within SLEEP_MAX_MS, and not at
 * all if deferred work is waiting. Both times count from the start of the iteration, which was `spent_ms` ago. */
static uint64_t time_to_sleep_ms(const struct main_loop *t, uint64_t deadline_ms, uint64_t spent_ms)
{
    if (has_waiting_slices(t) || deadline_ms <= t->time.now_ms)
        return 0;
    uint64_t from_start_ms = MIN(deadline_ms - t->time.now_ms, SLEEP_MAX_MS);
    if (from_start_ms <= spent_ms)
        return 0;
    return from_start_ms - spent_ms;
}

/* Called before each poll. Ends the iteration: runs the deferred work (slices) and the `end` callback, records the
 * duration, and sets the timer that ends the poll. */
static void on_prepare(struct ev_loop *loop, struct ev_prepare *prepare, int events)
{
    struct main_loop *t = CONTAINER_OF(prepare, struct main_loop, prepare);
    slices_run(&t->slices[SLICES_REQUEST]);
    t->callbacks.end(t->callbacks.arg);
    slices_run(&t->slices[SLICES_OUTPUT]);
    /* Clients that cannot connect fall silent, which causes more work, so a busy loop must not starve them. */
    slices_match(&t->slices[SLICES_HANDSHAKE], clock_mono_ms() - t->time.mono_ms);
    slices_run(&t->slices[SLICES_HANDSHAKE]);

    uint64_t next_ms = t->callbacks.next_ms(t->callbacks.arg);
    uint64_t spent_ms = clock_mono_ms() - t->time.mono_ms;
    record_duration(t, spent_ms);
    if (t->slices[SLICES_HANDSHAKE].n_waiting == 0 && spent_ms < BEHIND_MS)
        t->behind_ms = 0;
    else if (t->behind_ms == 0)
        t->behind_ms = t->time.now_ms;

    uint64_t sleep_ms = time_to_sleep_ms(t, next_ms, spent_ms);
    if (t->behind_ms != 0) /* A sleep after one slow iteration must not count as being behind. */
        sleep_ms = 0;
    if (!log_flush())
        sleep_ms = MIN(sleep_ms, LOG_RETRY_MS);
    timer_restart_from_now(loop, &t->timer, sleep_ms);
}

static void on_timer(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    /* The timer only interrupts the poll; on_prepare does the work. */
}

static void on_wake(struct ev_loop *loop, struct ev_async *wake, int events)
{
    /* The wakeup only interrupts the poll; on_prepare does the work. */
}

struct main_loop *main_loop_new(struct ev_loop *loop, const struct main_loop_callbacks *callbacks)
{
    struct main_loop *t = xcalloc(1, sizeof(*t));
    t->loop = loop;
    t->callbacks = *callbacks;
    for (int kind = 0; kind < N_SLICES_KINDS; kind++)
        slices_init(&t->slices[kind]);
    t->slices[SLICES_REQUEST].is_full = callbacks->is_full;
    t->slices[SLICES_REQUEST].arg = callbacks->arg;

    lease_clock_init(&t->clock, clock_mono_ms());
    read_clocks(t);
    t->minute_ms = t->time.mono_ms;

    ev_prepare_init(&t->prepare, on_prepare);
    ev_prepare_start(loop, &t->prepare);
    ev_check_init(&t->check, on_check);
    ev_set_priority(&t->check, EV_MAXPRI);
    ev_check_start(loop, &t->check);
    ev_timer_init(&t->timer, on_timer, 0, 0);
    ev_async_init(&t->wake, on_wake);
    ev_async_start(loop, &t->wake);
    return t;
}

void main_loop_free(struct main_loop *t)
{
    if (t == NULL)
        return;
    ev_prepare_stop(t->loop, &t->prepare);
    ev_check_stop(t->loop, &t->check);
    ev_timer_stop(t->loop, &t->timer);
    ev_async_stop(t->loop, &t->wake);
    free(t);
}

struct slices *main_loop_slices(struct main_loop *t, enum slices_kind kind)
{
    return &t->slices[kind];
}

uint64_t main_loop_behind_ms(const struct main_loop *t)
{
    return t->behind_ms;
}

void main_loop_pause_clock(struct main_loop *t, bool is_paused)
{
    t->is_paused = is_paused;
}

const struct loop_time *main_loop_time(const struct main_loop *t)
{
    return &t->time;
}

void main_loop_wake(void *arg)
{
    struct main_loop *t = arg;
    ev_async_send(t->loop, &t->wake);
}
