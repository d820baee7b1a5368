/* Tracks the revision and owner of every etcd key below instances/, as of the events received. This shows which keys a
 * resync has changed and which instances a dead node leaves behind. It also supplies the revision that a write must
 * compare for keys that the registry does not know: expired re-registration blocks and invalid values. */
#include "cluster/private.h"

#include <stdlib.h>
#include <string.h>

#include "registry/registry.h"

struct key *key_find(const struct cluster *c, const char *path)
{
    struct map_node *n = find_named(c, &c->keys, path, offsetof(struct key, path) - offsetof(struct key, node));
    return n != NULL ? CONTAINER_OF(n, struct key, node) : NULL;
}

struct key *key_find_or_add(struct cluster *c, const char *path)
{
    struct key *k = key_find(c, path);
    size_t len = strlen(path);
    if (k != NULL)
        return k;
    k = malloc(sizeof(*k) + len + 1);
    if (k == NULL)
        return NULL;
    *k = (struct key){0};
    memcpy(k->path, path, len + 1);
    list_init(&k->link);
    map_insert(&c->keys, &k->node, cluster_hash(c, path));
    return k;
}

static void key_set_owner(struct cluster *c, struct key *k, struct node *owner)
{
    if (k->owner != NULL)
        k->owner->n_keys--;
    if (k->owner != NULL && k->owner != owner && k->owner->mod == 0 && owner != NULL)
        owner->adopted_ms = c->now_ms;
    list_remove(&k->link);
    k->owner = owner;
    if (owner != NULL)
        owner->n_keys++;
    list_push(owner != NULL ? &owner->keys : &c->unowned, &k->link);
}

void key_put(struct cluster *c, struct key *k, struct node *owner, uint64_t until_ms, int64_t revision)
{
    key_set_owner(c, k, owner);
    c->n_lost -= k->is_lost;
    k->is_lost = false;
    k->is_inherited = false;
    k->mod = revision;
    k->until_ms = until_ms;
}

/* Earlier versions recorded no node. Their instances with a loopback check stay with the current owner. */
enum key_binding key_binding_of(const struct cluster *c, const struct instance_spec *d, uint8_t state)
{
    bool is_unplaced = d != NULL && attribute_count(d, ATTRIBUTE_NODE) == 0;
    if (is_unplaced ? c->node_list.is_one_host || !spec_probes_loopback(d, NULL, false)
                    : d == NULL || !spec_is_bound(d))
        return KEY_MOVABLE;
    return state < STATE_CRITICAL ? KEY_BOUND : KEY_BOUND_INACTIVE;
}

void key_free(struct cluster *c, struct key *k)
{
    if (k == NULL)
        return;
    c->audit.has_deletes = true;
    c->n_lost -= k->is_lost;
    if (k->owner != NULL)
        k->owner->n_keys--;
    list_remove(&k->link);
    map_remove(&c->keys, &k->node);
    free(k);
}

void keys_free(struct cluster *c)
{
    MAP_FOR_EACH_SAFE (struct key, key, &c->keys, node)
        free(key);
    map_fini(&c->keys);
}
