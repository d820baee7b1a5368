/* Implements the callbacks that run when an operator's override, such as a weight or the drain of a host, is written.
 * They merge it with the stored one, mark its target for an update, and compute how long a host's drain takes.
 *
 * The drain that a machine sets for itself records its machine ID, so that it ends when another machine takes over the
 * address. */
#include "model/registry/override/apply.h"

#include <string.h>

#include "base/minmax.h"
#include "base/must.h"
#include "model/registry/index.h"
#include "model/registry/write/commit.h"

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
    if (!o.has_reason) {
        o.has_reason = old->has_reason;
        strcpy(o.reason, old->reason);
    }

    struct override_encoding buffers;
    struct registry_setting merged = override_encode(&o, &buffers);
    return setting_copy(&merged);
}

/* Called when an override has been stored or deleted. Marks its target for overrides_apply. */
static void changed(struct registry *r, const union setting_value *value)
{
    override_mark_target(r, &value->override);
}

/* For a host drain, returns the seconds until DNS caches have dropped the records of every service that has an instance
 * on the host. Returns 0 for any other override. */
static uint32_t safe_s(const struct registry *r, const union setting_value *value, uint64_t now_ms)
{
    if (value->override.target != OVERRIDE_HOST)
        return 0;
    struct override_host host;
    int rc = override_host_parse(value->override.host, &host, NULL);
    must(rc == 0);
    uint32_t longest_s = 0;
    for (const struct instance *i = NULL; (i = index_next_on_host(r, &host, i)) != NULL;)
        longest_s = MAX(longest_s, service_safe_s(const_service_entry_of(i->service), now_ms));
    return longest_s;
}

const struct setting_handler override_handler = {.merge = merge, .changed = changed, .safe_s = safe_s};
