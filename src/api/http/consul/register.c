/* Handles Consul's agent/service/register, agent/check/register and agent/check/deregister endpoints. The catalog
 * (external.c) shares their event sequence.
 *
 * The JSON is merged with the registered instance and submitted as EVENT_REGISTER. If another request changes the
 * instance in between, the merge is repeated. A second event may deregister the previous holder of the ServiceID,
 * because a ServiceID is unique per agent across the services that the token may write.
 *
 * Errors: 400 with Consul's message for an invalid request, 403 if the token may not write the service, and 500 if the
 * store is unavailable.
 *
 * Unlike in Consul, a reused CheckID does not move to the newer service. One server replaces many agents, so if every
 * host called its check `health`, all instances but one would lose it and always count as healthy. */
#include "api/http/consul/consul.h"
#include "api/http/consul/draft.h"

#include <stdlib.h>

#include "api/http/consul/handlers.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/saved.h"
#include "base/xalloc.h"

#define RETRIES_MAX (2 * DEFINITION_CHECKS_MAX) /* each retry means that another request has succeeded */

enum { STEP_AFTER_REGISTER = HTTP_STEP_START + 1, STEP_AFTER_DEREGISTER };

struct consul_registration {
    char service[SERVICE_NAME_MAX + 1];
    char old_service[SERVICE_NAME_MAX + 1], old_id[INSTANCE_ID_MAX + 1]; /* the instance to deregister, if has_old */
    bool has_old;
    bool has_id_conflict; /* another instance already uses the derived instance ID */
    unsigned n_retries;
};

/* ── responses ── */

enum http_outcome consul_fail_event(struct http_call *call, const struct effect *result)
{
    int code = result->u.reply.code;
    uint16_t status = 500;
    if (code == ERR_BADARG || code == ERR_LIMIT)
        status = 400;
    else if (code == ERR_NOLEASE)
        status = 404;
    else if (code == ERR_QUOTA)
        status = 429;
    return http_fail(call, status, "%s", result->u.reply.text);
}

enum http_outcome consul_respond_ok(struct http_call *call, bool is_catalog)
{
    struct json j;
    consul_begin(call, 0, &j);
    if (is_catalog)
        json_raw(&j, NULL, "true", 4);
    else
        call->response->type = NULL;
    return HTTP_RESPONDED;
}

json_t *consul_body(struct http_call *call)
{
    json_error_t e;
    size_t mark_len = saved_mark_len(call->request->body, call->request->body_len); /* It is often a file. */
    json_t *json = json_loadb(call->request->body + mark_len, call->request->body_len - mark_len, 0, &e);
    if (json == NULL) {
        http_fail(call, 400, "Request decode failed: %s", e.text);
        return NULL;
    }
    if (!json_is_object(json)) {
        http_fail(call, 400, "Request decode failed: expected an object");
        json_decref(json);
        return NULL;
    }
    return json;
}

/* ── event sequence ── */

/* Continues a registration after an event. Returns HTTP_EVENT to deregister the previous holder of the ServiceID, if
 * there is one, and otherwise responds. Only the registration can fail the request; the deregistration is best
 * effort. */
static enum http_outcome next_step(struct http_call *call, bool is_catalog)
{
    struct consul_registration *r = call->state;
    if (call->step == STEP_AFTER_REGISTER && call->result->u.reply.code != 0)
        return consul_fail_event(call, call->result);
    if (call->step == STEP_AFTER_DEREGISTER || !r->has_old)
        return consul_respond_ok(call, is_catalog);
    call->event = (struct event){.type = EVENT_DEREGISTER, .service = r->old_service, .id = r->old_id};
    return HTTP_EVENT;
}

enum http_outcome consul_fail_draft(struct http_call *call, const struct consul_draft *d)
{
    return http_fail(call, d->status != 0 ? d->status : 400, "%s", d->error.text);
}

/* Builds the draft and returns HTTP_EVENT to register it, or responds with an error. Notes the previous holder of the
 * ServiceID in call->state for next_step to remove, unless the registration updates it or a service file defines it. */
static enum http_outcome submit(struct http_call *call, struct consul_draft *d)
{
    const struct registry *registry = call->server->deps->registry;
    struct instance_spec *spec;
    if (!http_is_allowed(call, RIGHT_WRITE, d->service))
        return http_deny(call, RIGHT_WRITE, d->service);

    if (call->state == NULL) {
        call->state = xcalloc(1, sizeof(struct consul_registration));
        call->free_state = free;
    }
    struct consul_registration *r = call->state;
    d->has_id_conflict = r->has_id_conflict;

    if (consul_draft_build(d, call, &spec) != 0)
        return consul_fail_draft(call, d);

    bool is_update = d->old != NULL && d->old == registry_find(registry, d->service, spec->id);
    r->has_old = d->old != NULL && !is_update && registry_file(registry, d->old) == NULL;
    if (r->has_old) {
        CSTR_COPY(r->old_service, d->old->service->name);
        CSTR_COPY(r->old_id, d->old->spec->id);
    }

    CSTR_COPY(r->service, d->service);
    call->event = (struct event){.type = EVENT_REGISTER, .service = r->service, .id = spec->id};
    call->event.u.reg.spec = spec;
    if (is_update)
        call->event.u.reg.base = spec_ref(d->old->spec);
    call->event.u.reg.no_takeover = d->node == NULL && !r->has_id_conflict;
    call->event.u.reg.is_id_per_client = call->server->has_agent_per_host;
    return HTTP_EVENT;
}

/* Starts the request again, up to RETRIES_MAX times, if its registration failed with ERR_NOLEASE (a concurrent
 * change) or with ERR_MOVED (another instance uses the instance ID). After ERR_MOVED, the next attempt derives
 * another ID. */
static void restart_after_conflict(struct http_call *call)
{
    struct consul_registration *r = call->state;
    int code = call->result->u.reply.code;
    bool is_conflict = code == ERR_MOVED || code == ERR_NOLEASE;
    if (!is_conflict || r->n_retries >= RETRIES_MAX)
        return;
    r->n_retries++;
    if (code == ERR_MOVED)
        r->has_id_conflict = true;
    call->step = HTTP_STEP_START;
}

enum http_outcome consul_run_registration(struct http_call *call, enum consul_write_kind kind,
                                          consul_prepare_fn *prepare)
{
    bool is_catalog = kind == CONSUL_CATALOG;
    if (call->step == STEP_AFTER_REGISTER)
        restart_after_conflict(call);
    if (call->step != HTTP_STEP_START)
        return next_step(call, is_catalog);

    json_t *body = NULL;
    if (kind != CONSUL_NO_BODY) {
        body = consul_body(call);
        if (body == NULL)
            return HTTP_RESPONDED;
    }

    struct consul_draft d;
    consul_draft_init(&d);
    enum http_outcome outcome;
    if (prepare(call, body, &d) != 0)
        outcome = consul_fail_draft(call, &d);
    else if (d.service == NULL)
        outcome = consul_respond_ok(call, is_catalog);
    else
        outcome = submit(call, &d);
    consul_draft_fini(&d);
    json_decref(body);
    return outcome;
}

/* ── agent endpoints ── */

/* Returns true if the draft's address is the DNS name of its own service. */
static bool has_own_name(const struct http_call *call, const struct consul_draft *d)
{
    const char *address = d->definition.address.text;
    return address != NULL && publish_is_service_name(call->server->deps->publisher, address, d->service);
}

/* Fills the draft from the body of agent/service/register. A registration without an address gets the remote client's
 * address, or this node's if the client is local. The latter follows when this node's address changes. */
static int prepare_service(struct http_call *call, json_t *body, struct consul_draft *d)
{
    int rc = consul_draft_read(d, body, "name");
    if (rc != 0)
        return rc;
    if (has_own_name(call, d)) /* As in Consul. Vault registers the name that it advertises to its clients. */
        d->definition.address.text = NULL;
    const char *address = call->request->peer;
    if (call->server->has_agent_per_host && call->client[0] != '\0') /* The peer may be a load balancer. */
        address = call->client;
    if (address == NULL && d->definition.address.text == NULL) {
        address = call->server->node_address;
        definition_add_meta(&d->decoder, &d->definition, META_AGENT, "", call->server->node);
    }
    const char *replace = http_param(call, "replace-existing-checks");
    bool replaces_checks = replace != NULL && (replace[0] == '\0' || strcmp(replace, "true") == 0);
    return consul_draft_merge(d, call, address, replaces_checks);
}

/* PUT /v1/agent/service/register: registers or replaces an instance. Runs again after each event, and then responds. */
enum http_outcome consul_register(struct http_call *call)
{
    return consul_run_registration(call, CONSUL_AGENT, prepare_service);
}

/* Fills the draft with a copy of the instance that the check in `body` names, and adds or replaces that check. */
static int prepare_check(struct http_call *call, json_t *body, struct consul_draft *d)
{
    struct definition_check c;
    if (json_string_length(consul_member(body, "name")) == 0)
        return err_set(&d->error, ERR_BADARG, "Missing check name");
    int rc = definition_decode_check(&d->decoder, &(struct json_pos){.value = body}, &c);
    if (rc != 0)
        return rc;
    if (c.service_id == NULL)
        return err_set(&d->error, ERR_BADARG, "Missing ServiceID: node-level checks are not supported");

    const struct instance *i = http_ids_service(call, NULL, c.service_id);
    if (i == NULL) {
        d->status = 500;
        return err_set(&d->error, ERR_BADARG, "ServiceID \"%.200s\" does not exist", c.service_id);
    }

    if (c.id == NULL)
        c.id = c.name;
    rc = consul_draft_copy(d, i, NULL);
    if (rc != 0)
        return rc;
    return consul_draft_add_check(d, &c);
}

/* PUT /v1/agent/check/register: adds or replaces a check by registering its instance again. Runs again after each
 * event, and then responds. */
enum http_outcome consul_check_register(struct http_call *call)
{
    return consul_run_registration(call, CONSUL_AGENT, prepare_check);
}

/* Fills the draft with a copy of the instance that has the CheckID in the path, without that check. For an unknown or
 * inherited check, the draft stays empty and the request succeeds without a change. */
static int prepare_check_removal(struct http_call *call, json_t *body, struct consul_draft *d)
{
    uint16_t check;
    const struct instance *i = http_ids_check(call, NULL, call->args[0], &check);
    if (ascii_has_prefix(call->args[0], "_service_maintenance:"))
        return err_set(&d->error, ERR_BADARG, "To end maintenance, use /v1/agent/service/maintenance/ID?enable=false");
    if (i == NULL || check >= i->spec->n_checks) /* checks from a [service NAME] section cannot be removed */
        return 0;
    return consul_draft_copy(d, i, call->args[0]);
}

/* /v1/agent/check/deregister/ID: removes a check by registering its instance again without it. Runs again after each
 * event, and then responds. */
enum http_outcome consul_check_deregister(struct http_call *call)
{
    return consul_run_registration(call, CONSUL_NO_BODY, prepare_check_removal);
}
