/* Decides which instances a host, a tag or a region covers. Drains, shares and listings all follow it, so that a
 * listing shows what a drain would take. */
#include "model/registry/override/apply.h"

#include <string.h>

#include "base/text/cstr.h"

/* ── hosts ── */

const struct address_set *override_resolved_host(const struct instance *i)
{
    const struct address_set *addresses = registry_addresses(registry_of(i->service), i);
    if (addresses == NULL)
        return NULL;
    bool may_be_several_hosts = addresses->is_service || addresses->n_v4 > 1 || addresses->n_v6 > 1;
    if (may_be_several_hosts)
        return NULL;
    return addresses;
}

bool spec_agent_host(const struct instance_spec *spec, struct override_host *out)
{
    const char *stated = spec->has_extra ? attribute_text(spec, ATTRIBUTE_HOST_ADDRESS) : NULL;
    return stated != NULL && override_host_parse(stated, out, NULL) == 0 && out->prefix_len == 0;
}

static void add_folded(struct host_keys *keys, const char *name)
{
    char folded[ADDRESS_TEXT_MAX];
    host_keys_add(keys, label_fold(name, folded));
}

static void add_own_host(struct host_keys *keys, const char *token, const char *host)
{
    char folded[ADDRESS_TEXT_MAX], key[ADDRESS_TEXT_MAX];
    override_format_own_host(token, label_fold(host, folded), key);
    host_keys_add(keys, key);
}

/* Adds the names of the form TOKEN@HOST: that of the client that keeps the instance, or else those of its addresses. */
static void add_own_hosts(struct host_keys *keys, const struct instance_spec *spec)
{
    char token[KEEPER_MAX + 1], text[ADDRESS_TEXT_MAX];
    if (spec_has_keeper(spec)) {
        add_own_host(keys, spec_keeper_token(spec, token), spec_keeper_host(spec));
        return;
    }
    const char *author = spec_token(spec);
    for (char *rest = spec_address(spec, text); author != NULL && rest != NULL;)
        add_own_host(keys, author, strsep(&rest, ","));
}

void instance_host_keys(const struct instance *i, bool has_agent, struct host_keys *out)
{
    char text[ADDRESS_TEXT_MAX];
    struct override_host agent;
    out->n = 0;

    const char *node = spec_local_node(i->spec);
    if (node != NULL)
        add_folded(out, node);
    add_own_hosts(out, i->spec);

    for (char *rest = spec_address(i->spec, text); rest != NULL;) /* "V4,V6" if the instance has both */
        add_folded(out, strsep(&rest, ","));
    const struct address_set *resolved = override_resolved_host(i);
    for (unsigned k = 0; resolved != NULL && address_set_text(resolved, k, text) != NULL; k++)
        host_keys_add(out, text);
    if (has_agent && spec_agent_host(i->spec, &agent))
        host_keys_add(out, agent.text);
}

bool host_keys_cover(const struct host_keys *keys, const struct instance *i, bool has_agent)
{
    struct host_keys own;
    instance_host_keys(i, has_agent, &own);
    for (size_t k = 0; k < keys->n; k++)
        if (host_keys_contain(&own, keys->items[k]))
            return true;
    return false;
}

bool override_host_has(const struct override_host *h, const struct instance *i)
{
    struct host_keys keys;
    instance_host_keys(i, true, &keys);
    return host_keys_contain(&keys, h->text);
}

/* ── tags and regions ── */

uint8_t instance_region_number(const struct instance *i)
{
    const struct registry_regions *regions = &registry_of(i->service)->regions;
    return regions->map != NULL ? regions->of_spec(regions->map, i->spec) : 0;
}

const char *configured_region_name(const struct registry *r, uint8_t number)
{
    return r->regions.map != NULL ? r->regions.name(r->regions.map, number) : NULL;
}

/* An operator sees a stated region in listings even if no section defines it, and expects its drain to work. */
const char *instance_region_name(const struct instance *i)
{
    const char *stated = attribute_text(i->spec, ATTRIBUTE_REGION);
    return stated != NULL ? stated : configured_region_name(registry_of(i->service), instance_region_number(i));
}

bool override_group_has(const struct override *group, const struct instance *i)
{
    if (group->service[0] != '\0' && strcmp(group->service, i->service->folded) != 0)
        return false;
    if (group->target == OVERRIDE_REGION)
        return cstr_equal(group->group, instance_region_name(i));

    /* A tag from a check does not count, because it moves to another instance when this one is drained. */
    for (size_t k = 0; k < spec_n_registered_tags(i->spec); k++)
        if (label_equal(i->spec->more->tags[k], group->group))
            return true;
    return false;
}
