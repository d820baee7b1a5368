#include "config.h" /* _GNU_SOURCE */

#include "model/registry/cluster/host.h"

#include <stdio.h>
#include <string.h>

#include "model/registry/entry.h"
#include "model/registry/private.h"

bool registry_has_address(const struct registry *r, const struct instance_spec *d)
{
    char address[ADDRESS_TEXT_MAX], item[ADDRESS_TEXT_MAX + 2];
    if (r->addresses == NULL || r->addresses->len == 0)
        return false;
    size_t len = (size_t)snprintf(item, sizeof(item), ",%s,", spec_target(d, NULL, address));
    return memmem(r->addresses->data, r->addresses->len, item, len) != NULL;
}

bool spec_needs_own_address(const struct instance_spec *d)
{
    return d->has_extra && attribute_count(d, ATTRIBUTE_OWN_ADDRESS) > 0 && spec_is_bound(d);
}

bool instance_has_lost_address(const struct instance *i, const struct instance_spec *d)
{
    if (d == NULL || !spec_needs_own_address(d))
        return false;
    const struct registry *r = const_service_entry_of(i->service)->registry;
    if (r->addresses == NULL || r->addresses->len == 0)
        return false;
    bool is_bound_here = strcmp(attribute_text(d, ATTRIBUTE_NODE), r->node) == 0;
    return is_bound_here && !registry_has_address(r, d);
}
