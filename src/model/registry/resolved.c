/* Stores the resolved addresses of instances that were registered by host name.
 *
 * The addresses are not part of the spec and are not persisted. Each node resolves the name itself and submits
 * EVENT_RESOLVED, again if memory ran out. An instance without addresses is not served, regardless of its state.
 * CHANGE_RESOLVED informs the publisher, but it does not advance the revision or reach watchers.
 *
 * Few instances use a host name, so the addresses are in a separate map instead of in the entry. */
#include "model/registry/resolved.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "model/registry/change.h"
#include "model/registry/emit.h"
#include "model/registry/entry.h"
#include "model/registry/override/apply.h"
#include "model/registry/private.h"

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

static int find_or_create(struct registry *r, const struct entry *e, struct resolved **out)
{
    *out = find(r, e);
    if (*out != NULL)
        return 0;
    *out = calloc(1, sizeof(**out));
    if (*out == NULL)
        return ERR_NOMEM;
    (*out)->entry = e;
    map_insert(&r->resolved, &(*out)->node, hash_of(r, e));
    return 0;
}

int resolved_event(struct registry *r, const struct event *ev, struct effects *out)
{
    struct entry *e = entry_lookup(r, ev->service, ev->id, 0);
    struct resolved *x;
    bool is_unresolved = ev->u.resolved == NULL;
    if (e == NULL || !entry_is_registered(e) || !e->pub.spec->has_host)
        return 0; /* The instance was removed or replaced. */
    if (is_unresolved && e->pub.is_unresolved)
        return 0;
    int rc = effects_reserve(out, 2, 0); /* for override_refresh and this change */
    if (rc == 0)
        rc = find_or_create(r, e, &x);
    if (rc != 0)
        return rc;
    struct address_set *old = x->addresses;
    x->addresses = address_set_ref(ev->u.resolved);
    address_set_unref(old);
    entry_set_unresolved(r, e, is_unresolved);
    (void)override_refresh(r, e, NULL, out); /* Its effects are reserved. */
    struct registry_change *change = service_changed(r, service_of(e), CHANGE_RESOLVED, out);
    change->instance = &e->pub;
    change->old_spec = change->new_spec = e->pub.spec;
    change->old_state = change->new_state = e->pub.state;
    change->is_quiet = true;
    return 0;
}

static void forget_addresses(struct registry *r, const struct entry *e)
{
    struct resolved *x = find(r, e);
    if (x == NULL)
        return;
    map_remove(&r->resolved, &x->node);
    address_set_unref(x->addresses);
    free(x);
}

void resolved_spec_changed(struct registry *r, struct entry *e, const struct instance_spec *before)
{
    const struct instance_spec *current = e->pub.spec;
    bool has_host = current != NULL && current->has_host;
    bool had_host = before != NULL && before->has_host;
    if (has_host && had_host && strcmp(current->more->host, before->more->host) == 0)
        return;
    if (had_host)
        forget_addresses(r, e);
    if (has_host || had_host)
        entry_set_unresolved(r, e, has_host);
}

void resolved_free(struct registry *r)
{
    MAP_FOR_EACH_SAFE (struct resolved, x, &r->resolved, node) {
        address_set_unref(x->addresses);
        free(x);
    }
    map_fini(&r->resolved);
}
