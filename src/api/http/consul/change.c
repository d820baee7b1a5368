/* Consul handlers that update or remove an existing instance, identified by its ServiceID or CheckID. A handler runs
 * first at HTTP_STEP_START and submits an event. It runs again with the next step and the event's result. */
#include "api/http/consul/consul.h"
#include "api/http/consul/draft.h"
#include "api/http/consul/handlers.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

/* Prepares an event for an instance. The event can borrow the instance's names, because the registry copies them. */
static void prepare_event(struct http_call *call, enum event_type type, const struct instance *i)
{
    call->event = (struct event){.type = type, .service = i->service->name, .id = i->spec->id};
}

/* Responds with the result of the event that has just completed. */
static enum http_outcome respond_with_result(struct http_call *call)
{
    if (call->result->u.reply.code != 0)
        return consul_fail_event(call, call->result);
    return consul_respond_ok(call, false);
}

/* ── agent/service ── */

/* Returns true if the instance runs on another host than the caller's, and has not failed. One that has never passed
 * may still be starting. */
static bool works_on_other_host(const struct http_call *call, const struct instance *i)
{
    bool has_failed = i->has_passed && (i->verdict.state == STATE_CRITICAL || i->verdict.state == STATE_LOST);
    if (!call->server->has_agent_per_host || has_failed)
        return false;
    return !consul_is_on_agent(call, i) && !consul_has_agent_address(call, i);
}

/* Reports that the deregistration of `i` is ignored, unless that is critical. */
static void report_conflict(const struct http_call *call, const struct instance *i)
{
    struct http_server *s = call->server;
    if (s->on_conflict == NULL || i->verdict.state == STATE_CRITICAL || i->verdict.state == STATE_LOST)
        return;
    char id[HTTP_ID_MAX];
    const struct http_conflict conflict = {.service = i->service->name,
                                           .id = http_service_id(i, id),
                                           .registered_by = consul_registrant_host(s, i),
                                           .caller = consul_client_host(call)};
    s->on_conflict(s, &conflict);
}

/* Deregisters the instance whose ServiceID is in the path, and responds when it runs again with the result. As in
 * Consul, deregistering an ID that the agent lacks succeeds. */
enum http_outcome consul_deregister(struct http_call *call)
{
    if (call->step != HTTP_STEP_START)
        return respond_with_result(call);
    const struct instance *i = http_ids_service_or_sole(call, call->args[0]);
    if (i == NULL)
        return consul_respond_ok(call, false);
    if (!http_is_allowed(call, RIGHT_WRITE, i->service->name))
        return http_deny(call, RIGHT_WRITE, i->service->name);
    if (works_on_other_host(call, i)) {
        report_conflict(call, i);
        return consul_respond_ok(call, false);
    }
    prepare_event(call, EVENT_DEREGISTER, i);
    return HTTP_EVENT;
}

enum { STEP_AFTER_DRAIN_BY_ADDRESS = HTTP_STEP_START + 1 };

/* Returns HTTP_EVENT to start or end the drain of the agent's host, or responds with 403. The first event names the
 * host by its address. A cluster node then repeats it by name, which covers local instances with other addresses. */
static enum http_outcome set_node_maintenance(struct http_call *call, bool is_enabled)
{
    const char *host = call->step == HTTP_STEP_START ? consul_agent_address(call) : consul_agent_name(call);
    call->event = (struct event){.type = EVENT_OVERRIDE,
                                 .id = host,
                                 .u.override = {.reason = http_param(call, "reason"), .is_off = !is_enabled}};
    call->event.u.override.origin = http_origin_of_override(call);
    if (!http_is_allowed(call, RIGHT_WRITE, NULL))
        return http_deny(call, RIGHT_WRITE, NULL);
    return HTTP_EVENT;
}

/* Returns HTTP_EVENT to start or end the drain of the instance whose ServiceID is in the path, or responds with an
 * error. */
static enum http_outcome set_service_maintenance(struct http_call *call, bool is_enabled)
{
    const struct instance *i = http_ids_service(call, NULL, call->args[0]);
    if (i == NULL)
        return http_fail(call, 404, "No service registered with ID \"%.200s\"", call->args[0]);
    if (!http_is_allowed(call, RIGHT_WRITE, i->service->name))
        return http_deny(call, RIGHT_WRITE, i->service->name);
    prepare_event(call, EVENT_DRAIN, i);
    call->event.u.drain.off = !is_enabled;
    call->event.u.drain.origin = http_origin_of_override(call);
    const char *reason = http_param(call, "reason");
    bool is_storable = reason != NULL && strlen(reason) <= OVERRIDE_REASON_MAX; /* Consul's clients know no limit. */
    call->event.u.drain.reason = is_storable && reason[0] != '\0' ? reason : NULL;
    return HTTP_EVENT;
}

/* Starts or ends a drain, as ?enable says: of the agent's host for agent/maintenance, or of one instance for
 * agent/service/maintenance/ID. Runs again after each event, and responds after the last one or the first failure. */
enum http_outcome consul_maintenance(struct http_call *call)
{
    const struct http_server *s = call->server;
    bool is_for_node = strchr(call->route->pattern, ':') == NULL;
    if (call->step != HTTP_STEP_START) {
        bool drains_by_name = is_for_node && s->nodes != NULL && host_name_is_valid(consul_agent_name(call));
        bool has_next_step = drains_by_name && call->step == STEP_AFTER_DRAIN_BY_ADDRESS;
        if (!has_next_step || call->result->u.reply.code != 0)
            return respond_with_result(call);
    }
    const char *enable = http_param(call, "enable");
    if (enable == NULL)
        return http_fail(call, 400, "Missing value for enable: expected enable=true or enable=false");
    int value = http_parse_bool(enable);
    if (value < 0)
        return http_fail(call, 400, "Invalid value for enable: \"%.32s\"", enable);
    if (is_for_node)
        return set_node_maintenance(call, value == 1);
    return set_service_maintenance(call, value == 1);
}

/* ── agent/check: the heartbeat of a TTL check ── */

static enum http_outcome fail_without_ttl(struct http_call *call)
{
    return http_fail(call, 500, "CheckID \"%.200s\" does not have associated TTL", call->args[0]);
}

/* Responds to the result of a TTL check update. As in Consul, every failure except an unavailable store or node or
 * an exceeded quota is reported as a check without a TTL. */
static enum http_outcome finish_report(struct http_call *call)
{
    int code = call->result->u.reply.code;
    bool is_temporary = code == ERR_UNAVAILABLE || code == ERR_BLOCKED || code == ERR_QUOTA;
    if (code != 0 && !is_temporary)
        return fail_without_ttl(call);
    return respond_with_result(call);
}

/* Returns HTTP_EVENT to set the status of the TTL check that the path names, and responds when it runs again with the
 * result. `note` may be NULL, and must outlive the event. */
static enum http_outcome report(struct http_call *call, enum check_status status, const char *note)
{
    if (call->step != HTTP_STEP_START)
        return finish_report(call);

    uint16_t check;
    const struct instance *i = http_ids_check_or_sole(call, call->args[0], status, &check);
    if (i == NULL)
        return fail_without_ttl(call);
    if (!http_is_allowed(call, RIGHT_WRITE, i->service->name))
        return http_deny(call, RIGHT_WRITE, i->service->name);
    if (instance_check_spec(i, check)->type != CHECK_TTL)
        return fail_without_ttl(call);

    prepare_event(call, EVENT_REPORT, i);
    call->event.u.report.status = status;
    call->event.u.report.note = note;
    /* The registry finds a check by its CheckID if the spec defines one, and otherwise by its number from 1. */
    char id[HTTP_ID_MAX];
    if (spec_check_id(i->spec, check, id) != NULL) {
        call->event.u.report.check = call->args[0];
    } else {
        *decimal_put(call->check_number, (uint16_t)(check + 1)) = '\0';
        call->event.u.report.check = call->check_number;
    }
    return HTTP_EVENT;
}

enum http_outcome consul_check_pass(struct http_call *call)
{
    return report(call, CHECK_PASSING, http_param(call, "note"));
}

enum http_outcome consul_check_warn(struct http_call *call)
{
    return report(call, CHECK_WARNING, http_param(call, "note"));
}

enum http_outcome consul_check_fail(struct http_call *call)
{
    return report(call, CHECK_CRITICAL, http_param(call, "note"));
}

static enum http_outcome report_from_body(struct http_call *call, json_t *json)
{
    const char *status_name, *output;
    struct err e;
    if (consul_text(json, "status", &status_name, &e) != 0)
        return http_fail(call, 400, "%s", e.text);
    if (consul_text(json, "output", &output, &e) != 0)
        return http_fail(call, 400, "%s", e.text);
    enum check_status status = check_status_parse(status_name);
    if (status == CHECK_NONE)
        return http_fail(call, 400, "Invalid check status: '%.64s'", cstr_or_empty(status_name));
    /* The event's note must last until the call ends. The whole document could be far larger than the request. */
    call->state = output != NULL ? xstrdup(output) : NULL;
    call->free_state = free;
    return report(call, status, call->state);
}

/* PUT /v1/agent/check/update/ID: sets a TTL check to the Status and Output in the request body. */
enum http_outcome consul_check_update(struct http_call *call)
{
    if (call->step != HTTP_STEP_START)
        return finish_report(call);
    json_t *json = consul_body(call);
    if (json == NULL)
        return HTTP_RESPONDED;
    enum http_outcome outcome = report_from_body(call, json);
    json_decref(json);
    return outcome;
}
