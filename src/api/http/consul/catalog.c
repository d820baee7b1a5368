/* GET /v1/catalog/...: reports the services, instances and nodes of the whole cluster. */
#include "api/http/consul/consul.h"
#include "api/http/consul/draft.h"
#include "api/http/consul/handlers.h"
#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

/* ── names that a listing has written ── */

#define SET_SLOTS_MIN 16

/* A table with linear probing, in call->list_memory. It holds only keyed hashes, because each list has its own and a
 * service can have tens of thousands of tags. */
struct name_set {
    uint64_t key;
    size_t n, n_slots; /* n_slots is a power of two */
    uint64_t slots[];  /* 0 if free */
};

/* Returns false if the set has the hash already. The lowest bit is ignored. */
static bool insert_hash(struct name_set *set, uint64_t hash)
{
    hash |= 1;
    size_t at = (size_t)(hash >> 1) & (set->n_slots - 1);
    for (; set->slots[at] != 0; at = (at + 1) & (set->n_slots - 1))
        if (set->slots[at] == hash)
            return false;
    set->slots[at] = hash;
    set->n++;
    return true;
}

/* Creates the set, or doubles its size. */
static void grow_set(struct http_call *call)
{
    struct list_memory *memory = call->list_memory;
    struct name_set *old = memory->block;
    size_t n_slots = old != NULL ? 2 * old->n_slots : SET_SLOTS_MIN;
    memory->bytes = sizeof(struct name_set) + n_slots * sizeof(uint64_t);
    struct name_set *set = xcalloc(1, memory->bytes);
    set->key = old != NULL ? old->key : rng_u64(&call->server->rng);
    set->n_slots = n_slots;
    for (size_t k = 0; old != NULL && k < old->n_slots; k++)
        if (old->slots[k] != 0)
            insert_hash(set, old->slots[k]);
    free(old);
    memory->block = set;
}

/* Returns the set, which it creates if necessary, with room for one more hash. */
static struct name_set *open_set(struct http_call *call)
{
    const struct name_set *old = call->list_memory->block;
    if (old == NULL || old->n >= old->n_slots / 4 * 3)
        grow_set(call);
    return call->list_memory->block;
}

/* ── instances of one service ── */

/* Writes an instance as an element of catalog/service. */
static void write_entry(struct http_call *call, struct json *j, const struct instance *i)
{
    char id[HTTP_ID_MAX];
    json_open(j, NULL, '{');
    consul_write_node_members(j, call->server, i, NULL);
    consul_write_node_meta(j, "NodeMeta", i);
    json_text(j, "ServiceKind", "");
    json_text(j, "ServiceID", http_service_id(i, id));
    json_text(j, "ServiceName", i->service->name);
    consul_write_tags(j, "ServiceTags", i);
    consul_write_address(j, "ServiceAddress", i);
    consul_write_tagged_addresses(j, "ServiceTaggedAddresses", i);
    consul_write_weights(j, "ServiceWeights", i);
    consul_write_meta(j, "ServiceMeta", i, false);
    json_uint(j, "ServicePort", i->spec->port);
    json_text(j, "ServiceSocketPath", "");
    json_bool(j, "ServiceEnableTagOverride", spec_meta(i->spec, META_TAG_OVERRIDE) != NULL);
    consul_write_proxy(j, "ServiceProxy", "ServiceConnect");
    json_uint(j, "CreateIndex", http_index(call->server, i->revision));
    json_uint(j, "ModifyIndex", http_index(call->server, i->revision));
    json_close(j, '}');
}

/* Returns true if the instance passes ?node-meta, and its element of catalog/service passes ?filter. */
static bool is_selected(struct http_call *call, const struct instance *i)
{
    return consul_has_node_meta(call, i) && consul_passes_filter(call, i, write_entry);
}

/* Writes the instance if it passes ?tag, ?node-meta and ?filter, and belongs to the current pass of ?near. */
static void list_instance(struct http_call *call, struct json *j, struct instance *i)
{
    if (consul_has_tags(call, i) && consul_is_in_pass(call, i) && is_selected(call, i))
        write_entry(call, j, i);
}

enum http_outcome consul_catalog_service(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .instance = list_instance, .next = consul_next_pass};
    return consul_list_instances(call, &kind);
}

/* ── services: their names, and the tags of all their instances ── */

/* Adds the instance's tags to the array of its service, which the first selected instance opens. While that array is
 * open, the list has a set of the tags written so far. */
static void list_tags(struct http_call *call, struct json *j, struct instance *i)
{
    if (!is_selected(call, i))
        return;
    if (call->list_memory->block == NULL) {
        grow_set(call);
        json_name(j, i->service->name);
        json_open(j, NULL, '[');
    }
    for (uint16_t k = 0; k < i->spec->n_tags; k++) {
        struct name_set *set = open_set(call);
        if (insert_hash(set, hash_text(i->spec->more->tags[k], set->key)))
            json_text(j, NULL, i->spec->more->tags[k]);
    }
}

/* Closes the array of tags that list_tags has opened, if any, and frees the set of written tags. */
static void close_tags(struct http_call *call, struct json *j)
{
    if (call->list_memory->block != NULL)
        json_close(j, ']');
    free(call->list_memory->block);
    *call->list_memory = (struct list_memory){.block = NULL};
}

/* Called before the instances of each service, to end the tags of the previous one. */
static void next_service(struct http_call *call, struct json *j, struct service *s)
{
    close_tags(call, j);
}

/* GET /v1/catalog/services: maps each service's name to the tags of its instances. Supports blocking queries. */
enum http_outcome consul_catalog_services(struct http_call *call)
{
    static const struct http_list_kind kind = {
        .bracket = '{', .service = next_service, .instance = list_tags, .last = close_tags};
    uint64_t index = http_current_index(call->server, &call->server->catalog_index, call->server->catalog_revision);
    return consul_list_when_changed(call, TOPIC_CATALOG, index, &kind);
}

/* ── nodes ── */

/* Returns whether the node called `name` passes ?node-meta and ?filter. `i` describes it, or is NULL for a server. */
static bool is_node_selected(struct http_call *call, const struct instance *i, const char *name)
{
    if (!consul_has_node_meta(call, i))
        return false;
    if (call->filter != NULL)
        consul_write_node(http_filter_begin(call->filter), NULL, call->server, i, name);
    return consul_filter_matches(call);
}

/* Writes the next node that exists only in its instances, unless a server has that name. */
static bool list_other_node(struct http_call *call, struct json *j, uint64_t *cursor)
{
    const struct http_server *s = call->server;
    struct listed_node node;
    if (!http_ids_next_node(call, cursor, &node))
        return false;
    if (node.instance == NULL || !is_node_selected(call, node.instance, node.name))
        return true;
    if (!http_ids_confirm_node(s, node) || consul_is_server(s, node.name))
        return true;

    struct name_set *listed = open_set(call);
    if (insert_hash(listed, consul_node_hash(node.name, listed->key)))
        consul_write_node(j, NULL, s, node.instance, node.name);
    return true;
}

/* Writes the node of an instance, unless an earlier one has led to it. */
static void list_node_of(struct http_call *call, struct json *j, struct instance *i)
{
    uint64_t cursors[HTTP_IDS_NODES_MAX];
    size_t n = http_ids_node_cursors(call->server->ids, i, cursors);
    for (size_t k = 0; k < n; k++) {
        struct name_set *visited = open_set(call);
        if (insert_hash(visited, hash_bytes(&cursors[k], sizeof(cursors[k]), ~visited->key)))
            list_other_node(call, j, &cursors[k]);
    }
}

static void write_server(struct http_call *call, struct json *j, const struct node_info *node)
{
    if (is_node_selected(call, NULL, node->name))
        consul_write_node(j, NULL, call->server, NULL, node->name);
}

static void list_servers(struct http_call *call, struct json *j)
{
    consul_each_node(call, j, write_server);
}

/* GET /v1/catalog/nodes: lists the rollcall servers and then the other nodes. Supports blocking queries. */
enum http_outcome consul_catalog_nodes(struct http_call *call)
{
    static const struct http_list_kind all = {.bracket = '[', .first = list_servers, .other = list_other_node};
    static const struct http_list_kind some = {.bracket = '[', .first = list_servers, .instance = list_node_of};
    const struct http_list_kind *kind = &all;
    struct http_server *s = call->server;
    struct blocking_index *index = &s->node_index;
    uint64_t revision = s->node_revision;
    if (!http_is_allowed(call, RIGHT_READ, NULL)) { /* Any instance may be the first or last that it sees on a node. */
        kind = &some;                               /* Its few services are quicker to search than all nodes. */
        index = &s->some_nodes_index;
        revision = MAX(revision, s->catalog_revision);
    }
    if (s->nodes != NULL)
        revision = MAX(revision, s->nodes->revision);
    return consul_list_when_changed(call, TOPIC_CATALOG, http_current_index(s, index, revision), kind);
}

/* catalog/node-services has an array of services where catalog/node has an object. */
static bool lists_services_in_array(const struct http_call *call)
{
    return strstr(call->route->pattern, "node-services") != NULL;
}

static void write_service(struct http_call *call, struct json *j, const struct instance *i)
{
    consul_write_service(j, NULL, call->server, i);
}

/* Writes the instance if it is on the node that the path names and passes ?filter. */
static void list_of_node(struct http_call *call, struct json *j, struct instance *i)
{
    char id[HTTP_ID_MAX];
    if (!consul_is_on_node(call->server, i, call->args[0]) || !consul_passes_filter(call, i, write_service))
        return;
    if (!lists_services_in_array(call))
        json_name(j, http_service_id(i, id));
    write_service(call, j, i);
}

/* Writes the node that the path names, and opens its list of services. */
static void open_node(struct http_call *call, struct json *j)
{
    const struct http_server *s = call->server;
    const struct node_info *member = consul_cluster_node(s, call->args[0]);
    if (member != NULL)
        consul_write_node(j, "Node", s, NULL, member->name);
    else if (consul_is_server(s, call->args[0]))
        consul_write_node(j, "Node", s, NULL, s->node);
    else
        consul_write_node(j, "Node", s, http_ids_find_node(call, call->args[0]), NULL);
    json_open(j, "Services", lists_services_in_array(call) ? '[' : '{');
}

static void close_services(struct http_call *call, struct json *j)
{
    json_close(j, lists_services_in_array(call) ? ']' : '}');
}

/* Returns true for this server, a cluster node, or another node with an instance that the client may read. */
static bool node_exists(const struct http_call *call, const char *name)
{
    return consul_is_server(call->server, name) || http_ids_find_node(call, name) != NULL;
}

/* GET /v1/catalog/node/NODE and node-services/NODE: responds with a node and its instances. An unknown node yields null
 * values with status 200. Supports blocking queries. */
enum http_outcome consul_catalog_node(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '{',
                                               .first = open_node,
                                               .instance = list_of_node,
                                               .last = close_services,
                                               .limit = consul_limit_to_node};
    uint64_t index = http_latest_index(call->server);
    if (http_wait_if_unchanged(call, TOPIC_ALL, NULL, index))
        return HTTP_WAIT;
    if (node_exists(call, call->args[0]))
        return consul_list(call, index, &kind);
    struct json j;
    consul_begin(call, index, &j);
    if (lists_services_in_array(call))
        buf_puts(j.out, "{\"Node\":null,\"Services\":null}");
    else
        buf_puts(j.out, "null");
    return HTTP_RESPONDED;
}

enum http_outcome consul_catalog_datacenters(struct http_call *call)
{
    struct json j;
    consul_begin(call, 0, &j);
    json_open(&j, NULL, '[');
    json_text(&j, NULL, call->server->datacenter);
    json_close(&j, ']');
    return HTTP_RESPONDED;
}
