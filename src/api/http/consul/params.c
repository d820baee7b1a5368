/* Applies the query parameters that several Consul-compatible endpoints share, such as the datacenter, tags and node
 * metadata. A request for data that this server does not have (another datacenter, namespace, partition or peer) fails,
 * because local instances would be the wrong response. */
#include "api/http/consul/consul.h"

#include <stdio.h>
#include <strings.h>

#include "api/http/consul/handlers.h"
#include "base/array.h"
#include "base/duration.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"

/* Returns true after setting an error response if the request names a namespace, partition, peer, sameness group or
 * segment other than the default one or a wildcard. */
static bool reject_scope(struct http_call *call)
{
    const struct {
        const char *name, *value, *local, *wildcard;
    } scopes[] = {
        {"ns", http_param(call, "ns"), "default", "*"},
        {"X-Consul-Namespace", call->request->namespace_name, "default", "*"},
        {"partition", http_param(call, "partition"), "default", ""},
        {"X-Consul-Partition", call->request->partition, "default", ""},
        {"peer", http_param(call, "peer"), "", ""},
        {"sameness-group", http_param(call, "sameness-group"), "", ""},
        {"sg", http_param(call, "sg"), "", ""},
        {"segment", http_param(call, "segment"), "", "_all"},
    };

    for (size_t i = 0; i < ARRAY_LEN(scopes); i++) {
        const char *value = scopes[i].value;
        if (cstr_is_empty(value))
            continue;
        if (strcmp(value, scopes[i].local) != 0 && strcmp(value, scopes[i].wildcard) != 0) {
            http_fail(call, 400, "%s \"%.64s\" is not supported: rollcall has a single catalog; remove the setting",
                      scopes[i].name, value);
            return true;
        }
    }
    return false;
}

/* Consul answers these routes locally whatever ?dc says, and client libraries add it to every request. */
static bool ignores_datacenter(const struct http_route *route)
{
    return ascii_has_prefix(route->pattern, "/v1/agent/") || route->run == consul_catalog_datacenters;
}

/* Returns true after setting an error response if the request names another datacenter. Routes that ignore ?dc are
 * exempt. */
static bool reject_datacenter(struct http_call *call)
{
    const char *dc = http_param(call, "dc");
    if (cstr_is_empty(dc))
        dc = http_param(call, "datacenter");
    if (cstr_is_empty(dc) || strcmp(dc, call->server->datacenter) == 0 || ignores_datacenter(call->route))
        return false;
    http_fail(call, 500, "No path to datacenter \"%.64s\": [http] datacenter is \"%s\"", dc, call->server->datacenter);
    return true;
}

/* Returns true after setting an error response if the consistency parameters conflict or are invalid. */
static bool reject_consistency(struct http_call *call)
{
    if (call->route->can_wait && http_param(call, "consistent") != NULL) {
        const char *mode = "cached";
        if (http_param(call, "stale") != NULL)
            mode = "stale";
        if (http_param(call, mode) != NULL) {
            http_fail(call, 400, "Cannot specify ?%s with ?consistent; remove one of them", mode);
            return true;
        }
    }
    const char *max_stale = http_param(call, "max_stale");
    uint64_t ignored_ms;
    if (!cstr_is_empty(max_stale) && duration_parse(max_stale, &ignored_ms) != 0) {
        http_fail(call, 400, "Invalid max_stale value \"%.40s\": expected a duration such as 5s", max_stale);
        return true;
    }
    return false;
}

bool consul_reject(struct http_call *call)
{
    if (reject_datacenter(call))
        return true;
    if (reject_consistency(call))
        return true;
    return reject_scope(call);
}

/* ── selecting instances ── */

/* Returns true if `has` accepts every value of a repeatable parameter. */
static bool has_all(const struct http_call *call, const char *name, const struct instance *i,
                    bool (*has)(const struct instance *i, const char *value))
{
    const struct http_target *t = &call->request->target;
    for (size_t p = 0; p < t->n_params; p++)
        if (strcmp(t->params[p].name, name) == 0 && !has(i, t->params[p].value))
            return false;
    return true;
}

static bool has_tag(const struct instance *i, const char *tag)
{
    for (uint16_t k = 0; k < i->spec->n_tags; k++)
        if (strcasecmp(i->spec->more->tags[k], tag) == 0)
            return true;
    return false;
}

/* Returns true if the instance's node has this metadata pair. `pair` is KEY:VALUE, or KEY for an empty value. A NULL
 * instance stands for this server's node. */
static bool has_node_meta(const struct instance *i, const char *pair)
{
    char key[HTTP_ID_MAX];
    int key_len = (int)strcspn(pair, ":");
    snprintf(key, sizeof(key), META_NODE_META "%.*s", key_len, pair);
    const char *wanted = "";
    if (pair[key_len] == ':')
        wanted = pair + key_len + 1;
    if (!consul_is_external(i)) /* A server or a host has only this pair. */
        return strcmp(key, META_NODE_META "consul-network-segment") == 0 && wanted[0] == '\0';
    const char *value = spec_meta(i->spec, key);
    return cstr_equal(value, wanted);
}

bool consul_has_tags(const struct http_call *call, const struct instance *i)
{
    return has_all(call, "tag", i, has_tag);
}

bool consul_has_node_meta(const struct http_call *call, const struct instance *i)
{
    return has_all(call, "node-meta", i, has_node_meta);
}

bool consul_is_on_node(const struct http_server *s, const struct instance *i, const char *node)
{
    return consul_names_node(node, consul_node_name(s, i));
}

bool consul_filter_matches(struct http_call *call)
{
    return call->filter == NULL || http_filter_matches(call->filter, &call->filter_cost);
}

bool consul_passes_filter(struct http_call *call, const struct instance *i, consul_element_fn *write)
{
    if (call->filter != NULL)
        write(call, http_filter_begin(call->filter), i);
    return consul_filter_matches(call);
}

bool consul_check_passes_filter(struct http_call *call, const struct instance *i, const struct consul_check *c)
{
    if (call->filter != NULL)
        consul_write_check(http_filter_begin(call->filter), call, i, c, 0);
    return consul_filter_matches(call);
}
