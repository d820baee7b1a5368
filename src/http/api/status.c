/* Server status endpoints: /metrics, the liveness and readiness probes, and /v1/server. */
#include "http/api/api.h"

#include <string.h>

enum http_outcome own_metrics(struct http_call *call)
{
    const struct http_app *app = &call->server->app;
    if (app->collect == NULL)
        return http_fail(call, 503, "metrics are not available");
    if (!http_reply_begin(call, 200, "text/plain; version=0.0.4; charset=utf-8"))
        return HTTP_REPLIED;
    app->collect(app->arg, &(struct metric_sink){.prometheus = &call->reply->body});
    return HTTP_REPLIED;
}

/* A response shows that the control thread is running. Stalled workers are reported by the metrics. */
enum http_outcome own_alive(struct http_call *call)
{
    return http_fail(call, 200, "ok\n");
}

enum http_outcome own_ready(struct http_call *call)
{
    const struct http_app *app = &call->server->app;
    const char *why = app->is_unready != NULL ? app->is_unready(app->arg) : NULL;
    return why == NULL ? http_fail(call, 200, "ready\n") : http_fail(call, 503, "%s\n", why);
}

enum http_outcome own_server(struct http_call *call)
{
    const struct http_server *s = call->server;
    const char *why = s->app.is_unready != NULL ? s->app.is_unready(s->app.arg) : NULL;
    const struct dns_name *domain;
    char text[DNS_NAME_TEXT_MAX];
    struct json j;
    if (!own_begin(call, &j))
        return HTTP_REPLIED;
    json_open(&j, NULL, '{');
    json_text(&j, "node", s->node);
    json_text(&j, "version", s->version);
    json_text(&j, "not_ready_reason", why);
    json_bool(&j, "tokens", s->tokens != NULL);
    json_uint(&j, "time_us", s->time->wall_us);
    json_open(&j, "domains", '[');
    for (size_t i = 0; (domain = publish_domain_at(s->parts->publisher, i)) != NULL; i++) {
        dns_name_text(domain->wire, text);
        text[strlen(text) - 1] = '\0'; /* remove the trailing dot */
        json_text(&j, NULL, text);
    }
    json_close(&j, ']');
    json_close(&j, '}');
    return HTTP_REPLIED;
}
