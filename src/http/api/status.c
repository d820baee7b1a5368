/* Server status endpoints: /metrics, the liveness and readiness probes, and /v1/server. */
#include "http/api/api.h"

#include <string.h>

enum http_outcome api_metrics(struct http_call *call)
{
    const struct http_app *app = &call->server->app;
    if (app->collect == NULL)
        return http_fail(call, 503, "metrics are not available");
    if (!http_response_begin(call, 200, "text/plain; version=0.0.4; charset=utf-8"))
        return HTTP_RESPONDED;
    app->collect(app->arg, &(struct metric_sink){.prometheus = &call->response->body});
    return HTTP_RESPONDED;
}

/* A response shows that the control thread is running. Stalled workers are reported by the metrics. */
enum http_outcome api_alive(struct http_call *call)
{
    return http_fail(call, 200, "ok\n");
}

enum http_outcome api_ready(struct http_call *call)
{
    const struct http_app *app = &call->server->app;
    const char *reason = app->not_ready_reason != NULL ? app->not_ready_reason(app->arg) : NULL;
    return reason == NULL ? http_fail(call, 200, "ready\n") : http_fail(call, 503, "%s\n", reason);
}

enum http_outcome api_server(struct http_call *call)
{
    const struct http_server *s = call->server;
    const char *reason = s->app.not_ready_reason != NULL ? s->app.not_ready_reason(s->app.arg) : NULL;
    const struct dns_name *domain;
    char text[DNS_NAME_TEXT_MAX];
    struct json j;
    if (!api_begin(call, &j))
        return HTTP_RESPONDED;
    json_open(&j, NULL, '{');
    json_text(&j, "node", s->node);
    json_text(&j, "version", s->version);
    json_text(&j, "not_ready_reason", reason);
    json_bool(&j, "tokens", s->tokens != NULL);
    json_uint(&j, "time_us", s->time->wall_us);
    json_open(&j, "domains", '[');
    for (size_t i = 0; (domain = publish_domain_at(s->deps->publisher, i)) != NULL; i++) {
        dns_name_text(domain->wire, text);
        text[strlen(text) - 1] = '\0'; /* remove the trailing dot */
        json_text(&j, NULL, text);
    }
    json_close(&j, ']');
    json_close(&j, '}');
    return HTTP_RESPONDED;
}
