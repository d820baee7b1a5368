/* Reports regional spillover to operators: the log, `rollcall ls` and /metrics.
 *
 * The state is updated whenever a service's regional answers are planned, which costs almost nothing and covers the
 * services that clients query. During spillover the service stays cached and is replanned every minute, so the end is
 * detected even without queries. Reports are delayed and describe the state at that later time: a rack failure produces
 * one complete log line, and a flapping instance does not produce one per transition.
 *
 * While no region has healthy instances there is nowhere to spill over to, and the state is left unchanged. */
#include "publish/private.h"

void pub_spilling_note(struct publisher *p, struct pub_name *n, const struct spill_region *regions)
{
    struct pub_hot *hot = n->hot;
    size_t n_regions = p->regions->n;
    uint64_t now = 0, served = 0;
    for (size_t k = 0; k < n_regions; k++) {
        served += regions[k].healthy;
        if (regions[k].expected > 0 && p->shares[k * n_regions + k] < SPILL_WHOLE)
            now |= UINT64_C(1) << k;
    }
    if (served == 0 || now == hot->spilling)
        return;
    for (size_t k = 0; k < n_regions; k++)
        p->n_spilling[k] += (uint32_t)(now >> k & 1) - (uint32_t)(hot->spilling >> k & 1);
    hot->spilling = now;
    if (hot->tell_ms == 0) {
        hot->tell_ms = p->now_ms + SPILL_TELL_MS;
        list_push(&p->untold, &hot->untold);
    }
}

void pub_spilling_forget(struct publisher *p, struct pub_hot *hot)
{
    for (size_t k = 0; hot->spilling != 0 && k < SPILL_REGIONS_MAX; k++)
        p->n_spilling[k] -= hot->spilling >> k & 1;
    hot->spilling = hot->told = hot->tell_ms = 0;
    list_remove(&hot->untold);
}

static void tell(struct publisher *p, const struct service *s, uint64_t regions)
{
    struct publish_shares now;
    publish_shares(p, s, &now);
    for (size_t k = 0; k < now.n && p->spilled != NULL; k++)
        if ((regions >> k & 1) != 0)
            p->spilled(p->spilled_arg, s, k, &now);
}

void pub_spilling_tell(struct publisher *p)
{
    while (pub_spilling_next_ms(p) <= p->now_ms) {
        struct pub_hot *hot = CONTAINER_OF(p->untold.next, struct pub_hot, untold);
        uint64_t changed = hot->spilling ^ hot->told;
        list_remove(&hot->untold);
        hot->tell_ms = 0;
        hot->told = hot->spilling;
        if (changed != 0 && hot->name->service->service != NULL)
            tell(p, hot->name->service->service, changed);
    }
}

uint64_t pub_spilling_next_ms(const struct publisher *p)
{
    return list_is_empty(&p->untold) ? UINT64_MAX : CONTAINER_OF(p->untold.next, struct pub_hot, untold)->tell_ms;
}

void publish_shares(struct publisher *p, const struct service *s, struct publish_shares *out)
{
    struct spill_region regions[SPILL_REGIONS_MAX];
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

void publish_on_spill(struct publisher *p, publish_spill_hook *hook, void *arg)
{
    p->spilled = hook;
    p->spilled_arg = arg;
}

bool publish_is_spilling(const struct service *s, size_t region)
{
    const struct pub_service *at = s->publish;
    return at != NULL && at->self->hot != NULL && (at->self->hot->spilling >> region & 1) != 0;
}

uint64_t publish_spilling(const struct publisher *p, size_t region)
{
    return p->n_spilling[region];
}
