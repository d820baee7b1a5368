/* Walks over services and their instances that go on while both come and go.
 *
 * The happy path: the cursor stands at the nodes that it gave last; the next ones are behind them. Lists only grow at
 * their end, so whoever was there when the walk began comes before all that came later.
 *
 * What can go wrong: a node is taken out of its list. Every cursor is known to the registry and steps back to the one
 * before. Of a service that it steps back from it gives no more instances. */
#include "registry/private.h"

static struct service *service_at(struct list *node)
{
    return &CONTAINER_OF(node, struct service_entry, link)->pub;
}

void registry_walk(struct registry *r, struct service *s, struct registry_cursor *c)
{
    *c = (struct registry_cursor){.registry = r, .service = &r->order};
    if (s != NULL) {
        c->service = &CONTAINER_OF(s, struct service_entry, pub)->link;
        c->instance = &s->ordered;
    }
    list_init(&c->link);
    list_push(&r->cursors, &c->link);
}

void registry_walk_end(struct registry_cursor *c)
{
    list_remove(&c->link);
}

struct service *registry_walk_service(struct registry_cursor *c)
{
    c->instance = NULL;
    for (struct list *at = c->service->next; at != &c->registry->order; at = at->next) {
        if (!service_exists(service_at(at)))
            continue;
        c->service = at;
        c->instance = &service_at(at)->ordered;
        return service_at(at);
    }
    return NULL;
}

struct instance *registry_walk_instance(struct registry_cursor *c)
{
    if (c->instance == NULL || c->instance->next == &service_at(c->service)->ordered)
        return NULL;
    c->instance = c->instance->next;
    return CONTAINER_OF(c->instance, struct instance, link);
}

void registry_walk_skip(struct registry_cursor *c)
{
    c->instance = NULL;
}

void cursors_leave(struct registry *r, const struct list *node)
{
    LIST_FOR_EACH (struct registry_cursor, c, &r->cursors, link) {
        if (c->instance == node)
            c->instance = node->prev;
        if (c->service == node) {
            c->service = node->prev;
            c->instance = NULL;
        }
    }
}
