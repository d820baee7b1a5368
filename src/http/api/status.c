/* Server status endpoints: /metrics, the liveness and readiness probes, and /v1/server. */
#include "http/api/api.h"

#include <string.h>

#include "notify/alerts.h"

#define LABELLED_MAX 1000 /* services with their own series */

struct service_values {
    const char *names[LABELLED_MAX];
    const struct registry *registry;
    uint64_t n, omitted;
};

static void emit_services(const void *values, struct metric_sink *sink)
{
    const struct service_values *v = values;
    for (size_t i = 0; i < v->n; i++) {
        const struct service *s = registry_service(v->registry, v->names[i]);
        for (enum instance_state k = STATE_STARTING; k <= STATE_LOST; k++)
            metric_sample(sink, s != NULL ? s->by_state[k] : 0, "service", v->names[i], "state", instance_state_name(k),
                          NULL);
    }
}

static const struct metric rows[] = {
    {NULL, "rollcall_service_instances", "Instances by service and state.", .emit = emit_services},
    {NULL, "rollcall_services_omitted", "Services without their own series.",
     METRIC_MEMBER(struct service_values, omitted)},
};
const struct metric_table service_metrics = METRIC_TABLE(INFO_REGISTRY, rows);

static void add_service(struct service_values *v, const char *name)
{
    if (v->n < LABELLED_MAX)
        v->names[v->n++] = name;
}

/* Services that are down come first and degraded ones next, so that alert rules still work above the limit. */
static void collect_services(const struct http_call *call)
{
    struct service_values v = {.registry = call->server->deps->registry}, others[2] = {{.n = 0}, {.n = 0}};
    uint64_t total = 0;
    for (const struct service *s = NULL; (s = registry_each(v.registry, s)) != NULL;) {
        if (http_is_allowed(call, RIGHT_READ, s->name)) {
            add_service(s->n_served == 0 ? &v : &others[s->n_served >= s->n_registered], s->name);
            total++;
        }
    }
    for (struct alert *at = NULL; alert_next_vanished(call->server->alert_events, &call->access, NULL, &at); total++)
        add_service(&v, at->newest->event.service);
    for (int k = 0; k < 2; k++)
        for (size_t i = 0; i < others[k].n; i++)
            add_service(&v, others[k].names[i]);
    v.n = http_is_host_trusted(call) ? v.n : 0;
    v.omitted = total - v.n;
    metrics_emit(&(struct metric_sink){.prometheus = &call->response->body}, &service_metrics, &v);
}

enum http_outcome api_metrics(struct http_call *call)
{
    const struct http_app *app = &call->server->app;
    if (app->collect == NULL)
        return http_fail(call, 503, "metrics are not available");
    if (!http_response_begin(call, 200, "text/plain; version=0.0.4; charset=utf-8"))
        return HTTP_RESPONDED;
    app->collect(app->arg, &(struct metric_sink){.prometheus = &call->response->body});
    collect_services(call);
    return HTTP_RESPONDED;
}

/* A response shows that the control thread is running. Stalled workers are reported by the metrics. */
enum http_outcome api_alive(struct http_call *call)
{
    return http_fail(call, 200, "ok\n");
}

/* Returns NULL if the server is ready. */
static const char *not_ready_reason(const struct http_app *app)
{
    return app->not_ready_reason != NULL ? app->not_ready_reason(app->arg) : NULL;
}

enum http_outcome api_ready(struct http_call *call)
{
    const char *reason = not_ready_reason(&call->server->app);
    if (reason != NULL)
        return http_fail(call, 503, "%s\n", reason);
    return http_fail(call, 200, "ready\n");
}

static void write_domains(struct writer *w, const struct publisher *p)
{
    const struct dns_name *domain;
    char text[DNS_NAME_TEXT_MAX];
    writer_open_array(w, "domains");
    for (size_t i = 0; (domain = publish_domain_at(p, i)) != NULL; i++) {
        dns_name_text(domain->wire, text);
        text[strlen(text) - 1] = '\0'; /* remove the trailing dot */
        writer_text(w, NULL, text);
    }
    writer_close_array(w);
}

enum http_outcome api_server(struct http_call *call)
{
    const struct http_server *s = call->server;
    const struct render_context context = api_context(call);
    struct json j;
    if (!api_begin(call, &j))
        return HTTP_RESPONDED;
    struct writer w = writer_json(&j);
    writer_open_map(&w, NULL);
    writer_text(&w, "node", s->node);
    writer_text(&w, "version", s->version);
    writer_text(&w, "not_ready_reason", not_ready_reason(&s->app));
    writer_bool(&w, "tokens", s->tokens != NULL);
    writer_number(&w, "time_us", s->time->wall_us);
    write_domains(&w, context.publisher);
    render_nodes(&w, "nodes", s->nodes);
    render_silences(&w, "silences", &context);
    writer_close_map(&w);
    return HTTP_RESPONDED;
}
