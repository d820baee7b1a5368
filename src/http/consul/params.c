/* Request parameters that several Consul routes share. A request for data that this server does not have (another
 * datacenter, namespace, partition or peer) fails, because local instances would be the wrong response. */
#include "http/consul/consul.h"

#include <stdio.h>
#include <strings.h>

#include "base/duration.h"

#define PARSE_COST 8  /* time to filter a byte of JSON, relative to writing it */
#define REGEX_COST 64 /* the same with the slowest regular expressions */

static bool is_set(const char *value)
{
    return value != NULL && value[0] != '\0';
}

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
    for (size_t i = 0; i < sizeof(scopes) / sizeof(scopes[0]); i++) {
        const char *value = scopes[i].value;
        if (is_set(value) && strcmp(value, scopes[i].local) != 0 && strcmp(value, scopes[i].wildcard) != 0) {
            (void)http_fail(call, 400,
                            "%s \"%.64s\" is not supported: rollcall has a single catalog; remove the setting",
                            scopes[i].name, value);
            return true;
        }
    }
    return false;
}

/* Consul answers these routes locally whatever ?dc says, and client libraries add it to every request. */
static bool is_local(const struct http_route *route)
{
    return strncmp(route->pattern, "/v1/agent/", 10) == 0 || route->run == consul_catalog_datacenters;
}

bool consul_reject(struct http_call *call)
{
    const char *dc = http_param(call, is_set(http_param(call, "dc")) ? "dc" : "datacenter");
    const char *max_stale = http_param(call, "max_stale"),
               *mode = http_param(call, "stale") != NULL ? "stale" : "cached";
    uint64_t ms;
    if (is_set(dc) && strcmp(dc, call->server->datacenter) != 0 && !is_local(call->route))
        (void)http_fail(call, 500, "No path to datacenter \"%.64s\": [http] datacenter is \"%s\"", dc,
                        call->server->datacenter);
    else if (call->route->can_wait && http_param(call, mode) != NULL && http_param(call, "consistent") != NULL)
        (void)http_fail(call, 400, "Cannot specify ?%s with ?consistent; remove one of them", mode);
    else if (is_set(max_stale) && duration_parse_compound(max_stale, &ms) != 0)
        (void)http_fail(call, 400, "Invalid max_stale value \"%.40s\": expected a duration such as 5s", max_stale);
    else
        return reject_scope(call);
    return true;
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

/* `pair` is KEY:VALUE, or KEY for an empty value. */
static bool has_node_meta(const struct instance *i, const char *pair)
{
    char key[HTTP_ID_MAX];
    int len = (int)strcspn(pair, ":");
    const char *wanted = pair + len + (pair[len] == ':');
    snprintf(key, sizeof(key), META_NODE_META "%.*s", len, pair);
    if (i == NULL || spec_meta(i->spec, META_NODE) == NULL)
        return strcmp(key, META_NODE_META "consul-network-segment") == 0 && wanted[0] == '\0';
    const char *value = spec_meta(i->spec, key);
    return value != NULL && strcmp(value, wanted) == 0;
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
    char id[CONSUL_NODE_ID_MAX];
    const char *name = consul_node_name(s, i);
    return strcasecmp(name, node) == 0 ||
           (strlen(node) == sizeof(id) - 1 && strcmp(consul_node_id(name, id), node) == 0);
}

bool consul_filter(struct http_call *call, struct json *j, const struct http_mark *mark)
{
    const char *text = http_param(call, "filter");
    if (is_set(text))
        call->filter_cost += (j->out->len - mark->len) * (strstr(text, "matches") != NULL ? REGEX_COST : PARSE_COST);
    return http_filter_apply(text, call->route->selectors, j, mark);
}
