/* A response holds only a few of a large service's instances, so a template need not hold all of them. The members are
 * divided into windows, and a template is built from one at a time.
 *
 *     members    a b c | d e f | g h i | j k l        Each window has one member of every block, so it is a sample of
 *     window     1 2 0 | 0 1 2 | 2 0 1 | 1 2 0        the whole service. The offsets vary to break regular patterns.
 *
 * A window serves as many queries as its members' weights entitle it to, and then the next one follows. */
#include "answer/records.h"

#include <stdlib.h>

#include "base/hash.h"

/* Returns the index of the first of the n members whose priority value is at least `priority`. */
static size_t priority_start(const struct member *const *members, size_t n, uint32_t priority)
{
    size_t at = 0;
    while (at < n) {
        size_t middle = (at + n) / 2;
        if (members[middle]->priority < priority)
            at = middle + 1;
        else
            n = middle;
    }
    return at;
}

/* Reduces the members to about `limit`. The lower priority values stay, and the one that does not fit is sampled. */
static void sample(struct records *b, size_t limit, bool by_priority)
{
    struct member_window *w = &b->window;
    uint32_t priority = b->members[limit]->priority;
    size_t first = by_priority ? priority_start(b->members, b->n, priority) : 0;
    size_t end = by_priority ? priority_start(b->members, b->n, priority + 1) : b->n;
    size_t n_windows = first < limit ? (end - first) / (limit - first) : 1;
    if (w->unit == 0) /* Workers must not move in step. */
        w->index = (uint32_t)rng_u64(&b->resp->reader->rng);
    w->index %= (uint32_t)n_windows;
    w->n_members = (uint32_t)b->n;
    w->has_fixed_part = first > 0;
    b->n = first;
    for (size_t block = first; first < limit && block < end; block += n_windows) {
        size_t at = block + (w->index + hash_mix(block + 1, HASH_C1) % n_windows) % n_windows;
        if (at < end)
            b->members[b->n++] = b->members[at];
    }
}

static int by_order(const void *a, const void *b)
{
    return (*(const struct member *const *)a)->order < (*(const struct member *const *)b)->order ? -1 : 1;
}

/* The unit is the mean weight. It is first taken from this window, and later from each complete cycle. */
static void weigh(struct records *b)
{
    struct member_window *w = &b->window;
    w->n = (uint32_t)b->n;
    w->weight = 0;
    for (size_t i = 0; i < b->n; i++)
        w->weight += member_weight(b->members[i]);
    if (w->unit == 0 || w->weight / w->unit > 2 * (uint64_t)w->n_members) { /* Or else the weights have been raised. */
        w->spent = w->unit = (uint32_t)(w->weight / b->n);
        w->is_new = true;
    }
}

int window_gather(struct records *b, size_t limit, bool by_priority)
{
    struct member_cursor at = {.list = b->list};
    struct buf *memory = &b->resp->reader->scratch.members;
    buf_reset(memory);
    b->n = 0;
    b->members = (void *)buf_reserve(memory, b->list->n * sizeof(const struct member *));
    if (b->members == NULL)
        return ERR_NOMEM;
    b->n = member_collect(&at, b->filter, b->members, b->list->n);
    b->is_partial = b->n / 2 >= limit;
    bool does_move = b->is_partial && b->list->order != ORDER_FIXED;
    if (does_move)
        sample(b, limit, by_priority);
    else if (b->is_partial)
        b->n = limit;
    for (size_t i = 0; i < b->n; i++) /* The loads of the members are independent, so they overlap too. */
        __builtin_prefetch(b->members[i]->spec);
    if (!by_priority && b->n > 1 && b->members[0]->priority != b->members[b->n - 1]->priority)
        qsort(b->members, b->n, sizeof(const struct member *), by_order);
    if (does_move)
        weigh(b);
    else
        b->window = (struct member_window){.unit = 0};
    return 0;
}

bool window_spend(struct member_window *w)
{
    w->spent += w->unit;
    if (w->spent <= w->weight)
        return true;
    /* Even a light window serves one query, so that a query never builds more than one. */
    w->spent = w->spent - w->weight < w->unit ? w->spent - w->weight : w->unit;
    w->index++;
    w->is_new = true;
    w->cycle_weight += w->weight;
    w->cycle_n += w->n;
    if (w->cycle_n >= w->n_members) {
        w->unit = (uint32_t)(w->cycle_weight / w->cycle_n);
        w->cycle_weight = w->cycle_n = 0;
    }
    return false;
}
