/* Prepares regional answers, which give DNS clients the instances in their own region. A member's slot holds its
 * region, and a name whose members are in several regions has a plan that says which regions serve the clients of each
 * region (nameserver/answer/db/spillover.h).
 *
 * A response contains the instances of a single region, because clients do not reliably use the first record, and a
 * mixture would always send some of them to a remote region. The worker chooses the region per query, by the plan. An
 * instance without a region is served in all regions, and its weight is divided equally among them. */
#include "nameserver/publish/private.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"

#define REPLAN_MS       60000 /* Interval at which a baseline can decay. */
#define SLOTS_PER_VISIT 8     /* Assigning regions to so many slots takes about as long as one list edit. */

_Static_assert(CONFIG_REGIONS_MAX <= SPILLOVER_REGIONS_MAX, "all regions are in a plan");

static const struct member_filter any_member = {.members.states = MEMBER_ANY_STATE};

/* ── regions of instances ── */

uint8_t pub_region_of_client(const struct regions *r, const uint8_t *address, size_t len)
{
    if (r == NULL)
        return 0;
    uint8_t region = regions_at(r, address, len);
    if (region == 0)
        return r->local;
    return region;
}

const char *publish_region_of(const struct publisher *p, const struct instance *i)
{
    uint8_t region = regions_of_spec(p->regions, i->spec);
    if (region == 0)
        return NULL;
    return p->regions->list[region - 1].name;
}

/* ── weights ── */

/* Adds `weight` to the region's expected weight, and also to that of the member's grade. A negative
 * amount is passed modulo 2^64. */
static void add_to_region(struct pub_region *r, member_slot slot, uint64_t weight)
{
    r->expected += weight;
    if (slot_grade(slot) == GRADE_UP)
        r->up += weight;
    if (slot_grade(slot) == GRADE_DOUBTFUL)
        r->doubtful += weight;
}

/* Adds a member's weight, or subtracts it if `sign` is -1. Weights are multiplied by the number of regions, so that a
 * member without a region can be divided equally.
 *
 * Failed and drained instances count towards the expected weight, because their clients still send queries.
 * Overrides are ignored: they shift traffic within a region and do not change its capacity. */
static void add_weight(struct pub_region *by_region, size_t n, member_slot slot, int sign)
{
    size_t region = slot_region(slot);
    if (slot_mark(slot) < MARK_PASSED || region > n)
        return;
    uint64_t weight = (uint64_t)(sign * slot_member(slot)->spec->weight);
    if (region != 0) {
        add_to_region(&by_region[region - 1], slot, weight * n);
        return;
    }
    for (size_t k = 0; k < n; k++)
        add_to_region(&by_region[k], slot, weight);
}

/* Adds the weights of all members of a list, which may be NULL, to the totals of the `n` regions. */
static void add_weights(struct pub_region *by_region, size_t n, const struct member_list *list)
{
    if (list == NULL)
        return;
    struct member_cursor at = {.list = list};
    for (member_slot slot = member_next(&at, any_member); slot != 0; slot = member_next(&at, any_member))
        add_weight(by_region, n, slot, 1);
}

void pub_regions_count(const struct publisher *p, struct pub_name *n, member_slot old, member_slot slot)
{
    if (slot != 0) {
        if (n->region == REGION_UNSET)
            n->region = slot_region(slot);
        else if (n->region != slot_region(slot))
            n->region = REGION_MIXED;
    }
    if (n->regions != NULL) {
        add_weight(n->regions->by_region, p->regions->n, old, -1);
        add_weight(n->regions->by_region, p->regions->n, slot, 1);
    }
}

member_slot pub_slot_with_region(const void *regions, member_slot slot)
{
    const struct member *m = slot_member(slot);
    uint8_t region = regions_of_spec(regions, m->spec);
    uint8_t flags = slot_flags(slot) & (uint8_t)~MEMBER_REGIONAL;
    if (region != 0 || spec_extra(m->spec)->n_addresses > 0)
        flags |= MEMBER_REGIONAL;
    return member_slot_new(m, flags, region) | slot_mark(slot);
}

void pub_regions_assign(struct publisher *p, struct pub_name *n)
{
    member_list_map(&n->draft, pub_slot_with_region, p->regions, &p->replaced);
    for (size_t k = 0; n->regions != NULL && k < p->regions->n; k++) {
        n->regions->by_region[k].expected = 0;
        n->regions->by_region[k].up = n->regions->by_region[k].doubtful = 0;
    }
    struct member_cursor at = {.list = n->draft};
    for (member_slot slot = member_next(&at, any_member); slot != 0; slot = member_next(&at, any_member))
        pub_regions_count(p, n, 0, slot);
    n->has_old_regions = false;
    p->visits += n->draft->n / SLOTS_PER_VISIT;
}

void pub_regions_weigh(const struct publisher *p, const struct pub_name *n, struct spillover_region *regions)
{
    struct pub_region counted[SPILLOVER_REGIONS_MAX];
    const struct pub_region *by_region = counted;
    if (n->regions != NULL) {
        by_region = n->regions->by_region;
    } else { /* The name has no running totals. */
        memset(counted, 0, p->regions->n * sizeof(counted[0]));
        add_weights(counted, p->regions->n, pub_latest_list(n));
    }
    const struct member_list *list = pub_latest_list(n);
    bool has_doubtful = list != NULL && name_choose(&list->tally).worst == GRADE_DOUBTFUL;
    for (size_t k = 0; k < p->regions->n; k++) {
        uint64_t healthy = by_region[k].up + (has_doubtful ? by_region[k].doubtful : 0);
        regions[k] = (struct spillover_region){by_region[k].expected, healthy, p->regions->list[k].fallback,
                                               p->regions->list[k].n_fallback};
    }
}

/* A callback for pub_member_names that subtracts a deregistered member's weight from the baseline (normal weight) of
 * its region, if the name has baselines. The slot must have a region. */
static void lower_baseline(struct publisher *p, struct pub_name *n, member_slot slot)
{
    if (n->regions == NULL)
        return;
    uint64_t weight = (uint64_t)slot_member(slot)->spec->weight * p->regions->n; /* Scaled as in add_weight. */
    spillover_remove(&n->regions->by_region[slot_region(slot) - 1].baseline, weight);
}

void pub_regions_deregistered(struct publisher *p, const struct instance *i)
{
    const struct member *m = i->publish;
    if (m == NULL)
        return;
    uint8_t region = regions_of_spec(p->regions, m->spec);
    if (region != 0)
        pub_member_names(p, member_slot_new(m, 0, region), false, lower_baseline);
}

/* ── plans ── */

void pub_regions_share(const struct publisher *p, const struct pub_name *n, struct spillover_region *regions,
                       uint8_t *shares)
{
    for (size_t k = 0; n->regions != NULL && k < p->regions->n; k++)
        regions[k].expected = spillover_expected(&n->regions->by_region[k].baseline, &regions[k]);
    spillover_plan(regions, p->regions->n, p->regions->threshold, shares);
}

/* Creates n->regions with the weights of the name's draft. */
static void create_state(const struct publisher *p, struct pub_name *n)
{
    n->regions = xcalloc(1, sizeof(*n->regions) + p->regions->n * sizeof(n->regions->by_region[0]));
    n->regions->name = n;
    list_init(&n->regions->replan);
    list_init(&n->regions->unreported);
    add_weights(n->regions->by_region, p->regions->n, n->draft);
}

/* Records each region's current weight in its baseline (normal weight). While a region is below its baseline, schedules
 * a review of the name after REPLAN_MS so that the baseline can decay; otherwise cancels any review. */
static void update_baselines(struct publisher *p, struct pub_regions *r)
{
    bool is_below = false;
    for (struct pub_region *at = r->by_region; at < r->by_region + p->regions->n; at++) {
        spillover_observe(&at->baseline, at->expected, p->now_ms);
        is_below |= at->baseline.present < at->baseline.normal;
    }
    list_remove(&r->replan);
    r->replan_ms = p->now_ms + REPLAN_MS;
    if (is_below)
        list_push(&p->replan, &r->replan);
}

void pub_regions_plan(struct publisher *p, struct pub_name *n)
{
    if (p->regions == NULL || n->region != REGION_MIXED) {
        n->draft->plan = NULL;
        return;
    }
    struct spillover_region regions[SPILLOVER_REGIONS_MAX];
    size_t n_regions = p->regions->n;
    struct member_plan *plan = xmalloc(sizeof(*plan) + n_regions * n_regions);
    if (n->regions == NULL)
        create_state(p, n);
    update_baselines(p, n->regions);
    pub_regions_weigh(p, n, regions);
    pub_regions_share(p, n, regions, plan->shares);
    plan->regions = p->regions;
    plan->regions->refs++;
    n->draft->plan = plan;
    if (n->shared.kind == NAME_SERVICE)
        pub_spillover_update(p, n->regions, regions, plan->shares);
}

void pub_regions_reset(struct publisher *p, struct pub_name *n)
{
    n->region = REGION_UNSET;
    if (n->regions == NULL)
        return;
    pub_spillover_reset(p, n->regions);
    list_remove(&n->regions->replan);
    free(n->regions);
    n->regions = NULL;
}

uint64_t pub_regions_next_ms(const struct publisher *p)
{
    if (list_is_empty(&p->replan))
        return UINT64_MAX;
    return CONTAINER_OF(p->replan.next, struct pub_regions, replan)->replan_ms;
}

void pub_regions_queue_reviews(struct publisher *p)
{
    while (pub_regions_next_ms(p) <= p->now_ms) {
        struct pub_regions *r = CONTAINER_OF(p->replan.next, struct pub_regions, replan);
        list_remove(&r->replan);
        pub_name_defer(p, r->name);
    }
}
