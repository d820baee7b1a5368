/* GET /v1/openapi.json: generates the OpenAPI description from the route tables and the types that they name.
 *
 * The version is 3.0, which more client generators read than 3.1. The schemas describe the usual form of a request,
 * because one that had every accepted spelling would make each member a union of types. */
#include <ctype.h>
#include <stdio.h>

#include "api/http/http.h"
#include "api/http/openapi/schema.h"
#include "api/http/routes.h"
#include "base/array.h"

#define PATH_SIZE      256
#define TEXT           "text/plain"
#define ALWAYS_MISSING "/v1/kv/:key" /* the only route that never responds with 200 */

static const char description[] =
    "The HTTP API of rollcalld; see rollcall-http(7). The schemas describe the usual form of a request. Like Consul, "
    "the server also accepts keys in any letter case and with underscores, numbers as strings, and empty values, which "
    "mean that a member is not set. It may not validate a member that has no effect. "
    "Later versions may add members to responses. "
    "In the stream of /v1/events, the data of an event such as `change` has the schema ChangeEvent.";

struct api_response {
    const char *key; /* the status, or the name of a shared response */
    const char *help;
    const char *returns, *media; /* as in struct http_route */
};

static const struct api_response errors[] = {
    {"Invalid", "The request is invalid. The body says why.", NULL, TEXT},
    {"Denied", "The token is unknown or does not permit the operation, or another site sent the request.", NULL, TEXT},
    {"Failed",
     "The body says why the request failed. The status is 404 for something unknown, 413 for a body that is too large, "
     "421 for a Host that is not allowed, 429 for an exceeded limit, and 500 or 503 for other errors.",
     NULL, TEXT},
};

/* The responses that only some routes have. */
static const struct {
    const char *pattern;
    struct api_response response;
} other_responses[] = {
    {"/v1/agent/service/:service", {"404", "The ServiceID is unknown.", NULL, TEXT}},
    {"/v1/agent/service/maintenance/:service", {"404", "The ServiceID is unknown.", NULL, TEXT}},
    {"/v1/agent/health/service/name/:service", {"404", "This server has no such instance.", "null", TEXT}},
    {"/v1/agent/health/service/name/:service", {"429", "The worst is warning.", "array of ConsulAgentHealth", TEXT}},
    {"/v1/agent/health/service/name/:service", {"503", "The worst is critical.", "array of ConsulAgentHealth", TEXT}},
    {"/v1/agent/health/service/id/:service", {"404", "The ServiceID is unknown.", "null", TEXT}},
    {"/v1/agent/health/service/id/:service", {"429", "The status is warning.", "ConsulAgentHealth", TEXT}},
    {"/v1/agent/health/service/id/:service", {"503", "The status is critical.", "ConsulAgentHealth", TEXT}},
    {"/v1/kv/:key", {"404", "The key does not exist.", NULL, NULL}},
    {"/v1/kv/", {"404", "With recurse: no key exists.", NULL, NULL}},
    {"/v3/discovery:endpoints", {"304", "The client has the current version.", NULL, NULL}},
    {"/", {"304", "If-None-Match has the current ETag.", NULL, NULL}},
    {"/page/:file", {"304", "If-None-Match has the current ETag.", NULL, NULL}},
    {"/page/:file", {"404", "The file does not exist.", NULL, TEXT}},
};

/* "/v1/x/:id" becomes "/v1/x/{id}". */
static void format_path(const char *pattern, char out[PATH_SIZE])
{
    const char *arg = http_pattern_arg(pattern);
    size_t len = 0;
    for (; *pattern != '\0' && len < PATH_SIZE - 2; pattern++) {
        if (pattern != arg) {
            out[len++] = *pattern;
            continue;
        }
        size_t n = strcspn(pattern + 1, "/");
        len += (size_t)snprintf(out + len, PATH_SIZE - len, "{%.*s}", (int)n, pattern + 1);
        pattern += n;
        arg = http_pattern_arg(pattern);
    }
    out[len] = '\0';
}

/* ── operations ── */

/* Writes the media types of a body, unless it has none. `json_type` and `media` are as in struct http_route. */
static void write_content(struct json *j, const char *json_type, const char *media)
{
    char name[HTTP_WORD_SIZE];
    if (json_type == NULL && media == NULL)
        return;
    json_open(j, "content", '{');
    if (json_type != NULL) {
        json_open(j, "application/json", '{');
        schema_write(j, "schema", json_type, NULL);
        json_close(j, '}');
    }
    while (http_take_word(&media, name)) {
        json_open(j, name, '{');
        schema_write(j, "schema", "string", NULL);
        json_close(j, '}');
    }
    json_close(j, '}');
}

static void write_response(struct json *j, const struct api_response *response)
{
    json_open(j, response->key, '{');
    json_text(j, "description", response->help);
    write_content(j, response->returns, response->media);
    json_close(j, '}');
}

static void write_success(struct json *j, const struct http_route *r)
{
    json_open(j, "200", '{');
    json_text(j, "description", "The request succeeded.");
    if (r->can_wait) {
        json_open(j, "headers", '{');
        json_open(j, "X-Consul-Index", '{');
        schema_write(j, "schema", "integer", "The index for the next blocking query.");
        json_close(j, '}');
        json_close(j, '}');
    }
    write_content(j, r->returns, r->media);
    json_close(j, '}');
}

static void write_error_reference(struct json *j, const char *status, const char *name)
{
    char path[PATH_SIZE];
    snprintf(path, sizeof(path), "#/components/responses/%s", name);
    json_open(j, status, '{');
    json_text(j, "$ref", path);
    json_close(j, '}');
}

static void write_responses(struct json *j, const struct http_route *r)
{
    json_open(j, "responses", '{');
    if (strcmp(r->pattern, ALWAYS_MISSING) != 0)
        write_success(j, r);
    for (size_t i = 0; i < ARRAY_LEN(other_responses); i++)
        if (strcmp(other_responses[i].pattern, r->pattern) == 0)
            write_response(j, &other_responses[i].response);
    write_error_reference(j, "400", "Invalid");
    if (r->right != RIGHT_NONE)
        write_error_reference(j, "403", "Denied");
    write_error_reference(j, "default", "Failed");
    json_close(j, '}');
}

/* Client generators name their methods after this. GET /v1/services/:service becomes "get_v1_services_service". */
static void write_operation_id(struct json *j, const char *method, const char *pattern)
{
    char id[PATH_SIZE];
    size_t len = (size_t)snprintf(id, sizeof(id), "%s", method);
    for (const char *at = pattern; *at != '\0' && len < sizeof(id) - 1; at++)
        if (isalnum((unsigned char)*at))
            id[len++] = *at;
        else if (isalnum((unsigned char)at[1]))
            id[len++] = '_';
    id[len] = '\0';
    json_text(j, "operationId", id);
}

static void write_operation(struct json *j, const char *method, const struct http_route *r)
{
    json_open(j, method, '{');
    write_operation_id(j, method, r->pattern);
    json_text(j, "summary", r->help);
    if (r->is_write && strcmp(method, "get") == 0)
        json_bool(j, "deprecated", true);
    parameters_write(j, r);
    if (r->body != NULL) {
        json_open(j, "requestBody", '{');
        json_bool(j, "required", true);
        write_content(j, r->body, NULL);
        json_close(j, '}');
    }
    if (r->right == RIGHT_NONE) {
        json_open(j, "security", '[');
        json_close(j, ']');
    }
    write_responses(j, r);
    json_close(j, '}');
}

/* Returns true if no earlier route has the same pattern. OpenAPI lists each path once, with all its methods. */
static bool is_first_with_pattern(const struct http_route *row)
{
    HTTP_FOR_EACH_ROUTE (r)
        if (strcmp(r->pattern, row->pattern) == 0)
            return r == row;
    return true;
}

/* Writes the OpenAPI entry for the path of `row`, with the operations of all routes that have the same pattern. */
static void write_path_item(struct json *j, const struct http_route *row)
{
    char text[PATH_SIZE];
    format_path(row->pattern, text);
    json_open(j, text, '{');
    HTTP_FOR_EACH_ROUTE (r) {
        if (strcmp(r->pattern, row->pattern) != 0)
            continue;
        for (const struct http_method_name *m = http_methods; m->name != NULL; m++)
            if ((r->methods & m->method) != 0)
                write_operation(j, m->lower_case, r);
    }
    json_close(j, '}');
}

/* ── the document ── */

static void write_components(struct json *j)
{
    json_open(j, "components", '{');
    json_open(j, "securitySchemes", '{');
    json_open(j, "token", '{');
    json_text(j, "type", "http");
    json_text(j, "scheme", "bearer");
    json_close(j, '}');
    json_close(j, '}');
    json_open(j, "responses", '{');
    for (size_t i = 0; i < ARRAY_LEN(errors); i++)
        write_response(j, &errors[i]);
    json_close(j, '}');
    json_open(j, "schemas", '{');
    schema_write_named_types(j);
    json_close(j, '}');
    json_close(j, '}');
}

static void write_head(struct json *j, const char *version)
{
    json_text(j, "openapi", "3.0.3");
    json_open(j, "info", '{');
    json_text(j, "title", "rollcall");
    json_text(j, "version", version);
    json_text(j, "description", description);
    json_close(j, '}');
    json_open(j, "servers", '[');
    json_open(j, NULL, '{');
    json_text(j, "url", "/");
    json_close(j, '}');
    json_close(j, ']');
    json_open(j, "security", '[');
    json_open(j, NULL, '{');
    json_open(j, "token", '[');
    json_close(j, ']');
    json_close(j, '}');
    json_close(j, ']');
}

static enum http_outcome openapi(struct http_call *call)
{
    http_response_begin(call, 200, "application/json");
    struct json j = json_begin(&call->response->body, http_param(call, "pretty") != NULL);
    json_open(&j, NULL, '{');
    write_head(&j, call->server->version);
    json_open(&j, "paths", '{');
    HTTP_FOR_EACH_ROUTE (r)
        if (is_first_with_pattern(r))
            write_path_item(&j, r);
    json_close(&j, '}');
    write_components(&j);
    json_close(&j, '}');
    return HTTP_RESPONDED;
}

const struct http_route http_openapi_routes[] = {
    {HTTP_GET, "/v1/openapi.json", RIGHT_ANY, openapi, .returns = "OpenAPIDocument",
     .help = "Returns the OpenAPI description of this API."},
    {.pattern = NULL},
};
