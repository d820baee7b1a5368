/* Tests the regional spillover plan on hand-computed cases, then checks its invariants on thousands of random ones:
 * each region's shares sum to SPILLOVER_SLOTS, no traffic goes to a region without healthy instances, and no region's
 * load exceeds the documented bound. */
#include "nameserver/answer/db/spillover.h"

#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdbool.h>
#include <string.h>
#include <cmocka.h>

#include "base/array.h"
#include "base/rng.h"

#define THRESHOLD 70

static void expect_plan(const struct spillover_region *regions, size_t n, const uint8_t *expected_shares)
{
    uint8_t shares[SPILLOVER_REGIONS_MAX * SPILLOVER_REGIONS_MAX];
    spillover_plan(regions, n, THRESHOLD, shares);
    for (size_t i = 0; i < n * n; i++)
        if (shares[i] != expected_shares[i])
            fail_msg("from %zu to %zu: %u slots instead of %u", i / n, i % n, shares[i], expected_shares[i]);
}

static void traffic_stays_local_down_to_threshold(void **state)
{
    const struct spillover_region regions[] = {{10, 10, NULL, 0}, {10, 7, NULL, 0}, {1000, 701, NULL, 0}};
    expect_plan(regions, 3, (const uint8_t[]){64, 0, 0, 0, 64, 0, 0, 0, 64});
}

static void local_share_decreases_linearly(void **state)
{
    /* Local share out of 64 slots, indexed by the number of healthy instances out of 10. */
    static const uint8_t local_share[] = {0, 9, 18, 27, 36, 46, 55, 64, 64, 64, 64};
    for (uint64_t healthy = 0; healthy <= 10; healthy++) {
        uint8_t h = local_share[healthy];
        const struct spillover_region regions[] = {{10, healthy, NULL, 0}, {100, 100, NULL, 0}};
        expect_plan(regions, 2, (const uint8_t[]){h, (uint8_t)(64 - h), 0, 64});
    }
}

static void fallback_regions_fill_first_up_to_capacity(void **state)
{
    static const uint8_t fallback[] = {2, 1}, full_fallback[] = {3};
    /* Region 0 spills a load of 100. Its fallbacks, regions 2 and 1, have spare capacity for 42 each. The remainder
     * goes to the least loaded region. */
    const struct spillover_region regions[] = {
        {100, 0, fallback, 2}, {100, 100, NULL, 0}, {100, 100, NULL, 0}, {100, 100, NULL, 0}};
    expect_plan(regions, 4, (const uint8_t[]){0, 28, 27, 9, 0, 64, 0, 0, 0, 0, 64, 0, 0, 0, 0, 64});
    const struct spillover_region full[] = {
        {100, 0, full_fallback, 1}, {200, 200, NULL, 0}, {200, 200, NULL, 0}, {100, 70, NULL, 0}};
    expect_plan(full, 4, (const uint8_t[]){0, 32, 32, 0, 0, 64, 0, 0, 0, 0, 64, 0, 0, 0, 0, 64});
}

static void regions_share_capacity_of_common_fallback(void **state)
{
    static const uint8_t fallback[] = {2};
    const struct spillover_region regions[] = {
        {100, 0, fallback, 1}, {100, 0, fallback, 1}, {200, 200, NULL, 0}, {1000, 1000, NULL, 0}};
    expect_plan(regions, 4, (const uint8_t[]){0, 0, 27, 37, 0, 0, 27, 37, 0, 0, 64, 0, 0, 0, 0, 64});
}

static void clients_of_a_region_without_instances_are_spread(void **state)
{
    static const uint8_t fallback[] = {1, 2}, dead_fallback[] = {3};
    const struct spillover_region regions[] = {
        {0, 0, fallback, 2}, {10, 10, NULL, 0}, {30, 30, NULL, 0}, {0, 0, dead_fallback, 1}};
    expect_plan(regions, 4, (const uint8_t[]){0, 16, 48, 0, 0, 64, 0, 0, 0, 0, 64, 0, 0, 16, 48, 0});
}

static void traffic_stays_local_when_all_regions_are_down(void **state)
{
    const struct spillover_region regions[] = {{10, 0, NULL, 0}, {0, 0, NULL, 0}};
    expect_plan(regions, 2, (const uint8_t[]){64, 0, 0, 64});
}

/* ── Invariants on random topologies ── */

struct topology {
    size_t n;
    unsigned threshold;
    struct spillover_region regions[SPILLOVER_REGIONS_MAX];
    uint8_t fallback[SPILLOVER_REGIONS_MAX][4];
};

static uint64_t random_weight(struct rng *rng)
{
    /* Vary the magnitude: usually up to 12 bits, occasionally up to 40. */
    return rng_u64(rng) >> (64 - 1 - rng_below(rng, rng_below(rng, 8) == 0 ? 40 : 12));
}

static void random_topology(struct topology *w, struct rng *rng)
{
    *w = (struct topology){.n = 1 + rng_below(rng, rng_below(rng, 16) == 0 ? SPILLOVER_REGIONS_MAX : 6),
                           .threshold = 1 + rng_below(rng, 100)};
    for (size_t i = 0; i < w->n; i++) {
        struct spillover_region *r = &w->regions[i];
        r->expected = rng_below(rng, 8) == 0 ? 0 : random_weight(rng);
        r->healthy = rng_below(rng, 3) == 0   ? r->expected
                     : rng_below(rng, 4) == 0 ? 0
                                              : r->expected * rng_below(rng, 101) / 100;
        r->fallback = w->fallback[i];
        r->n_fallback = rng_below(rng, ARRAY_LEN(w->fallback[i]) + 1);
        for (size_t k = 0; k < r->n_fallback; k++)
            /* The fallback list may include duplicates and the region itself; both must be harmless. */
            w->fallback[i][k] = (uint8_t)rng_below(rng, (uint32_t)w->n);
    }
}

static void check_row(const struct topology *w, size_t from, const uint8_t *row, bool is_anything_served,
                      unsigned round)
{
    unsigned total = 0;
    for (size_t to = 0; to < w->n; to++) {
        total += row[to];
        if (is_anything_served && row[to] > 0 && w->regions[to].healthy == 0)
            fail_msg("round %u: clients of %zu are sent to %zu, where nothing is served", round, from, to);
    }
    if (total != SPILLOVER_SLOTS)
        fail_msg("round %u: %u slots in the row of %zu", round, total, from);
}

static bool is_healthy(const struct spillover_region *r, unsigned threshold)
{
    return r->expected > 0 && r->healthy * 100 >= r->expected * threshold;
}

static void check_topology(const struct topology *w, unsigned round)
{
    uint8_t shares[SPILLOVER_REGIONS_MAX * SPILLOVER_REGIONS_MAX];
    double expected = 0, healthy = 0, largest = 0;
    spillover_plan(w->regions, w->n, w->threshold, shares);
    for (size_t i = 0; i < w->n; i++) {
        expected += (double)w->regions[i].expected;
        healthy += (double)w->regions[i].healthy;
        largest = (double)w->regions[i].expected > largest ? (double)w->regions[i].expected : largest;
    }
    for (size_t i = 0; i < w->n; i++)
        check_row(w, i, &shares[i * w->n], healthy > 0, round);
    double bound = 100.0 / w->threshold;
    if (healthy > 0 && expected / healthy > bound)
        bound = expected / healthy;
    bound += healthy > 0 ? (double)(w->n - 1) * largest / SPILLOVER_SLOTS / healthy : 0;
    for (size_t to = 0; to < w->n && healthy > 0 && expected < 1 << 28; to++) {
        if (is_healthy(&w->regions[to], w->threshold) && shares[to * w->n + to] != SPILLOVER_SLOTS)
            fail_msg("round %u: region %zu is healthy, but %u slots stay local", round, to, shares[to * w->n + to]);
        double load = 0;
        for (size_t from = 0; from < w->n; from++)
            load += (double)w->regions[from].expected * shares[from * w->n + to] / SPILLOVER_SLOTS;
        if (load > bound * 1.0001 * (double)w->regions[to].healthy)
            fail_msg("round %u: %zu of %zu regions has %.3f of its normal load, more than %.3f", round, to, w->n,
                     load / (double)w->regions[to].healthy, bound);
    }
}

static void no_region_is_loaded_beyond_the_bound(void **state)
{
    struct rng rng = {8};
    struct topology w;
    for (unsigned round = 0; round < 20000; round++) {
        random_topology(&w, &rng);
        check_topology(&w, round);
    }
}

/* ── Tracking a region's baseline weight ── */

#define MINUTE (60 * 1000)
#define START  (100 * SPILLOVER_MEMORY_MS)

static uint64_t expected(const struct spillover_baseline *m, uint64_t present)
{
    return spillover_expected(m, &(struct spillover_region){.expected = present, .healthy = present});
}

/* Returns a history in which `weight` has been stable for long enough to become the baseline. */
static struct spillover_baseline stable_baseline(uint64_t weight)
{
    struct spillover_baseline m = {0};
    spillover_observe(&m, weight, START - SPILLOVER_STEADY_MS);
    spillover_observe(&m, weight, START);
    assert_int_equal(m.normal, weight);
    return m;
}

static void lost_weight_stays_in_baseline_for_an_hour(void **state)
{
    struct spillover_baseline m = stable_baseline(9);
    for (unsigned t = 0; t < 60; t++) {
        spillover_observe(&m, 3, START + t * MINUTE);
        assert_int_equal(expected(&m, 3), 9);
    }
    spillover_observe(&m, 3, START + 60 * MINUTE);
    assert_int_equal(expected(&m, 3), 3);
}

/* The first instance to return after a long outage must not receive all of the region's traffic. */
static void baseline_survives_region_outage(void **state)
{
    const uint64_t day = START + 24 * SPILLOVER_MEMORY_MS;
    struct spillover_baseline m = stable_baseline(6);
    spillover_observe(&m, 0, START);
    spillover_observe(&m, 0, day - MINUTE);
    for (unsigned t = 0; t < 60; t++) {
        spillover_observe(&m, 1, day + t * MINUTE);
        assert_int_equal(expected(&m, 1), 6);
    }
    spillover_observe(&m, 1, day + 65 * MINUTE);
    assert_int_equal(expected(&m, 1), 1);
}

/* All instances restart with new IDs, so the registered weight doubles until the old leases expire. */
static void restart_does_not_inflate_baseline(void **state)
{
    struct spillover_baseline m = stable_baseline(10);
    spillover_observe(&m, 20, START + MINUTE);
    spillover_observe(&m, 10, START + 2 * MINUTE);
    assert_int_equal(expected(&m, 10), 10);
    for (unsigned t = 3; t < 20; t++) { /* Routine churn does not raise the baseline. */
        spillover_observe(&m, 10 + t % 3, START + t * MINUTE);
        assert_true(m.normal == 10);
    }
}

static void deregistration_lowers_baseline(void **state)
{
    struct spillover_baseline m = stable_baseline(10);
    for (unsigned i = 0; i < 5; i++)
        spillover_remove(&m, 1);
    spillover_observe(&m, 5, START + MINUTE);
    assert_int_equal(expected(&m, 5), 5);
    /* Rolling update: each instance is deregistered after its replacement has registered. */
    for (unsigned i = 0; i < 10; i++) {
        spillover_observe(&m, 6, START + 2 * MINUTE);
        spillover_remove(&m, 1);
    }
    assert_int_equal(expected(&m, 1), 5);
}

/* Cluster nodes must agree on every slot, so even the rounding is part of the behaviour. */
static void plans_are_reproducible(void **state)
{
    enum { N_MAX = 6 };
    struct rng rng = {.state = 3};
    uint64_t digest = 0;
    for (int round = 0; round < 5000; round++) {
        struct spillover_region regions[N_MAX];
        uint8_t fallback[N_MAX][2];
        uint8_t shares[N_MAX * N_MAX];
        uint32_t n = 1 + rng_below(&rng, N_MAX);
        uint32_t scale_bits = 1 + rng_below(&rng, 4) * 13;
        for (uint32_t i = 0; i < n; i++) {
            uint32_t shift = rng_below(&rng, scale_bits);
            regions[i].expected = (uint64_t)rng_below(&rng, 6) << shift;
            regions[i].healthy = (uint64_t)rng_below(&rng, 4) << shift;
            fallback[i][0] = (uint8_t)rng_below(&rng, n);
            fallback[i][1] = (uint8_t)rng_below(&rng, n);
            regions[i].fallback = fallback[i];
            regions[i].n_fallback = rng_below(&rng, 3);
        }
        spillover_plan(regions, n, 25 + 25 * rng_below(&rng, 4), shares);
        for (uint32_t i = 0; i < n * n; i++)
            digest = digest * 1000003 + shares[i];
    }
    assert_int_equal(digest, UINT64_C(0x3d4e9fd6f5883fa4));
}

static void baseline_changes_exactly_at_its_deadlines(void **state)
{
    struct spillover_baseline m = {0};
    const struct spillover_region now = {.expected = 7, .healthy = 2};
    uint64_t start_ms = SPILLOVER_MEMORY_MS;
    spillover_observe(&m, 12, start_ms);
    spillover_remove(&m, 1);
    spillover_observe(&m, 10, start_ms + 1);
    spillover_observe(&m, 11, start_ms + SPILLOVER_STEADY_MS - 1);
    assert_int_equal(spillover_expected(&m, &now), 7);
    spillover_observe(&m, 4, start_ms + SPILLOVER_STEADY_MS);
    assert_int_equal(spillover_expected(&m, &now), 10); /* The lowest weight of the period. */
    assert_int_equal(spillover_expected(&m, &(struct spillover_region){.expected = 20, .healthy = 15}), 15);

    uint64_t forgotten_ms = start_ms + SPILLOVER_STEADY_MS + SPILLOVER_MEMORY_MS;
    struct spillover_baseline early = m;
    spillover_observe(&early, 4, forgotten_ms - 1);
    assert_int_equal(spillover_expected(&early, &now), 10);
    spillover_observe(&m, 4, forgotten_ms);
    assert_int_equal(spillover_expected(&m, &now), 4);

    spillover_observe(&m, 9, forgotten_ms + 1);
    spillover_observe(&m, 1, forgotten_ms + 1 + SPILLOVER_STEADY_MS); /* 9 has lasted although the period had less. */
    assert_int_equal(spillover_expected(&m, &now), 9);
    spillover_remove(&m, 100);
    assert_int_equal(m.present, 0);
    assert_int_equal(m.normal, 0);
}

static void picks_follow_the_shares(void **state)
{
    static const uint8_t shares[] = {64, 0, 0, 1, 0, 63, 0, 0, 64};
    struct rng rng = {.state = 1};
    unsigned counts[4] = {0};
    for (int i = 0; i < 6400; i++)
        counts[spillover_pick(shares, 3, 2, &rng)]++;
    assert_in_range(counts[1], 70, 130);
    assert_int_equal(counts[1] + counts[3], 6400);
    assert_int_equal(spillover_pick(shares, 3, 3, &rng), 3);
    assert_int_equal(spillover_percent(1), 2);
    assert_int_equal(spillover_percent(63), 98);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(plans_are_reproducible),
        cmocka_unit_test(baseline_changes_exactly_at_its_deadlines),
        cmocka_unit_test(picks_follow_the_shares),
        cmocka_unit_test(traffic_stays_local_down_to_threshold),
        cmocka_unit_test(local_share_decreases_linearly),
        cmocka_unit_test(fallback_regions_fill_first_up_to_capacity),
        cmocka_unit_test(regions_share_capacity_of_common_fallback),
        cmocka_unit_test(clients_of_a_region_without_instances_are_spread),
        cmocka_unit_test(traffic_stays_local_when_all_regions_are_down),
        cmocka_unit_test(no_region_is_loaded_beyond_the_bound),
        cmocka_unit_test(lost_weight_stays_in_baseline_for_an_hour),
        cmocka_unit_test(baseline_survives_region_outage),
        cmocka_unit_test(restart_does_not_inflate_baseline),
        cmocka_unit_test(deregistration_lowers_baseline),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
