/* Keeps one entry per instance that has a host name, keyed by the instance pointer.
 *
 * An address change may affect 100,000 instances, so the cache callback only adds each entry to a pending list. The
 * core takes as many entries per event loop iteration as it has time for.
 *
 * After an allocation failure, host_instances_resync creates the missing entries. */
#include "resolver/instances.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/map.h"

struct host_instance {
    struct map_node node; /* In host_instances->map, keyed by the instance pointer. */
    struct host_subscriber subscriber;
    struct list pending; /* In host_instances->pending until the registry has received the addresses. */
    struct host_instances *owner;
    struct instance *instance;
    struct instance_spec *spec; /* Counted reference to the spec whose host name is subscribed to. */
};

struct host_instances {
    struct host_cache *hosts;
    struct map map;
    struct list pending;
};

int host_instances_new(struct host_cache *hosts, struct host_instances **out)
{
    struct host_instances *r = calloc(1, sizeof(*r));
    if (r == NULL)
        return ERR_NOMEM;
    if (map_init(&r->map) != 0) {
        free(r);
        return ERR_NOMEM;
    }
    r->hosts = hosts;
    list_init(&r->pending);
    *out = r;
    return 0;
}

static uint64_t hash_of(const struct instance *i)
{
    return hash_mix((uint64_t)(uintptr_t)i, HASH_C1);
}

static struct host_instance *find(const struct host_instances *r, const struct instance *i)
{
    if (r->map.len == 0) /* Most registries have no host names. */
        return NULL;
    MAP_FOR_EACH_HASH (struct host_instance, entry, &r->map, node, hash_of(i))
        if (entry->instance == i)
            return entry;
    return NULL;
}

static void remove_entry(struct host_instances *r, struct host_instance *entry)
{
    host_cache_unsubscribe(r->hosts, &entry->subscriber);
    list_remove(&entry->pending);
    map_remove(&r->map, &entry->node);
    spec_unref(entry->spec);
    free(entry);
}

void host_instances_free(struct host_instances *r)
{
    if (r == NULL)
        return;
    MAP_FOR_EACH_SAFE (struct host_instance, entry, &r->map, node)
        remove_entry(r, entry);
    map_fini(&r->map);
    free(r);
}

/* Called when the instance's host name has a new result. Queues the entry for host_instances_peek, unless it is
 * queued. */
static void on_update(struct host_subscriber *sub)
{
    struct host_instance *entry = CONTAINER_OF(sub, struct host_instance, subscriber);
    if (list_is_empty(&entry->pending))
        list_push(&entry->owner->pending, &entry->pending);
}

/* Subscribes to the instance's host name, and queues the result at once if it is cached. Returns 0 or ERR_NOMEM. */
static int add_entry(struct host_instances *r, struct instance *i, uint64_t now_ms)
{
    struct host_instance *entry = calloc(1, sizeof(*entry));
    if (entry == NULL)
        return ERR_NOMEM;
    entry->subscriber =
        (struct host_subscriber){.on_update = on_update, .token = spec_token(i->spec), .service = i->service->name};
    if (host_cache_subscribe(r->hosts, i->spec->more->host, now_ms, &entry->subscriber) != 0) {
        free(entry);
        return ERR_NOMEM;
    }
    entry->owner = r;
    entry->instance = i;
    entry->spec = spec_ref(i->spec);
    list_init(&entry->pending);
    map_insert(&r->map, &entry->node, hash_of(i));
    if (host_cache_has_result(&entry->subscriber))
        on_update(&entry->subscriber);
    return 0;
}

/* Creates, updates or removes the subscription to match the instance's current spec. */
static int sync_instance(struct host_instances *r, struct instance *i, bool is_removed, uint64_t now_ms)
{
    bool has_host = !is_removed && i->spec != NULL && i->spec->has_host;
    struct host_instance *entry = find(r, i);
    if (entry != NULL) {
        bool is_same_host = has_host && strcmp(i->spec->more->host, entry->spec->more->host) == 0;
        if (is_same_host) {
            spec_unref(entry->spec);
            entry->spec = spec_ref(i->spec);
            return 0;
        }
        remove_entry(r, entry);
    }
    if (!has_host)
        return 0;
    return add_entry(r, i, now_ms);
}

int host_instances_effect(struct host_instances *r, const struct effect *effect, uint64_t now_ms)
{
    if (effect->type != EFFECT_CHANGE || effect->u.change.instance == NULL)
        return 0;
    return sync_instance(r, effect->u.change.instance, effect->u.change.is_removed, now_ms);
}

int host_instances_resync(struct host_instances *r, const struct registry *registry, uint64_t now_ms)
{
    int rc = 0;
    for (struct service *s = registry_each(registry, NULL); s != NULL; s = registry_each(registry, s))
        LIST_FOR_EACH (struct instance, instance, &s->ordered, link)
            if (sync_instance(r, instance, false, now_ms) != 0)
                rc = ERR_NOMEM;
    return rc;
}

bool host_instances_peek(const struct host_instances *r, struct event *ev)
{
    if (list_is_empty(&r->pending))
        return false;
    const struct host_instance *entry = CONTAINER_OF(r->pending.next, struct host_instance, pending);
    *ev = (struct event){.type = EVENT_RESOLVED,
                         .service = entry->instance->service->name,
                         .id = entry->spec->id,
                         .u.resolved = host_cache_addresses(&entry->subscriber)};
    return true;
}

void host_instances_pop(struct host_instances *r)
{
    list_remove(r->pending.next);
}

const char *host_instances_error(const struct host_instances *r, const struct instance *i)
{
    if (r == NULL)
        return NULL;
    const struct host_instance *entry = find(r, i);
    if (entry == NULL)
        return NULL;
    const char *reason = host_cache_error(&entry->subscriber);
    return reason[0] != '\0' ? reason : NULL;
}
