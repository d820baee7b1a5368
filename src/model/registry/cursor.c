/* Cursors that iterate over services and instances while these are added and removed.
 *
 * A cursor points to the list nodes that it returned last. Lists grow only at the tail, so items that existed at the
 * start of the iteration come before any that were added later.
 *
 * The registry tracks all cursors. When a node is removed, any cursor on it moves back to the previous node. If the
 * node was a service, the cursor returns no more instances until it advances to the next service. */
#include "model/registry/registry.h"

#include "model/registry/entry.h"
#include "model/registry/index.h"
#include "model/registry/private.h"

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
    list_push(&r->cursors, &c->link);
}

void registry_walk_copy(struct registry_cursor *to, const struct registry_cursor *from)
{
    *to = *from;
    list_push(&to->registry->cursors, &to->link);
}

void registry_walk_end(struct registry_cursor *c)
{
    list_remove(&c->link);
}

struct service *registry_walk_service(struct registry_cursor *c)
{
    if (c->bucket != NULL)
        return index_walk_service(c);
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
    if (c->bucket != NULL)
        return index_walk_instance(c);
    if (c->instance == NULL || c->instance->next == &service_at(c->service)->ordered)
        return NULL;
    c->instance = c->instance->next;
    return CONTAINER_OF(c->instance, struct instance, link);
}

void registry_walk_skip(struct registry_cursor *c)
{
    c->instance = NULL;
    c->position.instance = UINT64_MAX;
}

void cursors_step_back(struct registry *r, const struct list *node)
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
