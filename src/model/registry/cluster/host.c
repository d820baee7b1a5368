#include "config.h" /* _GNU_SOURCE */

#include "model/registry/cluster/host.h"

#include <stdio.h>
#include <string.h>

#include "model/registry/entry.h"
#include "model/registry/lease/timer.h"
#include "model/registry/private.h"

bool address_list_has(const struct buf *addresses, const struct instance_spec *d)
{
    char address[ADDRESS_TEXT_MAX], item[ADDRESS_TEXT_MAX + 2];
    if (addresses->len == 0)
        return false;
    size_t len = (size_t)snprintf(item, sizeof(item), ",%s,", spec_target(d, NULL, address));
    return memmem(addresses->data, addresses->len, item, len) != NULL;
}

static bool needs_own_address(const struct instance_spec *d)
{
    return d->has_extra && attribute_count(d, ATTRIBUTE_OWN_ADDRESS) > 0 && spec_is_bound(d);
}

void registry_set_host(struct registry *r, const char *node, const struct buf *addresses, uint64_t now_ms)
{
    r->node = node;
    r->addresses = addresses;
    for (struct service *s = registry_each(r, NULL); s != NULL; s = registry_each(r, s)) {
        LIST_FOR_EACH (struct instance, i, &s->ordered, link)
            if (i->remote_owner == NULL && needs_own_address(i->spec))
                entry_arm(r, entry_of(i), now_ms);
    }
}

bool instance_has_lost_address(const struct instance *i, const struct instance_spec *d)
{
    if (d == NULL || !needs_own_address(d))
        return false;
    const struct registry *r = const_service_entry_of(i->service)->registry;
    if (r->addresses == NULL || r->addresses->len == 0)
        return false;
    bool is_bound_here = strcmp(attribute_text(d, ATTRIBUTE_NODE), r->node) == 0;
    return is_bound_here && !address_list_has(r->addresses, d);
}
