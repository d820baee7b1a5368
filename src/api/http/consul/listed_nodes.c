/* Finds the catalog's nodes, other than the servers, through the names that their instances have recorded. */
#include <string.h>

#include "api/http/consul/id_entry.h"
#include "api/http/consul/nodes.h"

struct instance *http_ids_agent_instance(struct http_ids *ids, const char *node)
{
    struct consul_id_entry *e = id_entry_first(ids, ENTRY_AGENT, node);
    return e != NULL ? e->instance : NULL;
}

bool http_ids_confirm_node(const struct http_server *s, struct listed_node node)
{
    if (strcmp(consul_node_name(s, node.instance), node.name) != 0)
        return false;
    return consul_is_external(node.instance) || !consul_is_server(s, node.name);
}

static bool names_its_node(const struct http_server *s, const struct consul_id_entry *e)
{
    return e->kind == ENTRY_NODE && http_ids_confirm_node(s, (struct listed_node){e->instance, e->text});
}

/* Returns the instance of the first entry from `e` on whose text is the name of its node, or NULL. */
static struct instance *first_on_node(const struct http_server *s, const struct consul_id_entry *e)
{
    for (; e != NULL; e = id_entry_next(e))
        if (names_its_node(s, e))
            return e->instance;
    return NULL;
}

struct instance *http_ids_node_instance(const struct http_server *s, const char *node)
{
    return first_on_node(s, id_entry_first(s->ids, ENTRY_NODE, node));
}

struct instance *http_ids_node_next(const struct http_server *s, const struct instance *i)
{
    MAP_FOR_EACH_HASH (struct consul_id_entry, e, &s->ids->by_instance, by_instance, id_entry_instance_hash(s->ids, i))
        if (e->instance == i && names_its_node(s, e))
            return first_on_node(s, id_entry_next(e));
    return NULL;
}

const struct instance *http_ids_node_founder(const struct http_server *s, const char *node)
{
    const struct instance *founder = NULL;
    for (const struct instance *i = http_ids_node_instance(s, node); i != NULL; i = http_ids_node_next(s, i)) {
        if (spec_meta(i->spec, META_NODE_GUEST) != NULL || consul_is_on_reserved_node(s, i))
            continue;
        if (consul_is_external(i)) /* It would have been marked if another token had been there first. */
            return i;
        if (founder == NULL || i->order < founder->order)
            founder = i;
    }
    return founder;
}

/* catalog/register marks its guests. Other registrations do not look at the node, so their author decides. */
bool http_is_node_guest(const struct instance *i, const struct instance *founder)
{
    if (spec_meta(i->spec, META_NODE_GUEST) != NULL)
        return true;
    return !consul_is_external(i) && !i->spec->is_by_admin && !spec_same_author(i->spec, founder->spec);
}

/* Chooses the newest instance that the client may read, and a guest only if there is no other. `newest` may be NULL.
 * The result has yet to be confirmed. */
static struct listed_node describe_node(const struct http_call *call, const struct consul_id_entry *newest)
{
    const struct http_server *s = call->server;
    const struct instance *founder = NULL;
    struct listed_node guest = {.instance = NULL};
    for (const struct consul_id_entry *e = newest; e != NULL; e = id_entry_next(e)) {
        const struct listed_node node = {.instance = e->instance, .name = e->text};
        bool is_readable = http_is_allowed(call, RIGHT_READ, e->instance->service->name);
        if (!is_readable || consul_is_on_reserved_node(s, e->instance))
            continue;
        if (newest->n_differences == 0) /* Any of the instances will do. */
            return node;
        if (!names_its_node(s, e))
            continue;

        if (guest.instance == NULL) {
            founder = http_ids_node_founder(s, e->text);
            guest = node;
        }
        if (!http_is_node_guest(e->instance, founder))
            return node;
    }
    return guest;
}

const struct instance *http_ids_find_node(const struct http_call *call, const char *name)
{
    struct listed_node node = describe_node(call, id_entry_first(call->server->ids, ENTRY_NODE, name));
    return node.instance != NULL && http_ids_confirm_node(call->server, node) ? node.instance : NULL;
}

bool http_ids_next_node(const struct http_call *call, uint64_t *cursor, struct listed_node *out)
{
    const struct slots *nodes = &call->server->ids->nodes;
    if (*cursor >= nodes->n)
        return false;
    *out = describe_node(call, nodes->items[(*cursor)++]);
    return true;
}

size_t http_ids_node_cursors(const struct http_ids *ids, const struct instance *i, uint64_t out[HTTP_IDS_NODES_MAX])
{
    size_t n = 0;
    MAP_FOR_EACH_HASH (struct consul_id_entry, e, &ids->by_instance, by_instance, id_entry_instance_hash(ids, i))
        if (e->instance == i && e->kind == ENTRY_NODE)
            out[n++] = id_entry_newest(ids, e)->slot;
    return n;
}
