/* Selects the region whose instances a DNS client receives.
 *
 * The publisher plans which regions serve each region's clients (nameserver/answer/db/spillover.h). A worker only
 * locates the client and draws one region from that plan. */
#include "nameserver/answer/region.h"

#include "nameserver/answer/db/spillover.h"
#include "base/minmax.h"

#define EXPIRY_SCAN_MAX 1024 /* Most members per region whose leases are read, which is as many as a template has. */

/* Returns true if the query has a Client Subnet that comes from a trusted resolver and is not empty. */
static bool has_usable_subnet(const struct parsed_query *q)
{
    bool is_trusted = (q->extras & (QUERY_SUBNET | QUERY_UNTRUSTED)) == QUERY_SUBNET;
    return is_trusted && q->subnet[SUBNET_SOURCE_AT] != 0;
}

/* Returns the client's region, by Client Subnet or source address. Defaults to this server's region. With a Client
 * Subnet, also sets the scope of the response. */
static uint8_t client_region(const struct response *resp, const struct regions *regions)
{
    struct parsed_query *q = resp->q;
    uint8_t region;
    if (has_usable_subnet(q)) {
        uint8_t address[16] = {0};
        size_t len = subnet_copy_address(q, address);
        region = regions_at_scope(regions, address, len, &q->subnet[SUBNET_SCOPE_AT]);
    } else {
        region = regions_at(regions, resp->item->client.address, resp->item->client.len);
    }
    if (region == 0)
        return regions->local;
    return region;
}

void region_select(struct response *resp, struct selection *sel)
{
    sel->version = atomic_load_explicit(&sel->name->version, memory_order_acquire);
    const struct member_list *list = name_list(sel->name);
    sel->list = list;
    const struct member *instance = selection_instance(sel, list);
    if (instance != NULL) {
        if (spec_extra(instance->spec)->n_addresses > 0)
            sel->client_region = client_region(resp, resp->snapshot->regions);
        return;
    }
    if (list->n_regional == 0)
        return;
    sel->client_region = client_region(resp, resp->snapshot->regions);

    const struct member_plan *plan = list->plan;
    if (plan == NULL || node_has_role(sel->node, NODE_PEERS))
        return;
    uint8_t client = sel->client_region;
    if (plan->regions != resp->snapshot->regions) /* After a reload, the plan may number the regions differently. */
        client = client_region(resp, plan->regions);
    if (client != 0)
        sel->target_region = spillover_pick(plan->shares, plan->regions->n, client, &resp->reader->rng);
}

uint32_t region_active_priority(const struct member_view *view, uint8_t region, uint8_t families)
{
    struct member_cursor at = {.list = view->list};
    const struct member_filter filter = {.members = view->served, .families = families, .region = region};
    for (member_slot slot = member_next(&at, filter); slot != 0; slot = member_next(&at, filter)) {
        /* The filter also passes members that have the family only for the clients of another region. */
        struct address_set scratch;
        const struct address_set *a = region_addresses_of(view, slot_member(slot), &scratch);
        bool has_wanted_v4 = (families & MEMBER_V4) != 0 && a->n_v4 > 0;
        bool has_wanted_v6 = (families & MEMBER_V6) != 0 && a->n_v6 > 0;
        if (has_wanted_v4 || has_wanted_v6)
            return slot_member(slot)->priority;
    }
    return NO_PRIORITY;
}

/* Returns the earliest lease expiry of the first EXPIRY_SCAN_MAX served members in a region, or UINT64_MAX. */
static uint64_t earliest_expiry_ms(const struct member_list *list, uint8_t region)
{
    struct member_cursor at = {.list = list};
    const struct member_filter filter = {.members = list->served, .families = MEMBER_ANY_FAMILY, .region = region};
    uint64_t earliest_ms = UINT64_MAX;
    for (unsigned n = 0; n < EXPIRY_SCAN_MAX; n++) {
        member_slot slot = member_next(&at, filter);
        if (slot == 0)
            break;
        uint64_t expiry_ms = member_expiry_ms(slot_member(slot));
        earliest_ms = MIN(earliest_ms, expiry_ms);
    }
    return earliest_ms;
}

uint64_t region_spillover_expiry_ms(const struct member_view *view, uint8_t target)
{
    const struct member_plan *plan = view->list->plan;
    if (target == 0 || plan->regions != view->regions)
        return UINT64_MAX;
    const uint8_t *shares = &plan->shares[(view->client_region - 1U) * plan->regions->n];
    if (shares[target - 1] == SPILLOVER_SLOTS)
        return UINT64_MAX;
    uint64_t earliest_ms = UINT64_MAX;
    for (uint8_t region = 1; region <= plan->regions->n; region++) {
        if (shares[region - 1] == 0)
            continue;
        uint64_t expiry_ms = earliest_expiry_ms(view->list, region);
        earliest_ms = MIN(earliest_ms, expiry_ms);
    }
    return earliest_ms;
}
