/* Native API handlers that drain, override, silence or deregister. */
#include <stdlib.h>

#include "api/http/native/native.h"
#include "api/render/host_keys.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/notify/notify.h"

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

/* Responds to a write that has succeeded: for a drain, with the seconds until it is safe to stop, and otherwise with
 * whether something was removed. */
static enum http_outcome respond_to_write(struct http_call *call, bool is_drain, uint32_t safe_s, bool has_removed)
{
    struct json j;
    api_begin(call, &j);
    json_open(&j, NULL, '{');
    if (is_drain)
        json_uint(&j, "safe_s", safe_s);
    else
        json_bool(&j, "removed", has_removed);
    json_close(&j, '}');
    return HTTP_RESPONDED;
}

static enum http_outcome fail_write(struct http_call *call)
{
    return http_fail(call, status_of(call->result->u.reply.code), "%s", call->result->u.reply.text);
}

static bool starts_group_drain(const struct event *ev)
{
    const struct override_request *q = &ev->u.override;
    return ev->type == EVENT_OVERRIDE && (q->tag != NULL || q->region != NULL) && !q->is_share && !q->is_off;
}

/* Runs a write in two steps. The first checks the client's rights and returns HTTP_EVENT to submit `ev`. The second
 * responds. */
static enum http_outcome run_write(struct http_call *call, struct event ev)
{
    if (call->step == HTTP_STEP_START) {
        if (!http_is_allowed(call, RIGHT_WRITE, ev.service))
            return http_deny(call, RIGHT_WRITE, ev.service);
        call->event = ev;
        return HTTP_EVENT;
    }

    if (call->result->u.reply.code != 0)
        return fail_write(call);
    bool is_drain = ev.type == EVENT_DRAIN || starts_group_drain(&ev);
    bool has_removed = call->result->u.reply.removed || ev.type == EVENT_DISMISS;
    return respond_to_write(call, is_drain, call->result->u.reply.safe_s, has_removed);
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

/* Parses a parameter whose only value is "yes". Returns false with an error response. */
static bool read_yes(struct http_call *call, const char *name, bool *is_set)
{
    const char *value = http_param(call, name);
    *is_set = value != NULL;
    if (value == NULL || strcmp(value, "yes") == 0)
        return true;
    http_fail(call, 400, "invalid %s parameter: expected %s=yes", name, name);
    return false;
}

/* PUT /v1/services/SERVICE: overrides the service's DNS answer mode, or removes that override with ?reset=yes. */
enum http_outcome api_set_answer(struct http_call *call)
{
    if (has_other_params(call))
        return fail_params(call);
    struct override_request q = {.answer = http_param(call, "answer")};
    if (!read_yes(call, "reset", &q.is_off))
        return HTTP_RESPONDED;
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
    if (is_reset_invalid || http_param(call, "drain") != NULL || http_param(call, "reason") != NULL)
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
    ev.u.drain.reason = http_param(call, "reason");
    ev.u.drain.origin = http_origin_of_override(call);
    return run_write(call, ev);
}

/* A change of a host's drain, which takes one write for each key. */
struct host_write {
    struct found_host host;
    uint32_t safe_s;
    bool has_removed;
};

/* Sets call->state to a new struct host_write. Returns false with an error response. */
static bool begin_host_write(struct http_call *call, bool is_off)
{
    const struct render_context context = api_context(call);
    struct err e;
    if (!http_is_allowed(call, RIGHT_WRITE, NULL)) {
        http_deny(call, RIGHT_WRITE, NULL);
        return false;
    }

    free(call->state); /* The first step is repeated after a sync. */
    struct host_write *write = xcalloc(1, sizeof(*write));
    call->state = write;
    call->free_state = free;
    int rc = host_keys_find(&context, call->args[0], is_off ? HOST_TO_RELEASE : HOST_TO_DRAIN, &write->host, &e);
    if (rc == 0 && write->host.obstacle[0] == '\0')
        return true;
    http_fail(call, 400, "%s", rc != 0 ? e.text : write->host.obstacle);
    return false;
}

/* PUT /v1/hosts/HOST: starts or ends the drain of a host, which the registry stores as overrides without a service. */
enum http_outcome api_drain_host(struct http_call *call)
{
    bool is_off;
    if (has_other_params(call))
        return fail_params(call);
    if (!read_drain(call, &is_off) || (call->step == HTTP_STEP_START && !begin_host_write(call, is_off)))
        return HTTP_RESPONDED;

    struct host_write *write = call->state;
    size_t n_done = call->step - HTTP_STEP_START;
    if (n_done > 0) {
        if (call->result->u.reply.code != 0)
            return fail_write(call);
        write->safe_s = MAX(write->safe_s, call->result->u.reply.safe_s);
        write->has_removed |= call->result->u.reply.removed;
    }
    const struct host_keys *keys = &write->host.keys;
    if (n_done == keys->n)
        return respond_to_write(call, !is_off, write->safe_s, write->has_removed);

    /* The drain of the address keeps the agent's report, which leads to the other keys, so it ends last. */
    const char *key = keys->items[is_off ? keys->n - 1 - n_done : n_done];
    const struct override_request q = {
        .reason = http_param(call, "reason"), .origin = http_origin_of_override(call), .is_off = is_off};
    call->event = (struct event){.type = EVENT_OVERRIDE, .id = key, .u.override = q};
    return HTTP_EVENT;
}

/* Completes the request for a tag or a region from the parameters, and runs it. */
static enum http_outcome write_group(struct http_call *call, const char *service, struct override_request q)
{
    if (has_other_params(call))
        return fail_params(call);
    if (!read_yes(call, "force", &q.is_forced) || !read_yes(call, "reset", &q.is_off))
        return HTTP_RESPONDED;
    q.reason = http_param(call, "reason");
    q.origin = http_origin_of_override(call);
    q.share = http_param(call, "share");
    q.is_share = q.share != NULL || q.is_off;

    if (q.is_share && http_param(call, "drain") != NULL)
        return http_fail(call, 400, "expected only one of drain, share and reset");
    if (!q.is_share && !read_drain(call, &q.is_off))
        return HTTP_RESPONDED;
    return run_write(call, (struct event){.type = EVENT_OVERRIDE, .service = service, .u.override = q});
}

/* PUT /v1/tags/SERVICE/TAG: starts or ends the drain of a tag, or its share of the traffic. */
enum http_outcome api_modify_tag(struct http_call *call)
{
    return write_group(call, call->args[0], (struct override_request){.tag = call->args[1]});
}

/* PUT /v1/regions/REGION: starts or ends the drain of a region, for ?service or for all. */
enum http_outcome api_drain_region(struct http_call *call)
{
    return write_group(call, http_param(call, "service"), (struct override_request){.region = call->args[0]});
}

/* PUT /v1/silences/SERVICE: sets or ends a silence, like SILENCE. Responds with the readable silences. */
enum http_outcome api_silence(struct http_call *call)
{
    const struct http_server *s = call->server;
    const struct render_context context = api_context(call);
    const struct silence_request request = {.service = call->args[0],
                                            .duration = http_param(call, "duration"),
                                            .note = http_param(call, "note"),
                                            .client = &call->access,
                                            .is_in_cluster = context.nodes != NULL};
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

    if (call->result->u.reply.code != 0 && request.is_in_cluster) {
        silence_describe_failure(context.nodes->self->name, call->result, &e);
        return http_fail(call, 503, "%s", e.text);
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
