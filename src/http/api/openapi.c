/* GET /v1/openapi.json: generates an OpenAPI description solely from the route tables, so it cannot become outdated. */
#include <stdio.h>

#include "base/json.h"
#include "http/http.h"
#include "http/routes.h"

#define NAME_MAX_LEN 64
#define PATH_SIZE    256
#define BLOCKING     "index wait stale consistent"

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

/* Writes an OpenAPI parameter whose name is the first `len` bytes of `name`. `in` is "path" or "query". */
static void write_parameter(struct json *j, const char *name, size_t len, const char *in)
{
    char text[NAME_MAX_LEN];
    snprintf(text, sizeof(text), "%.*s", (int)len, name);
    json_open(j, NULL, '{');
    json_text(j, "name", text);
    json_text(j, "in", in);
    json_bool(j, "required", strcmp(in, "path") == 0);
    json_open(j, "schema", '{');
    json_text(j, "type", "string");
    json_close(j, '}');
    json_close(j, '}');
}

/* Writes an OpenAPI parameter for each of the space-separated `names`, which may be NULL. */
static void write_query_parameters(struct json *j, const char *names)
{
    while (names != NULL && *names != '\0') {
        size_t len = strcspn(names, " ");
        write_parameter(j, names, len, "query");
        names += len;
        names += strspn(names, " ");
    }
}

static void write_response(struct json *j, const char *status, const char *description)
{
    json_open(j, status, '{');
    json_text(j, "description", description);
    json_close(j, '}');
}

static void write_operation(struct json *j, const char *method, const struct http_route *r)
{
    json_open(j, method, '{');
    json_text(j, "summary", r->help);
    json_open(j, "parameters", '[');
    for (const char *at = http_pattern_arg(r->pattern); at != NULL; at = http_pattern_arg(at))
        write_parameter(j, at + 1, strcspn(at + 1, "/"), "path");
    write_query_parameters(j, r->query);
    if (r->can_wait)
        write_query_parameters(j, BLOCKING);
    json_close(j, ']');
    if (r->right == RIGHT_NONE) {
        json_open(j, "security", '[');
        json_close(j, ']');
    }
    json_open(j, "responses", '{');
    write_response(j, "200", "The request succeeded.");
    if (r->right != RIGHT_NONE)
        write_response(j, "403", "The token does not permit this operation.");
    write_response(j, "default", "The request failed; the body contains the error message.");
    json_close(j, '}');
    json_close(j, '}');
}

/* Returns true if no earlier route has the same pattern. OpenAPI lists each path once, with all its methods. */
static bool is_first_with_pattern(const struct http_route *row)
{
    for (const struct http_route *const *table = http_routes; *table != NULL; table++) {
        for (const struct http_route *r = *table; r->pattern != NULL; r++)
            if (strcmp(r->pattern, row->pattern) == 0)
                return r == row;
    }
    return true;
}

/* Writes the OpenAPI entry for the path of `row`, with the operations of all routes that have the same pattern. */
static void write_path_item(struct json *j, const struct http_route *row)
{
    static const struct {
        unsigned method;
        const char *name;
    } methods[] = {{HTTP_GET, "get"}, {HTTP_PUT, "put"}, {HTTP_POST, "post"}, {HTTP_DELETE, "delete"}};
    char text[PATH_SIZE];
    format_path(row->pattern, text);
    json_open(j, text, '{');
    for (const struct http_route *const *table = http_routes; *table != NULL; table++) {
        for (const struct http_route *r = *table; r->pattern != NULL; r++) {
            if (strcmp(r->pattern, row->pattern) != 0)
                continue;
            for (size_t i = 0; i < sizeof(methods) / sizeof(methods[0]); i++)
                if ((r->methods & methods[i].method) != 0)
                    write_operation(j, methods[i].name, r);
        }
    }
    json_close(j, '}');
}

static void write_head(struct json *j, const char *version)
{
    json_text(j, "openapi", "3.0.3");
    json_open(j, "info", '{');
    json_text(j, "title", "rollcall");
    json_text(j, "version", version);
    json_close(j, '}');
    json_open(j, "components", '{');
    json_open(j, "securitySchemes", '{');
    json_open(j, "token", '{');
    json_text(j, "type", "http");
    json_text(j, "scheme", "bearer");
    json_close(j, '}');
    json_close(j, '}');
    json_close(j, '}');
    json_open(j, "security", '[');
    json_open(j, NULL, '{');
    json_open(j, "token", '[');
    json_close(j, ']');
    json_close(j, '}');
    json_close(j, ']');
}

static enum http_outcome openapi(struct http_call *call)
{
    if (!http_response_begin(call, 200, "application/json"))
        return HTTP_RESPONDED;
    struct json j = json_begin(&call->response->body, http_param(call, "pretty") != NULL);
    json_open(&j, NULL, '{');
    write_head(&j, call->server->version);
    json_open(&j, "paths", '{');
    for (const struct http_route *const *table = http_routes; *table != NULL; table++) {
        for (const struct http_route *r = *table; r->pattern != NULL; r++)
            if (is_first_with_pattern(r))
                write_path_item(&j, r);
    }
    json_close(&j, '}');
    json_close(&j, '}');
    return HTTP_RESPONDED;
}

const struct http_route http_openapi_routes[] = {
    {HTTP_GET, "/v1/openapi.json", RIGHT_ANY, openapi, .query = "pretty",
     .help = "Returns the OpenAPI description of this API."},
    {.pattern = NULL},
};
