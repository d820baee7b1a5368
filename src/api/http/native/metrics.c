/* Handles GET /metrics, which reports the server's metrics to Prometheus. This file adds the series that depend on the
 * client's rights: those of services and of alerts.
 *
 * Clients can create any number of both, so each kind has at most LABELLED_MAX items, the most urgent first. */
#include "api/http/native/native.h"

#include "base/fair.h"
#include "base/hash.h"
#include "base/text/cstr.h"
#include "control/notify/announcement.h"
#include "control/alerts/host_reports.h"
#include "control/alerts/phrases.h"

#define LABELLED_MAX      1000 /* services with their own series, and likewise alerts */
#define TOKEN_SLOTS       1024 /* Token names are hashed to this many counters. */
#define REASON_LABEL_SIZE 256
#define SERVER_SHARE      "the server" /* No token has a space in its name. */

/* ── selection ── */

/* Borrowed service names or alerts. */
struct series_items {
    const void *items[LABELLED_MAX];
    uint64_t n;
};

/* Items of equal urgency, such as the services that are down. A token may take half of the places that the other tokens
 * leave. Its further items come last, so that they cannot hide the outage of another token's service. */
struct series_candidates {
    struct series_items first, last;
    uint16_t n_first[TOKEN_SLOTS];
};

/* Appends an item, or drops it if the selection is full. */
static void select_item(struct series_items *selection, const void *item)
{
    if (selection->n < LABELLED_MAX)
        selection->items[selection->n++] = item;
}

static void select_all(struct series_items *selection, const struct series_items *more)
{
    for (size_t i = 0; i < more->n; i++)
        select_item(selection, more->items[i]);
}

static void select_candidates(struct series_items *selection, const struct series_candidates *c)
{
    select_all(selection, &c->first);
    select_all(selection, &c->last);
}

/* `token` may be NULL. */
static void add_candidate(struct series_candidates *c, const void *item, const char *token)
{
    uint16_t *n_own = &c->n_first[hash_text(cstr_or_empty(token), 0) % TOKEN_SLOTS];
    int64_t n_others = (int64_t)c->first.n - *n_own;
    if (*n_own < fair_half(LABELLED_MAX, n_others)) {
        select_item(&c->first, item);
        (*n_own)++;
    } else {
        select_item(&c->last, item);
    }
}

/* The values of both metric tables. */
struct labelled_values {
    const struct http_server *server;
    struct series_items selected;
    uint64_t omitted;
};

#define AT(member) METRIC_MEMBER(struct labelled_values, member)

/* Appends the table's series to the response. The client may read `n_readable` items, including the selected ones. */
static void emit_selection(const struct http_call *call, const struct metric_table *table, struct labelled_values *v,
                           uint64_t n_readable)
{
    if (!http_is_host_trusted(call))
        v->selected.n = 0; /* Names must not reach a page that uses DNS rebinding. */
    v->omitted = n_readable - v->selected.n;
    metrics_emit(&(struct metric_sink){.prometheus = &call->response->body}, table, v);
}

/* ── services ── */

/* Emits the instance count of each selected service in each state. A service that has vanished gets zeros. */
static void emit_services(const void *values, struct metric_sink *sink)
{
    const struct labelled_values *v = values;
    for (size_t i = 0; i < v->selected.n; i++) {
        const char *name = v->selected.items[i];
        const struct service *s = registry_service(v->server->deps->registry, name);
        for (enum instance_state k = STATE_STARTING; k <= STATE_LOST; k++)
            metric_sample(sink, s != NULL ? s->by_state[k] : 0, "service", name, "state", instance_state_name(k), NULL);
    }
}

static void emit_silenced_services(const void *values, struct metric_sink *sink)
{
    const struct labelled_values *v = values;
    for (size_t i = 0; v->server->notify != NULL && i < v->selected.n; i++) {
        const char *name = v->selected.items[i];
        if (silence_covers_service(v->server->notify, name))
            metric_sample(sink, 1, "service", name, NULL);
    }
}

static const struct metric service_rows[] = {
    {NULL, "rollcall_service_instances", "Instances by service and state.", .emit = emit_services},
    {NULL, "rollcall_service_silenced", "1 for each service to which a silence applies.",
     .emit = emit_silenced_services},
    {NULL, "rollcall_services_omitted", "Services without their own series.", AT(omitted)},
};
const struct metric_table service_metrics = METRIC_TABLE(INFO_REGISTRY, service_rows);

/* Returns the token that registered the oldest instance of the service, or NULL if there is none. */
static const char *token_of(const struct service *s)
{
    if (s->n_registered == 0)
        return NULL;
    return spec_token(CONTAINER_OF(s->ordered.next, struct instance, link)->spec);
}

/* Appends the series of the readable services, even vanished ones: first those that are down, then degraded ones. */
static void collect_services(const struct http_call *call)
{
    const struct registry *registry = call->server->deps->registry;
    struct labelled_values v = {.server = call->server};
    struct series_candidates down = {.first.n = 0};
    struct series_candidates degraded = {.first.n = 0};
    struct series_items healthy = {.n = 0};
    struct alert *position = NULL;
    const struct alert_event *vanished;
    uint64_t n_readable = 0;
    for (const struct service *s = registry_each(registry, NULL); s != NULL; s = registry_each(registry, s)) {
        if (!http_is_allowed(call, RIGHT_READ, s->name))
            continue;
        if (s->n_healthy == 0)
            add_candidate(&down, s->name, token_of(s));
        else if (s->n_healthy < s->n_registered)
            add_candidate(&degraded, s->name, token_of(s));
        else
            select_item(&healthy, s->name);
        n_readable++;
    }
    while ((vanished = alert_next_vanished(call->server->alert_events, &call->access, NULL, &position)) != NULL) {
        add_candidate(&down, vanished->service, NULL);
        n_readable++;
    }

    select_candidates(&v.selected, &down);
    select_candidates(&v.selected, &degraded);
    select_all(&v.selected, &healthy);
    emit_selection(call, &service_metrics, &v, n_readable);
}

/* ── alerts ── */

/* All nodes give an alert the same name, severity, service and subject, so that a rule can merge their series. */
static void emit_alert(const struct http_server *server, const struct alert *alert, struct metric_sink *sink)
{
    const struct alert_event *event = &alert->newest->event;
    char announced[ANNOUNCED_SUBJECT_SIZE], reason[REASON_LABEL_SIZE], address[ADDRESS_TEXT_MAX] = "";
    const char *subject = cstr_or_empty(event->subject);
    bool is_own = alert_is_announced(alert);
    if (is_own && server->nodes != NULL)
        subject = announcement_subject(alert, server->nodes->self->name, announced);
    if (alert_event_is_about_instance(event) && event->spec != NULL)
        spec_address(event->spec, address);
    CSTR_COPY(reason, alert_held_reason(server->alert_events, alert, server->time->mono_ms));
    if (reason[0] == '\0' && event->subject != NULL) /* The kind says it all, as for an expiry. */
        alert_describe(event, reason, sizeof(reason));
    metric_sample(sink, 1, "name", alert_kind_name(event->kind), "severity", alert_severity_name(alert->severity),
                  "service", cstr_or_empty(event->service), "subject", subject, "scope", is_own ? "own" : "shared",
                  "address", address, "reason", reason, NULL);
}

static void emit_alerts(const void *values, struct metric_sink *sink)
{
    const struct labelled_values *v = values;
    for (size_t i = 0; i < v->selected.n; i++)
        emit_alert(v->server, v->selected.items[i], sink);
}

static void count_host(void *count, const struct listed_host *host)
{
    *(uint64_t *)count += host->silent_since_s == 0;
}

static void emit_hosts(const void *values, struct metric_sink *sink)
{
    const struct labelled_values *v = values;
    uint64_t n_hosts = 0;
    if (v->server->host_reports != NULL)
        host_reports_each(v->server->host_reports, count_host, &n_hosts);
    metric_sample(sink, n_hosts, NULL);
}

static const struct metric alert_rows[] = {
    {NULL, "rollcall_hosts", "Hosts that run an agent.", .emit = emit_hosts},
    {NULL, "rollcall_alert", "1 for each active alert that is not silenced.", .emit = emit_alerts},
    {NULL, "rollcall_alerts_omitted", "Such alerts without their own series.", AT(omitted)},
};
const struct metric_table alert_metrics = METRIC_TABLE(INFO_NOTIFY, alert_rows);

/* Appends the series of the alerts that `rollcall alerts` shows the client, except silenced ones, most severe first. */
static void collect_alerts(const struct http_call *call)
{
    const struct render_context context = api_context(call);
    struct labelled_values v = {.server = call->server};
    struct series_candidates critical = {.first.n = 0};
    struct series_candidates others = {.first.n = 0};
    const struct alert *alert = NULL;
    uint64_t n_readable = 0;
    while ((alert = alert_tracker_next(context.alerts, alert)) != NULL) {
        if (alert->is_silenced || !render_shows_alert(&context, alert, "*"))
            continue;
        const char *token = alert->newest->event.service != NULL ? alert_record_token(alert->newest) : SERVER_SHARE;
        add_candidate(alert->severity == SEVERITY_CRITICAL ? &critical : &others, alert, token);
        n_readable++;
    }
    select_candidates(&v.selected, &critical);
    select_candidates(&v.selected, &others);
    emit_selection(call, &alert_metrics, &v, n_readable);
}

enum http_outcome api_metrics(struct http_call *call)
{
    const struct http_app *app = &call->server->app;
    if (app->collect == NULL)
        return http_fail(call, 503, "metrics are not available");
    http_response_begin(call, 200, "text/plain; version=0.0.4; charset=utf-8");
    app->collect(app->arg, &(struct metric_sink){.prometheus = &call->response->body});
    collect_services(call);
    collect_alerts(call);
    return HTTP_RESPONDED;
}
