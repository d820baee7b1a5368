/* The plan is first computed as flows of load between regions, in units of expected weight. Each region's flows are
 * then converted to slots.
 *
 * Weights are scaled so that the total expected weight has SCALE_BITS bits. Every product then fits in 64 bits, and
 * small weights gain fractional precision. Amounts are rounded down; assign_slots distributes the remainder. */
#include "answer/db/spillover.h"

#include <stdbool.h>
#include <string.h>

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

static void add_flow(struct spillover_plan *p, size_t from, size_t to, uint64_t amount)
{
    p->flow[from * p->n + to] += (uint32_t)amount;
    p->load[to] += amount;
    p->rest[from] -= amount;
}

/* ── load distribution ── */

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t max_u64(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t expected_of(const struct spillover_region *r)
{
    return max_u64(r->expected, r->healthy);
}

/* Scales a weight by 2^shift. A nonzero weight never becomes 0. */
static uint64_t scaled(uint64_t weight, int shift)
{
    uint64_t out = shift >= 0 ? weight << shift : weight >> -shift;
    return out == 0 && weight > 0 ? 1 : out;
}

/* Scales the weights and computes the load limits. Returns false if no region has healthy instances. */
static bool plan_init(struct spillover_plan *p, const struct spillover_region *regions, size_t n, unsigned threshold)
{
    uint64_t all = 0, all_expected = 0, all_healthy = 0, largest = 0;
    memset(p, 0, offsetof(struct spillover_plan, flow) + n * n * sizeof(p->flow[0]));
    p->n = n;
    for (size_t i = 0; i < n; i++)
        all += expected_of(&regions[i]);
    int shift = all == 0 ? 0 : __builtin_clzll(all) - (64 - SCALE_BITS);
    for (size_t i = 0; i < n; i++) {
        p->expected[i] = p->rest[i] = scaled(expected_of(&regions[i]), shift);
        p->healthy[i] = scaled(regions[i].healthy, shift);
        p->capacity[i] = p->healthy[i] * 100 / threshold;
        all_expected += p->expected[i];
        all_healthy += p->healthy[i];
        largest = max_u64(largest, p->expected[i]);
    }
    for (size_t i = 0; i < n && all_healthy > 0; i++)
        p->limit[i] = SPILLOVER_SLOTS * max_u64(p->capacity[i], all_expected * p->healthy[i] / all_healthy) +
                      (n - 1) * largest * p->healthy[i] / all_healthy;
    return all_healthy > 0;
}

/* Offers each region's unassigned load to entry `rank` of its fallback list. A region that is offered more than its
 * spare capacity accepts the same fraction of every offer. */
static void fill_fallback(struct spillover_plan *p, const struct spillover_region *regions, size_t rank)
{
    uint64_t offered[SPILLOVER_REGIONS_MAX] = {0}, spare[SPILLOVER_REGIONS_MAX];
    for (size_t i = 0; i < p->n; i++) {
        spare[i] = p->capacity[i] - min_u64(p->capacity[i], p->load[i]);
        if (rank < regions[i].n_fallback)
            offered[regions[i].fallback[rank]] += p->rest[i];
    }
    for (size_t i = 0; i < p->n; i++) {
        if (rank >= regions[i].n_fallback || p->rest[i] == 0)
            continue;
        size_t to = regions[i].fallback[rank];
        add_flow(p, i, to, offered[to] <= spare[to] ? p->rest[i] : p->rest[i] * spare[to] / offered[to]);
    }
}

/* Distributes the load `rest` by raising the least loaded regions to a common level. Each takes level * healthy - load,
 * where level = (rest + their total load) / their total healthy weight. Regions above the level take nothing and are
 * excluded, which lowers the level for the others. */
static void water_fill(const struct spillover_plan *p, uint64_t rest, uint64_t takes[SPILLOVER_REGIONS_MAX])
{
    bool is_excluded[SPILLOVER_REGIONS_MAX] = {false}, is_settled = false;
    uint64_t load = 0, healthy = 0;
    while (!is_settled) {
        load = rest;
        healthy = 0;
        is_settled = true;
        for (size_t i = 0; i < p->n; i++) {
            load += is_excluded[i] ? 0 : p->load[i];
            healthy += is_excluded[i] ? 0 : p->healthy[i];
        }
        for (size_t i = 0; i < p->n; i++) {
            if (!is_excluded[i] && p->load[i] * healthy > load * p->healthy[i]) {
                is_excluded[i] = true;
                is_settled = false;
            }
        }
    }
    for (size_t i = 0; i < p->n; i++)
        takes[i] = is_excluded[i] ? 0 : load * p->healthy[i] / healthy - p->load[i];
}

static void fill_all(struct spillover_plan *p)
{
    uint64_t takes[SPILLOVER_REGIONS_MAX], rests[SPILLOVER_REGIONS_MAX], rest = 0;
    for (size_t i = 0; i < p->n; i++)
        rest += rests[i] = p->rest[i];
    if (rest == 0)
        return;
    water_fill(p, rest, takes);
    for (size_t from = 0; from < p->n; from++)
        for (size_t to = 0; to < p->n && rests[from] > 0; to++)
            add_flow(p, from, to, rests[from] * takes[to] / rest);
}

/* ── rounding to slots ── */

/* Chooses the region for a slot left over by rounding: the one with the largest remainder that stays within its load
 * limit. If all targets are too small for another slot, chooses the region that would be least loaded with it. */
static size_t next_slot(const struct spillover_plan *p, size_t from, const uint8_t *row, const uint64_t *load)
{
    const uint32_t *flow = &p->flow[from * p->n];
    uint64_t slot = p->expected[from];
    int64_t max_deficit = 0;
    size_t best = p->n, lightest = p->n;
    for (size_t to = 0; to < p->n; to++) {
        int64_t deficit = (int64_t)((uint64_t)flow[to] * SPILLOVER_SLOTS) - (int64_t)(row[to] * slot);
        if (p->healthy[to] == 0)
            continue;
        if (deficit > max_deficit && load[to] + slot <= p->limit[to]) {
            max_deficit = deficit;
            best = to;
        }
        if (lightest == p->n || (load[to] + slot) * p->healthy[lightest] < (load[lightest] + slot) * p->healthy[to])
            lightest = to;
    }
    return best < p->n ? best : lightest;
}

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

/* Divides all slots by healthy weight among the fallback regions, or all regions. False if that weight is 0. */
static bool spread(const struct spillover_plan *p, const struct spillover_region *r, bool is_fallback, uint8_t *row)
{
    size_t n = is_fallback ? r->n_fallback : p->n;
    uint64_t all = 0, before = 0;
    for (size_t i = 0; i < n; i++)
        all += p->healthy[is_fallback ? r->fallback[i] : i];
    for (size_t i = 0; i < n && all > 0; i++) {
        size_t to = is_fallback ? r->fallback[i] : i;
        uint64_t upto = before + p->healthy[to];
        row[to] = (uint8_t)(row[to] + upto * SPILLOVER_SLOTS / all - before * SPILLOVER_SLOTS / all);
        before = upto;
    }
    return all > 0;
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
        add_flow(&p, i, i, min_u64(p.expected[i], p.capacity[i]));
        n_ranks = max_u64(n_ranks, regions[i].n_fallback);
    }
    for (size_t rank = 0; rank < n_ranks; rank++)
        fill_fallback(&p, regions, rank);
    fill_all(&p);
    assign_slots(&p, shares);
    for (size_t i = 0; i < n; i++)
        if (p.expected[i] == 0 && !spread(&p, &regions[i], true, &shares[i * n]))
            (void)spread(&p, &regions[i], false, &shares[i * n]);
}

/* ── baseline weight ── */

void spillover_observe(struct spillover_baseline *m, uint64_t present, uint64_t now_ms)
{
    bool was_unchanged = now_ms - m->seen_ms >= SPILLOVER_STEADY_MS;
    if (was_unchanged || now_ms - m->since_ms >= SPILLOVER_STEADY_MS) {
        uint64_t steady = was_unchanged ? m->present : m->lowest;
        if (steady > 0 && (steady >= m->normal || now_ms - m->normal_ms >= SPILLOVER_MEMORY_MS)) {
            m->normal = steady;
            m->normal_ms = now_ms;
        }
        m->since_ms = now_ms;
        m->lowest = present;
    }
    if (m->present == 0)
        m->normal_ms = now_ms;
    m->lowest = min_u64(m->lowest, present);
    m->present = present;
    m->seen_ms = now_ms;
}

void spillover_remove(struct spillover_baseline *m, uint64_t weight)
{
    m->present -= min_u64(m->present, weight);
    if (m->normal > 0)
        m->normal = max_u64(m->normal - min_u64(m->normal, weight), m->present);
}

uint64_t spillover_expected(const struct spillover_baseline *m, const struct spillover_region *now)
{
    return m->normal > 0 ? max_u64(m->normal, now->healthy) : now->expected;
}
