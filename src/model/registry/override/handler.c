/* Implements the callbacks that run when an operator's override, such as a weight or the drain of a host, is written.
 * They merge it with the stored one, mark its target for an update, and compute how long a drain takes.
 *
 * The drain that a machine sets for itself records its machine ID, so that it ends when another machine takes over the
 * address. */
#include "model/registry/override/apply.h"

#include <string.h>

#include "base/minmax.h"
#include "base/must.h"
#include "model/registry/index.h"
#include "model/registry/write/commit.h"

/* Scripts repeat drains, which must not make an old one look new, or put another name to an operator's reason. */
static void keep_origin(struct override *o, const struct override *old)
{
    bool is_same_setting = o->share == old->share && strcmp(o->group, old->group) == 0;
    bool is_same_author = strcmp(o->token, old->token) == 0;
    bool keeps_reason = !o->has_reason && old->has_reason && (is_same_setting || is_same_author);
    if (keeps_reason) {
        o->has_reason = true;
        strcpy(o->reason, old->reason);
        strcpy(o->token, old->token);
    }
    if (is_same_setting && strcmp(o->token, old->token) == 0 && strcmp(o->reason, old->reason) == 0)
        o->time_s = old->time_s;
}

/* Returns the setting to store: the requested override, with the current weight, priority and reason where it has none.
 * The caller frees it. */
static struct registry_setting *merge(const struct registry_setting *requested, const union setting_value *current)
{
    const struct override *old = &current->override;
    struct override o;
    int rc = override_decode(requested, &o, NULL);
    must(rc == 0);

    if (!o.has_weight) {
        o.has_weight = old->has_weight;
        o.weight = old->weight;
    }
    if (!o.has_priority) {
        o.has_priority = old->has_priority;
        o.priority = old->priority;
    }
    if (old->machine == 0) /* It may be an operator's drain, which no new machine must end. */
        o.machine = 0;
    o.services = old->services; /* A repeated drain takes nothing out. */
    keep_origin(&o, old);

    struct override_encoding buffers;
    struct registry_setting merged = override_encode(&o, &buffers);
    return setting_copy(&merged);
}

/* Called when an override has been stored or deleted. Marks its target for overrides_apply. */
static void changed(struct registry *r, const union setting_value *value)
{
    override_mark_target(r, &value->override);
}

static uint32_t safe_s_of_host(const struct registry *r, const struct override *drain, uint64_t now_ms)
{
    struct override_host host;
    int rc = override_host_parse(drain->host, &host, NULL);
    must(rc == 0);
    uint32_t longest_s = 0;
    for (const struct instance *i = NULL; (i = index_next_on_host(r, &host, i)) != NULL;)
        longest_s = MAX(longest_s, service_safe_s(const_service_entry_of(i->service), now_ms));
    return longest_s;
}

static uint32_t safe_s_of_group(const struct registry *r, const struct override *drain, uint64_t now_ms)
{
    uint32_t longest_s = 0;
    for (const struct instance *i = NULL; (i = index_next_in_group(r, drain, i)) != NULL;)
        longest_s = MAX(longest_s, service_safe_s(const_service_entry_of(i->service), now_ms));
    return longest_s;
}

/* For a drain, returns the seconds until DNS caches have dropped the records of every service in which it covers an
 * instance. Returns 0 for any other override. */
static uint32_t safe_s(const struct registry *r, const union setting_value *value, uint64_t now_ms)
{
    const struct override *o = &value->override;
    if (o->target == OVERRIDE_HOST)
        return safe_s_of_host(r, o, now_ms);
    if (o->target == OVERRIDE_TAG || o->target == OVERRIDE_REGION)
        return safe_s_of_group(r, o, now_ms);
    return 0;
}

const struct setting_handler override_handler = {.merge = merge, .changed = changed, .safe_s = safe_s};
