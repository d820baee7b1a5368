/* GET /v1/catalog/...: reports the services, instances and nodes of the whole cluster. */
#include "http/consul/consul.h"
#include "http/consul/draft.h"

/* ── instances of one service ── */

/* Returns false, and writes nothing, if ?filter excludes the instance. */
static bool write_entry(struct http_call *call, struct json *j, struct instance *i)
{
    char id[HTTP_ID_MAX], address[ADDRESS_TEXT_MAX];
    struct http_mark mark = http_filter_mark(j);
    json_open(j, NULL, '{');
    consul_node_members(j, call->server, i, NULL);
    consul_node_meta(j, "NodeMeta", i);
    json_text(j, "ServiceKind", "");
    json_text(j, "ServiceID", http_service_id(i, id));
    json_text(j, "ServiceName", i->service->name);
    consul_tags(j, "ServiceTags", i);
    json_text(j, "ServiceAddress", consul_address(i, address));
    consul_tagged_addresses(j, "ServiceTaggedAddresses", i);
    consul_weights(j, "ServiceWeights", i);
    consul_meta(j, "ServiceMeta", i, false);
    json_uint(j, "ServicePort", i->spec->port);
    json_text(j, "ServiceSocketPath", "");
    json_bool(j, "ServiceEnableTagOverride", spec_meta(i->spec, META_TAG_OVERRIDE) != NULL);
    consul_proxy(j, "ServiceProxy", "ServiceConnect");
    json_uint(j, "CreateIndex", http_index(call->server, i->revision));
    json_uint(j, "ModifyIndex", http_index(call->server, i->revision));
    json_close(j, '}');
    return consul_filter(call, j, &mark);
}

static void catalog_service(struct http_call *call, struct json *j, struct instance *i)
{
    if (consul_has_tags(call, i) && consul_has_node_meta(call, i) && consul_is_in_pass(call, i))
        write_entry(call, j, i);
}

enum http_outcome consul_catalog_service(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .instance = catalog_service, .next = consul_next_pass};
    return consul_instances(call, &kind);
}

/* ── services: their names, and the tags of all their instances ── */

/* The filter applies to the instance's catalog entry, which is not part of this response. */
static bool is_selected(struct http_call *call, struct json *j, struct instance *i)
{
    struct http_mark mark = http_filter_mark(j);
    const char *filter = http_param(call, "filter");
    bool is_match = consul_has_node_meta(call, i) && (filter == NULL || filter[0] == '\0' || write_entry(call, j, i));
    http_filter_rewind(j, &mark);
    return is_match;
}

/* While a service's array is open, call->state is a JSON object whose keys are the tags written so far. */
static void list_tags(struct http_call *call, struct json *j, struct instance *i)
{
    if (!is_selected(call, j, i))
        return;
    if (call->state == NULL) {
        call->state = json_object();
        call->free_state = consul_free_json;
        j->out->failed |= call->state == NULL;
        json_name(j, i->service->name);
        json_open(j, NULL, '[');
    }
    for (uint16_t k = 0; k < i->spec->n_tags; k++) {
        const char *tag = i->spec->more->tags[k];
        if (json_object_get(call->state, tag) == NULL) {
            json_text(j, NULL, tag);
            j->out->failed |= json_object_set_new_nocheck(call->state, tag, json_null()) != 0;
        }
    }
}

static void close_tags(struct http_call *call, struct json *j)
{
    if (call->state != NULL)
        json_close(j, ']');
    json_decref(call->state);
    call->state = NULL;
}

static void next_service(struct http_call *call, struct json *j, struct service *s)
{
    close_tags(call, j);
}

enum http_outcome consul_catalog_services(struct http_call *call)
{
    static const struct http_list_kind kind = {
        .bracket = '{', .service = next_service, .instance = list_tags, .last = close_tags};
    uint64_t index = http_index(call->server, call->server->catalog_revision);
    if (http_must_wait(call, TOPIC_CATALOG, NULL, index))
        return HTTP_WAIT;
    return consul_list(call, index, &kind);
}

/* ── nodes ── */

static void write_node(struct http_call *call, struct json *j, const struct instance *i, const char *name)
{
    struct http_mark mark = http_filter_mark(j);
    if (!consul_has_node_meta(call, i))
        return;
    consul_node(j, NULL, call->server, i, name);
    consul_filter(call, j, &mark);
}

/* External nodes (from catalog/register) exist only in instance metadata. Each is listed at its newest instance. */
static void list_node(struct http_call *call, struct json *j, struct instance *i)
{
    const char *node = spec_meta(i->spec, META_NODE);
    if (node != NULL && http_ids_node_instance(call->server->ids, node) == i &&
        consul_cluster_node(call->server, node) == NULL)
        write_node(call, j, i, NULL);
}

static void write_server(struct http_call *call, struct json *j, const struct owner *node)
{
    write_node(call, j, NULL, node->name);
}

static void list_servers(struct http_call *call, struct json *j)
{
    consul_each_node(call, j, write_server);
}

enum http_outcome consul_catalog_nodes(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .first = list_servers, .instance = list_node};
    const struct http_server *s = call->server;
    uint64_t revision = s->nodes != NULL ? s->nodes->revision : 0;
    uint64_t index = http_index(s, revision > s->catalog_revision ? revision : s->catalog_revision);
    if (http_must_wait(call, TOPIC_CATALOG, NULL, index))
        return HTTP_WAIT;
    return consul_list(call, index, &kind);
}

/* catalog/node-services has an array of services where catalog/node has an object. */
static bool has_array(const struct http_call *call)
{
    return strstr(call->route->pattern, "node-services") != NULL;
}

static void list_of_node(struct http_call *call, struct json *j, struct instance *i)
{
    char id[HTTP_ID_MAX];
    if (!consul_is_on_node(call->server, i, call->args[0]))
        return;
    struct http_mark mark = http_filter_mark(j);
    if (!has_array(call))
        json_name(j, http_service_id(i, id));
    consul_service(j, NULL, call->server, i);
    consul_filter(call, j, &mark);
}

static void open_node(struct http_call *call, struct json *j)
{
    const struct instance *i = http_ids_node_instance(call->server->ids, call->args[0]);
    const struct owner *node = consul_cluster_node(call->server, call->args[0]);
    consul_node(j, "Node", call->server, node != NULL ? NULL : i, node != NULL ? node->name : call->server->node);
    json_open(j, "Services", has_array(call) ? '[' : '{');
}

static void close_services(struct http_call *call, struct json *j)
{
    json_close(j, has_array(call) ? ']' : '}');
}

enum http_outcome consul_catalog_node(struct http_call *call)
{
    static const struct http_list_kind kind = {
        .bracket = '{', .first = open_node, .instance = list_of_node, .last = close_services};
    uint64_t index = http_latest_index(call->server);
    struct json j;
    if (http_must_wait(call, TOPIC_ALL, NULL, index))
        return HTTP_WAIT;
    if (consul_is_on_node(call->server, NULL, call->args[0]) ||
        consul_cluster_node(call->server, call->args[0]) != NULL ||
        http_ids_node_instance(call->server->ids, call->args[0]) != NULL)
        return consul_list(call, index, &kind);
    if (consul_begin(call, index, &j))
        buf_puts(j.out, has_array(call) ? "{\"Node\":null,\"Services\":null}" : "null");
    return HTTP_RESPONDED;
}

enum http_outcome consul_catalog_datacenters(struct http_call *call)
{
    struct json j;
    if (consul_begin(call, 0, &j)) {
        json_open(&j, NULL, '[');
        json_text(&j, NULL, call->server->datacenter);
        json_close(&j, ']');
    }
    return HTTP_RESPONDED;
}
