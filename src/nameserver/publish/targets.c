/* Lists the addresses to which a name leads a client, and the share of its requests that each should get. DNS reaches
 * those shares over many responses. A virtual address and the command RESOLVE need them all at once. */
#include "nameserver/publish/targets.h"

#include "base/array.h"
#include "nameserver/answer/db/wrr.h"
#include "nameserver/answer/policy.h"
#include "nameserver/publish/private.h"

#define SLOT_WEIGHT (UINT64_C(1) << 24) /* The weight of one of the SPILLOVER_SLOTS during spillover. */

struct targets targets_for(const struct publisher *p, const uint8_t *client, size_t client_len)
{
    return (struct targets){.publisher = p, .client_region = pub_region_of_client(p->regions, client, client_len)};
}

struct address_set targets_addresses_of(const struct targets *s, const struct instance *i,
                                        struct served_addresses *room)
{
    const struct instance_spec *d = i->spec;
    const struct region_address *regional = regions_address(s->publisher->regions, d, s->client_region);
    if (regional != NULL)
        return (struct address_set){&regional->v4, &regional->v6, .n_v4 = regional->has_v4, .n_v6 = regional->has_v6};
    const struct address_set *served = instance_served_addresses(i, room);
    if (served != NULL)
        return *served;
    return (struct address_set){&d->v4, d->has_v6 ? &d->more->v6 : NULL, .n_v4 = d->has_v4, .n_v6 = d->has_v6};
}

void targets_add(struct targets *s, const struct instance *i, struct ip_endpoint at, unsigned n_addresses)
{
    s->items = array_reserve(s->items, sizeof(*s->items), s->n, &s->cap, 16);
    s->items[s->n++] = (struct name_target){.instance = i,
                                            .at = at,
                                            .priority = s->has_standbys ? 0 : instance_priority(i),
                                            .region = regions_of_spec(s->publisher->regions, i->spec),
                                            .weight = MAX(instance_srv_weight(i) * HOST_WEIGHT_UNIT / n_addresses, 1)};
}

/* ── shares ── */

static bool is_in_region(const struct name_target *c, uint8_t region)
{
    return region == 0 || c->region == 0 || c->region == region;
}

/* Gets the lowest priority value of the IPv4 targets in a region, and that of all. As in DNS, an IPv6 address yields to
 * either family, but an IPv4 address only to its own. */
static void find_active_priorities(const struct targets *s, uint8_t region, uint16_t out[2])
{
    out[false] = out[true] = UINT16_MAX;
    for (const struct name_target *c = s->items; c < s->items + s->n; c++) {
        if (!is_in_region(c, region))
            continue;
        out[true] = MIN(out[true], c->priority);
        if (!c->at.is_v6)
            out[false] = MIN(out[false], c->priority);
    }
}

/* Divides `slots` of the SPILLOVER_SLOTS among the targets with the lowest priority value in a region, or in all
 * regions for 0. If it has all slots, the weights keep their exact ratios. Returns false if it has no target. */
static bool share_out(struct targets *s, uint8_t region, unsigned slots)
{
    uint16_t active[2];
    uint64_t total = 0;
    find_active_priorities(s, region, active);
    for (const struct name_target *c = s->items; c < s->items + s->n; c++)
        if (is_in_region(c, region) && c->priority == active[c->at.is_v6])
            total += c->weight;

    for (struct name_target *c = s->items; c < s->items + s->n && total > 0; c++) {
        if (!is_in_region(c, region) || c->priority != active[c->at.is_v6])
            continue;
        if (slots == SPILLOVER_SLOTS)
            c->share = c->weight;
        else
            c->share += MAX(slots * SLOT_WEIGHT * c->weight / total, 1);
    }
    return total > 0;
}

/* Follows the spillover plan of the client's region. Returns false if none applies, or its regions have no
 * targets. */
static bool share_by_region(struct targets *s, const struct pub_name *name)
{
    if (s->client_region == 0 || name->region != REGION_MIXED)
        return false;
    struct spillover_region regions[SPILLOVER_REGIONS_MAX];
    uint8_t shares[SPILLOVER_REGIONS_MAX * SPILLOVER_REGIONS_MAX];
    pub_regions_weigh(s->publisher, name, regions);
    pub_regions_share(s->publisher, name, regions, shares);
    const uint8_t *slots = &shares[(size_t)(s->client_region - 1) * s->publisher->regions->n];
    bool has_any = false;
    for (uint8_t k = 0; k < s->publisher->regions->n; k++)
        if (slots[k] > 0)
            has_any |= share_out(s, k + 1, slots[k]);
    return has_any;
}

void targets_share(struct targets *s, const struct pub_name *name)
{
    if (name == NULL || !share_by_region(s, name))
        share_out(s, 0, SPILLOVER_SLOTS);
}

/* ── the targets of a DNS name ── */

/* Adds the instance's IPv4 addresses, or else its IPv6 addresses, with the port that the name stands for. */
static void add_instance(struct targets *s, const struct pub_name *name, const struct instance *i)
{
    struct served_addresses room;
    const struct address_set set = targets_addresses_of(s, i, &room);
    bool is_v6 = set.n_v4 == 0;
    unsigned n = address_set_count_preferred(&set);
    uint16_t port = i->spec->port;
    if (name != NULL && name_is_port(&name->shared))
        port = spec_port(i->spec, name->shared.label, name->shared.kind == NAME_UDP_PORT)->number;
    for (unsigned k = 0; k < n; k++)
        targets_add(s, i, ip_endpoint_of(is_v6, is_v6 ? set.v6[k] : set.v4[k], port), n);
}

/* Drops the targets without a share, and reduces the other shares to the smallest whole numbers. */
static void keep_active(struct targets *s)
{
    uint64_t divisor = 0;
    size_t n = 0;
    for (const struct name_target *c = s->items; c < s->items + s->n; c++) {
        if (c->share == 0)
            continue;
        divisor = wrr_gcd(c->share, divisor);
        s->items[n++] = *c;
    }
    s->n = n;
    for (size_t k = 0; k < n; k++)
        s->items[k].share /= divisor;
}

void targets_collect(struct targets *s, struct publish_lookup match)
{
    if (match.service == NULL)
        return;
    struct served_name rules = pub_served_name(match.at.list, match.service);
    rules.ignores_health = match.is_id || match.is_peers;
    s->has_standbys = rules.ignores_health || match.is_all || !policy_omits_standby(service_answer_mode(match.service));

    for (const struct instance *i = publish_lookup_next(&match); i != NULL; i = publish_lookup_next(&match))
        if (served_rules[instance_reason(i, rules)].is_in_name)
            add_instance(s, match.name, i);
    if (s->n == 0)
        return;
    targets_share(s, rules.ignores_health ? NULL : match.name);
    keep_active(s);
}
