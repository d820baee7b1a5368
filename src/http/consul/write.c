/* Writes JSON with the keys, order and types of Consul 1.10. Fields that rollcall does not support (proxies, network
 * segments, creation indexes) get the values of a default Consul installation. */
#include "http/consul/consul.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "http/cache.h"

/* ── response headers and indexes ── */

bool consul_begin(struct http_call *call, uint64_t index, struct json *j)
{
    if (!http_response_begin(call, 200, "application/json"))
        return false;
    struct http_response *r = call->response;
    if (index != 0) {
        bool is_stale = http_param(call, "stale") != NULL || http_param(call, "max_stale") != NULL;
        if (http_param(call, "cached") != NULL) /* the response is always current, which satisfies any Cache-Control */
            http_response_header(r, "X-Cache", "MISS");
        http_response_header(r, "X-Consul-Effective-Consistency", "%s",
                             call->is_synced ? "consistent"
                             : is_stale      ? "stale"
                                             : "leader");
        http_response_header(r, "X-Consul-Index", "%" PRIu64, index);
        http_response_header(r, "X-Consul-Knownleader", "true");
        http_response_header(r, "X-Consul-Lastcontact", "0");
        http_response_header(r, "X-Consul-Query-Backend", "blocking-query");
    }
    *j = json_begin(&r->body, http_param(call, "pretty") != NULL);
    return true;
}

enum http_outcome consul_list(struct http_call *call, uint64_t index, const struct http_list_kind *kind)
{
    struct json ignored;
    return consul_begin(call, index, &ignored) ? http_list(call, kind) : HTTP_RESPONDED;
}

/* Protection mode starts with a new revision but can end without one, so it lowers the index by one while it lasts. */
uint64_t consul_index(const struct http_server *s, const struct service *service)
{
    if (service == NULL || service->revision == 0)
        return http_index(s, s->removal_revision);
    return http_index(s, service->revision) - service->is_protected;
}

/* There are no network coordinates, so ?near distinguishes only the named node from all others. */
bool consul_is_in_pass(const struct http_call *call, const struct instance *i)
{
    const char *near = http_param(call, "near");
    return near == NULL ||
           consul_is_on_node(call->server, i, strcmp(near, "_agent") == 0 ? call->server->node : near) ==
               (call->list_pass == 0);
}

struct service *consul_next_pass(struct http_call *call, struct json *j)
{
    bool has_next = call->list_pass == 0 && http_param(call, "near") != NULL;
    return has_next ? registry_service(call->server->deps->registry, call->args[0]) : NULL;
}

enum http_outcome consul_instances(struct http_call *call, const struct http_list_kind *kind)
{
    struct service *s = registry_service(call->server->deps->registry, call->args[0]);
    uint64_t index = consul_index(call->server, s), version = http_cache_version(s, index);
    struct json ignored;
    if (http_must_wait(call, TOPIC_SERVICE, call->args[0], index))
        return HTTP_WAIT;
    if (http_cache_find(call, version))
        return http_list_respond(call);
    if (!consul_begin(call, index, &ignored))
        return HTTP_RESPONDED;
    http_list_begin(call, kind, s);
    http_cache_put(call, version);
    return http_list_respond(call);
}

/* ── states ── */

const char *consul_status(enum check_status status)
{
    return status == CHECK_PASSING ? "passing" : status == CHECK_WARNING ? "warning" : "critical";
}

enum check_status consul_instance_status(const struct instance *i)
{
    return i->state == STATE_PASSING ? CHECK_PASSING : i->state == STATE_WARNING ? CHECK_WARNING : CHECK_CRITICAL;
}

/* ── nodes ── */

/* Returns true if catalog/register placed the instance on a node that has no agent. */
static bool is_external(const struct instance *i)
{
    return i != NULL && spec_meta(i->spec, META_NODE) != NULL;
}

const struct owner *consul_cluster_node(const struct http_server *s, const char *name)
{
    char id[CONSUL_NODE_ID_MAX];
    for (const struct owner *n = s->nodes != NULL ? s->nodes->self : NULL; n != NULL; n = n->next)
        if (n->is_listed && (strcasecmp(n->name, name) == 0 ||
                             (strlen(name) == sizeof(id) - 1 && strcmp(consul_node_id(n->name, id), name) == 0)))
            return n;
    return NULL;
}

void consul_each_node(struct http_call *call, struct json *j, consul_node_fn *each)
{
    const struct http_server *s = call->server;
    const struct owner standalone = {.name = s->node, .is_live = true, .is_listed = true};
    for (const struct owner *n = s->nodes != NULL ? s->nodes->self : &standalone; n != NULL; n = n->next)
        if (n->is_listed)
            each(call, j, n);
}

char *consul_node_id(const char *name, char out[CONSUL_NODE_ID_MAX])
{
    uint64_t a = hash_bytes(name, strlen(name), 1), b = hash_bytes(name, strlen(name), 2);
    snprintf(out, CONSUL_NODE_ID_MAX, "%08" PRIx64 "-%04" PRIx64 "-4%03" PRIx64 "-%04" PRIx64 "-%012" PRIx64, a >> 32,
             (a >> 16) & 0xffff, a & 0xfff, 0x8000 | (b >> 50), b & UINT64_C(0xffffffffffff));
    return out;
}

static void node_tagged_addresses(struct json *j, const char *address)
{
    bool is_v6 = strchr(address, ':') != NULL;
    json_open(j, "TaggedAddresses", '{');
    json_text(j, "lan", address);
    json_text(j, is_v6 ? "lan_ipv6" : "lan_ipv4", address);
    json_text(j, "wan", address);
    json_text(j, is_v6 ? "wan_ipv6" : "wan_ipv4", address);
    json_close(j, '}');
}

const char *consul_node_address(const struct instance *i, char buffer[ADDRESS_TEXT_MAX])
{
    const char *address = spec_meta(i->spec, META_NODE_ADDRESS);
    return address != NULL ? address : consul_address(i, buffer);
}

void consul_node_members(struct json *j, const struct http_server *s, const struct instance *i, const char *name)
{
    char id[CONSUL_NODE_ID_MAX], address[ADDRESS_TEXT_MAX];
    name = i != NULL ? consul_node_name(s, i) : name;
    const struct owner *node = s->nodes != NULL && !is_external(i) ? s->nodes->find(s->nodes, name) : NULL;
    const char *at = s->node_address;
    if (node != NULL && node->host[0] != '\0')
        at = node->host;
    else if (i != NULL && name != s->node)
        at = consul_node_address(i, address);
    consul_node_id(name, id);
    json_text(j, "ID", id);
    json_text(j, "Node", name);
    json_text(j, "Address", at);
    json_text(j, "Datacenter", s->datacenter);
    if (is_external(i))
        json_text(j, "TaggedAddresses", NULL);
    else
        node_tagged_addresses(j, at);
}

void consul_node_meta(struct json *j, const char *key, const struct instance *i)
{
    bool is_open = !is_external(i);
    if (is_open) {
        json_open(j, key, '{');
        json_text(j, "consul-network-segment", "");
    }
    for (uint16_t k = 0; i != NULL && k < i->spec->n_meta; k++) {
        const struct meta *m = &i->spec->more->meta[k];
        if (strncmp(m->key, META_NODE_META, strlen(META_NODE_META)) != 0)
            continue;
        if (!is_open)
            json_open(j, key, '{');
        is_open = true;
        json_text_named(j, m->key + strlen(META_NODE_META), m->value);
    }
    if (is_open)
        json_close(j, '}');
    else
        json_text(j, key, NULL);
}

void consul_node(struct json *j, const char *key, const struct http_server *s, const struct instance *i,
                 const char *name)
{
    json_open(j, key, '{');
    consul_node_members(j, s, i, name);
    consul_node_meta(j, "Meta", i);
    json_uint(j, "CreateIndex", 1);
    json_uint(j, "ModifyIndex", 1);
    json_close(j, '}');
}

/* ── services ── */

void consul_tags(struct json *j, const char *key, const struct instance *i)
{
    json_open(j, key, '[');
    for (uint16_t k = 0; k < i->spec->n_tags; k++)
        json_text(j, NULL, i->spec->more->tags[k]);
    json_close(j, ']');
}

char *consul_address(const struct instance *i, char out[ADDRESS_TEXT_MAX])
{
    return spec_target(i->spec, NULL, out);
}

static void tagged_address(struct json *j, const char *meta_key, const char *address, uint16_t port)
{
    json_name(j, meta_key + strlen(META_TAGGED));
    json_open(j, NULL, '{');
    json_text(j, "Address", address);
    json_uint(j, "Port", port);
    json_close(j, '}');
}

void consul_tagged_addresses(struct json *j, const char *key, const struct instance *i)
{
    static const char *const names[2][2] = {{META_TAGGED "lan_ipv4", META_TAGGED "wan_ipv4"},
                                            {META_TAGGED "lan_ipv6", META_TAGGED "wan_ipv6"}};
    char text[ADDRESS_TEXT_MAX];
    char *comma = strchr(spec_address(i->spec, text), ',');
    if (comma != NULL)
        *comma = '\0';
    json_open(j, key, '{');
    for (int wan = 0; wan < 2 && !i->spec->has_host; wan++) {
        for (const char *at = text; at != NULL; at = at == text && comma != NULL ? comma + 1 : NULL) {
            const char *name = names[strchr(at, ':') != NULL][wan];
            if (spec_meta(i->spec, name) == NULL)
                tagged_address(j, name, at, i->spec->port);
        }
    }
    for (uint16_t k = 0; k < i->spec->n_meta; k++) {
        const struct meta *m = &i->spec->more->meta[k];
        if (strncmp(m->key, META_TAGGED, strlen(META_TAGGED)) == 0 && strchr(m->value, ' ') != NULL)
            tagged_address(j, m->key, strchr(m->value, ' ') + 1, (uint16_t)strtoul(m->value, NULL, 10));
    }
    json_close(j, '}');
}

void consul_meta(struct json *j, const char *key, const struct instance *i, bool is_null_if_empty)
{
    const struct instance_spec *d = i->spec;
    uint16_t n = 0;
    for (uint16_t k = 0; k < d->n_meta; k++)
        n += !http_meta_is_reserved(d->more->meta[k].key);
    if (n == 0 && is_null_if_empty) {
        json_text(j, key, NULL);
        return;
    }
    json_open(j, key, '{');
    for (uint16_t k = 0; k < d->n_meta; k++)
        if (!http_meta_is_reserved(d->more->meta[k].key))
            json_text_named(j, d->more->meta[k].key, d->more->meta[k].value);
    json_close(j, '}');
}

void consul_weights(struct json *j, const char *key, const struct instance *i)
{
    json_open(j, key, '{');
    json_uint(j, "Passing", instance_weight(i));
    const char *warning = spec_meta(i->spec, META_WARNING_WEIGHT);
    uint16_t weight = warning != NULL ? (uint16_t)strtoul(warning, NULL, 10) : 1;
    json_uint(j, "Warning", i->has_override ? instance_override(i, "weight", weight) : weight);
    json_close(j, '}');
}

void consul_locality(struct json *j, const struct instance *i)
{
    const char *region = attribute_text(i->spec, ATTRIBUTE_REGION), *zone = spec_meta(i->spec, META_ZONE);
    if (region == NULL && zone == NULL)
        return;
    json_open(j, "Locality", '{');
    json_text(j, "Region", region != NULL ? region : "");
    if (zone != NULL)
        json_text(j, "Zone", zone);
    json_close(j, '}');
}

void consul_proxy(struct json *j, const char *proxy, const char *connect)
{
    json_open(j, proxy, '{');
    json_text(j, "Mode", "");
    json_open(j, "MeshGateway", '{');
    json_close(j, '}');
    json_open(j, "Expose", '{');
    json_close(j, '}');
    json_close(j, '}');
    json_open(j, connect, '{');
    json_close(j, '}');
}

void consul_service(struct json *j, const char *key, const struct http_server *s, const struct instance *i)
{
    char id[HTTP_ID_MAX], address[ADDRESS_TEXT_MAX];
    json_open(j, key, '{');
    json_text(j, "ID", http_service_id(i, id));
    json_text(j, "Service", i->service->name);
    consul_tags(j, "Tags", i);
    json_text(j, "Address", consul_address(i, address));
    consul_tagged_addresses(j, "TaggedAddresses", i);
    consul_meta(j, "Meta", i, true);
    json_uint(j, "Port", i->spec->port);
    consul_weights(j, "Weights", i);
    json_bool(j, "EnableTagOverride", spec_meta(i->spec, META_TAG_OVERRIDE) != NULL);
    consul_locality(j, i);
    consul_proxy(j, "Proxy", "Connect");
    json_uint(j, "CreateIndex", http_index(s, i->revision));
    json_uint(j, "ModifyIndex", http_index(s, i->revision));
    json_close(j, '}');
}
