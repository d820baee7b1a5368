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
    if (r == NULL || map_init(&r->map) != 0) {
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
    struct map_node *n = map_first(&r->map, hash_of(i));
    while (n != NULL && CONTAINER_OF(n, struct host_instance, node)->instance != i)
        n = map_next(n);
    return n != NULL ? CONTAINER_OF(n, struct host_instance, node) : NULL;
}

static void remove_entry(struct host_instances *r, struct host_instance *x)
{
    host_cache_unsubscribe(r->hosts, &x->subscriber);
    list_remove(&x->pending);
    map_remove(&r->map, &x->node);
    spec_unref(x->spec);
    free(x);
}

void host_instances_free(struct host_instances *r)
{
    if (r == NULL)
        return;
    MAP_FOR_EACH_SAFE (struct host_instance, resident, &r->map, node)
        remove_entry(r, resident);
    map_fini(&r->map);
    free(r);
}

static void on_update(struct host_subscriber *sub)
{
    struct host_instance *x = CONTAINER_OF(sub, struct host_instance, subscriber);
    if (list_is_empty(&x->pending))
        list_push(&x->owner->pending, &x->pending);
}

static int add_entry(struct host_instances *r, struct instance *i, uint64_t now_ms)
{
    struct host_instance *x = calloc(1, sizeof(*x));
    if (x == NULL)
        return ERR_NOMEM;
    x->subscriber = (struct host_subscriber){on_update, .token = spec_token(i->spec), .service = i->service->name};
    if (host_cache_subscribe(r->hosts, i->spec->more->host, now_ms, &x->subscriber) != 0) {
        free(x);
        return ERR_NOMEM;
    }
    x->owner = r;
    x->instance = i;
    x->spec = spec_ref(i->spec);
    list_init(&x->pending);
    map_insert(&r->map, &x->node, hash_of(i));
    if (host_cache_has_result(&x->subscriber))
        on_update(&x->subscriber);
    return 0;
}

/* Creates, updates or removes the subscription to match the instance's current spec. */
static int sync_instance(struct host_instances *r, struct instance *i, bool is_removed, uint64_t now_ms)
{
    const struct instance_spec *spec = is_removed ? NULL : i->spec;
    struct host_instance *x = r->map.len > 0 ? find(r, i) : NULL;
    if (x != NULL && spec != NULL && spec->has_host && strcmp(spec->more->host, x->spec->more->host) == 0) {
        spec_unref(x->spec);
        x->spec = spec_ref(i->spec);
        return 0;
    }
    if (x != NULL)
        remove_entry(r, x);
    return spec != NULL && spec->has_host ? add_entry(r, i, now_ms) : 0;
}

int host_instances_effect(struct host_instances *r, const struct effect *x, uint64_t now_ms)
{
    if (x->type != EFFECT_CHANGE || x->u.change.instance == NULL)
        return 0;
    return sync_instance(r, x->u.change.instance, x->u.change.is_removed, now_ms);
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
    const struct host_instance *x = CONTAINER_OF(r->pending.next, struct host_instance, pending);
    *ev = (struct event){.type = EVENT_RESOLVED,
                         .service = x->instance->service->name,
                         .id = x->spec->id,
                         .u.resolved = host_cache_addresses(&x->subscriber)};
    return true;
}

void host_instances_pop(struct host_instances *r)
{
    list_remove(r->pending.next);
}

const char *host_instances_error(const struct host_instances *r, const struct instance *i)
{
    const struct host_instance *x = r != NULL && r->map.len > 0 ? find(r, i) : NULL;
    return x != NULL && host_cache_error(&x->subscriber)[0] != '\0' ? host_cache_error(&x->subscriber) : NULL;
}
