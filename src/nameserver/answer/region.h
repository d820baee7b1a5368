/* Determines a DNS client's region, the region whose instances it receives, and the addresses under which it reaches
 * them. Region 0 means none for a client and all for instances. Only answer/ and publish/ use it. */
#ifndef NAMESERVER_ANSWER_REGION_H
#define NAMESERVER_ANSWER_REGION_H

#include "nameserver/answer/response.h"

#define NO_PRIORITY (UINT16_MAX + 1U) /* Greater than every priority value. */

/* If the response for a registered name depends on the client, sets sel->client_region and sel->target_region. During
 * spillover, the target is chosen at random. The snapshot must have regions. */
void region_select(struct response *resp, struct selection *sel);

/* The members of a name as the clients of one region see them. */
struct member_view {
    const struct member_list *list;
    const struct regions *regions; /* May be NULL if client_region is 0. */
    uint8_t client_region;
    struct member_selection served;
};

/* Returns the member's addresses for the view's clients: those registered for their region, or else the served
 * ones of its host name or its spec. The result may be stored in `scratch`. */
__attribute__((always_inline)) static inline const struct address_set *
region_addresses_of(const struct member_view *view, const struct member *m, struct address_set *scratch)
{
    const struct instance_spec *spec = m->spec;
    const struct region_address *regional = NULL;
    if (view->client_region != 0)
        regional = regions_address(view->regions, spec, view->client_region);
    if (regional != NULL) {
        scratch->n_v4 = regional->has_v4;
        scratch->n_v6 = regional->has_v6;
        scratch->v4 = &regional->v4;
        scratch->v6 = &regional->v6;
        scratch->ttl_max_s = UINT32_MAX;
        return scratch;
    }

    if (m->has_extra && m->extra->addresses != NULL)
        return m->extra->addresses;

    scratch->n_v4 = spec->has_v4;
    scratch->n_v6 = spec->has_v6;
    scratch->v4 = &spec->v4;
    scratch->v6 = NULL;
    if (spec->has_v6)
        scratch->v6 = &spec->more->v6;
    scratch->ttl_max_s = UINT32_MAX;
    return scratch;
}

/* Returns the lowest priority value of the served members in a region that have an address of one of `families`
 * (MEMBER_V4, MEMBER_V6), or NO_PRIORITY if there is no such member. */
uint32_t region_active_priority(const struct member_view *view, uint8_t region, uint8_t families);

/* Returns the priority value above which addresses of a family (MEMBER_V4 or MEMBER_V6) are standby. An IPv6 address
 * yields to active members of either family, because dual-stack clients would prefer it to them. */
static inline uint32_t region_standby_above(const struct member_view *view, uint8_t region, uint8_t family)
{
    return region_active_priority(view, region, family == MEMBER_V6 ? MEMBER_ANY_FAMILY : MEMBER_V4);
}

/* Returns true if a served member in the region has an address of one of `families`. */
static inline bool region_has_address(const struct member_view *view, uint8_t region, uint8_t families)
{
    return region_active_priority(view, region, families) != NO_PRIORITY;
}

/* Returns the earliest lease expiry in the regions among which spillover divides the queries of the view's clients, or
 * UINT64_MAX if `target`, the result of region_select, serves them alone.
 *
 * The responses from all these regions must have the same TTL. Otherwise caches would keep the one with the longest TTL
 * for most of the time, and its region would receive more than its share. */
uint64_t region_spillover_expiry_ms(const struct member_view *view, uint8_t target);

#endif
