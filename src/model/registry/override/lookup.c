/* Finds the operators' overrides that concern an instance or a service, and the weight, priority, drain or answer mode
 * in effect. It changes nothing. */
#include "model/registry/override/apply.h"

#include <string.h>

#include "model/registry/names.h"

/* ── lookups ── */

const struct override *override_find(const struct registry *r, enum override_target target, const char *name,
                                     const char *id)
{
    char key[SETTING_KEY_MAX + 1];
    if (r->settings.n_entries[SETTING_OVERRIDE] == 0)
        return NULL;
    override_key(target, name, id, key);
    const struct setting_entry *e = setting_entry_find(&r->settings, SETTING_OVERRIDE, key);
    if (e == NULL || e->stored == NULL)
        return NULL;
    return &e->value.override;
}

const struct override *override_find_for_instance(const struct instance *i)
{
    const struct entry *e = (const struct entry *)i;
    return override_find(registry_of(i->service), OVERRIDE_INSTANCE, i->service->folded, e->folded);
}

/* Returns the drain of the host with this name or IP address, or NULL. */
static const struct override *find_drain_by_name(const struct registry *r, const char *name)
{
    char folded[ADDRESS_TEXT_MAX];
    return override_find(r, OVERRIDE_HOST, label_fold(name, folded), "");
}

bool registry_is_host_drained(const struct registry *r, const char *address)
{
    return find_drain_by_name(r, address) != NULL;
}

/* Tries the names that override_host_has accepts: TOKEN@HOST, the cluster node, the registered addresses or host name,
 * and the addresses of that host name. */
const struct override *override_find_drain(const struct instance *i)
{
    const struct registry *r = registry_of(i->service);
    const struct override *drain = NULL;
    char text[ADDRESS_TEXT_MAX];
    const char *node = spec_local_node(i->spec);
    if (node != NULL)
        drain = find_drain_by_name(r, node);

    char own[OWN_HOSTS_MAX][ADDRESS_TEXT_MAX];
    for (size_t n = override_own_hosts(i, own); drain == NULL && n > 0; n--)
        drain = override_find(r, OVERRIDE_HOST, own[n - 1], "");

    char *rest = spec_address(i->spec, text); /* "V4,V6" if the instance has both */
    while (drain == NULL && rest != NULL)
        drain = find_drain_by_name(r, strsep(&rest, ","));

    const struct address_set *resolved = override_resolved_host(i);
    if (resolved == NULL)
        return drain;
    for (unsigned k = 0; drain == NULL && address_set_text(resolved, k, text) != NULL; k++)
        drain = find_drain_by_name(r, text);
    return drain;
}

const struct override *registry_next_override(const struct registry *r, uint64_t *cursor)
{
    for (;;) {
        const struct setting_entry *e = setting_entry_next(&r->settings, cursor);
        if (e == NULL)
            return NULL;
        if (e->kind == SETTING_OVERRIDE)
            return &e->value.override;
    }
}

const struct override *registry_service_override(const struct registry *r, const char *service)
{
    char folded[FOLDED_MAX];
    if (fold_name(service, folded) == 0)
        return NULL;
    return override_find(r, OVERRIDE_SERVICE, folded, "");
}

/* ── the values in effect ──
 *
 * Until overrides_apply has run, an instance's flag may refer to an override that has been deleted. */

const char *instance_drain_reason(const struct instance *i)
{
    if (!i->is_host_drained)
        return NULL;
    const struct override *drain = override_find_drain(i);
    if (drain == NULL)
        return "";
    return drain->reason;
}

uint16_t instance_overridden_weight(const struct instance *i, uint16_t registered)
{
    const struct override *o = override_find_for_instance(i);
    if (o == NULL || !o->has_weight)
        return registered;
    return o->weight;
}

uint16_t instance_overridden_priority(const struct instance *i, uint16_t registered)
{
    const struct override *o = override_find_for_instance(i);
    if (o == NULL || !o->has_priority)
        return registered;
    return o->priority;
}

enum answer_mode service_answer_mode(const struct service *s)
{
    const struct override *o = override_find(registry_of(s), OVERRIDE_SERVICE, s->folded, "");
    if (o == NULL)
        return s->policy.answer;
    return o->answer;
}
