/* Writes the path and query parameters of each HTTP route into the OpenAPI document. */

#include "api/http/http.h"
#include "api/http/openapi/schema.h"
#include "base/array.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"

/* A parameter has the first row with its name whose path is a prefix of the route's pattern. */
static const struct parameter {
    const char *name; /* starts with a colon for a placeholder */
    const char *path, *type, *help;
} parameters[] = {
    {":check", "/", "string", "A CheckID."},
    {":file", "/", "string", "The name of the file."},
    {":host", "/", "string", "An IP address, or the name of a host or a cluster node."},
    {":id", "/", "string", "The ID of the instance."},
    {":key", "/", "string", "The key."},
    {":name", "/", "string", "A service or a DNS name."},
    {":node", "/", "string", "The name or the ID of a node."},
    {":region", "/", "string", "The name of a region."},
    {":service", "/v1/agent/service/", "string", "A ServiceID."},
    {":service", "/v1/agent/health/service/id/", "string", "A ServiceID."},
    {":service", "/v1/alerts/", "string", "The name of a service, or a pattern such as web-*."},
    {":service", "/v1/silences/", "string", "The name of a service, or a pattern such as web-*."},
    {":service", "/", "string", "The name of a service."},
    {":state", "/", "string", "passing, warning, critical or any."},
    {":tag", "/", "string", "The tag."},

    {"answer", "/", "optional AnswerMode", "The new answer mode."},
    {"audit", "/", "optional flag", "Adds the changes, and the failures that have raised no alert."},
    {"consistent", "/", "optional flag", "Includes all writes that any node has acknowledged."},
    {"count", "/", "optional integer", "The maximum number of events (default: 100, or all with since)."},
    {"cursor", "/", "optional string", "The cursor of the previous response. Without it, a new reader starts."},
    {"drain", "/v1/hosts/", "one of yes no", "Starts or ends the drain."},
    {"drain", "/v1/regions/", "one of yes no", "Starts or ends the drain."},
    {"drain", "/", "optional one of yes no", "Starts or ends the drain. It excludes an override or a share."},
    {"duration", "/", "string", "The duration of the silence, such as 2h; 0 ends it."},
    {"enable", "/", "boolean", "Starts or ends the maintenance."},
    {"id", "/v1/alerts/", "optional string", "The ID or the address of an instance (default: all)."},
    {"id", "/v1/forecast", "optional string", "The instance of the service to drain."},
    {"filter", "/", "optional string", "An expression that selects elements; see rollcall-http(7)."},
    {"force", "/", "optional one of yes", "Accepts an unknown service, tag or region."},
    {"format", "/", "optional string", "With the value text, the body is only the status."},
    {"from", "/", "optional integer", "The revision to resume from. The header Last-Event-ID takes precedence."},
    {"hash", "/", "optional string", "Waits until the ContentHash differs from this value."},
    {"host", "/", "optional string", "The host to drain, by its address or its name."},
    {"index", "/", "optional integer", "Waits for a change after this X-Consul-Index."},
    {"keys", "/", "optional flag", "Lists the keys."},
    {"last", "/", "optional integer", "Starts with this number of recent changes."},
    {"name", "/v1/queries", "optional string", "The service or the domain whose queries are read (default: all)."},
    {"name", "/", "string", "The DNS name to query."},
    {"near", "/", "optional string", "Lists the instances of this node first; _agent is this server."},
    {"node-meta", "/", "optional array of string", "Selects the nodes that have all these KEY:VALUE pairs."},
    {"note", "/v1/silences/", "optional string", "The reason for the silence."},
    {"note", "/", "optional string", "The output of the check."},
    {"passing", "/", "optional boolean",
     "Omits standbys and instances that are not passing. An empty value means true."},
    {"port", "/", "optional string", "The named port to scrape. Instances without it are omitted."},
    {"portless", "/", "optional flag", "Includes the instances without a port."},
    {"pretty", "/", "optional flag", "Indents the JSON."},
    {"priority", "/", "optional uint16", "The new priority."},
    {"reason", "/", "optional string", "The reason, which is shown with the drain or the share."},
    {"recurse", "/", "optional flag", "Reads all keys."},
    {"region", "/", "optional string", "The region to drain, for the service or for all."},
    {"replace-existing-checks", "/", "optional boolean", "Removes the checks that the request does not have."},
    {"reset", "/", "optional one of yes", "Removes the override."},
    {"routing", "/", "optional flag", "Adds the service's DNS names, and how its traffic is divided."},
    {"segment", "/", "optional one of _all", "Has no effect."},
    {"service", "/v1/forecast", "optional string", "The service of the instance, the tag or the region."},
    {"service", "/v1/history", "optional string", "Selects the events of a service, or of a pattern such as web-*."},
    {"service", "/v1/regions/", "optional string", "Selects the instances of one service."},
    {"service", "/", "optional string", "Selects the events of one service."},
    {"share", "/", "optional integer", "The percentage of the service's traffic that the tag gets."},
    {"since", "/", "optional string", "The start of the period, such as 1d, 18:00 or 2026-12-19T18:00:00Z."},
    {"stale", "/", "optional flag", "Reads this node's copy of the registry, as by default."},
    {"tag", "/v1/forecast", "optional string", "The tag of the service to drain."},
    {"tag", "/v1/prometheus", "optional string", "Selects the instances with this tag."},
    {"tag", "/", "optional array of string", "Selects the instances that have all these tags."},
    {"top", "/", "optional flag", "Returns rankings instead of the queries."},
    {"type", "/", "optional string", "The record type (default: A)."},
    {"until", "/", "optional string", "The end of the period, in the same forms as since."},
    {"wait", "/", "optional string", "The maximum time to wait, such as 30s (default: 5m; at most 10m)."},
    {"wan", "/", "optional flag", "Has no effect."},
    {"weight", "/", "optional positive16", "The new weight, at least 1."},
};

static const struct parameter *find_parameter(const struct http_route *r, const char *name)
{
    static const struct parameter undescribed = {.type = "optional string"}; /* The test rejects its NULL help. */
    for (size_t i = 0; i < ARRAY_LEN(parameters); i++) {
        const struct parameter *p = &parameters[i];
        if (strcmp(p->name, name) == 0 && ascii_has_prefix(r->pattern, p->path))
            return p;
    }
    return &undescribed;
}

static void write_parameter(struct json *j, const struct http_route *r, const char *name)
{
    const struct parameter *p = find_parameter(r, name);
    const char *type = p->type;
    bool is_optional = schema_take_optional(&type);
    json_open(j, NULL, '{');
    if (name[0] == ':') {
        json_text(j, "name", name + 1);
        json_text(j, "in", "path");
    } else {
        json_text(j, "name", name);
        json_text(j, "in", "query");
    }
    json_text(j, "description", p->help);
    if (!is_optional)
        json_bool(j, "required", true);
    if (strcmp(type, "flag") == 0)
        json_bool(j, "allowEmptyValue", true);
    schema_write(j, "schema", type, NULL);
    json_close(j, '}');
}

/* `names` is separated by spaces, and may be NULL. */
static void write_query(struct json *j, const struct http_route *r, const char *names)
{
    char name[HTTP_WORD_SIZE];
    while (http_take_word(&names, name))
        write_parameter(j, r, name);
}

void parameters_write(struct json *j, const struct http_route *r)
{
    char name[HTTP_WORD_SIZE];
    json_open(j, "parameters", '[');
    for (const char *at = http_pattern_arg(r->pattern); at != NULL; at = http_pattern_arg(at)) {
        CSTR_COPY_UNTIL(name, at, "/");
        write_parameter(j, r, name);
    }
    write_query(j, r, r->query);
    if (r->can_wait)
        write_query(j, r, "index wait stale consistent");
    if (r->returns != NULL)
        write_query(j, r, "pretty");
    json_close(j, ']');
}
