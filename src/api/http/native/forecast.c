/* GET /v1/forecast: says what the DNS names will have after a drain, which it selects as the drain itself does. */
#include <stdlib.h>

#include "api/explain/forecast.h"
#include "api/http/list.h"
#include "api/http/native/native.h"
#include "api/render/host_keys.h"
#include "base/xalloc.h"

/* The drain in question. Only a host has keys. */
struct planned_drain {
    struct override target;
    struct found_host host;
};

static bool takes(const void *planned_drain, const struct instance *i)
{
    const struct planned_drain *drain = planned_drain;
    if (drain->target.target == OVERRIDE_HOST)
        return host_keys_cover(&drain->host.keys, i, true);
    if (drain->target.target == OVERRIDE_DRAIN)
        return label_equal(i->spec->id, drain->target.id);
    return override_group_has(&drain->target, i);
}

/* ── the response ── */

static void open_names(struct http_call *call, struct json *j)
{
    json_bool(j, "complete", http_is_allowed(call, RIGHT_READ, http_param(call, "service")));
    json_open(j, "names", '[');
}

static void write_service(struct http_call *call, struct json *j, struct service *s)
{
    const struct planned_drain *drain = call->state;
    const char *tag = drain->target.target == OVERRIDE_TAG ? drain->target.group : NULL;
    struct writer w = writer_json(j);
    forecast_write(&w, s, (struct drain_selection){.takes = takes, .arg = drain, .tag = tag});
}

static void close_names(struct http_call *call, struct json *j)
{
    json_close(j, ']');
}

static void limit_to_host(const struct http_call *call, struct registry_cursor *walk)
{
    const struct planned_drain *drain = call->state;
    host_keys_limit_walk(&drain->host.keys, walk);
}

static enum http_outcome respond_for_all(struct http_call *call)
{
    static const struct http_list_kind kind = {
        .bracket = '{', .first = open_names, .service = write_service, .last = close_names, .limit = limit_to_host};
    struct json j;
    api_begin(call, &j);
    return http_list(call, &kind);
}

static enum http_outcome respond_for_service(struct http_call *call, const char *service)
{
    const struct planned_drain *drain = call->state;
    const struct registry *registry = call->server->deps->registry;
    if (!http_is_allowed(call, RIGHT_READ, service))
        return http_deny(call, RIGHT_READ, service);
    if (drain->target.target == OVERRIDE_DRAIN && registry_find(registry, service, drain->target.id) == NULL)
        return http_fail(call, 404, "no instance \"%s\" of service \"%s\"", drain->target.id, service);

    struct service *s = registry_service(registry, service);
    struct json j;
    api_begin(call, &j);
    json_open(&j, NULL, '{');
    open_names(call, &j);
    if (s != NULL)
        write_service(call, &j, s);
    close_names(call, &j);
    json_close(&j, '}');
    return HTTP_RESPONDED;
}

/* ── the request ── */

/* Returns 0 or ERR_BADARG. */
static int parse_drain(const struct http_call *call, struct planned_drain *out, struct err *e)
{
    const char *service = http_param(call, "service");
    const char *id = http_param(call, "id");
    const char *host = http_param(call, "host");
    const struct override_request q = {
        .tag = http_param(call, "tag"), .region = http_param(call, "region"), .is_instance_drain = id != NULL};

    int n_targets = (id != NULL) + (host != NULL) + (q.tag != NULL) + (q.region != NULL);
    if (n_targets != 1 || (host != NULL && service != NULL))
        return err_set(e, ERR_BADARG, "expected a host, a region, or a service with one of id, tag and region");
    if (host == NULL)
        return override_parse(service, id, &q, &out->target, e);

    const struct render_context context = api_context(call);
    out->target.target = OVERRIDE_HOST;
    int rc = host_keys_find(&context, host, HOST_TO_DRAIN, &out->host, e);
    if (rc == 0 && out->host.obstacle[0] != '\0')
        return err_set(e, ERR_BADARG, "%s", out->host.obstacle);
    return rc;
}

enum http_outcome api_forecast(struct http_call *call)
{
    struct err e;
    call->free_state = free;
    call->state = xcalloc(1, sizeof(struct planned_drain));
    if (parse_drain(call, call->state, &e) != 0)
        return http_fail(call, 400, "%s", e.text);

    const char *service = http_param(call, "service");
    return service != NULL ? respond_for_service(call, service) : respond_for_all(call);
}
