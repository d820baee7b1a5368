/* Writes JSON with the keys, order and types of Consul 1.10. Fields that rollcall does not support (proxies, network
 * segments, creation indexes) get the values of a default Consul installation. */
#include "api/http/consul/consul.h"

#include <inttypes.h>

#include "api/http/cache.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "model/registry/addresses.h"

/* ── response headers and indexes ── */

/* Returns the value of the X-Consul-Effective-Consistency header. "leader" is Consul's name for the default mode. */
static const char *effective_consistency(const struct http_call *call)
{
    if (call->is_synced)
        return "consistent";
    if (http_param(call, "stale") != NULL || http_param(call, "max_stale") != NULL)
        return "stale";
    return "leader";
}

void consul_begin(struct http_call *call, uint64_t index, struct json *j)
{
    http_response_begin(call, 200, "application/json");
    struct http_response *r = call->response;
    if (index != 0) {
        if (http_param(call, "cached") != NULL) /* the response is always current, which satisfies any Cache-Control */
            http_response_header(r, "X-Cache", "MISS");
        http_response_header(r, "X-Consul-Effective-Consistency", "%s", effective_consistency(call));
        http_response_header(r, "X-Consul-Index", "%" PRIu64, index);
        http_response_header(r, "X-Consul-Knownleader", "true");
        http_response_header(r, "X-Consul-Lastcontact", "0");
        http_response_header(r, "X-Consul-Query-Backend", "blocking-query");
    }
    *j = json_begin(&r->body, http_param(call, "pretty") != NULL);
}

enum http_outcome consul_list(struct http_call *call, uint64_t index, const struct http_list_kind *kind)
{
    struct json ignored;
    consul_begin(call, index, &ignored);
    return http_list(call, kind);
}

enum http_outcome consul_list_when_changed(struct http_call *call, enum http_topic topic, uint64_t index,
                                           const struct http_list_kind *kind)
{
    struct json ignored;
    if (http_wait_if_unchanged(call, topic, NULL, index))
        return HTTP_WAIT;
    if (!http_cache_find(call, index)) {
        consul_begin(call, index, &ignored);
        http_list_begin_all(call, kind);
        http_cache_put(call, index);
    }
    return http_list_respond(call);
}

/* There are no network coordinates, so ?near distinguishes only the named node, whose instances the first pass lists,
 * from all others. */
bool consul_is_in_pass(const struct http_call *call, const struct instance *i)
{
    const char *near = http_param(call, "near");
    if (near == NULL)
        return true;
    bool is_near;
    if (strcmp(near, "_agent") == 0)
        is_near = consul_is_on_agent(call, i);
    else
        is_near = consul_is_on_node(call->server, i, near);
    if (call->list_pass % 2 == 0)
        return is_near;
    return !is_near;
}

struct service *consul_next_pass(struct http_call *call, struct json *j)
{
    if (call->list_pass % 2 == 1 || http_param(call, "near") == NULL)
        return NULL;
    return registry_service(call->server->deps->registry, call->args[0]);
}

enum http_outcome consul_list_instances(struct http_call *call, const struct http_list_kind *kind)
{
    struct service *s = registry_service(call->server->deps->registry, call->args[0]);
    uint64_t index = http_service_index(call->server, s);
    uint64_t version = http_cache_version(s, index);
    struct json ignored;
    if (http_wait_if_unchanged(call, TOPIC_SERVICE, call->args[0], index))
        return HTTP_WAIT;
    if (http_cache_find(call, version))
        return http_list_respond(call);
    consul_begin(call, index, &ignored);
    http_list_begin(call, kind, s);
    http_cache_put(call, version);
    return http_list_respond(call);
}

/* ── states ── */

const char *consul_status(enum check_status status)
{
    if (status == CHECK_PASSING)
        return "passing";
    if (status == CHECK_WARNING)
        return "warning";
    return "critical";
}

static enum check_status status_if(const struct instance *i, bool is_usable)
{
    if (!is_usable)
        return CHECK_CRITICAL;
    return i->verdict.state == STATE_WARNING ? CHECK_WARNING : CHECK_PASSING;
}

enum check_status consul_own_status(const struct instance *i)
{
    return status_if(i, instance_state_is_healthy(i->verdict.state));
}

static struct publish_membership membership_of(const struct http_call *call, const struct instance *i)
{
    const struct instance_spec *spec = i->spec;
    const char *tag = http_param(call, "tag");
    if (tag == NULL && call->filter != NULL && spec->n_tags > 0)
        tag = http_filter_find_tag(call->filter, spec->more->tags, spec->n_tags);
    return publish_tagged(call->server->deps->publisher, i, tag);
}

enum check_status consul_served_status(const struct http_call *call, const struct instance *i)
{
    if (instance_grade(i) == GRADE_UP || i->is_unresolved) /* Consul does not care whether a host name resolves. */
        return consul_own_status(i);
    return status_if(i, served_rules[membership_of(call, i).reason].is_served);
}

bool consul_is_standby(const struct http_call *call, const struct instance *i)
{
    return membership_of(call, i).records == LISTED_SRV;
}

/* ── nodes ── */

void consul_each_node(struct http_call *call, struct json *j, consul_node_fn *each)
{
    const struct http_server *s = call->server;
    if (s->nodes == NULL) {
        struct node_info standalone = {.name = s->node, .is_live = true, .is_listed = true};
        CSTR_COPY(standalone.host, s->node_address);
        each(call, j, &standalone);
        return;
    }
    for (const struct node_info *node = s->nodes->self; node != NULL; node = node->next)
        if (node->is_listed)
            each(call, j, node);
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

/* Returns the address of the node `name`: the one that it announces in the cluster, else the one that its instance `i`
 * records, else that of this server. `i` may be NULL. */
static const char *address_of_node(const struct http_server *s, const struct instance *i, const char *name,
                                   char buffer[ADDRESS_TEXT_MAX])
{
    if (s->nodes != NULL && !consul_is_external(i)) {
        const struct node_info *node = s->nodes->find(s->nodes, name);
        if (node != NULL && node->host[0] != '\0')
            return node->host;
    }
    bool is_this_server = !consul_is_external(i) && strcmp(name, s->node) == 0;
    if (i != NULL && !is_this_server)
        return consul_node_address(i, buffer);
    return s->node_address;
}

void consul_write_node_members(struct json *j, const struct http_server *s, const struct instance *i, const char *name)
{
    char id[CONSUL_NODE_ID_MAX], buffer[ADDRESS_TEXT_MAX];
    bool wants_address = json_is_wanted(j, "Address") || json_is_wanted(j, "TaggedAddresses");
    bool wants_name = wants_address || json_is_wanted(j, "ID") || json_is_wanted(j, "Node");
    if (name == NULL)
        name = wants_name ? consul_node_name(s, i) : "";
    const char *address = wants_address ? address_of_node(s, i, name, buffer) : "";

    if (json_is_wanted(j, "ID"))
        json_text(j, "ID", consul_node_id(name, id));
    json_text(j, "Node", name);
    json_text(j, "Address", address);
    json_text(j, "Datacenter", s->datacenter);
    if (consul_is_external(i))
        json_text(j, "TaggedAddresses", NULL);
    else if (json_is_wanted(j, "TaggedAddresses"))
        node_tagged_addresses(j, address);
}

static bool has_node_meta(const struct instance_spec *spec)
{
    for (uint16_t k = 0; k < spec->n_meta; k++)
        if (consul_node_meta_name(spec->more->meta[k].key) != NULL)
            return true;
    return false;
}

void consul_write_node_meta(struct json *j, const char *key, const struct instance *i)
{
    if (!json_is_wanted(j, key))
        return;
    bool has_agent = !consul_is_external(i);
    if (!has_agent && !has_node_meta(i->spec)) {
        json_text(j, key, NULL);
        return;
    }
    json_open(j, key, '{');
    if (has_agent)
        json_text(j, "consul-network-segment", "");
    for (uint16_t k = 0; i != NULL && k < i->spec->n_meta; k++) {
        const struct meta *m = &i->spec->more->meta[k];
        const char *name = consul_node_meta_name(m->key);
        if (name != NULL)
            json_text_named(j, name, m->value);
    }
    json_close(j, '}');
}

void consul_write_node(struct json *j, const char *key, const struct http_server *s, const struct instance *i,
                       const char *name)
{
    if (!json_is_wanted(j, key))
        return;
    json_open(j, key, '{');
    consul_write_node_members(j, s, i, name);
    consul_write_node_meta(j, "Meta", i);
    json_uint(j, "CreateIndex", 1);
    json_uint(j, "ModifyIndex", 1);
    json_close(j, '}');
}

/* ── services ── */

void consul_write_tags(struct json *j, const char *key, const struct instance *i)
{
    if (!json_is_wanted(j, key))
        return;
    json_open(j, key, '[');
    for (uint16_t k = 0; k < i->spec->n_tags; k++)
        json_text(j, NULL, i->spec->more->tags[k]);
    json_close(j, ']');
}

void consul_write_address(struct json *j, const char *key, const struct instance *i)
{
    char address[ADDRESS_TEXT_MAX];
    if (json_is_wanted(j, key))
        json_text(j, key, instance_served_target(i, address));
}

/* Writes one member of TaggedAddresses. Its name is `meta_key` without the prefix META_TAGGED. */
static void tagged_address(struct json *j, const char *meta_key, const char *address, uint16_t port)
{
    json_name(j, meta_key + strlen(META_TAGGED));
    json_open(j, NULL, '{');
    json_text(j, "Address", address);
    json_uint(j, "Port", port);
    json_close(j, '}');
}

/* Writes an IP address of the instance under the key of its family, unless the client supplied that key. */
static void default_tagged_address(struct json *j, const struct instance_spec *spec, const char *address,
                                   const char *ipv4_key, const char *ipv6_key)
{
    bool is_ipv6 = strchr(address, ':') != NULL;
    const char *meta_key = is_ipv6 ? ipv6_key : ipv4_key;
    if (spec_meta(spec, meta_key) == NULL)
        tagged_address(j, meta_key, address, spec->port);
}

/* As Consul does, lists each of the one or two served IP addresses of an instance as a LAN and as a WAN address. */
static void default_tagged_addresses(struct json *j, const struct instance *i)
{
    const struct instance_spec *spec = i->spec;
    char text[ADDRESS_TEXT_MAX];
    bool has_omitted = syns_omitted(instance_shown_syns(i)) != 0;
    const char *addresses[2] = {has_omitted ? instance_served_target(i, text) : spec_address(spec, text)};
    size_t n = 1;
    char *comma = strchr(text, ',');
    if (comma != NULL) {
        *comma = '\0';
        addresses[n++] = comma + 1;
    }
    for (size_t k = 0; k < n; k++)
        default_tagged_address(j, spec, addresses[k], META_TAGGED "lan_ipv4", META_TAGGED "lan_ipv6");
    for (size_t k = 0; k < n; k++)
        default_tagged_address(j, spec, addresses[k], META_TAGGED "wan_ipv4", META_TAGGED "wan_ipv6");
}

void consul_write_tagged_addresses(struct json *j, const char *key, const struct instance *i)
{
    if (!json_is_wanted(j, key))
        return;
    json_open(j, key, '{');
    if (!i->spec->has_host)
        default_tagged_addresses(j, i);
    for (uint16_t k = 0; k < i->spec->n_meta; k++) {
        const struct meta *m = &i->spec->more->meta[k];
        if (!ascii_has_prefix(m->key, META_TAGGED))
            continue;
        const char *space = strchr(m->value, ' '); /* The value is "PORT ADDRESS". */
        if (space != NULL)
            tagged_address(j, m->key, space + 1, (uint16_t)number_at_start(m->value));
    }
    json_close(j, '}');
}

static bool has_user_meta(const struct instance_spec *spec)
{
    for (uint16_t k = 0; k < spec->n_meta; k++)
        if (!http_meta_is_reserved(spec->more->meta[k].key))
            return true;
    return false;
}

void consul_write_meta(struct json *j, const char *key, const struct instance *i, bool is_null_if_empty)
{
    if (!json_is_wanted(j, key))
        return;
    if (is_null_if_empty && !has_user_meta(i->spec)) {
        json_text(j, key, NULL);
        return;
    }
    json_open(j, key, '{');
    for (uint16_t k = 0; k < i->spec->n_meta; k++) {
        const struct meta *m = &i->spec->more->meta[k];
        if (!http_meta_is_reserved(m->key))
            json_text_named(j, m->key, m->value);
    }
    json_close(j, '}');
}

void consul_write_weights(struct json *j, const char *key, const struct instance *i)
{
    if (!json_is_wanted(j, key))
        return;
    json_open(j, key, '{');
    json_uint(j, "Passing", instance_weight(i));
    uint16_t weight = spec_warning_weight(i->spec, 1);
    json_uint(j, "Warning", i->has_share ? instance_weight(i) : instance_overridden_weight(i, weight));
    json_close(j, '}');
}

void consul_write_locality(struct json *j, const struct instance *i)
{
    const char *region = attribute_text(i->spec, ATTRIBUTE_REGION);
    const char *zone = spec_meta(i->spec, META_ZONE);
    if (region == NULL && zone == NULL)
        return;
    json_open(j, "Locality", '{');
    json_text(j, "Region", cstr_or_empty(region));
    if (zone != NULL)
        json_text(j, "Zone", zone);
    json_close(j, '}');
}

void consul_write_proxy(struct json *j, const char *proxy, const char *connect)
{
    if (!json_is_wanted(j, proxy) && !json_is_wanted(j, connect))
        return;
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

void consul_write_service(struct json *j, const char *key, const struct http_server *s, const struct instance *i)
{
    char id[HTTP_ID_MAX];
    if (!json_is_wanted(j, key))
        return;
    json_open(j, key, '{');
    json_text(j, "ID", http_service_id(i, id));
    json_text(j, "Service", i->service->name);
    consul_write_tags(j, "Tags", i);
    consul_write_address(j, "Address", i);
    consul_write_tagged_addresses(j, "TaggedAddresses", i);
    consul_write_meta(j, "Meta", i, true);
    json_uint(j, "Port", i->spec->port);
    consul_write_weights(j, "Weights", i);
    json_bool(j, "EnableTagOverride", spec_meta(i->spec, META_TAG_OVERRIDE) != NULL);
    consul_write_locality(j, i);
    consul_write_proxy(j, "Proxy", "Connect");
    json_uint(j, "CreateIndex", http_index(s, i->revision));
    json_uint(j, "ModifyIndex", http_index(s, i->revision));
    json_close(j, '}');
}
