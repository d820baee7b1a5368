/* GET /v1/agent/...: reports the instances of the agent that the request addresses (nodes.h). */
#include "api/http/consul/consul.h"

#include <inttypes.h>
#include <stdio.h>

#include "api/http/consul/handlers.h"
#include "base/hash.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"

/* ── services ── */

static void write_service_members(struct json *j, const struct instance *i)
{
    char id[HTTP_ID_MAX];
    json_text(j, "ID", http_service_id(i, id));
    json_text(j, "Service", i->service->name);
    consul_write_tags(j, "Tags", i);
    consul_write_meta(j, "Meta", i, false);
    json_uint(j, "Port", i->spec->port);
    /* Nomad registers a service without a port again and again unless its address is empty. */
    if (spec_meta(i->spec, META_NO_ADDRESS) != NULL)
        json_text(j, "Address", "");
    else
        consul_write_address(j, "Address", i);
    consul_write_tagged_addresses(j, "TaggedAddresses", i);
    consul_write_weights(j, "Weights", i);
    consul_write_locality(j, i);
    json_bool(j, "EnableTagOverride", spec_meta(i->spec, META_TAG_OVERRIDE) != NULL);
}

static void write_service(const struct http_call *call, struct json *j, const char *key, const struct instance *i)
{
    json_open(j, key, '{');
    write_service_members(j, i);
    json_text(j, "Datacenter", call->server->datacenter);
    json_close(j, '}');
}

static void write_element(struct http_call *call, struct json *j, const struct instance *i)
{
    write_service(call, j, NULL, i);
}

/* Writes the instance under its ServiceID, if it belongs to the agent and passes ?filter. */
static void list_service(struct http_call *call, struct json *j, struct instance *i)
{
    char id[HTTP_ID_MAX];
    if (!consul_is_on_agent(call, i) || !consul_passes_filter(call, i, write_element))
        return;
    json_name(j, http_service_id(i, id));
    write_element(call, j, i);
}

enum http_outcome consul_agent_services(struct http_call *call)
{
    static const struct http_list_kind kind = {
        .bracket = '{', .instance = list_service, .limit = consul_limit_to_agent};
    return consul_list(call, 0, &kind);
}

/* GET /v1/agent/service/ID: responds with one instance and a hash of its members. With ?hash, the request blocks until
 * the instance's ContentHash differs from that value. */
enum http_outcome consul_agent_service(struct http_call *call)
{
    const struct instance *i = http_ids_service(call, NULL, call->args[0]);
    if (i == NULL)
        return http_fail(call, 404, "unknown service ID: %.200s", call->args[0]);
    if (!http_is_allowed(call, RIGHT_READ, i->service->name))
        return http_deny(call, RIGHT_READ, i->service->name);

    struct json j;
    consul_begin(call, 0, &j);
    const struct buf *body = &call->response->body;
    json_open(&j, NULL, '{');
    size_t members_start = body->len;
    write_service_members(&j, i);
    char hash[sizeof("0123456789abcdef")];
    snprintf(hash, sizeof(hash), "%016" PRIx64, hash_bytes(body->data + members_start, body->len - members_start, 1));

    const char *client_hash = http_param(call, "hash");
    if (cstr_equal(client_hash, hash)) {
        bool must_wait = http_prepare_wait(call, TOPIC_SERVICE, i->service->name);
        if (must_wait)
            return HTTP_WAIT;
    }

    json_text(&j, "ContentHash", hash);
    json_text(&j, "Datacenter", call->server->datacenter);
    json_close(&j, '}');
    http_response_header(call->response, "X-Consul-Contenthash", "%s", hash);
    return HTTP_RESPONDED;
}

/* ── checks ── */

/* Writes each check that passes ?filter under its CheckID, if the instance belongs to the agent. */
static void list_checks(struct http_call *call, struct json *j, struct instance *i)
{
    struct consul_check check;
    if (!consul_is_on_agent(call, i))
        return;
    for (uint16_t k = 0; consul_check_at(i, consul_own_status(i), k, &check); k++) {
        char id[HTTP_ID_MAX];
        if (!consul_check_passes_filter(call, i, &check))
            continue;
        json_name(j, consul_check_id(i, &check, id));
        consul_write_check(j, call, i, &check, 0);
    }
}

enum http_outcome consul_agent_checks(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '{', .instance = list_checks, .limit = consul_limit_to_agent};
    return consul_list(call, 0, &kind);
}

/* ── health endpoints for load balancers that use only the HTTP status ── */

static uint16_t http_status_of(enum check_status worst)
{
    if (worst == CHECK_PASSING)
        return 200;
    if (worst == CHECK_WARNING)
        return 429;
    return 503;
}

static void write_health_entry(struct json *j, const struct http_call *call, const struct instance *i)
{
    struct consul_check check;
    json_open(j, NULL, '{');
    json_text(j, "AggregatedStatus", consul_status(consul_own_status(i)));
    write_service(call, j, "Service", i);
    json_open(j, "Checks", '[');
    for (uint16_t k = 0; consul_check_at(i, consul_own_status(i), k, &check); k++)
        consul_write_check(j, call, i, &check, 0);
    json_close(j, ']');
    json_close(j, '}');
}

/* Returns true if ?format or the Accept header requests plain text instead of JSON. */
static bool wants_text(const struct http_call *call)
{
    const char *format = http_param(call, "format");
    if (cstr_equal(format, "text"))
        return true;
    const char *accept = call->request->accept;
    return accept != NULL && ascii_has_prefix(accept, "text/plain");
}

/* Starts a response whose HTTP status reflects `worst`. Returns true if the caller must write the JSON body. With
 * ?format=text, the body is just the status name. */
static bool health_begin(struct http_call *call, enum check_status worst, struct json *j)
{
    consul_begin(call, 0, j);
    call->response->status = http_status_of(worst);
    http_response_header(call->response, "X-Consul-Reason", "%s", consul_status(worst));
    if (!wants_text(call))
        return true;
    call->response->type = "text/plain";
    buf_puts(&call->response->body, consul_status(worst));
    return false;
}

/* Responds with 404. The body is JSON null or, in plain text, `what` and the name from the path. */
static enum http_outcome respond_not_found(struct http_call *call, const char *what)
{
    struct json j;
    if (wants_text(call))
        return http_fail(call, 404, "%s %.200s", what, call->args[0]);
    consul_begin(call, 0, &j);
    call->response->status = 404;
    json_text(&j, NULL, NULL);
    return HTTP_RESPONDED;
}

/* Makes the request address the server's own agent. A load balancer calls the agent of each of its backends, and has no
 * instance of the service itself. */
static void address_server(struct http_call *call)
{
    if (call->server->has_agent_per_host)
        call->client[0] = call->guest[0] = '\0';
}

static void list_health(struct http_call *call, struct json *j, struct instance *i)
{
    if (consul_is_on_agent(call, i))
        write_health_entry(j, call, i);
}

/* Returns the worst status among the instances of `s` that belong to the agent, or CHECK_NONE without any. */
static enum check_status worst_status_on_agent(const struct http_call *call, struct service *s)
{
    enum check_status worst = CHECK_NONE;
    struct registry_cursor walk;
    registry_walk(call->server->deps->registry, s, &walk);
    consul_limit_to_agent(call, &walk);
    for (const struct instance *i; (i = registry_walk_instance(&walk)) != NULL;) {
        enum check_status status = consul_own_status(i);
        if (status > worst && consul_is_on_agent(call, i))
            worst = status;
    }
    registry_walk_end(&walk);
    return worst;
}

/* GET /v1/agent/health/service/name/NAME: lists the service's instances that belong to the agent. The HTTP status
 * reflects the worst of them, and is 404 if there are none. */
enum http_outcome consul_agent_health_name(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .instance = list_health, .limit = consul_limit_to_agent};
    struct service *s = registry_service(call->server->deps->registry, call->args[0]);
    if (s == NULL)
        return respond_not_found(call, "ServiceName");
    enum check_status worst = worst_status_on_agent(call, s);
    if (worst == CHECK_NONE) {
        address_server(call);
        worst = worst_status_on_agent(call, s);
    }
    if (worst == CHECK_NONE)
        return respond_not_found(call, "ServiceName");
    struct json j;
    if (!health_begin(call, worst, &j))
        return HTTP_RESPONDED;
    return http_list_service(call, &kind, s);
}

/* GET /v1/agent/health/service/id/ID: responds with one instance and its checks. The HTTP status reflects its
 * health. */
enum http_outcome consul_agent_health_id(struct http_call *call)
{
    if (http_ids_service(call, NULL, call->args[0]) == NULL)
        address_server(call);
    const struct instance *i = http_ids_service(call, NULL, call->args[0]);
    if (i == NULL)
        return respond_not_found(call, "ServiceId");
    if (!http_is_allowed(call, RIGHT_READ, i->service->name))
        return http_deny(call, RIGHT_READ, i->service->name);
    struct json j;
    if (health_begin(call, consul_own_status(i), &j))
        write_health_entry(&j, call, i);
    return HTTP_RESPONDED;
}
