/* Native API handlers that list services, instances and overrides, and that drain, override, silence or
 * deregister. */
#include <inttypes.h>
#include <stdlib.h>

#include "api/http/consul/consul.h"
#include "api/http/native/native.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/notify/notify.h"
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

/* ── reading ── */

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

/* Closes the array of instances, and appends the service's routing by region. */
static void close_service(struct http_call *call, struct json *j)
{
    const struct render_context context = api_context(call);
    struct writer w = writer_json(j);
    writer_close_array(&w);
    render_regions(&w, "regions", &context, registry_service(context.registry, call->args[0]));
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

/* Writes the instance if it is on the host that api_host has stored in call->state. */
static void write_if_on_host(struct http_call *call, struct json *j, struct instance *i)
{
    if (!override_host_has(call->state, i))
        return;
    const struct render_context context = api_context(call);
    struct writer w = writer_json(j);
    render_host_instance(&w, &context, i);
}

static void limit_to_host(const struct http_call *call, struct registry_cursor *walk)
{
    registry_walk_host(walk, override_host_name(call->state));
}

/* GET /v1/host-instances/HOST: lists the readable instances on a host. */
enum http_outcome api_host(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .instance = write_if_on_host, .limit = limit_to_host};
    struct json j;
    struct err e;
    call->free_state = free;
    call->state = xmalloc(sizeof(struct override_host));
    if (override_host_parse(call->args[0], call->state, &e) != 0)
        return http_fail(call, 400, "%s", e.text);
    api_begin(call, &j);
    return http_list(call, &kind);
}

/* Advances to the next override, and writes it if the client may read it. Returns false when none is left. */
static bool write_next_override(struct http_call *call, struct json *j, uint64_t *cursor)
{
    const struct override *o = registry_next_override(call->server->deps->registry, cursor);
    if (o == NULL)
        return false;
    struct writer w = writer_json(j);
    if (http_is_allowed(call, RIGHT_READ, o->service))
        render_override(&w, o);
    return true;
}

enum http_outcome api_overrides(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .other = write_next_override};
    struct json j;
    api_begin(call, &j);
    return http_list(call, &kind);
}

/* ── drain, override, silence and deregister ── */

static uint16_t status_of(int code)
{
    if (code == ERR_UNAVAILABLE || code == ERR_BLOCKED)
        return 503;
    if (code == ERR_QUOTA)
        return 429;
    if (code == ERR_NOTFOUND || code == ERR_NOLEASE)
        return 404;
    return 400;
}

/* Runs a write in two steps. The first checks the client's rights and returns HTTP_EVENT to submit `ev`. The second
 * responds with the error, with the seconds until it is safe to stop ("safe_s"), or with whether something was
 * removed. */
static enum http_outcome run_write(struct http_call *call, struct event ev)
{
    struct json j;
    if (call->step == HTTP_STEP_START) {
        if (!http_is_allowed(call, RIGHT_WRITE, ev.service))
            return http_deny(call, RIGHT_WRITE, ev.service);
        call->event = ev;
        return HTTP_EVENT;
    }

    if (call->result->u.reply.code != 0)
        return http_fail(call, status_of(call->result->u.reply.code), "%s", call->result->u.reply.text);
    api_begin(call, &j);
    json_open(&j, NULL, '{');
    bool drains_host = ev.type == EVENT_OVERRIDE && ev.service == NULL && !ev.u.override.is_off;
    if (ev.type == EVENT_DRAIN || drains_host)
        json_uint(&j, "safe_s", call->result->u.reply.safe_s);
    else
        json_bool(&j, "removed", call->result->u.reply.removed || ev.type == EVENT_DISMISS);
    json_close(&j, '}');
    return HTTP_RESPONDED;
}

/* Returns true if a parameter is repeated, or is none of the route's. */
static bool has_other_params(struct http_call *call)
{
    char name[HTTP_WORD_SIZE];
    size_t n_known = (http_param(call, "token") != NULL) + (http_param(call, "pretty") != NULL);
    for (const char *names = call->route->query; http_take_word(&names, name);)
        n_known += http_param(call, name) != NULL;
    return n_known < call->request->target.n_params;
}

static enum http_outcome fail_params(struct http_call *call)
{
    return http_fail(call, 400, "unknown or repeated parameter: expected one of %s", call->route->query);
}

/* PUT /v1/services/SERVICE: overrides the service's DNS answer mode, or removes that override with ?reset=yes. */
enum http_outcome api_set_answer(struct http_call *call)
{
    if (has_other_params(call))
        return fail_params(call);
    const char *reset = http_param(call, "reset");
    if (reset != NULL && strcmp(reset, "yes") != 0)
        return http_fail(call, 400, "invalid reset parameter: expected reset=yes");
    const struct override_request q = {.answer = http_param(call, "answer"), .is_off = reset != NULL};
    return run_write(call, (struct event){.type = EVENT_OVERRIDE, .service = call->args[0], .u.override = q});
}

/* Parses ?drain=yes or ?drain=no. Returns false with an error response. */
static bool read_drain(struct http_call *call, bool *is_off)
{
    const char *drain = http_param(call, "drain");
    bool is_on = cstr_equal(drain, "yes");
    *is_off = cstr_equal(drain, "no");
    if (is_on || *is_off)
        return true;
    http_fail(call, 400, "missing or invalid drain parameter: expected drain=yes or drain=no");
    return false;
}

static bool has_override_params(const struct http_call *call)
{
    return http_param(call, "weight") != NULL || http_param(call, "priority") != NULL ||
           http_param(call, "reset") != NULL;
}

/* Overrides the weight and priority of the instance in the path, or removes that override with ?reset=yes. */
static enum http_outcome override_instance(struct http_call *call)
{
    const char *reset = http_param(call, "reset");
    bool is_reset_invalid = reset != NULL && strcmp(reset, "yes") != 0;
    if (is_reset_invalid || http_param(call, "drain") != NULL)
        return http_fail(call, 400, "invalid override: expected an instance with weight, priority or reset=yes");
    struct event ev = {.type = EVENT_OVERRIDE, .service = call->args[0], .id = call->args[1]};
    ev.u.override = (struct override_request){
        .weight = http_param(call, "weight"), .priority = http_param(call, "priority"), .is_off = reset != NULL};
    return run_write(call, ev);
}

/* PUT /v1/instances/SERVICE/ID: starts or ends an instance's drain, or sets or removes the override of its weight and
 * priority. Returns HTTP_EVENT for a valid request, and responds when it runs again with the result. */
enum http_outcome api_modify_instance(struct http_call *call)
{
    struct event ev = {.type = EVENT_DRAIN, .service = call->args[0], .id = call->args[1]};
    bool is_off;
    if (has_other_params(call))
        return fail_params(call);
    if (has_override_params(call))
        return override_instance(call);
    if (!read_drain(call, &is_off))
        return HTTP_RESPONDED;
    ev.u.drain.off = is_off;
    return run_write(call, ev);
}

/* PUT /v1/hosts/HOST: starts or ends the drain of a host, which the registry stores as an override without a
 * service. */
enum http_outcome api_drain_host(struct http_call *call)
{
    struct event ev = {.type = EVENT_OVERRIDE, .id = call->args[0]};
    bool is_off;
    if (has_other_params(call))
        return fail_params(call);
    if (!read_drain(call, &is_off))
        return HTTP_RESPONDED;
    ev.u.override = (struct override_request){.reason = http_param(call, "reason"), .is_off = is_off};
    return run_write(call, ev);
}

/* PUT /v1/silences/SERVICE: sets or ends a silence, like SILENCE. Responds with the readable silences. */
enum http_outcome api_silence(struct http_call *call)
{
    const struct http_server *s = call->server;
    const struct render_context context = api_context(call);
    const struct silence_request request = {.service = call->args[0],
                                            .duration = http_param(call, "duration"),
                                            .note = http_param(call, "note"),
                                            .client = &call->access};
    struct json j;
    struct err e;

    if (has_other_params(call))
        return fail_params(call);
    if (request.duration == NULL)
        return http_fail(call, 400, "missing duration parameter; example: ?duration=2h (0 ends a silence)");
    if (s->notify == NULL)
        return http_fail(call, 503, "alerts are not available");

    if (call->step == HTTP_STEP_START) {
        int rc = notify_request_silence(s->notify, s->deps->registry, &request, s->time, &call->event, &e);
        if (rc != 0)
            return http_fail(call, status_of(rc), "%s", e.text);
        return HTTP_EVENT;
    }

    api_begin(call, &j);
    struct writer w = writer_json(&j);
    render_silences(&w, NULL, &context);
    return HTTP_RESPONDED;
}

/* DELETE /v1/alerts/SERVICE: like ALERTS DISMISS. "removed" says whether any alert has matched. */
enum http_outcome api_dismiss(struct http_call *call)
{
    const struct http_server *s = call->server;
    const struct dismissal_request request = {
        .service = call->args[0], .instance = http_param(call, "id"), .client = &call->access};
    struct err e;
    if (call->step != HTTP_STEP_START)
        return run_write(call, (struct event){.type = EVENT_DISMISS});

    if (has_other_params(call))
        return fail_params(call);
    if (s->notify == NULL)
        return http_fail(call, 503, "alerts are not available");

    int rc = notify_request_dismissal(s->notify, s->deps->registry, &request, s->time, &call->event, &e);
    if (rc == 0)
        return HTTP_EVENT;
    if (rc != ERR_NOTFOUND)
        return http_fail(call, status_of(rc), "%s", e.text);

    struct json j;
    api_begin(call, &j);
    json_open(&j, NULL, '{');
    json_bool(&j, "removed", false);
    json_close(&j, '}');
    return HTTP_RESPONDED;
}

/* DELETE /v1/instances/SERVICE/ID: returns HTTP_EVENT to deregister the instance, and responds when it runs again with
 * the result. */
enum http_outcome api_deregister(struct http_call *call)
{
    return run_write(call, (struct event){.type = EVENT_DEREGISTER, .service = call->args[0], .id = call->args[1]});
}
