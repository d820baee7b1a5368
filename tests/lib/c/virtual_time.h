/* Virtual time for whole clusters in one process: timers that fire in the order in which they are due, those of one
 * moment in the order in which they were armed. A timer may belong to a process that can be stopped (SIGSTOP): what is
 * due meanwhile waits, as packets and deadlines do, and fires in its order when the process goes on.
 *
 *     struct vtime time;
 *     vtime_init(&time);
 *     vtimer_init(&job->timer, &time, NULL, on_job);      // fire: CONTAINER_OF(timer, struct job, timer)
 *     vtimer_arm(&job->timer, 1500);                      // in 1.5 ms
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

/* A process that may be stopped. */
struct vhost {
    bool is_stopped;
    struct list waiting;            /* timers that were due meanwhile */
    void (*awake)(struct vhost *h); /* before each of its timers fires; NULL: nothing */
};

struct vtimer {
    struct vtime *time;
    struct vhost *host; /* NULL: nobody can stop it */
    uint64_t due_us, order;
    size_t place; /* in the heap, from 1; 0: not there */
    struct list link;
    void (*fire)(struct vtimer *t);
};

void vtime_init(struct vtime *v);
void vtime_fini(struct vtime *v); /* timers that are armed are forgotten */
/* Fires the next timer that is due until then. False: there is none, and it is `until_us` now. */
bool vtime_step(struct vtime *v, uint64_t until_us);

void vhost_init(struct vhost *h);
void vhost_stop(struct vhost *h);
void vhost_go_on(struct vhost *h);

void vtimer_init(struct vtimer *t, struct vtime *v, struct vhost *h, void (*fire)(struct vtimer *t));
void vtimer_arm(struct vtimer *t, uint64_t in_us); /* also if it is armed: moves it */
void vtimer_disarm(struct vtimer *t);              /* harmless if it is not */
bool vtimer_is_armed(const struct vtimer *t);

/* True n times of a thousand. */
static inline bool rng_chance(struct rng *r, uint32_t permille)
{
    return rng_below(r, 1000) < permille;
}

#endif
