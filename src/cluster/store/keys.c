#include "cluster/store/private.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "model/registry/setting/value.h"

void keys_init(struct cluster_store *s)
{
    struct key_table *t = &s->keys;
    list_init(&t->unowned);
    list_init(&t->settings);
    list_init(&t->owners);
    t->self = key_owner_find_or_add(s, s->ctx->options.node);
}

void keys_free(struct cluster_store *s)
{
    map_free_entries(&s->keys.by_path, offsetof(struct key, by_path));
    map_free_entries(&s->keys.owners_by_name, offsetof(struct key_owner, by_name));
}

/* ── owners ── */

struct key_owner *key_owner_find(const struct cluster_store *s, const char *name)
{
    MAP_FOR_EACH_HASH (struct key_owner, owner, &s->keys.owners_by_name, by_name, context_hash(s->ctx, name))
        if (strcmp(owner->node->name, name) == 0)
            return owner;
    return NULL;
}

struct key_owner *key_owner_find_or_add(struct cluster_store *s, const char *name)
{
    struct key_owner *owner = key_owner_find(s, name);
    if (owner != NULL)
        return owner;
    owner = xmalloc(sizeof(*owner));
    *owner = (struct key_owner){.node = node_find_or_add(s->membership, name)};
    list_init(&owner->keys);
    list_push(&s->keys.owners, &owner->link);
    map_insert(&s->keys.owners_by_name, &owner->by_name, context_hash(s->ctx, name));
    return owner;
}

/* ── keys ── */

struct key *key_find(const struct cluster_store *s, const char *path)
{
    MAP_FOR_EACH_HASH (struct key, k, &s->keys.by_path, by_path, context_hash(s->ctx, path))
        if (strcmp(k->path, path) == 0)
            return k;
    return NULL;
}

struct key *key_find_or_add(struct cluster_store *s, const char *path)
{
    struct key *k = key_find(s, path);
    if (k != NULL)
        return k;
    size_t size = strlen(path) + 1;
    k = xmalloc(sizeof(*k) + size);
    *k = (struct key){0};
    memcpy(k->path, path, size);
    list_init(&k->link);
    map_insert(&s->keys.by_path, &k->by_path, context_hash(s->ctx, path));
    if (path_is_setting(path))
        s->keys.n_settings++;
    return k;
}

/* Removes the key from its owner and from the count of lost keys. */
static void detach(struct cluster_store *s, struct key *k)
{
    list_remove(&k->link);
    if (k->owner != NULL)
        node_lose_instance(k->owner->node);
    if (k->is_lost)
        s->keys.n_lost--;
}

void key_put(struct cluster_store *s, struct key *k, struct key_owner *owner, uint64_t until_ms, int64_t revision)
{
    bool was_orphaned = k->owner != NULL && !node_has_session(k->owner->node);
    detach(s, k);
    if (path_is_setting(k->path)) {
        list_push(&s->keys.settings, &k->link);
    } else if (owner == NULL) {
        list_push(&s->keys.unowned, &k->link);
    } else {
        list_push(&owner->keys, &k->link);
        node_gain_instance(owner->node);
        if (was_orphaned && owner != k->owner)
            owner->adopted_ms = s->ctx->now_ms;
    }

    k->owner = owner;
    k->is_lost = false;
    k->is_inherited = false;
    k->revision = revision;
    if (!path_is_setting(k->path))
        k->until_ms = until_ms;
}

void key_free(struct cluster_store *s, struct key *k)
{
    if (k == NULL)
        return;
    s->audit.has_deletes = true;
    detach(s, k);
    map_remove(&s->keys.by_path, &k->by_path);
    if (path_is_setting(k->path))
        s->keys.n_settings--;
    free(k);
}

void setting_path(const struct registry_setting *setting, char out[KEY_MAX])
{
    snprintf(out, KEY_MAX, "/%s/%s", setting_kind_name(setting->kind), setting->key);
}

bool setting_path_parse(const char *path, struct registry_setting *out)
{
    const char *kind = path + 1;
    const char *slash = strchr(kind, '/');
    if (slash == NULL)
        return false;
    *out = (struct registry_setting){.key = slash + 1};
    if (!setting_kind_parse(kind, (size_t)(slash - kind), &out->kind))
        return false;
    union setting_value value;
    return setting_decode(out, &value, NULL) == 0;
}

bool key_path_is_valid(const char *path)
{
    struct registry_setting setting;
    if (path_is_setting(path))
        return setting_path_parse(path, &setting);
    return record_path_is_valid(path);
}

void key_invalidate(struct key *k)
{
    k->revision = -1; /* No etcd revision equals this. */
}

void keys_mark_lost(struct cluster_store *s)
{
    MAP_FOR_EACH (struct key, k, &s->keys.by_path, by_path) {
        key_invalidate(k);
        k->is_lost = true;
    }
    s->keys.n_lost = s->keys.by_path.len;
}

/* ── host-bound instances ── */

/* Returns true if the instance must stay with its node. An instance that was restored from the backup of a standalone
 * server names no node. It is bound if it has a loopback check, unless all nodes share one host. */
static bool is_host_bound(const struct cluster_store *s, const struct instance_spec *spec)
{
    if (attribute_count(spec, ATTRIBUTE_NODE) > 0)
        return spec_is_bound(spec);
    return !liveness_node_list(s->membership)->is_one_host && spec_probes_loopback(spec, NULL, false);
}

enum key_binding key_binding_of(const struct cluster_store *s, const struct instance_spec *spec, struct verdict v)
{
    if (spec == NULL || !is_host_bound(s, spec))
        return KEY_MOVABLE;
    if (v.state < STATE_CRITICAL || finding_is_notable(v.finding)) /* A name may have it, now or later. */
        return KEY_BOUND;
    return KEY_BOUND_INACTIVE;
}

bool key_is_bound(const struct cluster_store *s, const char *path)
{
    const struct key *k = key_find(s, path);
    return k != NULL && k->binding != KEY_MOVABLE;
}

bool cluster_store_is_bound(const struct cluster_store *s, const char *service, const char *id)
{
    char path[RECORD_PATH_MAX];
    record_path(service, id, path);
    return key_is_bound(s, path);
}
