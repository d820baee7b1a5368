#include "platform/sys/slices.h"

#include <time.h>

#include "base/minmax.h"

#define BUDGET_US    2000 /* No further slice starts after this time. */
#define MATCH_MAX_US 50000

void slices_init(struct slices *s)
{
    *s = (struct slices){.next = 0};
    for (int i = 0; i < SLICE_QUEUES; i++)
        list_init(&s->queues[i]);
}

static uint64_t mono_us(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000 + (uint64_t)t.tv_nsec / 1000;
}

void slices_match(struct slices *s, uint64_t spent_ms)
{
    if (spent_ms * 1000 > BUDGET_US)
        s->until_us = mono_us() + MIN(spent_ms * 1000, MATCH_MAX_US);
}

/* Returns true if the iteration's budget is not used up. The first call in an iteration starts the budget. */
static bool has_time(struct slices *s)
{
    uint64_t now_us = mono_us();
    if (s->until_us == 0)
        s->until_us = now_us + BUDGET_US;
    return now_us < s->until_us;
}

/* Returns true if the owner's optional callback says that this iteration can take no more work. */
static bool is_full(const struct slices *s)
{
    return s->is_full != NULL && s->is_full(s->arg);
}

/* Returns true if this iteration has room and time for more work. Starts the time budget if it is not running. */
static bool may_start_slice(struct slices *s)
{
    if (is_full(s))
        return false;
    return has_time(s);
}

bool slices_admit(struct slices *s)
{
    if (s->n_waiting > 0)
        return false;
    return may_start_slice(s);
}

void slices_defer(struct slices *s, struct slice *slice, void (*run)(struct slice *slice), uint64_t source)
{
    if (slice->slices != NULL)
        return;
    *slice = (struct slice){.slices = s, .run = run};
    list_init(&slice->link);
    list_push(&s->queues[source % SLICE_QUEUES], &slice->link);
    s->n_waiting++;
}

bool slice_cancel(struct slice *slice)
{
    if (slice->slices == NULL)
        return false;
    list_remove(&slice->link);
    slice->slices->n_waiting--;
    slice->slices = NULL;
    return true;
}

/* Returns the first slice of the next queue that has one, going round the queues. A slice must be waiting. It stays in
 * its queue. */
static struct slice *next_slice(struct slices *s)
{
    for (;;) {
        struct list *queue = &s->queues[s->next % SLICE_QUEUES];
        s->next++;
        if (!list_is_empty(queue))
            return CONTAINER_OF(queue->next, struct slice, link);
    }
}

void slices_run(struct slices *s)
{
    for (int n = 0; n < SLICES_MAX && s->n_waiting > 0; n++) {
        if (!may_start_slice(s))
            return;
        struct slice *slice = next_slice(s);
        slice_cancel(slice);
        slice->run(slice);
    }
}

void slices_renew(struct slices *s)
{
    s->until_us = 0;
}
