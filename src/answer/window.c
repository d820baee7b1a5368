/* A response holds only a few of a large service's instances, so a template need not hold all of them. It is built from
 * a window of the member list, which makes the cost of a change independent of the size of the service.
 *
 *     members   a b c d e f g h i j k l
 *     windows   └─────┘ └───────┘ └────→ a b ┘ ...
 *
 * A window serves as many queries as its members' weights entitle them to, and the next one starts where it ended.
 * Window sizes vary at random; otherwise a member could meet the same part of a weighted schedule in every cycle. */
#include "answer/records.h"

#include <stdlib.h>

#define JITTER_MAX 32

/* Appends the members whose keys are at least `from` and less than `end`, until there are `limit`. */
static void append_range(struct records *b, uint64_t from, uint64_t end, size_t limit)
{
    struct member_cursor at = member_seek(b->list, from);
    size_t before = b->n;
    b->n += member_collect(&at, b->filter, b->members + b->n, limit - b->n);
    while (b->n > before && member_key(b->members[b->n - 1]) >= end)
        b->n--;
}

void window_overlap(struct records *b, size_t n)
{
    b->window.next = member_key(b->members[b->n - n - 1]) + 1;
    b->window.weight = 0;
    for (size_t i = 0; i < b->n - n; i++)
        b->window.weight += member_weight(b->members[i]);
}

/* The members that rotate together with `excess`, the first one beyond the limit, do not all fit. Replaces them by
 * those at the window's position. */
static void move_to_window(struct records *b, const struct member *excess, size_t limit, bool by_priority)
{
    struct member_window *w = &b->window;
    uint64_t first = by_priority ? member_key(excess) & ~MEMBER_ORDER_MASK : 0;
    uint64_t end = by_priority ? first | MEMBER_ORDER_MASK : UINT64_MAX;
    if (member_key(b->members[0]) >= first)
        b->n = 0;
    while (b->n > 0 && member_key(b->members[b->n - 1]) >= first)
        b->n--;
    uint32_t unit = (uint32_t)(b->list->weight / b->list->n);
    if (w->unit == 0) /* Workers must not move in step. */
        *w = (struct member_window){.start = member_random_key(b->list, rng_u64(&b->resp->reader->rng)), .spent = unit};
    uint64_t start = w->start >= first && w->start < end ? w->start : first;
    append_range(b, start, end, limit + w->jitter);
    append_range(b, first, start, limit + w->jitter);
    w->unit = unit;
    window_overlap(b, 0);
}

static int by_order(const void *a, const void *b)
{
    return (*(const struct member *const *)a)->order < (*(const struct member *const *)b)->order ? -1 : 1;
}

int window_gather(struct records *b, size_t limit, bool by_priority)
{
    struct member_cursor at = {.list = b->list};
    struct buf *memory = &b->resp->reader->scratch.members;
    buf_reset(memory);
    b->n = 0;
    b->members = (void *)buf_reserve(memory, (limit + JITTER_MAX) * sizeof(const struct member *));
    if (b->members == NULL)
        return ERR_NOMEM;
    b->n = member_collect(&at, b->filter, b->members, limit + 1);
    b->is_partial = b->n > limit;
    b->n -= b->is_partial;
    if (b->is_partial && b->list->order != ORDER_FIXED) {
        move_to_window(b, b->members[limit], limit, by_priority);
        return 0;
    }
    b->window = (struct member_window){.unit = 0};
    for (size_t i = 0; i < b->n; i++)
        __builtin_prefetch(b->members[i]->spec);
    if (!by_priority && b->n > 1 && b->members[0]->priority != b->members[b->n - 1]->priority)
        qsort(b->members, b->n, sizeof(const struct member *), by_order);
    return 0;
}

bool window_spend(struct member_window *w, struct rng *rng)
{
    w->spent += w->unit;
    if (w->spent <= w->weight)
        return true;
    /* Even a light window serves one query, so that a query never builds more than one. */
    w->spent = w->spent - w->weight < w->unit ? w->spent - w->weight : w->unit;
    w->start = w->next;
    w->jitter = (uint8_t)rng_below(rng, JITTER_MAX);
    return false;
}
