#include "control/health/budget.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

#define MS_PER_HOUR     3600000
#define BUDGET_PER_HOUR ((uint64_t)BUDGET_COST_PER_S * 3600)
/* Dividing the budget visits every token. Among many, a single change has little effect on the others. */
#define TOKENS_PER_CHANGE 64

void budget_init(struct probe_budget *b)
{
    *b = (struct probe_budget){.level = BUDGET_PER_HOUR};
    list_init(&b->accounts);
}

void budget_fini(struct probe_budget *b)
{
    LIST_FOR_EACH_SAFE (struct budget_account, a, &b->accounts, demand.link)
        free(a);
    map_fini(&b->by_token);
}

struct budget_account *budget_get(struct probe_budget *b, const char *token)
{
    if (token == NULL)
        token = "";
    uint64_t hash = hash_text(token, 0); /* Only administrators choose the names. */
    MAP_FOR_EACH_HASH (struct budget_account, a, &b->by_token, node, hash) {
        if (strcmp(a->token, token) == 0) {
            a->refs++;
            return a;
        }
    }
    struct budget_account *a = xmalloc(sizeof(*a));
    *a = (struct budget_account){.budget = b, .refs = 1};
    CSTR_COPY(a->token, token);
    list_push(&b->accounts, &a->demand.link);
    map_insert(&b->by_token, &a->node, hash);
    return a;
}

void budget_put(struct budget_account *a)
{
    a->refs--;
    if (a->refs > 0)
        return;
    map_remove(&a->budget->by_token, &a->node);
    list_remove(&a->demand.link);
    free(a);
}

enum budget_class budget_class_of(const struct check_spec *spec)
{
    if (spec->has_interval)
        return BUDGET_EXEMPT;
    if (spec->is_adaptive)
        return BUDGET_ADAPTIVE;
    return BUDGET_DEFAULT;
}

void budget_charge(struct budget_account *a, enum budget_class class, unsigned old_cost, unsigned new_cost)
{
    if (old_cost == new_cost)
        return;
    if (old_cost == 0) {
        a->n_checks++;
        a->budget->n_checks++;
    } else if (new_cost == 0) {
        a->n_checks--;
        a->budget->n_checks--;
    }
    a->cost[class] -= old_cost;
    a->cost[class] += new_cost;
    a->demand.amount = a->cost[BUDGET_ADAPTIVE] * MS_PER_HOUR / CHECK_ADAPTIVE_INTERVAL_MS +
                       a->cost[BUDGET_DEFAULT] * MS_PER_HOUR / CHECK_DEFAULT_INTERVAL_MS;
    a->budget->n_changes++;
}

/* Returns the shortest interval at which the account's checks cost at most `per_hour`. */
static uint32_t interval_within(const struct budget_account *a, uint64_t per_hour)
{
    uint64_t round_ms = (a->cost[BUDGET_ADAPTIVE] + a->cost[BUDGET_DEFAULT]) * MS_PER_HOUR / per_hour;
    if (round_ms >= CHECK_DEFAULT_INTERVAL_MS)
        return (uint32_t)MIN(round_ms, CHECK_DAY_MS);
    /* The slower checks keep their interval, and the adaptive ones share the rest. */
    uint64_t left_per_hour = per_hour - a->cost[BUDGET_DEFAULT] * MS_PER_HOUR / CHECK_DEFAULT_INTERVAL_MS;
    return (uint32_t)(a->cost[BUDGET_ADAPTIVE] * MS_PER_HOUR / left_per_hour);
}

/* Divides the budget among the tokens again, if enough costs have changed. */
static void refresh(struct probe_budget *b)
{
    if (b->n_changes <= b->by_token.len / TOKENS_PER_CHANGE)
        return;
    b->n_changes = 0;
    b->level = fair_level(&b->accounts, BUDGET_PER_HOUR);
    b->longest_ms = 0;
    LIST_FOR_EACH (const struct budget_account, a, &b->accounts, demand.link)
        b->longest_ms = MAX(b->longest_ms, interval_within(a, b->level));
}

uint32_t budget_min_interval_ms(const struct budget_account *a)
{
    refresh(a->budget);
    return interval_within(a, a->budget->level);
}

uint32_t budget_longest_interval_ms(struct probe_budget *b)
{
    refresh(b);
    return b->longest_ms;
}

uint32_t budget_interval_ms(const struct budget_account *a, const struct check_spec *spec)
{
    uint32_t min_ms = budget_min_interval_ms(a);
    if (spec->has_interval || spec->interval_ms >= min_ms)
        return spec->interval_ms;
    return min_ms;
}

bool budget_is_large(const struct budget_account *a)
{
    return a->n_checks * a->budget->by_token.len > a->budget->n_checks;
}
