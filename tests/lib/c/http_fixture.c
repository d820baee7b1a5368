/* Stands in for http/io/server: strings replace the sockets, and the test advances the clock. */
#include "tests/lib/c/http_fixture.h"

#include <stdlib.h>
#include <string.h>

#include "control/alerts/alerts.h"
#include "base/array.h"
#include "base/must.h"
#include "base/xalloc.h"
#include "base/text/ascii.h"
#include "api/http/cache.h"
#include "api/http/consul/ids.h"
#include "nameserver/publish/publish.h"
#include "tests/lib/c/any_period.h"

#define REQUEST_ID 1

#define STEP_MS        100
#define START_REVISION 1000
#define STREAM_BUDGET  100 /* Bytes per chunk; small, so that streamed responses need many chunks. */
#define RUNS_MAX       100000

/* ── core callbacks ── */

static void on_reply(void *arg, const struct effect *reply)
{
    struct http_fixture *w = arg;
    struct http_call *call = w->pending_call;
    if (call != NULL && reply->u.reply.request == REQUEST_ID) {
        w->pending_call = NULL;
        w->outcome = http_call_run(call, reply, false);
    }
}

static void on_probe(void *arg, const struct probe_job *job)
{
}

static void on_changed(void *arg)
{
}

static void on_change(void *arg, const struct registry_change *x)
{
    struct http_fixture *w = arg;
    alert_tracker_change(w->alert_events, x, w->time.wall_us);
    (void)http_server_changed(&w->server, x);
}

/* ── setup and teardown ── */

void http_fixture_init(struct http_fixture *w, const char *tokens)
{
    static const struct service_policy policy = {.ttl_s = 5, .max_answers = 8};
    struct core_callbacks callbacks = {.arg = w, .probe = on_probe, .changed = on_changed, .change = on_change};
    struct err e;
    memset(w, 0, sizeof(*w));
    w->options = (struct registry_options){.lease_default_ms = 30000,
                                           .lease_min_ms = 1000,
                                           .lease_max_ms = 86400000,
                                           .allow_permanent = true,
                                           .max_services = 100,
                                           .max_instances = 20000,
                                           .expiry_slice = 1000};
    w->time = (struct loop_time){.now_ms = 1000, .mono_ms = 1000, .wall_us = 1700000000000000};
    w->registry = registry_new(&w->options, &policy, START_REVISION, 1, w->time.now_ms);
    w->answer_db = answer_db_new(1, 1);
    w->publisher = publisher_new(w->answer_db, w->registry);
    struct publish_domain domain = {.zone = NULL};
    must(dns_name_parse("service.local", &domain.apex, NULL) == 0);
    const struct publish_options names = {
        .domains = &domain, .n_domains = 1, .negative_ttl_s = 5, .ttl_min_s = 1, .ttl_s = 5};
    publish_configure(w->publisher, &names, w->time.now_ms);
    must(store_memory.open(NULL, NULL, NULL, &w->store, &e) == 0);
    w->health = health_new(16, 1, w->time.now_ms);
    w->changelog = changelog_new(8, registry_revision(w->registry));
    w->alert_events = alert_tracker_new(8, 1, w->registry);
    alert_tracker_recall(w->alert_events, w->time.wall_us);
    list_init(&w->querylog.readers);
    w->querylog.registry = w->registry;
    w->querylog.callers = callers_new(1);
    struct core_deps deps = {.registry = w->registry,
                             .publisher = w->publisher,
                             .health = w->health,
                             .changelog = w->changelog,
                             .store_vtable = &store_memory,
                             .store = w->store};
    w->core = core_new(&deps, &callbacks);
    core_add_reply_handler(w->core, on_reply, w);
    if (tokens != NULL) {
        struct access_sources from = {.path = "tokens", .text = tokens, .len = strlen(tokens), .anonymous = "read=web"};
        must(access_tokens_new(&from, &w->tokens, &e) == 0);
    }
    w->server = (struct http_server){.deps = core_deps(w->core),
                                     .alert_events = w->alert_events,
                                     .querylog = &w->querylog,
                                     .time = &w->time,
                                     .parse_period = parse_any_period,
                                     .tokens = w->tokens,
                                     .version = "1.0.0",
                                     .datacenter = "dc1",
                                     .node = "n1",
                                     .node_address = "10.1.1.1",
                                     .catalog_revision = START_REVISION,
                                     .node_revision = START_REVISION,
                                     .removal_revision = START_REVISION};
    w->server.ids = http_ids_new(w->registry, 1);
    w->server.cache = http_cache_new(1);
    must(w->server.cache != NULL);
    buf_init(&w->body, 0);
}

void http_fixture_fini(struct http_fixture *w)
{
    core_tick(w->core, &w->time);
    http_response_unref(w->reply);
    buf_fini(&w->body);
    http_cache_free(w->server.cache);
    http_ids_free(w->server.ids);
    access_tokens_free(w->tokens);
    core_free(w->core);
    changelog_free(w->changelog);
    alert_tracker_free(w->alert_events);
    querylog_expire(&w->querylog, UINT64_MAX);
    callers_free(w->querylog.callers);
    health_free(w->health);
    store_memory.close(w->store);
    publisher_free(w->publisher);
    answer_db_free(w->answer_db);
    registry_free(w->registry);
}

void http_advance(struct http_fixture *w, uint64_t ms)
{
    while (ms > 0) {
        uint64_t step = ms < STEP_MS ? ms : STEP_MS;
        w->time.now_ms += step;
        w->time.mono_ms += step;
        w->time.wall_us += 1000 * step;
        core_tick(w->core, &w->time);
        ms -= step;
    }
}

/* ── requests ── */

static void read_stream(struct http_fixture *w, struct http_call *call)
{
    enum http_pump progress = HTTP_PUMP_MORE;
    for (w->n_chunks = 0; progress != HTTP_PUMP_END && !w->body.failed; w->n_chunks++) {
        must(w->n_chunks < RUNS_MAX);
        progress = call->stream->pump(call->stream, &w->server, &w->body, STREAM_BUDGET);
    }
}

/* Runs the request handler until it has produced a response. */
static void run_handler(struct http_fixture *w, struct http_call *call)
{
    w->outcome = http_call_run(call, NULL, false);
    for (unsigned runs = 0; w->outcome == HTTP_EVENT || w->outcome == HTTP_WAIT; runs++) {
        must(runs < RUNS_MAX);
        if (w->outcome == HTTP_WAIT) {
            must(call->wait.until_ms > w->time.now_ms);
            http_advance(w, call->wait.until_ms - w->time.now_ms);
            w->outcome = http_call_run(call, NULL, true);
            continue;
        }
        struct event ev = call->event;
        ev.request = REQUEST_ID;
        w->pending_call = call;
        core_event(w->core, &ev, &w->time);
        http_event_release(&ev);
        for (unsigned iterations = 0; w->pending_call != NULL; iterations++) {
            must(iterations < RUNS_MAX);
            http_advance(w, 1);
        }
    }
    if (w->outcome == HTTP_STREAM)
        read_stream(w, call);
}

static enum http_method method_of(const char *line)
{
    static const struct {
        const char *prefix;
        enum http_method method;
    } methods[] = {{"GET ", HTTP_GET},
                   {"PUT ", HTTP_PUT},
                   {"POST ", HTTP_POST},
                   {"DELETE ", HTTP_DELETE},
                   {"OPTIONS ", HTTP_OPTIONS}};
    for (size_t i = 0; i < ARRAY_LEN(methods); i++)
        if (ascii_has_prefix(line, methods[i].prefix))
            return methods[i].method;
    return HTTP_OTHER;
}

int http_fetch_as(struct http_fixture *w, const char *token, const char *line, const char *body)
{
    struct http_request request = {
        .method = method_of(line), .method_name = "X", .token = token, .body = body, .body_len = strlen(body)};
    request.client.is_local = true;
    request.number = ++w->server.n_requests;
    request.host = w->host;
    request.origin = w->origin;
    struct http_call call = {.server = &w->server, .request = &request};
    const char *space = strchr(line, ' ');
    char *target = xstrdup(space != NULL ? space + 1 : "");
    http_response_unref(w->reply);
    w->reply = NULL;
    w->text = "";
    buf_reset(&w->body);
    if (http_target_parse(target, &request.target) != 0)
        (void)http_fail(&call, 400, "target");
    else if (http_call_begin(&call, &w->server, &request))
        run_handler(w, &call);
    if (!call.response->body.failed && !w->body.failed) {
        w->reply = http_response_ref(call.response);
        w->text = call.stream != NULL ? buf_cstr(&w->body) : buf_cstr(&w->reply->body);
    }
    http_call_fini(&call);
    free(target);
    return w->reply != NULL ? w->reply->status : 0;
}

int http_fetch(struct http_fixture *w, const char *line, const char *body)
{
    return http_fetch_as(w, NULL, line, body);
}

const char *http_header(const struct http_fixture *w, const char *name)
{
    for (size_t i = 0; w->reply != NULL && i < w->reply->n_headers; i++)
        if (strcmp(w->reply->headers[i].name, name) == 0)
            return w->reply->headers[i].value;
    return NULL;
}
