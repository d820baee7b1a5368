/* Reports regional spillover to operators: the log, `rollcall ls` and /metrics.
 *
 * The state is updated whenever a service's regional answers are planned. Reports are delayed and describe the state at
 * that later time: a rack failure produces one complete log line, and a flapping instance does not produce one per
 * transition.
 *
 * While no region has healthy instances there is nowhere to spill over to, and the state is left unchanged. */
#include "nameserver/publish/private.h"

/* Tests the bit of a region, given as a zero-based index, in a mask of regions. */
static bool has_region(uint64_t mask, size_t region)
{
    return (mask >> region & 1) != 0;
}

/* Sets the regions that spill over for a service, and updates the number of such services in each region. */
static void set_spillover(struct publisher *p, struct pub_regions *r, uint64_t mask)
{
    if (mask == r->spillover)
        return;
    for (size_t k = 0; k < SPILLOVER_REGIONS_MAX; k++) {
        if (has_region(r->spillover, k))
            p->n_spillover[k]--;
        if (has_region(mask, k))
            p->n_spillover[k]++;
    }
    r->spillover = mask;
}

void pub_spillover_update(struct publisher *p, struct pub_regions *r, const struct spillover_region *regions,
                          const uint8_t *shares)
{
    size_t n_regions = p->regions->n;
    uint64_t current = 0;
    uint64_t served = 0;
    for (size_t k = 0; k < n_regions; k++) {
        served += regions[k].healthy;
        uint8_t local_share = shares[k * n_regions + k];
        if (regions[k].expected > 0 && local_share < SPILLOVER_SLOTS)
            current |= UINT64_C(1) << k;
    }
    if (served == 0 || current == r->spillover)
        return;
    set_spillover(p, r, current);
    if (r->report_ms == 0) {
        r->report_ms = p->now_ms + SPILLOVER_REPORT_MS;
        list_push(&p->unreported, &r->unreported);
    }
}

void pub_spillover_reset(struct publisher *p, struct pub_regions *r)
{
    set_spillover(p, r, 0);
    r->reported = 0;
    r->report_ms = 0;
    list_remove(&r->unreported);
}

/* Calls p->on_spillover for each region in the mask `regions`. */
static void report(struct publisher *p, const struct service *s, uint64_t regions)
{
    if (p->on_spillover == NULL)
        return;
    struct publish_shares current;
    publish_shares(p, s, &current);
    for (size_t k = 0; k < current.n; k++)
        if (has_region(regions, k))
            p->on_spillover(p->spillover_arg, s, k, &current);
}

void pub_spillover_report(struct publisher *p)
{
    while (pub_spillover_next_ms(p) <= p->now_ms) {
        struct pub_regions *r = CONTAINER_OF(p->unreported.next, struct pub_regions, unreported);
        uint64_t changed = r->spillover ^ r->reported;
        list_remove(&r->unreported);
        r->report_ms = 0;
        r->reported = r->spillover;
        p->current_service = r->name->shared.service->label;
        if (changed != 0 && r->name->service != NULL)
            report(p, r->name->service, changed);
        p->current_service = NULL;
    }
}

uint64_t pub_spillover_next_ms(const struct publisher *p)
{
    if (list_is_empty(&p->unreported))
        return UINT64_MAX;
    return CONTAINER_OF(p->unreported.next, struct pub_regions, unreported)->report_ms;
}

void publish_shares(struct publisher *p, const struct service *s, struct publish_shares *out)
{
    struct spillover_region regions[SPILLOVER_REGIONS_MAX];
    const struct pub_name *head = s->publish;
    *out = (struct publish_shares){.n = 0};
    if (p->regions != NULL)
        out->n = p->regions->n;
    if (out->n == 0 || head == NULL)
        return;
    out->is_regional = head->region != 0 && head->region != REGION_UNSET && pub_latest_list(head)->n_regional > 0;
    pub_regions_weigh(p, head, regions);
    for (size_t k = 0; k < out->n; k++)
        out->present[k] = regions[k].expected / out->n;
    pub_regions_share(p, head, regions, out->shares);
    for (size_t k = 0; k < out->n; k++) {
        out->served[k] = regions[k].healthy / out->n;
        out->expected[k] = regions[k].expected / out->n;
    }
}

const char *publish_region_name(const struct publisher *p, size_t region)
{
    if (p->regions == NULL || region >= p->regions->n)
        return NULL;
    return p->regions->list[region].name;
}

void publish_on_spillover(struct publisher *p, publish_spillover_fn *callback, void *arg)
{
    p->on_spillover = callback;
    p->spillover_arg = arg;
}

bool publish_has_spillover(const struct service *s, size_t region)
{
    const struct pub_name *head = s->publish;
    return head != NULL && head->regions != NULL && has_region(head->regions->spillover, region);
}

uint64_t publish_spillover_count(const struct publisher *p, size_t region)
{
    return p->n_spillover[region];
}
