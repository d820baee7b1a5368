/* Consul handlers that update or remove an existing instance, identified by its ServiceID or CheckID. */
#include "http/consul/consul.h"
#include "http/consul/draft.h"

/* Prepares an event for an instance. The event can borrow the instance's names, because the registry copies them. */
static enum http_outcome prepare_event(struct http_call *call, enum event_type type, const struct instance *i)
{
    call->event = (struct event){.type = type, .service = i->service->name, .id = i->spec->id};
    return HTTP_EVENT;
}

static enum http_outcome denied(struct http_call *call)
{
    return http_fail(call, 403, "Permission denied");
}

/* ── agent/service ── */

/* As in Consul, deregistering an unknown ID succeeds. */
enum http_outcome consul_deregister(struct http_call *call)
{
    if (call->step > 0)
        return call->result->u.reply.code != 0 ? consul_fail_event(call, call->result) : consul_done(call, false);
    const struct instance *i = http_ids_service(call, NULL, call->args[0]);
    if (i == NULL)
        return consul_done(call, false);
    return http_is_allowed(call, RIGHT_WRITE, i->service->name) ? prepare_event(call, EVENT_DEREGISTER, i)
                                                                : denied(call);
}

enum http_outcome consul_maintenance(struct http_call *call)
{
    const char *enable = http_param(call, "enable");
    const struct http_server *s = call->server;
    bool is_node = strchr(call->route->pattern, ':') == NULL;
    /* A cluster node is drained by address and by name, which covers local instances with other addresses. */
    unsigned n_steps = is_node && s->nodes != NULL && host_name_is_valid(s->node) ? 2 : 1;
    if (call->step == n_steps || (call->step > 0 && call->result->u.reply.code != 0))
        return call->result->u.reply.code != 0 ? consul_fail_event(call, call->result) : consul_done(call, false);
    if (enable == NULL)
        return http_fail(call, 400, "Missing value for enable: expected enable=true or enable=false");
    if (http_parse_bool(enable) < 0)
        return http_fail(call, 400, "Invalid value for enable: \"%.32s\"", enable);
    if (is_node) {
        call->event =
            (struct event){.type = EVENT_OVERRIDE,
                           .id = call->step == 0 ? s->node_address : s->node,
                           .u.override = {.reason = http_param(call, "reason"), .is_off = !http_parse_bool(enable)}};
        return http_is_allowed(call, RIGHT_WRITE, NULL) ? HTTP_EVENT : denied(call);
    }
    const struct instance *i = http_ids_service(call, NULL, call->args[0]);
    if (i == NULL)
        return http_fail(call, 404, "No service registered with ID \"%.200s\"", call->args[0]);
    if (!http_is_allowed(call, RIGHT_WRITE, i->service->name))
        return denied(call);
    (void)prepare_event(call, EVENT_DRAIN, i);
    call->event.u.drain.off = http_parse_bool(enable) == 0;
    return HTTP_EVENT;
}

/* ── agent/check: the heartbeat of a TTL check ── */

static enum http_outcome no_ttl(struct http_call *call)
{
    return http_fail(call, 500, "CheckID \"%.200s\" does not have associated TTL", call->args[0]);
}

static enum http_outcome report(struct http_call *call, enum check_status status, const char *note)
{
    uint16_t check;
    char id[HTTP_ID_MAX];
    if (call->step > 0 && call->result->u.reply.code != 0)
        return call->result->u.reply.code == ERR_UNAVAILABLE ? consul_fail_event(call, call->result) : no_ttl(call);
    if (call->step > 0)
        return consul_done(call, false);
    const struct instance *i = http_ids_check(call, NULL, call->args[0], &check);
    if (i == NULL)
        return no_ttl(call);
    if (!http_is_allowed(call, RIGHT_WRITE, i->service->name))
        return denied(call);
    if (http_check_spec(i, check)->type != CHECK_TTL)
        return no_ttl(call);
    (void)prepare_event(call, EVENT_REPORT, i);
    call->event.u.report.status = status;
    call->event.u.report.note = note;
    *decimal_put(call->check_number, (uint16_t)(check + 1)) = '\0';
    call->event.u.report.check = spec_check_id(i->spec, check, id) != NULL ? call->args[0] : call->check_number;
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

enum http_outcome consul_check_update(struct http_call *call)
{
    const char *status, *output;
    struct err e;
    if (call->step > 0)
        return report(call, CHECK_NONE, NULL);
    json_t *json = consul_body(call);
    if (json == NULL)
        return HTTP_RESPONDED;
    /* The event's note points into the JSON, so keep the JSON until the call ends. */
    call->state = json;
    call->free_state = consul_free_json;
    if (consul_text(json, "status", &status, &e) != 0 || consul_text(json, "output", &output, &e) != 0)
        return http_fail(call, 400, "%s", e.text);
    enum check_status s = check_status_parse(status);
    if (s == CHECK_NONE)
        return http_fail(call, 400, "Invalid check status: '%.64s'", status != NULL ? status : "");
    return report(call, s, output);
}
