#include "cluster/store/pace.h"

#include "base/minmax.h"

/* Empties the slots that have begun since the previous call. */
static void advance(struct pace *p, uint64_t now_ms)
{
    uint64_t slot = now_ms / PACE_SLOT_MS;
    uint64_t n_begun = MIN(slot - p->slot, PACE_SLOTS);
    for (uint64_t i = 0; i < n_begun; i++)
        p->committed[(slot - i) % PACE_SLOTS] = 0;
    p->slot = slot;
}

size_t pace_per_s(struct pace *p, uint64_t now_ms)
{
    size_t sum = 0;
    advance(p, now_ms);
    for (size_t i = 0; i < PACE_SLOTS; i++)
        sum += p->committed[i];
    return sum;
}

/* A second without progress is an interruption, such as an election, and says nothing about the capacity after it. */
void pace_record(struct pace *p, uint64_t now_ms, size_t n, bool has_backlog)
{
    bool was_interrupted = pace_per_s(p, now_ms) == 0;
    p->committed[p->slot % PACE_SLOTS] += (uint32_t)n;
    if (!has_backlog)
        p->busy_since_ms = 0;
    else if (p->busy_since_ms == 0 || was_interrupted)
        p->busy_since_ms = now_ms;
}

bool pace_is_saturated(const struct pace *p, uint64_t now_ms)
{
    return p->busy_since_ms != 0 && now_ms - p->busy_since_ms >= PACE_SLOTS * PACE_SLOT_MS;
}
