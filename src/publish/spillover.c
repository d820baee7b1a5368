/* Reports regional spillover to operators: the log, `rollcall ls` and /metrics.
 *
 * The state is updated whenever a service's regional answers are planned, which costs almost nothing and covers the
 * services that clients query. During spillover the service stays cached and is replanned every minute, so the end is
 * detected even without queries. Reports are delayed and describe the state at that later time: a rack failure produces
 * one complete log line, and a flapping instance does not produce one per transition.
 *
 * While no region has healthy instances there is nowhere to spill over to, and the state is left unchanged. */
#include "publish/private.h"

void pub_spillover_update(struct publisher *p, struct pub_name *n, const struct spillover_region *regions)
{
    struct pub_cache_entry *entry = n->cache;
    size_t n_regions = p->regions->n;
    uint64_t current = 0, served = 0;
    for (size_t k = 0; k < n_regions; k++) {
        served += regions[k].healthy;
        if (regions[k].expected > 0 && p->shares[k * n_regions + k] < SPILLOVER_SLOTS)
            current |= UINT64_C(1) << k;
    }
    if (served == 0 || current == entry->spillover)
        return;
    for (size_t k = 0; k < n_regions; k++)
        p->n_spillover[k] += (uint32_t)(current >> k & 1) - (uint32_t)(entry->spillover >> k & 1);
    entry->spillover = current;
    if (entry->report_ms == 0) {
        entry->report_ms = p->now_ms + SPILLOVER_REPORT_MS;
        list_push(&p->unreported, &entry->unreported);
    }
}

void pub_spillover_reset(struct publisher *p, struct pub_cache_entry *entry)
{
    for (size_t k = 0; entry->spillover != 0 && k < SPILLOVER_REGIONS_MAX; k++)
        p->n_spillover[k] -= entry->spillover >> k & 1;
    entry->spillover = entry->reported = entry->report_ms = 0;
    list_remove(&entry->unreported);
}

static void report(struct publisher *p, const struct service *s, uint64_t regions)
{
    struct publish_shares current;
    publish_shares(p, s, &current);
    for (size_t k = 0; k < current.n && p->on_spillover != NULL; k++)
        if ((regions >> k & 1) != 0)
            p->on_spillover(p->spillover_arg, s, k, &current);
}

void pub_spillover_report(struct publisher *p)
{
    while (pub_spillover_next_ms(p) <= p->now_ms) {
        struct pub_cache_entry *entry = CONTAINER_OF(p->unreported.next, struct pub_cache_entry, unreported);
        uint64_t changed = entry->spillover ^ entry->reported;
        list_remove(&entry->unreported);
        entry->report_ms = 0;
        entry->reported = entry->spillover;
        if (changed != 0 && entry->name->service->service != NULL)
            report(p, entry->name->service->service, changed);
    }
}

uint64_t pub_spillover_next_ms(const struct publisher *p)
{
    return list_is_empty(&p->unreported)
               ? UINT64_MAX
               : CONTAINER_OF(p->unreported.next, struct pub_cache_entry, unreported)->report_ms;
}

void publish_shares(struct publisher *p, const struct service *s, struct publish_shares *out)
{
    struct spillover_region regions[SPILLOVER_REGIONS_MAX];
    struct pub_service *at = s->publish;
    *out = (struct publish_shares){.n = p->regions != NULL ? p->regions->n : 0};
    if (out->n == 0 || at == NULL)
        return;
    out->is_regional = pub_regions_weigh(p, at->self, regions);
    for (size_t k = 0; k < out->n; k++)
        out->present[k] = regions[k].expected / out->n;
    pub_regions_share(p, at->self, regions, out->shares);
    for (size_t k = 0; k < out->n; k++) {
        out->served[k] = regions[k].healthy / out->n;
        out->expected[k] = regions[k].expected / out->n;
    }
}

const char *publish_region_name(const struct publisher *p, size_t region)
{
    return p->regions != NULL && region < p->regions->n ? p->regions->list[region].name : NULL;
}

void publish_on_spillover(struct publisher *p, publish_spillover_fn *callback, void *arg)
{
    p->on_spillover = callback;
    p->spillover_arg = arg;
}

bool publish_has_spillover(const struct service *s, size_t region)
{
    const struct pub_service *at = s->publish;
    return at != NULL && at->self->cache != NULL && (at->self->cache->spillover >> region & 1) != 0;
}

uint64_t publish_spillover_count(const struct publisher *p, size_t region)
{
    return p->n_spillover[region];
}
