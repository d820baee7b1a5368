/* Holds the resolved IP addresses of instances that were registered by host name. Few instances use a host name, so the
 * addresses are in a separate map instead of in the entry. */
#include "model/registry/resolved_table.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/xalloc.h"

struct resolved {
    struct map_node node; /* In registry->resolved, keyed by entry. */
    const struct entry *entry;
    struct address_set *addresses; /* A reference, or NULL. */
};

static uint64_t hash_of(const struct registry *r, const struct entry *e)
{
    return hash_mix((uint64_t)(uintptr_t)e, r->key | 1);
}

static struct resolved *find(const struct registry *r, const struct entry *e)
{
    if (r->resolved.len == 0)
        return NULL;
    uint64_t hash = hash_of(r, e);
    MAP_FOR_EACH_HASH (struct resolved, x, &r->resolved, node, hash)
        if (x->entry == e)
            return x;
    return NULL;
}

struct address_set *registry_addresses(const struct registry *r, const struct instance *i)
{
    if (!i->spec->has_host)
        return NULL;
    const struct resolved *x = find(r, const_entry_of(i));
    if (x == NULL)
        return NULL;
    return x->addresses;
}

void resolved_set(struct registry *r, const struct entry *e, struct address_set *addresses)
{
    struct resolved *x = find(r, e);
    if (x == NULL) {
        x = xcalloc(1, sizeof(*x));
        x->entry = e;
        map_insert(&r->resolved, &x->node, hash_of(r, e));
    }
    struct address_set *old = x->addresses;
    x->addresses = address_set_ref(addresses);
    address_set_unref(old);
}

void resolved_forget(struct registry *r, const struct entry *e)
{
    struct resolved *x = find(r, e);
    if (x == NULL)
        return;
    map_remove(&r->resolved, &x->node);
    address_set_unref(x->addresses);
    free(x);
}

void resolved_free(struct registry *r)
{
    MAP_FOR_EACH_SAFE (struct resolved, x, &r->resolved, node) {
        address_set_unref(x->addresses);
        free(x);
    }
    map_fini(&r->resolved);
}
