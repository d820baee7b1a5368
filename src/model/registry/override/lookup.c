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

const struct override *registry_host_drain(const struct registry *r, const struct override_host *host)
{
    return override_find(r, OVERRIDE_HOST, host->text, "");
}

static void add_drain(const struct override *drain, const struct override *out[HOST_DRAINS_MAX], size_t *n)
{
    if (drain != NULL && *n < HOST_DRAINS_MAX)
        out[(*n)++] = drain;
}

/* Tries the names that override_host_has accepts: TOKEN@HOST, the cluster node, the registered addresses or host name,
 * and the addresses of that host name. */
size_t instance_host_drains(const struct instance *i, const struct override *out[HOST_DRAINS_MAX])
{
    const struct registry *r = registry_of(i->service);
    char text[ADDRESS_TEXT_MAX];
    size_t n = 0;
    const char *node = spec_local_node(i->spec);
    if (node != NULL)
        add_drain(find_drain_by_name(r, node), out, &n);

    char own[OWN_HOSTS_MAX][ADDRESS_TEXT_MAX];
    for (size_t k = override_own_hosts(i, own); k > 0; k--)
        add_drain(override_find(r, OVERRIDE_HOST, own[k - 1], ""), out, &n);

    char *rest = spec_address(i->spec, text); /* "V4,V6" if the instance has both */
    while (rest != NULL)
        add_drain(find_drain_by_name(r, strsep(&rest, ",")), out, &n);

    const struct address_set *resolved = override_resolved_host(i);
    for (unsigned k = 0; resolved != NULL && address_set_text(resolved, k, text) != NULL; k++)
        add_drain(find_drain_by_name(r, text), out, &n);
    return n;
}

const struct override *registry_next_override(const struct registry *r, uint64_t *cursor)
{
    const struct setting_entry *e = setting_entry_next(&r->settings, SETTING_OVERRIDE, cursor);
    return e != NULL ? &e->value.override : NULL;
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
    const struct override *drains[HOST_DRAINS_MAX];
    return instance_host_drains(i, drains) > 0 ? drains[0]->reason : "";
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
