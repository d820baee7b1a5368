/* GET /v1/catalog/...: reports the services, instances and nodes of the whole cluster. */
#include "http/consul/consul.h"

#include <stdlib.h>

/* ── services: their names, and the tags of all their instances ── */

static int compare_strings(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static void write_tags(struct json *j, struct service *s)
{
    size_t n = 0, cap = 0;
    LIST_FOR_EACH (struct instance, instance, &s->ordered, link)
        cap += instance->desc->n_tags;
    const char **tags = calloc(cap + 1, sizeof(*tags));
    if (tags == NULL) {
        j->out->failed = true;
        return;
    }
    LIST_FOR_EACH (struct instance, instance, &s->ordered, link) {
        const struct instance_spec *d = instance->desc;
        for (uint16_t k = 0; k < d->n_tags; k++)
            tags[n++] = d->more->tags[k];
    }
    qsort(tags, n, sizeof(*tags), compare_strings);
    for (size_t i = 0; i < n; i++)
        if (i == 0 || strcmp(tags[i], tags[i - 1]) != 0)
            json_text(j, NULL, tags[i]);
    free(tags);
}

static void list_service(struct http_call *call, struct json *j, struct service *s)
{
    json_name(j, s->name);
    json_open(j, NULL, '[');
    write_tags(j, s);
    json_close(j, ']');
}

enum http_outcome consul_catalog_services(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '{', .service = list_service};
    uint64_t index = call->server->catalog_revision != 0 ? call->server->catalog_revision : 1;
    if (http_must_wait(call, TOPIC_CATALOG, NULL, index))
        return HTTP_WAIT;
    return consul_list(call, index, &kind);
}

/* ── instances of one service ── */

static void catalog_service(struct http_call *call, struct json *j, struct instance *i)
{
    char id[HTTP_ID_MAX], address[ADDRESS_TEXT_MAX];
    struct http_mark mark = http_filter_mark(j);
    if (!consul_has_tags(call, i))
        return;
    json_open(j, NULL, '{');
    consul_node_members(j, call->server, i);
    consul_node_meta(j, "NodeMeta", i);
    json_text(j, "ServiceKind", "");
    json_text(j, "ServiceID", http_service_id(i, id));
    json_text(j, "ServiceName", i->service->name);
    consul_tags(j, "ServiceTags", i);
    json_text(j, "ServiceAddress", consul_address(i, address));
    consul_tagged_addresses(j, "ServiceTaggedAddresses", i);
    consul_weights(j, "ServiceWeights", i);
    consul_meta(j, "ServiceMeta", i, false);
    json_uint(j, "ServicePort", i->desc->port);
    json_text(j, "ServiceSocketPath", "");
    json_bool(j, "ServiceEnableTagOverride", false);
    consul_proxy(j, "ServiceProxy", "ServiceConnect");
    json_uint(j, "CreateIndex", i->revision);
    json_uint(j, "ModifyIndex", i->revision);
    json_close(j, '}');
    http_filter_apply(http_param(call, "filter"), j, &mark);
}

enum http_outcome consul_catalog_service(struct http_call *call)
{
    return consul_instances(call, catalog_service);
}

/* ── nodes ── */

/* External nodes (from catalog/register) exist only in instance metadata. Each is listed at its newest instance. */
static void list_node(struct http_call *call, struct json *j, struct instance *i)
{
    const char *node = spec_meta(i->desc, META_NODE);
    if (node == NULL || http_ids_node_instance(call->server->ids, node) != i)
        return;
    struct http_mark mark = http_filter_mark(j);
    consul_node(j, NULL, call->server, i);
    http_filter_apply(http_param(call, "filter"), j, &mark);
}

static void list_self(struct http_call *call, struct json *j)
{
    struct http_mark mark = http_filter_mark(j);
    consul_node(j, NULL, call->server, NULL);
    http_filter_apply(http_param(call, "filter"), j, &mark);
}

enum http_outcome consul_catalog_nodes(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .first = list_self, .instance = list_node};
    uint64_t index = call->server->catalog_revision != 0 ? call->server->catalog_revision : 1;
    if (http_must_wait(call, TOPIC_CATALOG, NULL, index))
        return HTTP_WAIT;
    return consul_list(call, index, &kind);
}

static void list_of_node(struct http_call *call, struct json *j, struct instance *i)
{
    char id[HTTP_ID_MAX];
    if (strcmp(consul_node_name(call->server, i), call->args[0]) != 0)
        return;
    struct http_mark mark = http_filter_mark(j);
    consul_service_named(j, http_service_id(i, id), i);
    http_filter_apply(http_param(call, "filter"), j, &mark);
}

static void open_node(struct http_call *call, struct json *j)
{
    const struct instance *i = http_ids_node_instance(call->server->ids, call->args[0]);
    consul_node(j, "Node", call->server, i);
    json_open(j, "Services", '{');
}

static void close_services(struct json *j)
{
    json_close(j, '}');
}

enum http_outcome consul_catalog_node(struct http_call *call)
{
    static const struct http_list_kind kind = {
        .bracket = '{', .first = open_node, .instance = list_of_node, .last = close_services};
    uint64_t index = registry_revision(call->server->deps->registry);
    struct json j;
    if (http_must_wait(call, TOPIC_ALL, NULL, index))
        return HTTP_WAIT;
    if (strcmp(call->args[0], call->server->node) == 0 ||
        http_ids_node_instance(call->server->ids, call->args[0]) != NULL)
        return consul_list(call, index, &kind);
    if (consul_begin(call, index, &j))
        json_text(&j, NULL, NULL);
    return HTTP_RESPONDED;
}

enum http_outcome consul_catalog_datacenters(struct http_call *call)
{
    struct json j;
    if (consul_begin(call, 0, &j)) {
        json_open(&j, NULL, '[');
        json_text(&j, NULL, CONSUL_DATACENTER);
        json_close(&j, ']');
    }
    return HTTP_RESPONDED;
}
