/* Turns a tag's share of a service's traffic into the weights and priorities of the instances. Responses, SRV records,
 * virtual addresses and exports all follow those, so none of them knows about shares.
 *
 * Clients choose among the served instances of one region and priority, which form a tier. Each tier keeps its total
 * weight, and divides it between the two sides: the instances with the tag, and the others. A client that uses several
 * tiers, such as a proxy with an export, thus sees the share too. The tiers of a priority that have only one side count
 * as one, for the same client.
 *
 * A side that gets 0% has its priority values raised above all those of the other side instead.
 *
 * The result depends only on the present instances, so all nodes of a cluster agree. */
#include "model/registry/override/apply.h"

#include <stdlib.h>

#include "base/minmax.h"
#include "base/xalloc.h"
#include "model/registry/change.h"
#include "model/registry/served.h"

/* Multiplies the weights, if there is room. Rounding then moves a share by at most 0.05 points, and a small change in a
 * large service leaves most weights as they are. */
#define WEIGHT_UNIT     1000.0
#define OVERLOAD_FACTOR 2

/* An instance, with the values that it has without the share. */
struct participant {
    struct instance *instance;
    uint16_t weight, priority;
    uint8_t region;
    bool is_tagged, is_served;
    bool has_changed;
    double exact_weight; /* with the share */
};

struct participants {
    struct participant *items;
    size_t n;
};

/* The weights of the served instances, indexed by participant.is_tagged. */
struct sides {
    uint64_t weights[2];
};

static struct participants gather(const struct service *s)
{
    struct participants all = {.items = xcalloc(s->n_registered + 1, sizeof(*all.items))};
    LIST_FOR_EACH (struct instance, i, &s->ordered, link) {
        all.items[all.n++] = (struct participant){
            .instance = i,
            .weight = instance_unshared_weight(i),
            .priority = instance_overridden_priority(i, i->spec->priority),
            .region = instance_region_number(i),
            .is_tagged = s->share != NULL && override_group_has(s->share, i),
        };
    }
    return all;
}

/* Which instances the name has depends on their priorities, so this follows assign_priorities. */
static void note_served(const struct service *s, struct participants all)
{
    const struct name_choice choice = name_choose(&s->tally);
    for (struct participant *p = all.items; p < all.items + all.n; p++)
        p->is_served = name_has(choice, instance_grade(p->instance), instance_priority(p->instance));
}

/* ── priorities ── */

static bool gets_nothing(const struct override *share, const struct participant *p)
{
    return share != NULL && share->share == (p->is_tagged ? 0 : 100);
}

static void assign_priorities(const struct override *share, struct participants all)
{
    uint32_t offset = 0;
    for (const struct participant *p = all.items; p < all.items + all.n; p++)
        if (!gets_nothing(share, p))
            offset = MAX(offset, p->priority + 1U);

    for (struct participant *p = all.items; p < all.items + all.n; p++) {
        uint16_t priority = gets_nothing(share, p) ? (uint16_t)MIN(p->priority + offset, UINT16_MAX) : p->priority;
        p->has_changed = priority != instance_priority(p->instance);
        p->instance->shared.priority = priority;
        p->instance->has_share = share != NULL;
    }
}

/* ── weights ── */

static bool has_both_sides(const struct sides *tier)
{
    return tier->weights[false] > 0 && tier->weights[true] > 0;
}

/* Returns what multiplies the weights of one side. A side without a rival gets everything, whatever its weights are. */
static double factor_of(const struct sides *tier, bool is_tagged, unsigned percent)
{
    if (!has_both_sides(tier) || percent == 0 || percent == 100)
        return 1;
    double total = (double)(tier->weights[false] + tier->weights[true]);
    unsigned own_percent = is_tagged ? percent : 100 - percent;
    return total * own_percent / (100.0 * (double)tier->weights[is_tagged]);
}

/* Sets the exact weights of the `n` participants that have one priority, and are sorted by region. */
static void weigh_priority(struct participant *first, size_t n, unsigned percent)
{
    struct sides by_region[UINT8_MAX + 1];
    size_t n_regions = first[n - 1].region + 1U;
    for (size_t k = 0; k < n_regions; k++)
        by_region[k] = (struct sides){{0, 0}};
    for (const struct participant *p = first; p < first + n; p++)
        if (p->is_served)
            by_region[p->region].weights[p->is_tagged] += p->weight;

    struct sides one_sided = {{0, 0}};
    for (const struct sides *tier = by_region; tier < by_region + n_regions; tier++) {
        if (has_both_sides(tier))
            continue;
        one_sided.weights[false] += tier->weights[false];
        one_sided.weights[true] += tier->weights[true];
    }

    for (struct participant *p = first; p < first + n; p++) {
        const struct sides *tier = has_both_sides(&by_region[p->region]) ? &by_region[p->region] : &one_sided;
        p->exact_weight = p->weight * factor_of(tier, p->is_tagged, percent);
    }
}

static int by_priority_and_region(const void *a, const void *b)
{
    const struct participant *x = a, *y = b;
    return x->priority != y->priority ? x->priority - y->priority : x->region - y->region;
}

static void assign_weights(const struct override *share, struct participants all)
{
    qsort(all.items, all.n, sizeof(*all.items), by_priority_and_region);
    for (size_t start = 0, end = 0; start < all.n; start = end) {
        while (end < all.n && all.items[end].priority == all.items[start].priority)
            end++;
        weigh_priority(all.items + start, end - start, share->share);
    }

    double unit = WEIGHT_UNIT;
    for (const struct participant *p = all.items; p < all.items + all.n; p++)
        if (p->is_served)
            unit = MIN(unit, UINT16_MAX / p->exact_weight);

    for (struct participant *p = all.items; p < all.items + all.n; p++) {
        double rounded = MAX(unit * p->exact_weight + 0.5, 1.0);
        uint16_t weight = (uint16_t)MIN(rounded, UINT16_MAX);
        p->has_changed |= weight != p->instance->shared.weight;
        p->instance->shared.weight = weight;
    }
}

static void remove_weights(struct participants all)
{
    for (struct participant *p = all.items; p < all.items + all.n; p++) {
        p->has_changed |= p->instance->shared.weight != 0;
        p->instance->shared.weight = 0;
    }
}

void share_apply(struct registry *r, struct service_entry *s, struct effects *out)
{
    const struct override *share = s->pub.share;
    struct participants all = gather(&s->pub);
    assign_priorities(share, all);
    s->pub.n_at_up_priority = 0; /* The former priorities are no longer known. */
    service_choose(r, &s->pub);

    note_served(&s->pub, all);
    if (share != NULL)
        assign_weights(share, all);
    else
        remove_weights(all);

    for (const struct participant *p = all.items; p < all.items + all.n; p++)
        if (p->has_changed)
            change_add_reweighted(r, out, entry_of(p->instance));
    free(all.items);
}

/* ── what each side gets ── */

/* Returns whether the clients of `region`, or those outside all regions for 0, may use the instance. */
static bool is_candidate(const struct participant *p, uint8_t region)
{
    return p->is_served && (region == 0 || p->region == 0 || p->region == region);
}

static bool is_overloaded(const struct sides *with_share, const struct sides *without, bool is_tagged)
{
    double total_with = (double)(with_share->weights[false] + with_share->weights[true]);
    double total_without = (double)(without->weights[false] + without->weights[true]);
    return (double)with_share->weights[is_tagged] * total_without >
           OVERLOAD_FACTOR * (double)without->weights[is_tagged] * total_with;
}

static struct share_effect effect_for(struct participants all, uint8_t region)
{
    uint16_t active = UINT16_MAX, unshared_active = UINT16_MAX;
    for (const struct participant *p = all.items; p < all.items + all.n; p++) {
        if (!is_candidate(p, region))
            continue;
        active = MIN(active, instance_priority(p->instance));
        unshared_active = MIN(unshared_active, p->priority);
    }

    struct sides with_share = {{0, 0}}, without = {{0, 0}};
    uint32_t counts[2] = {0, 0};
    for (const struct participant *p = all.items; p < all.items + all.n; p++) {
        bool is_active = instance_priority(p->instance) == active;
        if (!is_candidate(p, region) || (!is_active && p->priority != unshared_active))
            continue;
        counts[p->is_tagged]++;
        without.weights[p->is_tagged] += p->weight;
        if (is_active)
            with_share.weights[p->is_tagged] += instance_weight(p->instance);
    }

    uint64_t total = MAX(with_share.weights[false] + with_share.weights[true], 1);
    return (struct share_effect){.percent = (unsigned)((100 * with_share.weights[true] + total / 2) / total),
                                 .n_tagged = counts[true],
                                 .n_others = counts[false],
                                 .is_tag_overloaded = is_overloaded(&with_share, &without, true),
                                 .are_others_overloaded = is_overloaded(&with_share, &without, false)};
}

void service_each_share_effect(const struct service *s, void (*each)(void *arg, const struct share_effect *effect),
                               void *arg)
{
    struct participants all = gather(s);
    note_served(s, all);
    bool has_clients[UINT8_MAX + 1] = {[0] = true};
    for (const struct participant *p = all.items; p < all.items + all.n; p++)
        has_clients[p->region] |= p->is_served;

    for (unsigned region = 0; region <= UINT8_MAX; region++) {
        if (!has_clients[region])
            continue;
        struct share_effect effect = effect_for(all, (uint8_t)region);
        effect.region = configured_region_name(registry_of(s), (uint8_t)region);
        each(arg, &effect);
    }
    free(all.items);
}
