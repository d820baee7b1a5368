/* Consul handlers that update or remove an existing instance, identified by its ServiceID or CheckID. */
#include "http/consul/consul.h"
#include "http/consul/draft.h"

#include <stdio.h>
#include <stdlib.h>

/* Prepares an event for an instance. The event can borrow the instance's names, because the registry copies them. */
static enum http_outcome prepare_event(struct http_call *call, enum event_type type, const struct instance *i)
{
    call->event = (struct event){.type = type, .service = i->service->name, .id = i->desc->id};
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
    const struct instance *i = http_ids_service(call->server->ids, call->args[0]);
    if (i == NULL)
        return consul_done(call, false);
    return http_is_allowed(call, RIGHT_WRITE, i->service->name) ? prepare_event(call, EVENT_DEREGISTER, i)
                                                                : denied(call);
}

static bool read_bool(const char *text, bool *out)
{
    static const char *const words[2][6] = {{"0", "f", "F", "false", "False", "FALSE"},
                                            {"1", "t", "T", "true", "True", "TRUE"}};
    for (size_t i = 0; i < 12; i++) {
        if (strcmp(words[i / 6][i % 6], text) == 0) {
            *out = i >= 6;
            return true;
        }
    }
    return false;
}

enum http_outcome consul_maintenance(struct http_call *call)
{
    const char *enable = http_param(call, "enable");
    bool is_on;
    if (call->step > 0)
        return call->result->u.reply.code != 0 ? consul_fail_event(call, call->result) : consul_done(call, false);
    if (enable == NULL)
        return http_fail(call, 400, "Missing value for enable: expected enable=true or enable=false");
    if (!read_bool(enable, &is_on))
        return http_fail(call, 400, "Invalid value for enable: \"%.32s\"", enable);
    const struct instance *i = http_ids_service(call->server->ids, call->args[0]);
    if (i == NULL)
        return http_fail(call, 404, "No service registered with ID \"%.200s\"", call->args[0]);
    if (!http_is_allowed(call, RIGHT_WRITE, i->service->name))
        return denied(call);
    (void)prepare_event(call, EVENT_DRAIN, i);
    call->event.u.drain.off = !is_on;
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
    if (call->step > 0 && call->result->u.reply.code != 0)
        return call->result->u.reply.code == ERR_UNAVAILABLE ? consul_fail_event(call, call->result) : no_ttl(call);
    if (call->step > 0)
        return consul_done(call, false);
    const struct instance *i = http_ids_check(call->server->ids, call->args[0], &check);
    if (i == NULL)
        return no_ttl(call);
    if (!http_is_allowed(call, RIGHT_WRITE, i->service->name))
        return denied(call);
    const struct check_spec *specs = i->checks != NULL ? i->checks->specs : i->desc->more->checks;
    if (specs[check].type != CHECK_TTL)
        return no_ttl(call);
    (void)prepare_event(call, EVENT_REPORT, i);
    call->event.u.report.status = status;
    call->event.u.report.note = note;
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
    enum check_status s = consul_read_status(status != NULL ? status : "");
    if (s == CHECK_NONE)
        return http_fail(call, 400, "Invalid check status: '%.64s'", status != NULL ? status : "");
    return report(call, s, output);
}

/* ── catalog/deregister: one or all instances of a node ── */

struct consul_removal {
    char node[HTTP_ID_MAX], service_id[HTTP_ID_MAX]; /* an empty service_id selects all instances of the node */
};

/* A ServiceID is unique only within a node, so the node must match too. */
static const struct instance *service_of_node(const struct http_call *call, const struct consul_removal *l)
{
    const struct http_server *s = call->server;
    const struct instance *i = http_ids_on_node(s->ids, strcmp(l->node, s->node) == 0 ? NULL : l->node, l->service_id);
    if (i == NULL)
        i = http_ids_service(s->ids, l->service_id);
    return i != NULL && strcmp(consul_node_name(s, i), l->node) == 0 ? i : NULL;
}

/* Returns the next instance to deregister, or NULL if none is left. */
static const struct instance *next_to_remove(struct http_call *call, const struct consul_removal *l)
{
    if (l->service_id[0] != '\0')
        return call->step == 0 ? service_of_node(call, l) : NULL;
    return http_ids_node_instance(call->server->ids, l->node);
}

static int read_removal(const json_t *json, struct consul_removal *l, struct err *e)
{
    const char *node, *service_id, *check_id;
    int rc = consul_text(json, "node", &node, e);
    rc = rc == 0 ? consul_text(json, "serviceid", &service_id, e) : rc;
    rc = rc == 0 ? consul_text(json, "checkid", &check_id, e) : rc;
    if (rc != 0)
        return rc;
    if (node == NULL || node[0] == '\0')
        return err_set(e, ERR_BADARG, "Must provide node");
    snprintf(l->node, sizeof(l->node), "%s", node);
    snprintf(l->service_id, sizeof(l->service_id), "%s", service_id != NULL ? service_id : "");
    if (l->service_id[0] == '\0' && check_id != NULL && check_id[0] != '\0')
        return err_set(e, ERR_BADARG,
                       "Cannot deregister a check separately: register its service again without the check");
    return 0;
}

enum http_outcome consul_catalog_deregister(struct http_call *call)
{
    struct err e;
    if (call->step > 0 && call->result->u.reply.code != 0)
        return consul_fail_event(call, call->result);
    if (call->step == 0) {
        json_t *json = consul_body(call);
        struct consul_removal *l = json != NULL ? calloc(1, sizeof(*l)) : NULL;
        if (l == NULL) {
            json_decref(json);
            return HTTP_RESPONDED;
        }
        call->state = l;
        call->free_state = free;
        int rc = read_removal(json, l, &e);
        json_decref(json);
        if (rc != 0)
            return http_fail(call, 400, "%s", e.text);
    }
    const struct instance *i = next_to_remove(call, call->state);
    if (i == NULL)
        return consul_done(call, true);
    return http_is_allowed(call, RIGHT_WRITE, i->service->name) ? prepare_event(call, EVENT_DEREGISTER, i)
                                                                : denied(call);
}
