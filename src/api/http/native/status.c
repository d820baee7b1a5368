/* Server status endpoints: the liveness and readiness probes, and /v1/server. */
#include "api/http/native/native.h"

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

enum http_outcome api_hosts(struct http_call *call)
{
    const struct render_context context = api_context(call);
    struct json j;
    api_begin(call, &j);
    struct writer w = writer_json(&j);
    render_hosts(&w, &context);
    return HTTP_RESPONDED;
}

static bool is_stale(const struct node_list *nodes)
{
    struct node_report own;
    return nodes != NULL && nodes->report(nodes, nodes->self, &own) && own.is_stale;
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
    writer_bool(&w, "stale", is_stale(context.nodes));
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
