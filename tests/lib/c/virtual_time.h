/* Virtual time, for simulating a whole cluster in one process. Timers fire in deadline order, and those with equal
 * deadlines in the order in which they were armed. A timer may belong to a simulated process. While that process is
 * stopped (as by SIGSTOP), its due timers are queued; they fire in order when it resumes.
 *
 *     struct vtime time;
 *     vtime_init(&time);
 *     vtimer_init(&job->timer, &time, NULL, on_job);      // on_job uses CONTAINER_OF(timer, struct job, timer)
 *     vtimer_arm(&job->timer, 1500);                      // fires in 1.5 ms
 *     while (vtime_step(&time, end_us))
 *         ; */
#ifndef TESTS_LIB_C_VIRTUAL_TIME_H
#define TESTS_LIB_C_VIRTUAL_TIME_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "base/rng.h"

struct vtimer;

struct vtime {
    uint64_t now_us, n_armed;
    struct vtimer **heap;
    size_t n, cap;
};

/* A simulated process that can be stopped and resumed. */
struct vhost {
    bool is_stopped;
    struct list waiting;              /* Timers that became due while the process was stopped. */
    void (*on_wake)(struct vhost *h); /* Optional; called before each timer of the process fires. */
};

struct vtimer {
    struct vtime *time;
    struct vhost *host; /* Process that owns the timer, or NULL if the timer is never suspended. */
    uint64_t due_us, order;
    size_t heap_pos; /* 1-based index in the timer heap, or 0 if not in the heap. */
    struct list link;
    void (*fire)(struct vtimer *t);
};

void vtime_init(struct vtime *v);
void vtime_fini(struct vtime *v); /* Discards armed timers without firing them. */
/* Advances to the next timer that is due by `until_us` and fires it. If there is none, advances to `until_us` and
 * returns false. */
bool vtime_step(struct vtime *v, uint64_t until_us);

void vhost_init(struct vhost *h);
void vhost_stop(struct vhost *h);
void vhost_resume(struct vhost *h);

void vtimer_init(struct vtimer *t, struct vtime *v, struct vhost *h, void (*fire)(struct vtimer *t));
void vtimer_arm(struct vtimer *t, uint64_t delay_us); /* Reschedules the timer if it is already armed. */
void vtimer_disarm(struct vtimer *t);                 /* Does nothing if the timer is not armed. */
bool vtimer_is_armed(const struct vtimer *t);

/* Returns true with a probability of permille / 1000. */
static inline bool rng_chance(struct rng *r, uint32_t permille)
{
    return rng_below(r, 1000) < permille;
}

#endif
