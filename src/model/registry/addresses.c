#include "model/registry/addresses.h"

#include <string.h>

#include "base/minmax.h"
#include "base/text/cstr.h"
#include "model/registry/entry.h"

static const struct address_set no_addresses = {.n_v4 = 0};

struct address_set address_set_at(const struct address_set *set, unsigned address)
{
    if (address < set->n_v4)
        return (struct address_set){.v4 = set->v4 + address, .n_v4 = 1, .ttl_max_s = set->ttl_max_s};
    return (struct address_set){.v6 = set->v6 + (address - set->n_v4), .n_v6 = 1, .ttl_max_s = set->ttl_max_s};
}

static const struct address_set *resolved_addresses(const struct instance *i)
{
    return registry_addresses(const_service_entry_of(i->service)->registry, i);
}

struct address_set instance_addresses(const struct instance *i, const struct instance_spec *spec)
{
    if (spec->has_host)
        return resolved_addresses(i) != NULL ? *resolved_addresses(i) : no_addresses;
    return (struct address_set){.v4 = &spec->v4,
                                .v6 = spec->has_v6 ? &spec->more->v6 : NULL,
                                .n_v4 = spec->has_v4,
                                .n_v6 = spec->has_v6,
                                .ttl_max_s = UINT32_MAX};
}

/* ── which addresses are tried ── */

static enum port_cover cover_of(const struct instance *i, const struct instance_spec *spec)
{
    char address[ADDRESS_TEXT_MAX];
    const struct check_spec *checks = spec->n_checks > 0 ? spec->more->checks : i->service->policy.check;
    if (checks == NULL)
        return PORT_UNCOVERED;

    /* The probe of a silent client's port is left out, or a dead port would count as open until its first result. */
    size_t n_checks = spec->n_checks > 0 ? (size_t)spec->n_checks - spec_has_port_probe(spec) : 1;
    enum port_cover cover = spec_has_check_of_port(spec) ? PORT_COVERED : PORT_UNCOVERED;
    spec_address(spec, address);
    for (size_t k = 0; k < n_checks; k++)
        cover = MAX(cover, check_port_cover(&checks[k], address, spec->port));
    return cover;
}

bool instance_port_is_watched(const struct instance *i, const struct instance_spec *spec)
{
    return cover_of(i, spec) >= PORT_COVERED;
}

static bool is_exempt(const struct instance_spec *spec)
{
    return !spec_may_accept_tcp(spec) || spec_is_imported(spec) || cstr_equal(spec_meta(spec, PORT_CHECK_KEY), "no");
}

struct address_set instance_tried_addresses(const struct instance *i, const struct instance_spec *spec)
{
    if (is_exempt(spec))
        return no_addresses;

    const struct address_set all = instance_addresses(i, spec);
    enum port_cover cover = cover_of(i, spec);
    bool is_watched = cover == PORT_EXEMPT || (cover == PORT_COVERED && address_set_count(&all) == 1);
    bool is_alias = all.is_service; /* Its addresses are tried as those of their own instances. */
    if (is_watched || is_alias || address_set_count(&all) > SYN_ADDRESSES_MAX)
        return no_addresses;
    return all;
}

/* ── results ── */

static uint8_t hash_of(const struct instance_spec *spec, const struct address_set *set)
{
    return spec->has_host ? (uint8_t)address_set_hash(set, 0) : 0;
}

/* Returns `syns`, or 0 if they are those of other addresses. */
static uint32_t applicable(const struct instance *i, const struct instance_spec *spec, uint32_t syns)
{
    if (syns == 0)
        return 0;
    if (i->is_unresolved && !is_exempt(spec)) /* After a restart, the name will most likely have the same ones. */
        return syns;
    const struct address_set tried = instance_tried_addresses(i, spec);
    unsigned n_tried = address_set_count(&tried);
    bool is_for_these = n_tried > 0 && syns >> SYN_HASH_SHIFT == hash_of(spec, &tried);
    unsigned with_result = ~syns_with(syns, SYN_UNKNOWN) & ((1U << SYN_ADDRESSES_MAX) - 1);
    return is_for_these && with_result >> n_tried == 0 ? syns : 0;
}

uint32_t instance_syns(const struct instance *i, const struct instance_spec *spec)
{
    bool has_results = i->spec != NULL && i->syns != 0;
    if (!has_results || (spec != i->spec && !spec_same_endpoint(i->spec, spec)))
        return 0;
    return applicable(i, spec, i->syns);
}

uint32_t instance_syns_with(const struct instance *i, unsigned address, enum syn_result result)
{
    const struct address_set tried = instance_tried_addresses(i, i->spec);
    uint32_t hash = (uint32_t)hash_of(i->spec, &tried) << SYN_HASH_SHIFT;
    return syns_set(instance_syns(i, i->spec) | hash, address, result);
}

uint32_t instance_shown_syns(const struct instance *i)
{
    return i->is_unresolved ? 0 : applicable(i, i->spec, i->verdict.evidence.syns);
}

/* ── which addresses are served ── */

const struct address_set *instance_served_addresses(const struct instance *i, struct served_addresses *room)
{
    unsigned omitted = syns_omitted(i->verdict.evidence.syns);
    if (omitted == 0 || instance_shown_syns(i) == 0)
        return resolved_addresses(i);

    const struct address_set all = instance_addresses(i, i->spec);
    struct address_set *set = &room->set;
    *set = (struct address_set){.v4 = (const void *)room->v4, .v6 = (const void *)room->v6, .ttl_max_s = all.ttl_max_s};
    for (unsigned k = 0; k < address_set_count(&all); k++) {
        if ((omitted & 1U << k) != 0)
            continue;
        if (k < all.n_v4)
            memcpy(room->v4[set->n_v4++], all.v4[k], sizeof(all.v4[0]));
        else
            memcpy(room->v6[set->n_v6++], all.v6[k - all.n_v4], sizeof(all.v6[0]));
    }
    return set;
}

unsigned instance_first_served(const struct instance *i)
{
    return (unsigned)__builtin_ctz(~syns_omitted(instance_shown_syns(i)));
}

char *instance_served_target(const struct instance *i, char out[ADDRESS_TEXT_MAX])
{
    struct served_addresses room;
    return spec_target(i->spec, i->spec->has_host ? NULL : instance_served_addresses(i, &room), out);
}
