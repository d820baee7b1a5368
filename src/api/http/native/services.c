/* Native API handlers that list services, instances and overrides. */
#include <inttypes.h>
#include <stdlib.h>

#include "api/explain/names.h"
#include "api/explain/traffic.h"
#include "api/http/consul/consul.h"
#include "api/http/native/native.h"
#include "api/render/host_keys.h"
#include "base/xalloc.h"
#include "model/registry/override/override.h"

struct render_context api_context(const struct http_call *call)
{
    const struct http_server *s = call->server;
    return (struct render_context){.registry = s->deps->registry,
                                   .publisher = s->deps->publisher,
                                   .host_instances = s->deps->host_instances,
                                   .changelog = s->deps->changelog,
                                   .alerts = s->alert_events,
                                   .host_reports = s->host_reports,
                                   .notify = s->notify,
                                   .nodes = s->nodes,
                                   .time = s->time,
                                   .client = &call->access};
}

void api_begin(struct http_call *call, struct json *j)
{
    http_response_begin(call, 200, "application/json");
    http_response_header(call->response, "Cache-Control", "no-store");
    http_response_header(call->response, "X-Rollcall-Revision", "%" PRIu64,
                         registry_revision(call->server->deps->registry));
    *j = json_begin(&call->response->body, http_param(call, "pretty") != NULL);
}

static void list_service(struct http_call *call, struct json *j, struct service *s)
{
    const struct render_context context = api_context(call);
    struct writer w = writer_json(j);
    render_service(&w, &context, s);
}

/* Appends the services that are no longer registered because their last instance failed. */
static void list_vanished(struct http_call *call, struct json *j)
{
    const struct render_context context = api_context(call);
    struct writer w = writer_json(j);
    render_vanished_services(&w, &context);
}

/* GET /v1/services: lists the readable services, including those without instances and those that have vanished because
 * their last instance failed. */
enum http_outcome api_services(struct http_call *call)
{
    static const struct http_list_kind kind = {
        .bracket = '[', .service = list_service, .last = list_vanished, .lists_empty_services = true};
    struct json j;
    api_begin(call, &j);
    return http_list(call, &kind);
}

static void write_instance(struct http_call *call, struct json *j, struct instance *i)
{
    const struct render_context context = api_context(call);
    struct writer w = writer_json(j);
    render_instance(&w, &context, i);
}

/* Writes the summary of the service that the path names, even an unknown one, and opens its array of instances. */
static void open_service(struct http_call *call, struct json *j)
{
    const struct render_context context = api_context(call);
    const struct service *s = registry_service(context.registry, call->args[0]);
    struct writer w = writer_json(j);
    render_service_fields(&w, &context, s != NULL ? s->name : call->args[0], s);
    writer_open_array(&w, "instances");
}

/* Closes the array of instances, and appends the service's routing by region and the drains of its groups. ?routing
 * adds the members that take further passes over the service. */
static void close_service(struct http_call *call, struct json *j)
{
    const struct render_context context = api_context(call);
    const struct service *s = registry_service(context.registry, call->args[0]);
    struct writer w = writer_json(j);
    writer_close_array(&w);
    render_regions(&w, "regions", &context, s);
    render_group_drains(&w, "drains", &context, call->args[0]);
    if (http_param(call, "routing") == NULL)
        return;
    names_write(&w, "names", &context, s);
    traffic_write_groups(&w, "groups", &context, s);
}

/* GET /v1/services/SERVICE: responds with the service and its instances. A blocking query waits for a change first. */
enum http_outcome api_service(struct http_call *call)
{
    static const struct http_list_kind kind = {
        .bracket = '{', .first = open_service, .instance = write_instance, .last = close_service};
    struct service *s = registry_service(call->server->deps->registry, call->args[0]);
    uint64_t index = http_service_index(call->server, s);
    struct json j;
    if (http_wait_if_unchanged(call, TOPIC_SERVICE, call->args[0], index))
        return HTTP_WAIT;
    api_begin(call, &j);
    http_response_header(call->response, "X-Consul-Index", "%" PRIu64, index);
    return http_list_service(call, &kind, s);
}

static void write_summary(struct http_call *call, struct json *j, struct instance *i)
{
    const struct render_context context = api_context(call);
    struct writer w = writer_json(j);
    render_instance_summary(&w, &context, i);
}

enum http_outcome api_instances(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .instance = write_summary};
    struct json j;
    api_begin(call, &j);
    return http_list(call, &kind);
}

static void write_with_service(struct http_call *call, struct json *j, const struct instance *i)
{
    const struct render_context context = api_context(call);
    struct writer w = writer_json(j);
    render_host_instance(&w, &context, i);
}

/* Writes the instance if it is on the host that api_host has stored in call->state. */
static void write_if_on_host(struct http_call *call, struct json *j, struct instance *i)
{
    const struct found_host *host = call->state;
    if (host_keys_cover(&host->keys, i, true))
        write_with_service(call, j, i);
}

static void limit_to_host(const struct http_call *call, struct registry_cursor *walk)
{
    const struct found_host *found = call->state;
    host_keys_limit_walk(&found->keys, walk);
}

/* GET /v1/host-instances/HOST: lists the readable instances that a drain of the host would take. */
enum http_outcome api_host(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .instance = write_if_on_host, .limit = limit_to_host};
    const struct render_context context = api_context(call);
    struct found_host *host = xmalloc(sizeof(*host));
    struct json j;
    struct err e;
    call->free_state = free;
    call->state = host;
    if (host_keys_find(&context, call->args[0], HOST_TO_DRAIN, host, &e) != 0)
        return http_fail(call, 400, "%s", e.text);
    if (host->keys.n == 0)
        return http_fail(call, 400, "%s", host->obstacle);
    api_begin(call, &j);
    return http_list(call, &kind);
}

/* Writes the instance if it is in the group that list_group has stored in call->state. */
static void write_if_in_group(struct http_call *call, struct json *j, struct instance *i)
{
    if (override_group_has(call->state, i))
        write_with_service(call, j, i);
}

/* `service` is NULL for a whole region. */
static enum http_outcome list_group(struct http_call *call, const char *service, const struct override_request *q)
{
    static const struct http_list_kind kind = {.bracket = '[', .instance = write_if_in_group};
    struct json j;
    struct err e;
    call->free_state = free;
    call->state = xmalloc(sizeof(struct override));
    if (override_parse(service, NULL, q, call->state, &e) != 0)
        return http_fail(call, 400, "%s", e.text);
    if (service != NULL && !http_is_allowed(call, RIGHT_READ, service))
        return http_deny(call, RIGHT_READ, service);

    api_begin(call, &j);
    if (service == NULL)
        return http_list(call, &kind);
    return http_list_service(call, &kind, registry_service(call->server->deps->registry, service));
}

/* GET /v1/tags/SERVICE/TAG: lists the instances that were registered with a tag. */
enum http_outcome api_tag(struct http_call *call)
{
    return list_group(call, call->args[0], &(struct override_request){.tag = call->args[1]});
}

/* GET /v1/regions/REGION: lists the readable instances in a region, or those of ?service. */
enum http_outcome api_region(struct http_call *call)
{
    return list_group(call, http_param(call, "service"), &(struct override_request){.region = call->args[0]});
}

static void write_override(struct http_call *call, struct json *j, const struct override *o)
{
    const struct render_context context = api_context(call);
    struct writer w = writer_json(j);
    render_override(&w, NULL, &context, o);
}

static bool has_readable_instance(const struct http_call *call, const struct override *region)
{
    const struct registry *registry = call->server->deps->registry;
    for (const struct service *s = registry_each(registry, NULL); s != NULL; s = registry_each(registry, s)) {
        if (!http_is_allowed(call, RIGHT_READ, s->name))
            continue;
        LIST_FOR_EACH (const struct instance, i, &s->ordered, link)
            if (override_group_has(region, i))
                return true;
    }
    return false;
}

/* The drain of a host or a whole region is no secret from a client that sees it with one of its instances. */
static bool may_see_override(const struct http_call *call, const struct override *o)
{
    if (http_is_allowed(call, RIGHT_READ, o->service))
        return true;
    const struct render_context context = api_context(call);
    if (o->target == OVERRIDE_HOST)
        return host_key_is_in_use(&context, o->host);
    return o->service[0] == '\0' && has_readable_instance(call, o);
}

/* Advances to the next override, and writes it if the client may see it. Returns false when none is left. */
static bool write_next_override(struct http_call *call, struct json *j, uint64_t *cursor)
{
    const struct override *o = registry_next_override(call->server->deps->registry, cursor);
    if (o != NULL && may_see_override(call, o))
        write_override(call, j, o);
    return o != NULL;
}

static void write_own_drain(struct http_call *call, struct json *j, struct instance *i)
{
    struct override drain;
    if (instance_own_drain(i, &drain))
        write_override(call, j, &drain);
}

static void limit_to_unwell(const struct http_call *call, struct registry_cursor *walk)
{
    registry_walk_unwell(walk);
}

/* GET /v1/overrides: lists the readable overrides, and then the drains of single instances. */
enum http_outcome api_overrides(struct http_call *call)
{
    static const struct http_list_kind kind = {
        .bracket = '[', .other = write_next_override, .instance = write_own_drain, .limit = limit_to_unwell};
    struct json j;
    api_begin(call, &j);
    return http_list(call, &kind);
}
