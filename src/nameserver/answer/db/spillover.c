/* Plans which other regions serve the clients of a region that has too few healthy instances.
 *
 * The plan is first computed as flows of load between regions, in units of expected weight. Each region's flows are
 * then converted to slots.
 *
 * Weights are scaled so that the total expected weight has SCALE_BITS bits. Every product then fits in 64 bits, and
 * small weights gain fractional precision. Amounts are rounded down; assign_slots distributes the remainder. */
#include "nameserver/answer/db/spillover.h"

#include <stdbool.h>
#include <string.h>

#include "base/minmax.h"
#include "base/must.h"

#define SCALE_BITS 28

struct spillover_plan {
    size_t n;
    uint64_t expected[SPILLOVER_REGIONS_MAX], healthy[SPILLOVER_REGIONS_MAX];
    uint64_t capacity[SPILLOVER_REGIONS_MAX]; /* Load that each region accepts: 100 / threshold times normal. */
    uint64_t limit[SPILLOVER_REGIONS_MAX];    /* The load bound documented in spillover.h, in slots times weight. */
    uint64_t load[SPILLOVER_REGIONS_MAX];
    uint64_t rest[SPILLOVER_REGIONS_MAX]; /* Load from each region's clients that is not assigned yet. */
    uint32_t flow[SPILLOVER_REGIONS_MAX * SPILLOVER_REGIONS_MAX]; /* Load by [from * n + to]. */
};

/* Assigns `amount` of the unassigned load of the clients in region `from` to the instances in region `to`. */
static void add_flow(struct spillover_plan *p, size_t from, size_t to, uint64_t amount)
{
    p->flow[from * p->n + to] += (uint32_t)amount;
    p->load[to] += amount;
    p->rest[from] -= amount;
}

/* ── load distribution ── */

static uint64_t expected_of(const struct spillover_region *r)
{
    return MAX(r->expected, r->healthy);
}

/* Scales a weight by 2^shift. A nonzero weight never becomes 0. */
static uint64_t scaled(uint64_t weight, int shift)
{
    if (weight == 0)
        return 0;
    if (shift >= 0)
        return weight << shift;
    return MAX(weight >> -shift, 1);
}

/* Returns the exponent of the power of two that scales the total expected weight to SCALE_BITS bits. */
static int scale_shift(const struct spillover_region *regions, size_t n)
{
    uint64_t all = 0;
    for (size_t i = 0; i < n; i++)
        all += expected_of(&regions[i]);
    if (all == 0)
        return 0;
    int bits = 64 - __builtin_clzll(all);
    return SCALE_BITS - bits;
}

/* Scales the weights and computes the load limits. Returns false if no region has healthy instances. */
static bool plan_init(struct spillover_plan *p, const struct spillover_region *regions, size_t n, unsigned threshold)
{
    memset(p, 0, offsetof(struct spillover_plan, flow) + n * n * sizeof(p->flow[0]));
    p->n = n;

    int shift = scale_shift(regions, n);
    uint64_t all_expected = 0;
    uint64_t all_healthy = 0;
    uint64_t largest = 0;
    for (size_t i = 0; i < n; i++) {
        p->expected[i] = scaled(expected_of(&regions[i]), shift);
        p->rest[i] = p->expected[i];
        p->healthy[i] = scaled(regions[i].healthy, shift);
        p->capacity[i] = p->healthy[i] * 100 / threshold;
        all_expected += p->expected[i];
        all_healthy += p->healthy[i];
        largest = MAX(largest, p->expected[i]);
    }
    if (all_healthy == 0)
        return false;

    for (size_t i = 0; i < n; i++) {
        uint64_t even_load = all_expected * p->healthy[i] / all_healthy;
        uint64_t rounding = (n - 1) * largest * p->healthy[i] / all_healthy;
        p->limit[i] = SPILLOVER_SLOTS * MAX(p->capacity[i], even_load) + rounding;
    }
    return true;
}

/* Offers each region's unassigned load to entry `rank` of its fallback list. A region that is offered more than its
 * spare capacity accepts the same fraction of every offer. */
static void fill_fallback(struct spillover_plan *p, const struct spillover_region *regions, size_t rank)
{
    uint64_t offered[SPILLOVER_REGIONS_MAX] = {0};
    uint64_t spare[SPILLOVER_REGIONS_MAX];
    for (size_t i = 0; i < p->n; i++) {
        spare[i] = p->capacity[i] - MIN(p->capacity[i], p->load[i]);
        if (rank < regions[i].n_fallback)
            offered[regions[i].fallback[rank]] += p->rest[i];
    }
    for (size_t i = 0; i < p->n; i++) {
        if (rank >= regions[i].n_fallback || p->rest[i] == 0)
            continue;
        size_t to = regions[i].fallback[rank];
        uint64_t accepted = p->rest[i];
        if (offered[to] > spare[to])
            accepted = accepted * spare[to] / offered[to];
        add_flow(p, i, to, accepted);
    }
}

/* Distributes the load `rest` by raising the least loaded regions to a common level. Each takes level * healthy - load,
 * where level = (rest + their total load) / their total healthy weight. Regions above the level take nothing and are
 * excluded, which lowers the level for the others. Stores each region's amount in `takes`. */
static void water_fill(const struct spillover_plan *p, uint64_t rest, uint64_t takes[SPILLOVER_REGIONS_MAX])
{
    bool is_excluded[SPILLOVER_REGIONS_MAX] = {false};
    bool is_settled = false;
    uint64_t load = 0; /* The level is load / healthy. */
    uint64_t healthy = 0;
    while (!is_settled) {
        load = rest;
        healthy = 0;
        is_settled = true;
        for (size_t i = 0; i < p->n; i++) {
            if (is_excluded[i])
                continue;
            load += p->load[i];
            healthy += p->healthy[i];
        }

        for (size_t i = 0; i < p->n; i++) {
            bool is_above_level = p->load[i] * healthy > load * p->healthy[i];
            if (!is_excluded[i] && is_above_level) {
                is_excluded[i] = true;
                is_settled = false;
            }
        }
    }

    for (size_t i = 0; i < p->n; i++) {
        takes[i] = 0;
        if (!is_excluded[i])
            takes[i] = load * p->healthy[i] / healthy - p->load[i];
    }
}

/* Assigns the load that is left to all regions. Each region divides its own part in the same proportions. */
static void fill_all(struct spillover_plan *p)
{
    uint64_t all_rest = 0;
    for (size_t i = 0; i < p->n; i++)
        all_rest += p->rest[i];
    if (all_rest == 0)
        return;
    uint64_t takes[SPILLOVER_REGIONS_MAX];
    water_fill(p, all_rest, takes);
    for (size_t from = 0; from < p->n; from++) {
        uint64_t rest = p->rest[from];
        if (rest == 0)
            continue;
        for (size_t to = 0; to < p->n; to++)
            add_flow(p, from, to, rest * takes[to] / all_rest);
    }
}

/* ── rounding to slots ── */

/* Chooses the region for a slot left over by rounding: the one with the largest remainder that stays within its load
 * limit. If all targets are too small for another slot, chooses the region that would be least loaded with it. */
static size_t next_slot(const struct spillover_plan *p, size_t from, const uint8_t *row, const uint64_t *load)
{
    const uint32_t *flow = &p->flow[from * p->n];
    uint64_t slot_load = p->expected[from];
    int64_t max_deficit = 0;
    size_t best = p->n; /* None yet. */
    size_t lightest = p->n;
    for (size_t to = 0; to < p->n; to++) {
        if (p->healthy[to] == 0)
            continue;

        uint64_t new_load = load[to] + slot_load;
        int64_t deficit = (int64_t)((uint64_t)flow[to] * SPILLOVER_SLOTS) - (int64_t)(row[to] * slot_load);
        if (deficit > max_deficit && new_load <= p->limit[to]) {
            max_deficit = deficit;
            best = to;
        }

        /* This compares the loads per healthy weight, without dividing. */
        if (lightest == p->n || new_load * p->healthy[lightest] < (load[lightest] + slot_load) * p->healthy[to])
            lightest = to;
    }

    if (best == p->n)
        return lightest;
    return best;
}

/* Converts the flows from the regions with expected weight to slots: first rounded down, then those left over. */
static void assign_slots(const struct spillover_plan *p, uint8_t *shares)
{
    uint64_t load[SPILLOVER_REGIONS_MAX] = {0}; /* Load assigned to each region, in slots times weight. */
    unsigned left[SPILLOVER_REGIONS_MAX];
    for (size_t from = 0; from < p->n; from++) {
        left[from] = SPILLOVER_SLOTS;
        for (size_t to = 0; to < p->n && p->expected[from] > 0; to++) {
            uint8_t slots = (uint8_t)((uint64_t)p->flow[from * p->n + to] * SPILLOVER_SLOTS / p->expected[from]);
            shares[from * p->n + to] = slots;
            load[to] += slots * p->expected[from];
            left[from] -= slots;
        }
    }

    for (size_t from = 0; from < p->n; from++) {
        for (; p->expected[from] > 0 && left[from] > 0; left[from]--) {
            size_t to = next_slot(p, from, &shares[from * p->n], load);
            shares[from * p->n + to]++;
            load[to] += p->expected[from];
        }
    }
}

/* ── regions without expected weight ── */

/* Divides all slots of a row among `n` regions by their healthy weight. Returns false if that weight is 0. */
static bool spread(const struct spillover_plan *p, const uint8_t *targets, size_t n, uint8_t *row)
{
    uint64_t all = 0;
    for (size_t i = 0; i < n; i++)
        all += p->healthy[targets[i]];
    if (all == 0)
        return false;
    uint64_t before = 0; /* Rounding the running total leaves no slot over. */
    for (size_t i = 0; i < n; i++) {
        size_t to = targets[i];
        uint64_t after = before + p->healthy[to];
        row[to] = (uint8_t)(row[to] + after * SPILLOVER_SLOTS / all - before * SPILLOVER_SLOTS / all);
        before = after;
    }
    return true;
}

/* Sends the queries of a region without expected weight to its fallback regions, or else to all regions. */
static void assign_empty_region(const struct spillover_plan *p, const struct spillover_region *r, uint8_t *row)
{
    if (spread(p, r->fallback, r->n_fallback, row))
        return;
    uint8_t all[SPILLOVER_REGIONS_MAX];
    for (size_t i = 0; i < p->n; i++)
        all[i] = (uint8_t)i;
    (void)spread(p, all, p->n, row);
}

void spillover_plan(const struct spillover_region *regions, size_t n, unsigned threshold, uint8_t *shares)
{
    struct spillover_plan p;
    size_t n_ranks = 0;
    must(n <= SPILLOVER_REGIONS_MAX && threshold >= 1 && threshold <= 100);
    memset(shares, 0, n * n);

    if (!plan_init(&p, regions, n, threshold)) {
        for (size_t i = 0; i < n; i++)
            shares[i * n + i] = SPILLOVER_SLOTS;
        return;
    }

    for (size_t i = 0; i < n; i++) {
        add_flow(&p, i, i, MIN(p.expected[i], p.capacity[i]));
        n_ranks = MAX(n_ranks, regions[i].n_fallback);
    }
    for (size_t rank = 0; rank < n_ranks; rank++)
        fill_fallback(&p, regions, rank);
    fill_all(&p);

    assign_slots(&p, shares);
    for (size_t i = 0; i < n; i++)
        if (p.expected[i] == 0)
            assign_empty_region(&p, &regions[i], &shares[i * n]);
}

/* ── baseline weight ── */

/* Makes a weight that has lasted for SPILLOVER_STEADY_MS the baseline, unless a larger one is still remembered. */
static void confirm_baseline(struct spillover_baseline *m, uint64_t steady, uint64_t now_ms)
{
    if (steady == 0)
        return;
    bool is_forgotten = now_ms - m->normal_ms >= SPILLOVER_MEMORY_MS;
    if (steady >= m->normal || is_forgotten) {
        m->normal = steady;
        m->normal_ms = now_ms;
    }
}

void spillover_observe(struct spillover_baseline *m, uint64_t present, uint64_t now_ms)
{
    bool was_unchanged = now_ms - m->seen_ms >= SPILLOVER_STEADY_MS;
    bool has_period_ended = now_ms - m->since_ms >= SPILLOVER_STEADY_MS;
    if (was_unchanged || has_period_ended) {
        /* The weight that has lasted is the previous one if it stood for a whole period, or else the lowest. */
        confirm_baseline(m, was_unchanged ? m->present : m->lowest, now_ms);
        m->since_ms = now_ms;
        m->lowest = present;
    }
    if (m->present == 0) /* The baseline does not age while the region is empty. */
        m->normal_ms = now_ms;
    m->lowest = MIN(m->lowest, present);
    m->present = present;
    m->seen_ms = now_ms;
}

void spillover_remove(struct spillover_baseline *m, uint64_t weight)
{
    m->present -= MIN(m->present, weight);
    if (m->normal == 0)
        return;
    m->normal -= MIN(m->normal, weight);
    m->normal = MAX(m->normal, m->present);
}

uint64_t spillover_expected(const struct spillover_baseline *m, const struct spillover_region *now)
{
    if (m->normal == 0)
        return now->expected;
    return MAX(m->normal, now->healthy);
}
