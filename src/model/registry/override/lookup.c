/* Finds the operators' overrides that concern an instance or a service, and the weight, priority, drain or answer mode
 * in effect. It changes nothing. */
#include "model/registry/override/apply.h"

#include <stdio.h>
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

const struct override *registry_host_drain(const struct registry *r, const char *key)
{
    return strlen(key) < ADDRESS_TEXT_MAX ? override_find(r, OVERRIDE_HOST, key, "") : NULL;
}

const struct override *registry_region_drain(const struct registry *r, const char *region)
{
    return override_find(r, OVERRIDE_REGION, "", region);
}

bool registry_has_overrides(const struct registry *r)
{
    return r->settings.n_entries[SETTING_OVERRIDE] > 0;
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

const struct override *registry_service_share(const struct registry *r, const char *service)
{
    char folded[FOLDED_MAX];
    if (fold_name(service, folded) == 0)
        return NULL;
    return override_find(r, OVERRIDE_SHARE, folded, "");
}

/* ── the drains of an instance ── */

/* Leaves room for the instance's own drain. */
static void add_drain(struct instance_drains *all, const struct override *drain)
{
    if (drain != NULL && all->n < INSTANCE_DRAINS_MAX - 1)
        all->items[all->n++] = drain;
}

static void add_group_drains(struct instance_drains *all, const struct instance *i)
{
    const struct registry *r = registry_of(i->service);
    const char *service = i->service->folded;
    const char *region = instance_region_name(i);
    if (region != NULL) {
        add_drain(all, registry_region_drain(r, region));
        add_drain(all, override_find(r, OVERRIDE_REGION, service, region));
    }
    for (size_t k = 0; k < spec_n_registered_tags(i->spec); k++) {
        char folded[OVERRIDE_GROUP_MAX + 1];
        const char *tag = i->spec->more->tags[k];
        if (strlen(tag) < sizeof(folded))
            add_drain(all, override_find(r, OVERRIDE_TAG, service, label_fold(tag, folded)));
    }
}

/* Lists the drains that are overrides. */
static void list_stored_drains(const struct instance *i, struct instance_drains *out)
{
    const struct registry *r = registry_of(i->service);
    struct host_keys keys;
    out->n = 0;
    instance_host_keys(i, true, &keys);
    for (size_t k = 0; k < keys.n; k++)
        add_drain(out, registry_host_drain(r, keys.items[k]));
    if (r->has_had_group_drain)
        add_group_drains(out, i);
}

unsigned instance_find_maintenance(const struct instance *i)
{
    static const enum maintenance causes[] = {
        [OVERRIDE_HOST] = MAINTENANCE_HOST, [OVERRIDE_TAG] = MAINTENANCE_TAG, [OVERRIDE_REGION] = MAINTENANCE_REGION};
    struct instance_drains drains;
    unsigned maintenance = 0;
    list_stored_drains(i, &drains);
    for (size_t k = 0; k < drains.n; k++)
        maintenance |= causes[drains.items[k]->target];
    return maintenance;
}

/* A name would not do, because an entry that has been discarded is freed after its successor is created. */
const char *drain_note_key(const struct instance *i, char out[DRAIN_NOTE_KEY_SIZE])
{
    snprintf(out, DRAIN_NOTE_KEY_SIZE, "%p", (const void *)i);
    return out;
}

const char *instance_drain_note(const struct instance *i)
{
    if ((i->drains & DRAIN_PLAIN) == 0)
        return NULL;
    char key[DRAIN_NOTE_KEY_SIZE];
    const struct kv_entry *note = kv_find(&registry_of(i->service)->drain_notes, drain_note_key(i, key));
    return note != NULL ? note->data : NULL;
}

bool instance_own_drain(const struct instance *i, struct override *out)
{
    if ((i->drains & DRAIN_PLAIN) == 0)
        return false;
    *out = (struct override){.target = OVERRIDE_DRAIN};
    strcpy(out->service, i->service->folded);
    strcpy(out->id, const_entry_of(i)->folded);
    drain_note_parse(instance_drain_note(i), out);
    return true;
}

void instance_list_drains(const struct instance *i, struct instance_drains *out)
{
    out->n = 0;
    if (i->maintenance != 0)
        list_stored_drains(i, out);
    if (instance_own_drain(i, &out->own))
        out->items[out->n++] = &out->own;
}

/* ── the values in effect ──
 *
 * Until overrides_apply has run, an instance's flag may refer to an override that has been deleted. */

const char *instance_drain_reason(const struct instance *i)
{
    struct instance_drains drains;
    if (i->maintenance == 0)
        return NULL;
    list_stored_drains(i, &drains);
    return drains.n > 0 ? drains.items[0]->reason : "";
}

uint16_t instance_overridden_weight(const struct instance *i, uint16_t registered)
{
    const struct override *o = i->has_override ? override_find_for_instance(i) : NULL;
    if (o == NULL || !o->has_weight)
        return registered;
    return o->weight;
}

uint16_t instance_overridden_priority(const struct instance *i, uint16_t registered)
{
    const struct override *o = i->has_override ? override_find_for_instance(i) : NULL;
    if (o == NULL || !o->has_priority)
        return registered;
    return o->priority;
}

/* With 0% or 100%, priorities deliver a share instead of weights. */
static bool divides_traffic(unsigned percent)
{
    return percent > 0 && percent < 100;
}

const char *share_obstacle(enum answer_mode mode, enum answer_order order, unsigned percent)
{
    if (mode == ANSWER_ALL)
        return "answer = all";
    if (mode == ANSWER_ONE && !divides_traffic(percent))
        return "answer = one";
    if (order == ORDER_FIXED && divides_traffic(percent))
        return "order = fixed";
    return NULL;
}

enum answer_mode service_requested_answer_mode(const struct service *s)
{
    const struct override *o = override_find(registry_of(s), OVERRIDE_SERVICE, s->folded, "");
    return o != NULL ? o->answer : s->policy.answer;
}

/* A share is refused while an option would defeat it, but a reload can bring that option later. The share then wins, or
 * a canary could get all the traffic. */
enum answer_mode service_answer_mode(const struct service *s)
{
    enum answer_mode mode = service_requested_answer_mode(s);
    if (s->share == NULL)
        return mode;
    if (share_obstacle(mode, ORDER_ROTATE, s->share->share) != NULL)
        mode = ANSWER_AUTO;
    /* The weights may happen to be equal, and clients would then prefer the nearest address. */
    return mode == ANSWER_AUTO && divides_traffic(s->share->share) ? ANSWER_BALANCED : mode;
}

enum answer_order service_answer_order(const struct service *s)
{
    bool is_obstacle = s->share != NULL && share_obstacle(ANSWER_AUTO, s->policy.order, s->share->share) != NULL;
    return is_obstacle ? ORDER_ROTATE : s->policy.order;
}
