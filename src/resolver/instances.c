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

struct resident {
    struct map_node node; /* In host_instances->map, keyed by the instance pointer. */
    struct host_follower follower;
    struct list news; /* In host_instances->pending until the registry has received the addresses. */
    struct residents *owner;
    struct instance *instance;
    struct description *desc; /* Counted reference to the spec whose host name is subscribed to. */
};

struct residents {
    struct hosts *hosts;
    struct map map;
    struct list news;
};

int residents_new(struct hosts *hosts, struct residents **out)
{
    struct residents *r = calloc(1, sizeof(*r));
    if (r == NULL || map_init(&r->map) != 0) {
        free(r);
        return ERR_NOMEM;
    }
    r->hosts = hosts;
    list_init(&r->news);
    *out = r;
    return 0;
}

static uint64_t hash_of(const struct instance *i)
{
    return hash_mix((uint64_t)(uintptr_t)i, HASH_C1);
}

static struct resident *find(const struct residents *r, const struct instance *i)
{
    struct map_node *n = map_first(&r->map, hash_of(i));
    while (n != NULL && CONTAINER_OF(n, struct resident, node)->instance != i)
        n = map_next(n);
    return n != NULL ? CONTAINER_OF(n, struct resident, node) : NULL;
}

static void drop(struct residents *r, struct resident *x)
{
    hosts_leave(r->hosts, &x->follower);
    list_remove(&x->news);
    map_remove(&r->map, &x->node);
    description_unref(x->desc);
    free(x);
}

void residents_free(struct residents *r)
{
    if (r == NULL)
        return;
    MAP_FOR_EACH_SAFE (struct resident, resident, &r->map, node)
        drop(r, resident);
    map_fini(&r->map);
    free(r);
}

static void on_told(struct host_follower *f)
{
    struct resident *x = CONTAINER_OF(f, struct resident, follower);
    if (list_is_empty(&x->news))
        list_push(&x->owner->news, &x->news);
}

static int move_in(struct residents *r, struct instance *i, uint64_t now_ms)
{
    struct resident *x = calloc(1, sizeof(*x));
    if (x == NULL)
        return ERR_NOMEM;
    x->follower.told = on_told;
    if (hosts_follow(r->hosts, i->desc->more->host, now_ms, &x->follower) != 0) {
        free(x);
        return ERR_NOMEM;
    }
    x->owner = r;
    x->instance = i;
    x->desc = description_ref(i->desc);
    list_init(&x->news);
    map_insert(&r->map, &x->node, hash_of(i));
    if (hosts_is_settled(&x->follower))
        on_told(&x->follower);
    return 0;
}

/* Creates, updates or removes the subscription to match the instance's current spec. */
static int settle(struct residents *r, struct instance *i, bool is_gone, uint64_t now_ms)
{
    const struct description *desc = is_gone ? NULL : i->desc;
    struct resident *x = r->map.len > 0 ? find(r, i) : NULL;
    if (x != NULL && desc != NULL && desc->has_host && strcmp(desc->more->host, x->desc->more->host) == 0) {
        description_unref(x->desc);
        x->desc = description_ref(i->desc);
        return 0;
    }
    if (x != NULL)
        drop(r, x);
    return desc != NULL && desc->has_host ? move_in(r, i, now_ms) : 0;
}

int residents_effect(struct residents *r, const struct effect *x, uint64_t now_ms)
{
    if (x->type != EFFECT_CHANGE || x->u.change.instance == NULL)
        return 0;
    return settle(r, x->u.change.instance, x->u.change.gone, now_ms);
}

int residents_resync(struct residents *r, const struct registry *registry, uint64_t now_ms)
{
    int rc = 0;
    for (struct service *s = registry_each(registry, NULL); s != NULL; s = registry_each(registry, s))
        LIST_FOR_EACH (struct instance, instance, &s->ordered, link)
            if (settle(r, instance, false, now_ms) != 0)
                rc = ERR_NOMEM;
    return rc;
}

bool residents_next(const struct residents *r, struct event *ev)
{
    if (list_is_empty(&r->news))
        return false;
    const struct resident *x = CONTAINER_OF(r->news.next, struct resident, news);
    *ev = (struct event){.type = EVENT_RESOLVED,
                         .service = x->instance->service->name,
                         .id = x->desc->id,
                         .u.resolved = hosts_addresses(&x->follower)};
    return true;
}

void residents_took(struct residents *r)
{
    list_remove(r->news.next);
}

const char *residents_why(const struct residents *r, const struct instance *i)
{
    const struct resident *x = r != NULL && r->map.len > 0 ? find(r, i) : NULL;
    return x != NULL && hosts_why(&x->follower)[0] != '\0' ? hosts_why(&x->follower) : NULL;
}
