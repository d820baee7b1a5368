/* Handlers for agent/service/register, agent/check/register, agent/check/deregister and catalog/register.
 *
 * The JSON is converted to an instance spec and submitted as EVENT_REGISTER. Up to two more events follow. One reports
 * the initial status of a TTL check, if the request has one. The other deregisters the previous holder of the
 * ServiceID, because a ServiceID is unique per agent across all services.
 *
 * Errors: 400 with Consul's message for an invalid request, 403 if the token may not write the service, and 500 if the
 * store is unavailable. */
#include "http/consul/consul.h"
#include "http/consul/draft.h"

#include <stdio.h>
#include <stdlib.h>

struct consul_registration {
    char service[SERVICE_NAME_MAX + 1], id[INSTANCE_ID_MAX + 1];         /* the instance being registered */
    char old_service[SERVICE_NAME_MAX + 1], old_id[INSTANCE_ID_MAX + 1]; /* previous holder of the ServiceID */
    enum check_status initial; /* TTL check status still to report, or CHECK_NONE */
    bool has_old;
    bool has_id_conflict; /* another node already uses the derived instance ID */
    bool is_catalog;      /* the request is catalog/register, whose response body is `true` */
};

/* ── responses ── */

enum http_outcome consul_fail_event(struct http_call *call, const struct effect *x)
{
    int code = x->u.reply.code;
    bool is_invalid = code == ERR_BADARG || code == ERR_LIMIT;
    return http_fail(call, is_invalid ? 400 : code == ERR_NOLEASE ? 404 : 500, "%s", x->u.reply.text);
}

enum http_outcome consul_done(struct http_call *call, bool is_catalog)
{
    struct json j;
    if (consul_begin(call, 0, &j)) {
        if (is_catalog)
            json_raw(&j, NULL, "true", 4);
        else
            call->response->type = NULL;
    }
    return HTTP_RESPONDED;
}

static enum http_outcome fail_request(struct http_call *call, const struct err *e)
{
    return http_fail(call, e->code == ERR_NOMEM ? 500 : 400, "%s", e->text);
}

json_t *consul_body(struct http_call *call)
{
    json_error_t e;
    json_t *json = json_loadb(call->request->body, call->request->body_len, 0, &e);
    if (json == NULL || !json_is_object(json)) {
        (void)http_fail(call, 400, "Request decode failed: %s", json == NULL ? e.text : "expected an object");
        json_decref(json);
        return NULL;
    }
    return json;
}

void consul_free_json(void *json)
{
    json_decref(json);
}

/* ── event sequence ── */

static enum http_outcome report_initial(struct http_call *call, struct consul_registration *r)
{
    const struct instance *i = registry_find(call->server->deps->registry, r->service, r->id);
    enum check_status status = r->initial;
    r->initial = CHECK_NONE;
    if (i == NULL || i->state != STATE_STARTING)
        return HTTP_RESPONDED;
    call->event = (struct event){.type = EVENT_REPORT, .service = r->service, .id = r->id, .u.report.status = status};
    return HTTP_EVENT;
}

static bool is_same_label(const char *a, const char *b)
{
    char x[HTTP_ID_MAX], y[HTTP_ID_MAX];
    return strcmp(label_fold(a, x), label_fold(b, y)) == 0;
}

/* Runs after each event completes. Only the registration can fail the request; follow-up events are best effort. */
static enum http_outcome next_step(struct http_call *call)
{
    struct consul_registration *r = call->state;
    if (call->step == 1 && call->result->u.reply.code != 0)
        return consul_fail_event(call, call->result);
    if (r->initial != CHECK_NONE && report_initial(call, r) == HTTP_EVENT)
        return HTTP_EVENT;
    if (r->has_old && !(is_same_label(r->old_id, r->id) && is_same_label(r->old_service, r->service))) {
        r->has_old = false;
        call->event = (struct event){.type = EVENT_DEREGISTER, .service = r->old_service, .id = r->old_id};
        return HTTP_EVENT;
    }
    return consul_done(call, r->is_catalog);
}

/* Heartbeats carry only an ID. Reusing a ServiceID or CheckID therefore requires write permission for the service that
 * currently has it. */
static bool may_use_ids(struct http_call *call, const struct consul_draft *d, const struct instance *old)
{
    bool is_allowed = old == NULL || http_is_allowed(call, RIGHT_WRITE, old->service->name);
    for (size_t k = 0; is_allowed && k < d->n_checks; k++) {
        uint16_t ignored;
        const char *id = d->checks[k].is_registered ? NULL : d->checks[k].id;
        const struct instance *i = id != NULL ? http_ids_check(call->server->ids, id, &ignored) : NULL;
        is_allowed = i == NULL || http_is_allowed(call, RIGHT_WRITE, i->service->name);
    }
    return is_allowed;
}

/* Records the previous holder of the ServiceID for deregistration. Returns false if the token may not replace it. */
static bool remember_old(struct http_call *call, struct consul_registration *r, const struct consul_draft *d)
{
    const char *service_id = d->service_id != NULL && d->service_id[0] != '\0' ? d->service_id : d->service;
    const struct instance *old = http_ids_on_node(call->server->ids, d->node, service_id);
    if (!may_use_ids(call, d, old))
        return false;
    if (old == NULL || registry_file(call->server->deps->registry, old) != NULL)
        return true;
    r->has_old = true;
    snprintf(r->old_service, sizeof(r->old_service), "%s", old->service->name);
    snprintf(r->old_id, sizeof(r->old_id), "%s", old->desc->id);
    return true;
}

static enum http_outcome submit(struct http_call *call, struct consul_draft *d, const char *address, bool is_catalog)
{
    struct instance_spec *desc;
    if (!http_is_allowed(call, RIGHT_WRITE, d->service))
        return http_fail(call, 403, "Permission denied");
    struct consul_registration *r = call->state;
    if (r == NULL && (r = calloc(1, sizeof(*r))) == NULL)
        return http_fail(call, 500, "%s", err_string(ERR_NOMEM));
    call->state = r;
    call->free_state = free;
    d->id_suffix = r->has_id_conflict ? call->server->node : NULL;
    if (service_name_check(d->service, &d->error) != 0 || consul_draft_build(d, call->server, address, &desc) != 0)
        return fail_request(call, &d->error);
    r->initial = d->initial;
    r->is_catalog = is_catalog;
    snprintf(r->service, sizeof(r->service), "%s", d->service);
    snprintf(r->id, sizeof(r->id), "%s", desc->id);
    if (!remember_old(call, r, d)) {
        spec_unref(desc);
        return http_fail(call, 403, "Permission denied");
    }
    call->event = (struct event){.type = EVENT_REGISTER, .service = r->service, .id = r->id};
    call->event.u.reg.desc = desc;
    call->event.u.reg.no_takeover = d->node == NULL && !r->has_id_conflict;
    return HTTP_EVENT;
}

/* Returns true if the registration has a result to continue with. ERR_MOVED means that another cluster node uses the
 * instance ID. The request then restarts with this node's name added to the ID. If the address and port also match,
 * there is no conflict: the instance has moved to this node. */
static bool has_result(struct http_call *call)
{
    struct consul_registration *r = call->state;
    if (call->step == 1 && call->result->u.reply.code == ERR_MOVED) {
        r->has_id_conflict = true;
        call->step = 0;
    }
    return call->step > 0;
}

/* ── agent/service/register ── */

/* A registration without an address gets the remote client's address, or this node's if the client is local. */
static const char *default_address(const struct http_call *call)
{
    return call->request->peer != NULL ? call->request->peer : call->server->node_address;
}

enum http_outcome consul_register(struct http_call *call)
{
    struct consul_draft d;
    if (has_result(call))
        return next_step(call);
    json_t *json = consul_body(call);
    if (json == NULL)
        return HTTP_RESPONDED;
    consul_draft_init(&d);
    int rc = consul_draft_read(&d, json, "name");
    enum http_outcome out = rc == 0 ? submit(call, &d, default_address(call), false) : fail_request(call, &d.error);
    consul_draft_fini(&d);
    json_decref(json);
    return out;
}

/* ── adding and removing checks of a registered instance ── */

static enum http_outcome resubmit(struct http_call *call, const struct instance *i, json_t *check, int remove_index)
{
    struct consul_draft d;
    consul_draft_init(&d);
    int rc = consul_draft_copy(&d, i);
    if (rc == 0 && check != NULL)
        rc = consul_draft_add_check(&d, check);
    if (rc == 0 && remove_index >= 0) {
        d.n_checks--;
        memmove(&d.checks[remove_index], &d.checks[remove_index + 1],
                (d.n_checks - (size_t)remove_index) * sizeof(*d.checks));
    }
    enum http_outcome out = rc == 0 ? submit(call, &d, NULL, false) : fail_request(call, &d.error);
    consul_draft_fini(&d);
    return out;
}

/* Uses the check's name as its CheckID if the request has none. */
static json_t *set_default_check_id(json_t *json, const char *name)
{
    if (consul_member(json, "checkid") == NULL && consul_member(json, "id") == NULL)
        (void)json_object_set_new(json, "CheckID", json_string(name)); /* if out of memory, the default ID applies */
    return json;
}

enum http_outcome consul_check_register(struct http_call *call)
{
    const char *name, *service_id;
    struct err e;
    if (has_result(call))
        return next_step(call);
    json_t *json = consul_body(call);
    if (json == NULL)
        return HTTP_RESPONDED;
    enum http_outcome out;
    const struct instance *i = NULL;
    if (consul_text(json, "name", &name, &e) != 0 || consul_text(json, "serviceid", &service_id, &e) != 0)
        out = fail_request(call, &e);
    else if (name == NULL || name[0] == '\0')
        out = http_fail(call, 400, "Missing check name");
    else if (service_id == NULL || service_id[0] == '\0')
        out = http_fail(call, 400, "Missing ServiceID: node-level checks are not supported");
    else if ((i = http_ids_service(call->server->ids, service_id)) == NULL)
        out = http_fail(call, 500, "ServiceID \"%.200s\" does not exist", service_id);
    else
        out = resubmit(call, i, set_default_check_id(json, name), -1);
    json_decref(json);
    return out;
}

enum http_outcome consul_check_deregister(struct http_call *call)
{
    uint16_t check;
    if (has_result(call))
        return next_step(call);
    const struct instance *i = http_ids_check(call->server->ids, call->args[0], &check);
    if (i == NULL || check >= i->desc->n_checks) /* checks from a [service NAME] section cannot be removed */
        return consul_done(call, false);
    return resubmit(call, i, NULL, check);
}

/* ── catalog/register: an instance on a node that has no agent ── */

static bool has_check_type(const json_t *check)
{
    static const char *const keys[] = {"http", "tcp", "grpc"};
    for (size_t i = 0; i < FIELD_COUNT(keys); i++)
        if (json_string_length(consul_member(check, keys[i])) > 0)
            return true;
    return false;
}

/* A catalog check reports the result of an external probe. Unless it is passing, a long TTL check stores its status. */
static int add_catalog_status(struct consul_draft *d, json_t *body)
{
    json_t *check = consul_member(body, "check"), *list = consul_member(body, "checks");
    if (check == NULL)
        check = json_array_get(list, 0);
    const char *status = json_string_value(consul_member(check, "status"));
    if (status == NULL || strcmp(status, "passing") == 0)
        return 0;
    if (!has_check_type(check)) {
        (void)json_object_del(check, "Interval"); /* it describes the external probe, and may be absent */
        if (json_object_set_new(check, "TTL", json_string("24h")) != 0)
            return decoder_nomem(&d->decoder);
    }
    return consul_draft_add_check(d, check);
}

enum http_outcome consul_catalog_register(struct http_call *call)
{
    const char *node = NULL, *address = NULL;
    struct consul_draft d;
    if (has_result(call))
        return next_step(call);
    json_t *json = consul_body(call);
    if (json == NULL)
        return HTTP_RESPONDED;
    consul_draft_init(&d);
    json_t *service = consul_member(json, "service");
    int rc = consul_text(json, "node", &node, &d.error);
    rc = rc == 0 ? consul_text(json, "address", &address, &d.error) : rc;
    if (rc == 0 && (node == NULL || address == NULL))
        rc = err_set(&d.error, ERR_BADARG, "Must provide node and address");
    if (rc == 0 && !json_is_object(service))
        rc = err_set(&d.error, ERR_BADARG, "Must provide a service: nodes without services are not supported");
    rc = rc == 0 ? consul_draft_read(&d, service, "service") : rc;
    rc = rc == 0 ? add_catalog_status(&d, json) : rc;
    if (rc == 0 && strcmp(node, call->server->node) != 0)
        d.node = node;
    enum http_outcome out = rc == 0 ? submit(call, &d, address, true) : fail_request(call, &d.error);
    consul_draft_fini(&d);
    json_decref(json);
    return out;
}
