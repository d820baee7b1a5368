#include "health/budget.h"

#define MS_PER_S 1000

enum budget_class budget_class_of(const struct check_spec *spec)
{
    if (spec->has_interval)
        return BUDGET_EXEMPT;
    if (spec->is_adaptive)
        return BUDGET_ADAPTIVE;
    return BUDGET_DEFAULT;
}

uint32_t budget_min_interval_ms(const struct probe_budget *b)
{
    uint64_t round_ms = (b->cost[BUDGET_ADAPTIVE] + b->cost[BUDGET_DEFAULT]) * MS_PER_S / BUDGET_COST_PER_S;
    if (round_ms >= CHECK_DEFAULT_INTERVAL_MS)
        return (uint32_t)round_ms;
    /* The slower checks keep their interval, and the adaptive ones share the rest. */
    uint64_t left_per_s = BUDGET_COST_PER_S - b->cost[BUDGET_DEFAULT] * MS_PER_S / CHECK_DEFAULT_INTERVAL_MS;
    return (uint32_t)(b->cost[BUDGET_ADAPTIVE] * MS_PER_S / left_per_s);
}

uint32_t budget_interval_ms(const struct probe_budget *b, const struct check_spec *spec)
{
    uint32_t min_ms = budget_min_interval_ms(b);
    if (spec->has_interval || spec->interval_ms >= min_ms)
        return spec->interval_ms;
    return min_ms;
}
