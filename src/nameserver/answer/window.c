/* Samples the instances of a large service for its DNS response template.
 *
 * A response holds only a few of a large service's instances, so a template need not hold all of them. The members are
 * divided into windows, and a template is built from one at a time.
 *
 *     members    a b c | d e f | g h i | j k l        Each window has one member of every block, so it is a sample of
 *     window     1 2 0 | 0 1 2 | 2 0 1 | 1 2 0        the whole service. The offsets vary to break regular patterns.
 *
 * A window serves as many queries as its members' weights entitle it to, and then the next one follows.
 *
 * A contiguous window would not do, because instances that register together, such as canaries, would get all of its
 * queries or none. */
#include "nameserver/answer/window.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/minmax.h"

/* Returns the index of the first member whose priority value is at least `priority`, by binary search. */
static size_t priority_start(const struct member_sample *s, uint32_t priority)
{
    size_t low = 0;
    size_t high = s->n;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (s->members[middle]->priority < priority)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Reduces a long sample in place to window number w->index, a subset of about rq->limit members that has one member of
 * each consecutive block. With by_priority, the priorities that fit within the limit are in every window, the first
 * that does not fit is divided among the windows, and the others are dropped. Wraps w->index to the number of windows,
 * and sets w->n_members and w->has_fixed_part. */
static void keep_window(struct member_sample *s, const struct sample_request *rq, struct member_window *w)
{
    size_t first = 0; /* The members from `first` to `end` are divided. */
    size_t end = s->n;
    if (rq->by_priority) {
        uint32_t priority = s->members[rq->limit]->priority;
        first = priority_start(s, priority);
        end = priority_start(s, priority + 1);
    }

    w->n_members = (uint32_t)s->n;
    w->has_fixed_part = first > 0;
    s->n = first;

    size_t n_blocks = rq->limit - first;
    if (n_blocks == 0) { /* The fixed part fills the only window. */
        w->index = 0;
        return;
    }

    size_t n_windows = (end - first) / n_blocks;
    w->index %= (uint32_t)n_windows;
    for (size_t block = first; block < end; block += n_windows) {
        size_t offset = hash_mix(block + 1, HASH_C1) % n_windows;
        size_t at = block + (w->index + offset) % n_windows;
        if (at < end)
            s->members[s->n++] = s->members[at];
    }
}

/* Sets the size and total weight of a window, the subset `s` of a long member list that serves queries until they have
 * spent that weight. If w->unit, the weight that one query spends, is unset or far too small, makes it the mean weight
 * of these members and starts the window afresh. */
static void weigh_window(const struct member_sample *s, struct member_window *w)
{
    w->n = (uint32_t)s->n;
    w->weight = 0;
    for (size_t i = 0; i < s->n; i++)
        w->weight += member_weight(s->members[i]);
    /* If one window would last for more than two cycles, the weights have been raised since the unit was set. */
    bool needs_unit = w->unit == 0 || w->weight / w->unit > 2 * (uint64_t)w->n_members;
    if (needs_unit) {
        w->unit = (uint32_t)(w->weight / s->n);
        w->spent = w->unit; /* By the current query. */
        w->is_new = true;
    }
}

static int by_registration(const void *a, const void *b)
{
    const struct member *x = *(const struct member *const *)a;
    const struct member *y = *(const struct member *const *)b;
    return x->order < y->order ? -1 : 1;
}

/* A list is sorted by priority first, so members of a single priority are in registration order already. */
static void sort_by_registration(struct member_sample *s)
{
    if (s->n > 1 && s->members[0]->priority != s->members[s->n - 1]->priority)
        qsort(s->members, s->n, sizeof(const struct member *), by_registration);
}

void window_gather(struct answer_reader *r, const struct sample_request *rq, struct member_window *window,
                   struct member_sample *out)
{
    struct buf *memory = &r->scratch.members;
    buf_reset(memory);
    *out = (struct member_sample){.members = (void *)buf_reserve(memory, rq->list->n * sizeof(const struct member *))};
    struct member_cursor at = {.list = rq->list};
    out->n = member_collect(&at, rq->filter, out->members, rq->list->n);
    out->is_partial = out->n / 2 >= rq->limit; /* There are enough members for two windows. */

    /* With a fixed order, the first members are the only window. */
    bool is_moving = out->is_partial && rq->list->order != ORDER_FIXED;
    if (is_moving) {
        if (window->unit == 0) /* The first window is random, because workers must not move in step. */
            window->index = (uint32_t)rng_u64(&r->rng);
        keep_window(out, rq, window);
    } else if (out->is_partial) {
        out->n = rq->limit;
    }

    for (size_t i = 0; i < out->n; i++) /* The loads of the members are independent, so they overlap too. */
        __builtin_prefetch(out->members[i]->spec);
    if (!rq->by_priority)
        sort_by_registration(out);
    if (is_moving)
        weigh_window(out, window);
    else
        *window = (struct member_window){.unit = 0};
}

bool window_spend(struct member_window *w)
{
    w->spent += w->unit;
    if (w->spent <= w->weight)
        return true;
    /* The next window takes over the excess, but at most one query's worth. Even a light window thus serves one query,
     * so that a query never builds more than one. */
    w->spent = MIN(w->spent - w->weight, w->unit);
    w->index++;
    w->is_new = true;
    w->cycle_weight += w->weight;
    w->cycle_n += w->n;
    if (w->cycle_n >= w->n_members) {
        w->unit = (uint32_t)(w->cycle_weight / w->cycle_n);
        w->cycle_weight = 0;
        w->cycle_n = 0;
    }
    return false;
}
