/* Computes weighted round-robin schedules for the records of a DNS name.
 *
 * A schedule is computed when a template is built, so a query only looks up a slot.
 *
 * wrr_counts gives each member a number of slots, and wrr_spread orders them. The j-th of a member's c slots is due at
 * (j + phase) / c of the cycle, with a different phase for each member. Sorting by due time yields a smooth order, in
 * which every part of the cycle holds roughly each member's share. A counting sort makes this O(slots). */
#include "nameserver/answer/db/wrr.h"

#include <stdbool.h>
#include <stdlib.h>

#include "base/minmax.h"
#include "base/must.h"
#include "base/xalloc.h"

/* The mean number of slots, if there are too many members for WRR_SLOTS. It grows if light members need that. */
#define SLOTS_PER_MEMBER     4
#define SLOTS_PER_MEMBER_MAX 16

uint64_t wrr_gcd(uint64_t a, uint64_t b)
{
    while (b != 0) {
        uint64_t rest = a % b;
        a = b;
        b = rest;
    }
    return a;
}

uint64_t wrr_step(uint64_t n)
{
    uint64_t step = n * 618 / 1000;
    while (step > 1 && wrr_gcd(step, n) != 1)
        step--;
    return MAX(step, 1);
}

static int by_descending_value(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a;
    uint64_t y = *(const uint64_t *)b;
    return (x < y) - (x > y);
}

struct apportionment { /* What remains to be divided among the members that have no slots yet. */
    uint64_t slots, weight;
};

/* Gives one slot to each member whose share is below one. That shrinks the remaining shares, so it repeats until none
 * is below one. */
static void serve_light_members(const uint32_t *weights, uint32_t n, uint32_t *counts, struct apportionment *rest)
{
    bool has_changed = true;
    while (has_changed) {
        has_changed = false;
        for (uint32_t i = 0; i < n; i++) {
            if (counts[i] != 0 || weights[i] * rest->slots >= rest->weight)
                continue;
            counts[i] = 1;
            rest->weight -= weights[i];
            rest->slots--;
            has_changed = true;
        }
    }
}

/* Divides the slots, with at least one for each member. `counts` must be zeroed, and `scratch` must have n elements.
 *
 * The rounding error is carried from one member to the next, in the order of their weights. Members of equal weight,
 * such as one side of a share, thus get the right total. By largest remainder, they would all be rounded alike. */
static void wrr_apportion(const uint32_t *weights, uint32_t n, struct apportionment rest, uint32_t *counts,
                          uint64_t *scratch)
{
    serve_light_members(weights, n, counts, &rest);
    uint32_t n_open = 0;
    for (uint32_t i = 0; i < n; i++)
        if (counts[i] == 0)
            scratch[n_open++] = (uint64_t)weights[i] << 16 | (WRR_MEMBERS - i);
    qsort(scratch, n_open, sizeof(scratch[0]), by_descending_value);

    uint64_t carried = rest.weight / 2;
    for (uint32_t rank = 0; rank < n_open; rank++) {
        uint32_t i = WRR_MEMBERS - (uint16_t)scratch[rank];
        carried += weights[i] * rest.slots;
        counts[i] = (uint32_t)(carried / rest.weight);
        carried %= rest.weight;
    }
}

/* Computes each member's number of slots into `counts` and returns the total. */
static uint32_t wrr_counts(const uint32_t *weights, uint32_t n, uint32_t *counts, uint64_t *scratch)
{
    uint32_t divisor = 0, lightest = UINT32_MAX;
    uint64_t sum = 0;
    for (uint32_t i = 0; i < n; i++) {
        must(weights[i] >= 1);
        divisor = (uint32_t)wrr_gcd(weights[i], divisor);
        lightest = MIN(lightest, weights[i]);
        sum += weights[i];
    }

    uint64_t n_wanted = MAX((sum + lightest - 1) / lightest, (uint64_t)SLOTS_PER_MEMBER * n);
    uint32_t cap = (uint32_t)MIN(n_wanted, (uint64_t)SLOTS_PER_MEMBER_MAX * n);
    cap = MAX(cap, WRR_SLOTS);
    if (sum / divisor > cap) {
        wrr_apportion(weights, n, (struct apportionment){.slots = cap, .weight = sum}, counts, scratch);
        return cap;
    }
    for (uint32_t i = 0; i < n; i++)
        counts[i] = weights[i] / divisor;
    return (uint32_t)(sum / divisor);
}

/* Returns the ideal position of the j-th of a member's `count` slots in a cycle of `total` slots, which is the fraction
 * (j + (phase + 1/2) / n) / count of the cycle. The phase is below n. */
static uint32_t wrr_due(uint64_t phase, uint32_t n, uint32_t j, uint32_t count, uint32_t total)
{
    uint64_t numerator = (uint64_t)j * 2 * n + 2 * phase + 1;
    uint64_t denominator = 2 * (uint64_t)n * count;
    return (uint32_t)(numerator * total / denominator);
}

/* Fills `slots` by a counting sort on the ideal positions. `heads` must have total + 1 zeroed elements. */
static void wrr_spread(const uint32_t *counts, uint32_t n, uint32_t total, uint16_t *slots, uint32_t *heads)
{
    uint64_t step = wrr_step(n); /* Neighbours often have equal weights, so their phases must be far apart. */
    for (uint32_t i = 0; i < n; i++) {
        for (uint32_t j = 0; j < counts[i]; j++) {
            uint32_t due = wrr_due(i * step % n, n, j, counts[i], total);
            heads[due + 1]++;
        }
    }
    /* Afterwards, heads[due] is the first slot of those that are due then. */
    for (uint32_t due = 0; due < total; due++)
        heads[due + 1] += heads[due];
    for (uint32_t i = 0; i < n; i++) {
        for (uint32_t j = 0; j < counts[i]; j++) {
            uint32_t due = wrr_due(i * step % n, n, j, counts[i], total);
            slots[heads[due]++] = (uint16_t)i;
        }
    }
}

static bool weights_are_equal(const uint32_t *weights, uint32_t n)
{
    for (uint32_t i = 1; i < n; i++)
        if (weights[i] != weights[0])
            return false;
    return true;
}

void wrr_init(struct wrr_schedule *s, const uint32_t *weights, uint32_t n)
{
    must(n >= 1 && n <= WRR_MEMBERS);
    *s = (struct wrr_schedule){0};
    if (weights_are_equal(weights, n))
        return;
    uint32_t *counts = xcalloc(n, sizeof(*counts));
    uint64_t *scratch = xmalloc(n * sizeof(*scratch));
    uint32_t total = wrr_counts(weights, n, counts, scratch);
    uint32_t *heads = xcalloc((size_t)total + 1, sizeof(*heads));
    s->slots = xmalloc(total * sizeof(*s->slots));
    wrr_spread(counts, n, total, s->slots, heads);
    s->n = total;
    free(heads);
    free(scratch);
    free(counts);
}

void wrr_fini(struct wrr_schedule *s)
{
    free(s->slots);
    *s = (struct wrr_schedule){0};
}
