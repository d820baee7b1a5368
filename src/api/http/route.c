/* Routes each HTTP request to its handler, authorizes it, and implements the common part of Consul-style blocking
 * queries.
 *
 * Errors use Consul's status codes and messages: 404 for an unknown path, 405 with an Allow header for an unsupported
 * method, 403 for an unknown or insufficient token, and 400 for an invalid ?index or ?wait. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/http/consul/consul.h"
#include "api/http/http.h"
#include "api/http/list.h"
#include "api/http/origin.h"
#include "api/http/routes.h"
#include "base/duration.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"

#define WAIT_DEFAULT_MS (5 * 60 * 1000)
#define WAIT_MAX_MS     (10 * 60 * 1000)
#define JITTER_DIVISOR  16 /* extends each wait by up to 1/16, so that waits do not expire together */

const struct http_route *const http_routes[] = {http_consul_routes, http_api_routes, http_page_routes,
                                                http_openapi_routes, NULL};

const struct http_method_name http_methods[] = {
    {HTTP_DELETE, "DELETE", "delete"}, {HTTP_GET, "GET", "get"}, {HTTP_OPTIONS, "OPTIONS", "options"},
    {HTTP_POST, "POST", "post"},       {HTTP_PUT, "PUT", "put"}, {.name = NULL},
};

/* ── responses ── */

struct http_response *http_response_ref(struct http_response *r)
{
    r->refs++;
    return r;
}

void http_response_unref(struct http_response *r)
{
    if (r == NULL)
        return;
    r->refs--;
    if (r->refs > 0)
        return;
    if (r->io_response != NULL)
        r->free_io_response(r->io_response);
    if (r->total_bytes != NULL)
        *r->total_bytes -= r->body.len;
    http_list_writer_free(r->writer);
    buf_fini(&r->body);
    free(r);
}

void http_response_header(struct http_response *r, const char *name, const char *fmt, ...)
{
    va_list args;
    if (r->n_headers == HTTP_HEADERS_MAX)
        return;
    struct http_header *h = &r->headers[r->n_headers++];
    h->name = name;
    va_start(args, fmt);
    vsnprintf(h->value, sizeof(h->value), fmt, args);
    va_end(args);
}

void http_response_begin(struct http_call *call, uint16_t status, const char *type)
{
    struct http_response *r = xmalloc(sizeof(*r));
    *r = (struct http_response){.refs = 1, .status = status, .type = type};
    http_response_unref(call->response);
    call->response = r;
    if (call->is_consul) { /* Consul sends these headers even with errors */
        http_response_header(r, "Vary", "Accept-Encoding");
        http_response_header(r, "X-Consul-Default-Acl-Policy", "%s", call->server->tokens != NULL ? "deny" : "allow");
    }
}

enum http_outcome http_fail(struct http_call *call, uint16_t status, const char *fmt, ...)
{
    char text[ERR_TEXT_MAX + 64];
    va_list args;
    http_response_begin(call, status, "text/plain; charset=utf-8");
    va_start(args, fmt);
    vsnprintf(text, sizeof(text), fmt, args);
    va_end(args);
    for (const char *at = text; *at != '\0';) { /* a quoted value may be invalid UTF-8, or cut inside a character */
        size_t len = utf8_char_len((const uint8_t *)at, strlen(at));
        buf_append(&call->response->body, at, len);
        at += MAX(len, 1); /* skips an invalid byte */
    }
    return HTTP_RESPONDED;
}

/* ── parameters ── */

bool http_take_word(const char **list, char word[HTTP_WORD_SIZE])
{
    if (*list == NULL || **list == '\0')
        return false;
    size_t len = strcspn(*list, " ");
    must(len < HTTP_WORD_SIZE);
    cstr_from_bytes(word, *list, len);
    *list += len;
    *list += strspn(*list, " ");
    return true;
}

const char *http_param(const struct http_call *call, const char *name)
{
    const struct http_target *t = &call->request->target;
    for (size_t i = 0; i < t->n_params; i++)
        if (strcmp(t->params[i].name, name) == 0)
            return t->params[i].value;
    return NULL;
}

/* Lua formats a number of 10^14 or more as in "1.79e+15". The '+' may have been decoded to a space. */
static bool is_lua_exponent(const char *text)
{
    int end = 0;
    (void)sscanf(text, "%*[0-9.]e%*1[+ ]1%*1[4-9]%n", &end);
    return end > 0 && text[end] == '\0';
}

/* Parses ?index, which defaults to 0. Returns false if it is invalid. An index in Lua's exponent notation is not from
 * this server, so it counts as 0 and the client receives a current one. */
static bool read_index(const struct http_call *call, uint64_t *out)
{
    const char *text = http_param(call, "index");
    *out = 0;
    if (cstr_is_empty(text) || is_lua_exponent(text))
        return true;
    return number_parse(text, 0, UINT64_MAX, out);
}

uint64_t http_client_index(const struct http_call *call)
{
    uint64_t index;
    if (!read_index(call, &index))
        return 0;
    return index;
}

/* Parses ?wait, with its default and its maximum. Returns false if it is invalid. */
static bool read_wait(const struct http_call *call, uint64_t *ms)
{
    const char *text = http_param(call, "wait");
    *ms = WAIT_DEFAULT_MS;
    if (cstr_is_empty(text))
        return true;
    if (duration_parse(text, ms) != 0)
        return false;
    if (*ms == 0)
        *ms = WAIT_DEFAULT_MS;
    *ms = MIN(*ms, WAIT_MAX_MS);
    return true;
}

bool http_prepare_wait(struct http_call *call, enum http_topic topic, const char *service)
{
    uint64_t wait_ms;
    if (call->is_timed_out)
        return false;
    if (call->wait.until_ms == 0) {
        read_wait(call, &wait_ms);
        wait_ms += rng_below(&call->server->rng, (uint32_t)(wait_ms / JITTER_DIVISOR) + 1);
        call->wait.until_ms = call->server->time->now_ms + wait_ms;
    }
    call->wait.topic = topic;
    if (topic == TOPIC_SERVICE && strlen(service) <= SERVICE_NAME_MAX)
        label_fold(service, call->wait.service);
    return true;
}

bool http_wait_if_unchanged(struct http_call *call, enum http_topic topic, const char *service, uint64_t index)
{
    uint64_t known = http_client_index(call);
    if (known == 0 || index > known)
        return false;
    if (known > index && !http_accept_index(call->server, known))
        return false;
    return http_prepare_wait(call, topic, service);
}

/* ── authorization ── */

bool http_is_allowed(const struct http_call *call, enum access_right right, const char *service)
{
    return access_allows(&call->access, right, service);
}

enum http_outcome http_deny(struct http_call *call, enum access_right right, const char *service)
{
    struct err e;
    if (call->server->tokens != NULL)
        return http_fail(call, 403, "Permission denied");
    if (access_explain_refusal(&call->access, right, service, &e) == ERR_UNAVAILABLE)
        return http_fail(call, 503, "%s", e.text);
    return http_fail(call, 403, "Permission denied: %s", e.text);
}

static bool is_joining(const struct http_call *call)
{
    const bool *flag = call->server->app.is_joining;
    return flag != NULL && *flag;
}

static enum http_outcome refuse_while_joining(struct http_call *call)
{
    return http_fail(call, 503, "this node has not loaded the registry from etcd yet; use another node");
}

bool http_call_authorize(struct http_call *call)
{
    const char *secret = call->request->token;
    access_login(&call->access, call->server->tokens, secret);
    if (http_is_allowed(call, call->route->right, call->args[0]))
        return true;
    bool is_unknown_token = secret != NULL && call->access.token == NULL;
    if (call->stream != NULL)
        return false;
    if (is_joining(call) && !access_is_authenticated(&call->access)) /* The stored tokens are not loaded either. */
        refuse_while_joining(call);
    else if (is_unknown_token)
        http_fail(call, 403, "ACL not found");
    else
        http_deny(call, call->route->right, call->args[0]);
    return false;
}

/* ── routing ── */

/* Responds to a method that the path does not support, with an Allow header that lists `methods` and OPTIONS. The
 * status is 200 for an OPTIONS request, and otherwise 405. */
static void respond_with_allowed_methods(struct http_call *call, unsigned methods)
{
    char allow[sizeof(",DELETE,GET,OPTIONS,POST,PUT")] = "";
    for (const struct http_method_name *m = http_methods; m->name != NULL; m++) {
        if ((m->method & (methods | HTTP_OPTIONS)) != 0) {
            strcat(allow, ",");
            strcat(allow, m->name);
        }
    }
    if (call->request->method == HTTP_OPTIONS)
        http_response_begin(call, 200, NULL);
    else
        http_fail(call, 405, "method %.16s not allowed", call->request->method_name);
    http_response_header(call->response, "Allow", "%s", allow + strlen(","));
}

static void refuse_path(struct http_call *call)
{
    bool is_api = ascii_has_prefix(call->request->target.path, "/v1/");
    http_fail(call, 404, "Invalid URL path: %s",
              is_api ? "not a recognized HTTP API endpoint" : "HTTP API paths start with /v1/");
}

/* Returns the route for the request's path and method, or NULL with the methods that the path supports in *methods.
 * Sets call->is_consul by the last route whose path matches. */
static const struct http_route *match_route(struct http_call *call, unsigned *methods)
{
    bool has_literal_match = false; /* Patterns with placeholders are then skipped. */
    *methods = 0;
    for (const struct http_route *const *table = http_routes; *table != NULL; table++) {
        for (const struct http_route *r = *table; r->pattern != NULL; r++) {
            if (!http_target_matches(&call->request->target, r->pattern))
                continue;
            bool is_literal = http_pattern_arg(r->pattern) == NULL;
            if (has_literal_match && !is_literal)
                continue;
            call->is_consul = *table == http_consul_routes;
            if ((r->methods & call->request->method) != 0)
                return r;
            has_literal_match = is_literal;
            *methods |= r->methods;
        }
    }
    return NULL;
}

/* Sets call->route and returns true. An unsupported Consul feature gets a route that explains it. Otherwise returns
 * false with a response: 404, 405, or the reply to OPTIONS. */
static bool find_route(struct http_call *call)
{
    unsigned methods;
    call->route = match_route(call, &methods);
    if (call->route != NULL)
        return true;
    call->route = consul_unsupported_route(call->request->target.path);
    if (call->route != NULL && call->request->method != HTTP_OPTIONS)
        return true;
    if (methods != 0)
        respond_with_allowed_methods(call, methods);
    else
        refuse_path(call);
    return false;
}

/* Parses ?filter, and validates ?index and ?wait. Returns false with an error response. */
static bool check_common_params(struct http_call *call)
{
    bool takes_wait = call->route->can_wait || call->is_consul;
    uint64_t ignored;
    struct err e;
    if (http_filter_parse(http_param(call, "filter"), call->route->selectors, &call->filter, &e) != 0) {
        http_fail(call, 400, "%s", e.text);
        return false;
    }
    if (call->route->can_wait && !read_index(call, &ignored)) {
        http_fail(call, 400, "Invalid index");
        return false;
    }
    if (takes_wait && !read_wait(call, &ignored)) {
        http_fail(call, 400, "Invalid wait time");
        return false;
    }
    return true;
}

bool http_call_begin(struct http_call *call, struct http_server *server, struct http_request *request)
{
    *call = (struct http_call){.server = server, .request = request, .access = request->client};
    if (!find_route(call))
        return false;
    if (http_target_args(&request->target, call->route->pattern, call->args) != 0) {
        http_fail(call, 400, "the path has a %% that is not followed by two hexadecimal digits, or %%00");
        return false;
    }

    if (request->token == NULL)
        request->token = http_param(call, "token");
    bool is_allowed = http_call_authorize(call);
    access_note_request(&call->access, call->server->time->mono_ms);
    if (!is_allowed)
        return false;
    if (http_origin_reject(call))
        return false;
    if (request->method != HTTP_GET)
        access_begin_write(&call->access);
    if (call->is_consul) {
        consul_identify_client(call);
        if (consul_reject(call))
            return false;
    }
    return check_common_params(call);
}

/* Returns true if the route must not answer because this node has not loaded the registry. Clients would trust an empty
 * list, or the successful deregistration of an unknown ID. */
static bool lacks_registry(const struct http_call *call)
{
    static const char status_prefix[] = "/v1/status/";
    if (!is_joining(call))
        return false;
    if (call->route->can_wait)
        return true;
    return call->is_consul && !ascii_has_prefix(call->route->pattern, status_prefix);
}

/* With ?consistent, this node must first catch up with the writes that other nodes have committed. */
static bool must_sync(const struct http_call *call)
{
    return call->route->can_wait && !call->is_synced && http_param(call, "consistent") != NULL;
}

enum http_outcome http_call_run(struct http_call *call, const struct effect *result, bool is_timed_out)
{
    if (result != NULL && call->event.type == EVENT_SYNC) {
        if (result->u.reply.code != 0)
            return http_fail(call, 500, "%s", result->u.reply.text);
        if (!http_call_authorize(call)) /* A reload may have revoked the token meanwhile. */
            return HTTP_RESPONDED;
        call->is_synced = true;
        result = NULL;
    }

    if (lacks_registry(call))
        return refuse_while_joining(call);
    if (must_sync(call)) {
        call->event = (struct event){.type = EVENT_SYNC};
        return HTTP_EVENT;
    }

    call->result = result;
    if (result != NULL)
        call->step++;
    call->is_timed_out = is_timed_out;
    enum http_outcome outcome = call->route->run(call);

    /* An override is decided on the registry's contents, so this node must first see the writes of all nodes. */
    if (outcome == HTTP_EVENT && call->event.type == EVENT_OVERRIDE && !call->is_synced)
        call->event = (struct event){.type = EVENT_SYNC}; /* The handler then repeats this step. */
    return outcome;
}

void http_call_fini(struct http_call *call)
{
    http_response_unref(call->response);
    if (call->stream != NULL)
        call->stream->free(call->stream);
    if (call->state != NULL)
        call->free_state(call->state);
    http_filter_free(call->filter);
}

void http_event_release(struct event *ev)
{
    if (ev->type == EVENT_REGISTER) {
        spec_unref(ev->u.reg.spec);
        spec_unref(ev->u.reg.base);
    }
}
