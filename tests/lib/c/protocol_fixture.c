/* Stands in for protocol/io/server: buffers replace the socket, and the test advances the clock. */
#include "tests/lib/c/protocol_fixture.h"

#include <stdlib.h>
#include <string.h>

#include "control/alerts/notice.h"
#include "control/alerts/alerts.h"
#include "base/must.h"
#include "api/resp/listing.h"
#include "control/alerts/host_reports.h"
#include "nameserver/publish/publish.h"
#include "tests/lib/c/any_period.h"

#define STEP_MS        100
#define LINE_MAX_BYTES 65536
#define OUTPUT_MAX     (1024 * 1024)
#define START_REVISION 1000

/* ── callbacks ── */

static struct resp_writer writer(struct protocol_fixture *w)
{
    return (struct resp_writer){.out = &w->out, .is_resp3 = w->client.is_resp3};
}

static void on_reply(void *arg, const struct effect *reply)
{
    struct protocol_fixture *w = arg;
    struct resp_writer out = writer(w);
    uint64_t client = reply->u.reply.request >> REPLY_SEQ_BITS;
    uint32_t seq = (uint32_t)(reply->u.reply.request & ((1U << REPLY_SEQ_BITS) - 1));

    if (client == w->client.id && w->client.is_node)
        command_proxy_reply(seq, reply, &out);
    else if (client == w->client.id)
        must(reply_fifo_fill(&w->pending_replies, seq, reply, &out) == 0);
}

static void on_probe(void *arg, const struct probe_job *job)
{
}

static void on_changed(void *arg)
{
}

static void on_change(void *arg, const struct registry_change *change)
{
    struct protocol_fixture *w = arg;
    alert_tracker_change(w->alert_events, change, w->time.wall_us);
}

static void on_setting(void *arg, const struct setting_change *change)
{
    struct protocol_fixture *w = arg;
    notice_setting(w->alert_events, change, w->time.wall_us);
    notify_apply_setting(w->notify, change->setting, &w->time);
}

static void on_kv_put(void *arg, const char *key, const void *value, size_t len)
{
    struct protocol_fixture *w = arg;
    must(store_memory.kv_put(w->store, key, value, len) == 0);
}

/* ── setup and teardown ── */

static enum operator_verdict say_yes(void *arg, int fd)
{
    return OPERATOR_YES;
}

static void connect_client(struct protocol_fixture *w, uint64_t id)
{
    command_client_init(&w->client, id);
    static const struct operator_test everyone = {.ask = say_yes};
    static enum operator_verdict verdict;
    w->client.access.verdict = &verdict;
    w->client.access.is_local = true;
    w->client.access.operators = &everyone;
    access_login(&w->client.access, w->tokens, NULL);
    reply_fifo_init(&w->pending_replies);
    w->progress = (struct resp_progress){0};
    w->is_closed = false;
}

static void disconnect_client(struct protocol_fixture *w)
{
    command_client_fini(&w->client);
    reply_fifo_fini(&w->pending_replies);
    buf_reset(&w->in);
    buf_reset(&w->out);
}

static void collect_registry(void *registry, struct metric_sink *sink)
{
    metrics_emit(sink, &registry_metrics, registry);
}

static const struct registry_options defaults = {
    .lease_default_ms = 30000,
    .lease_min_ms = 1000,
    .lease_max_ms = 86400000,
    .allow_permanent = true,
    .max_services = 100,
    .max_instances = 100,
    .expiry_slice = 1000,
};

void protocol_fixture_init(struct protocol_fixture *w, const char *password)
{
    static const struct service_policy policy = {.ttl_s = 5, .max_answers = 8};
    struct core_callbacks callbacks = {
        .arg = w, .probe = on_probe, .changed = on_changed, .change = on_change, .setting = on_setting};
    /* The fixture configures no notifiers, so it needs only the callback that saves state. */
    const struct notify_callbacks notify_callbacks = {.arg = w, .save = on_kv_put};
    struct err e;

    memset(w, 0, sizeof(*w));
    w->options = defaults;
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
    w->host_cache = host_cache_new(1, w->time.mono_ms);
    w->host_instances = host_instances_new(w->host_cache, w->publisher, w->registry, 1);
    w->changelog = changelog_new(PROTOCOL_FIXTURE_HISTORY, registry_revision(w->registry));
    w->alert_events = alert_tracker_new(PROTOCOL_FIXTURE_HISTORY, 1, w->registry);
    alert_tracker_recall(w->alert_events, w->time.wall_us);
    list_init(&w->querylog.readers);
    w->querylog.registry = w->registry;
    w->querylog.callers = callers_new(1);
    w->notify = notify_new(&notify_callbacks, w->alert_events, "test");
    w->host_reports = host_reports_new(
        &(struct host_reports_deps){.registry = w->registry, .tracker = w->alert_events, .time = &w->time});
    struct core_deps deps = {.registry = w->registry,
                             .publisher = w->publisher,
                             .health = w->health,
                             .host_instances = w->host_instances,
                             .changelog = w->changelog,
                             .store_vtable = &store_memory,
                             .store = w->store};
    w->core = core_new(&deps, &callbacks);
    core_add_reply_handler(w->core, on_reply, w);
    must(password == NULL || access_tokens_new(&(struct access_sources){.password = password}, &w->tokens, NULL) == 0);
    w->server = (struct command_server){.registry = w->registry,
                                        .publisher = deps.publisher,
                                        .suspicions = core_suspicions(w->core),
                                        .host_instances = w->host_instances,
                                        .changelog = w->changelog,
                                        .alerts = w->alert_events,
                                        .host_reports = w->host_reports,
                                        .querylog = &w->querylog,
                                        .notify = w->notify,
                                        .options = &w->options,
                                        .time = &w->time,
                                        .parse_period = parse_any_period,
                                        .version = "1.0.0",
                                        .local_client_address = "127.0.0.1",
                                        .collect = collect_registry,
                                        .daemon = w->registry,
                                        .tokens = w->tokens};
    resp_request_init(&w->request);
    buf_init(&w->in, 0);
    buf_init(&w->out, OUTPUT_MAX);
    connect_client(w, 1);
}

void protocol_fixture_fini(struct protocol_fixture *w)
{
    disconnect_client(w);
    core_tick(w->core, &w->time);
    core_free(w->core);
    host_reports_free(w->host_reports);
    notify_free(w->notify);
    alert_tracker_free(w->alert_events);
    querylog_expire(&w->querylog, UINT64_MAX);
    callers_free(w->querylog.callers);
    changelog_free(w->changelog);
    health_free(w->health);
    host_instances_free(w->host_instances);
    host_cache_free(w->host_cache);
    store_memory.close(w->store);
    publisher_free(w->publisher);
    answer_db_free(w->answer_db);
    registry_free(w->registry);
    access_tokens_free(w->tokens);
    resp_request_fini(&w->request);
    buf_fini(&w->in);
    buf_fini(&w->out);
}

void protocol_reconnect(struct protocol_fixture *w)
{
    uint64_t id = w->client.id + 1;

    disconnect_client(w);
    connect_client(w, id);
}

/* ── requests ── */

static void write_error_reply(struct protocol_fixture *w, const struct err *e)
{
    struct resp_writer out = writer(w);
    struct buf queued;

    if (reply_fifo_is_empty(&w->pending_replies)) {
        resp_error(&out, err_prefix(e->code), e->text);
        return;
    }
    buf_init(&queued, 0);
    out.out = &queued;
    resp_error(&out, err_prefix(e->code), e->text);
    reply_fifo_push_ready(&w->pending_replies, queued.data, queued.len);
    buf_fini(&queued);
}

static void run_command(struct protocol_fixture *w, const struct command *cmd)
{
    struct buf queued;
    bool is_direct = reply_fifo_is_empty(&w->pending_replies);
    struct command_call call = {
        .server = &w->server, .client = &w->client, .argv = w->request.args, .argc = w->request.n};
    enum command_outcome outcome;
    uint32_t seq;

    buf_init(&queued, OUTPUT_MAX);
    call.reply = writer(w);
    call.reply.out = is_direct ? &w->out : &queued;
    outcome = command_run(cmd, &call);
    if (outcome == COMMAND_EVENT) {
        seq = (uint32_t)call.event.request;
        if (!call.event.is_proxied)
            seq = reply_fifo_push(&w->pending_replies, call.event.type);
        call.event.request = w->client.id << REPLY_SEQ_BITS | seq;
        core_event(w->core, &call.event, &w->time);
        command_event_release(&call.event);
    } else if (!is_direct) {
        reply_fifo_push_ready(&w->pending_replies, queued.data, queued.len);
    }
    w->is_closed |= outcome == COMMAND_CLOSE;
    buf_fini(&queued);
}

/* Writes the next chunk of a LIST reply. Returns true when the reply is complete. */
static bool continue_listing(struct protocol_fixture *w)
{
    struct resp_writer out = writer(w);

    if (!listing_pump(w->client.listing, &out, OUTPUT_MAX / 2))
        return false;
    listing_free(w->client.listing);
    w->client.listing = NULL;
    return true;
}

/* Processes one request from w->in. Returns false if no complete request is buffered or the connection is closed. */
static bool process_request(struct protocol_fixture *w)
{
    const struct command *cmd;
    struct err e;
    int r = resp_parse(&w->progress, (char *)w->in.data, w->in.len, LINE_MAX_BYTES, &w->request, &e);

    if (r == ERR_MORE || w->is_closed)
        return false;
    if (r == 0 && w->request.n > 0) {
        cmd = command_find(&w->request.args[0]);
        if (reply_fifo_len(&w->pending_replies) == REPLY_FIFO_MAX || (cmd != NULL && (cmd->flags & COMMAND_READS) != 0))
            core_tick(w->core, &w->time);
        r = resp_terminate(&w->request, command_takes_text(cmd), &e);
        if (r == 0)
            run_command(w, cmd);
    }
    if (r != 0) {
        write_error_reply(w, &e);
        w->is_closed |= w->request.consumed == 0;
    }
    while (w->client.listing != NULL && !continue_listing(w))
        ;
    buf_consume(&w->in, w->request.consumed);
    return !w->is_closed;
}

void protocol_feed(struct protocol_fixture *w, const void *data, size_t len)
{
    struct resp_writer out;

    buf_append(&w->in, data, len);
    while (process_request(w))
        ;
    core_tick(w->core, &w->time);
    out = writer(w);
    if (w->client.watch != NULL && !w->is_closed)
        w->is_closed = watch_pump(w->client.watch, &w->server, &w->client.access, &out, OUTPUT_MAX / 2) == WATCH_LOST;
}

const char *protocol_exchange(struct protocol_fixture *w, const char *text)
{
    buf_reset(&w->out);
    protocol_feed(w, text, strlen(text));
    return buf_cstr(&w->out);
}

void protocol_advance(struct protocol_fixture *w, uint64_t ms)
{
    while (ms > 0) {
        uint64_t step_ms = ms < STEP_MS ? ms : STEP_MS;
        ms -= step_ms;
        w->time.now_ms += step_ms;
        w->time.mono_ms += step_ms;
        w->time.wall_us += step_ms * 1000;
        core_tick(w->core, &w->time);
    }
}
