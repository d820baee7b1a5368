/* Server status endpoints: /metrics, the liveness and readiness probes, and /v1/server. */
#include "api/http/native/native.h"

#include <string.h>

#include "base/fair.h"
#include "base/hash.h"
#include "base/text/cstr.h"
#include "control/notify/alerts.h"

#define LABELLED_MAX 1000 /* services with their own series */
#define TOKEN_SLOTS  1024 /* Token names are hashed to this many counters. */

struct service_names {
    const char *items[LABELLED_MAX];
    uint64_t n;
};

/* The services in one condition, such as those that are down. A token may take half of the places that the other tokens
 * leave. Its further services come last, so that they cannot hide the outage of another token's service. */
struct series_candidates {
    struct service_names first, last;
    uint16_t n_first[TOKEN_SLOTS];
};

struct service_values {
    struct service_names names;
    const struct registry *registry;
    uint64_t omitted;
};

/* Emits the instance count of each selected service in each state. A service that has vanished gets zeros. */
static void emit_services(const void *values, struct metric_sink *sink)
{
    const struct service_values *v = values;
    for (size_t i = 0; i < v->names.n; i++) {
        const char *name = v->names.items[i];
        const struct service *s = registry_service(v->registry, name);
        for (enum instance_state k = STATE_STARTING; k <= STATE_LOST; k++)
            metric_sample(sink, s != NULL ? s->by_state[k] : 0, "service", name, "state", instance_state_name(k), NULL);
    }
}

static const struct metric rows[] = {
    {NULL, "rollcall_service_instances", "Instances by service and state.", .emit = emit_services},
    {NULL, "rollcall_services_omitted", "Services without their own series.",
     METRIC_MEMBER(struct service_values, omitted)},
};
const struct metric_table service_metrics = METRIC_TABLE(INFO_REGISTRY, rows);

/* Appends a borrowed name, or drops it if the list is full. */
static void add_name(struct service_names *names, const char *name)
{
    if (names->n < LABELLED_MAX)
        names->items[names->n++] = name;
}

static void add_names(struct service_names *names, const struct service_names *more)
{
    for (size_t i = 0; i < more->n; i++)
        add_name(names, more->items[i]);
}

/* Returns the token that registered the oldest instance of the service, or "" if there is none. */
static const char *token_of(const struct service *s)
{
    if (s->n_registered == 0)
        return "";
    const char *token = spec_token(CONTAINER_OF(s->ordered.next, struct instance, link)->spec);
    return cstr_or_empty(token);
}

/* Adds a service, which is NULL if it has vanished. */
static void add_candidate(struct series_candidates *c, const char *name, const struct service *s)
{
    const char *token = s != NULL ? token_of(s) : "";
    uint16_t *n_own = &c->n_first[hash_text(token, 0) % TOKEN_SLOTS];
    int64_t n_others = (int64_t)c->first.n - *n_own;
    if (*n_own < fair_half(LABELLED_MAX, n_others)) {
        add_name(&c->first, name);
        (*n_own)++;
    } else {
        add_name(&c->last, name);
    }
}

static void add_candidates(struct service_names *names, const struct series_candidates *c)
{
    add_names(names, &c->first);
    add_names(names, &c->last);
}

/* Appends the instance counts of up to LABELLED_MAX readable or vanished services to the response, and the number of
 * omitted ones. Services that are down come first and degraded ones next, so that alert rules still work above the
 * limit. */
static void collect_services(const struct http_call *call)
{
    struct service_values v = {.registry = call->server->deps->registry};
    struct series_candidates down = {.first.n = 0};
    struct series_candidates degraded = {.first.n = 0};
    struct service_names healthy = {.n = 0};
    struct alert *position = NULL;
    const struct alert_event *vanished;
    uint64_t total = 0;
    for (const struct service *s = registry_each(v.registry, NULL); s != NULL; s = registry_each(v.registry, s)) {
        if (!http_is_allowed(call, RIGHT_READ, s->name))
            continue;
        if (s->n_healthy == 0)
            add_candidate(&down, s->name, s);
        else if (s->n_healthy < s->n_registered)
            add_candidate(&degraded, s->name, s);
        else
            add_name(&healthy, s->name);
        total++;
    }
    while ((vanished = alert_next_vanished(call->server->alert_events, &call->access, NULL, &position)) != NULL) {
        add_candidate(&down, vanished->service, NULL);
        total++;
    }
    add_candidates(&v.names, &down);
    add_candidates(&v.names, &degraded);
    add_names(&v.names, &healthy);
    if (!http_is_host_trusted(call))
        v.names.n = 0; /* Service names must not reach a page that uses DNS rebinding. */
    v.omitted = total - v.names.n;
    metrics_emit(&(struct metric_sink){.prometheus = &call->response->body}, &service_metrics, &v);
}

enum http_outcome api_metrics(struct http_call *call)
{
    const struct http_app *app = &call->server->app;
    if (app->collect == NULL)
        return http_fail(call, 503, "metrics are not available");
    http_response_begin(call, 200, "text/plain; version=0.0.4; charset=utf-8");
    app->collect(app->arg, &(struct metric_sink){.prometheus = &call->response->body});
    collect_services(call);
    return HTTP_RESPONDED;
}

/* GET /healthz: always responds with 200; http_fail only supplies the plain-text format. A response shows that the
 * control thread is running. Stalled workers are reported by the metrics. */
enum http_outcome api_alive(struct http_call *call)
{
    return http_fail(call, 200, "ok\n");
}

/* Returns NULL if the server is ready. */
static const char *not_ready_reason(const struct http_app *app)
{
    return app->not_ready_reason != NULL ? app->not_ready_reason(app->arg) : NULL;
}

/* GET /readyz: responds in plain text with 200 if the server is ready, and otherwise with 503 and the reason. */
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
        dns_name_text_undotted(domain->wire, text);
        writer_text(w, NULL, text);
    }
    writer_close_array(w);
}

#define ALERTS_LISTED 100

enum http_outcome api_server(struct http_call *call)
{
    const struct http_server *s = call->server;
    const struct render_context context = api_context(call);
    struct json j;
    api_begin(call, &j);
    struct writer w = writer_json(&j);
    writer_open_map(&w, NULL);
    writer_text(&w, "node", s->node);
    writer_text(&w, "version", s->version);
    writer_text(&w, "not_ready_reason", not_ready_reason(&s->app));
    writer_bool(&w, "tokens", s->tokens != NULL);
    writer_number(&w, "time_us", s->time->wall_us);
    write_domains(&w, context.publisher);
    render_nodes(&w, "nodes", &context);
    /* Not "*", because the page shows the alerts of a silent host's instances with their services. */
    size_t n_unlisted = render_alerts(&w, "alerts", &context, "**", ALERTS_LISTED);
    writer_number(&w, "unlisted_alerts", n_unlisted);
    render_silences(&w, "silences", &context);
    writer_close_map(&w);
    return HTTP_RESPONDED;
}
