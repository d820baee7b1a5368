/* GET /v1/events: streams registry changes as server-sent events (HTML standard, section 9.2).
 *
 *     reset        the client must discard its state, because a snapshot follows
 *     present      one instance of the snapshot
 *     live         the client is up to date with this revision
 *     change       a change with its old and new state; the event ID is the revision to resume from
 *     protection   a service entered or left protection mode, which changes the served instances; no revision
 *
 * A stream stores only a revision and a snapshot cursor, not a queue, so a slow client uses no extra memory. An idle
 * stream wakes only when its service changes or a keepalive comment is due for the client and any proxies.
 *
 * A snapshot is sent at the start, and again whenever the client's next revision is no longer in the change log. */
#include <inttypes.h>
#include <stdlib.h>

#include "http/api/api.h"

#define KEEPALIVE_MS 25000 /* proxies close connections that are idle for 30 to 60 s */
#define STEP_MS      1000  /* batches keepalives, because libmicrohttpd scans all suspended connections to resume one */
#define SCAN_MAX     4096  /* changes examined per call, including those of other services */
#define NUMBER_LEN   19    /* maximum digits in a numeric parameter */

struct sse_stream {
    struct http_stream stream;
    struct http_call *call;
    uint64_t revision;           /* changes up to this revision have been written */
    uint64_t protection_seq;     /* sequence number of the next protection mode event to write */
    struct registry_cursor walk; /* snapshot position; valid while in_snapshot is set */
    bool in_snapshot, is_live_pending;
    uint32_t keepalive_ms;
    char service[SERVICE_NAME_MAX + 1]; /* normalized name of the watched service, or "" for all */
};

static void end_snapshot(struct sse_stream *v)
{
    if (v->in_snapshot)
        registry_walk_end(&v->walk);
    v->in_snapshot = false;
}

static void free_events(struct http_stream *s)
{
    struct sse_stream *v = CONTAINER_OF(s, struct sse_stream, stream);
    end_snapshot(v);
    free(v);
}

/* ── events ── */

/* Writes absolute instance counts, so that clients need not derive them from the events. */
static void write_counts(struct json *j, const struct service *s)
{
    json_uint(j, "registered", s != NULL ? s->n_registered : 0);
    json_uint(j, "served", s != NULL ? service_served_count(s) : 0);
    api_write_states(j, s);
}

/* Starts an instance event. The caller may add JSON members before calling end_event. */
static struct json begin_event(struct buf *out, const char *type, const char *kind, const struct change *c)
{
    buf_printf(out, "event: %s\ndata: ", type);
    struct json j = json_begin(out, false);
    json_open(&j, NULL, '{');
    change_json(&j, kind, c);
    return j;
}

static void end_event(struct json *j)
{
    json_close(j, '}');
    buf_puts(j->out, "\n\n");
}

static void write_marker(struct buf *out, const char *type, uint64_t revision)
{
    buf_printf(out, "event: %s\ndata: {\"revision\":%" PRIu64 "}\n\n", type, revision);
}

static void write_change(struct sse_stream *v, const struct http_server *server, struct buf *out,
                         const struct change *c)
{
    char folded[SERVICE_NAME_MAX + 1];
    if ((v->service[0] != '\0' && strcmp(label_fold(c->service, folded), v->service) != 0) ||
        !http_is_allowed(v->call, RIGHT_READ, c->service) || service_name_is_internal(c->service))
        return;
    buf_printf(out, "id: %" PRIu64 "\n", c->revision);
    struct json j = begin_event(out, "change", change_kind_name(c->kind), c);
    write_counts(&j, registry_service(server->deps->registry, c->service));
    end_event(&j);
}

static void write_protection(struct sse_stream *v, const struct http_server *server, struct buf *out,
                             const char *service)
{
    char folded[SERVICE_NAME_MAX + 1];
    const struct service *s = registry_service(server->deps->registry, service);
    if ((v->service[0] != '\0' && strcmp(label_fold(service, folded), v->service) != 0) ||
        !http_is_allowed(v->call, RIGHT_READ, service))
        return;
    buf_puts(out, "event: protection\ndata: ");
    struct json j = json_begin(out, false);
    json_open(&j, NULL, '{');
    json_text(&j, "service", service);
    json_bool(&j, "protected", s != NULL && s->is_protected);
    write_counts(&j, s);
    end_event(&j);
}

/* ── snapshot ── */

static void begin_snapshot(struct sse_stream *v, const struct http_server *server, struct buf *out)
{
    struct registry *r = server->deps->registry;
    end_snapshot(v);
    v->in_snapshot = v->is_live_pending = true;
    v->revision = registry_revision(r);
    v->protection_seq = server->protection_log.n;
    write_marker(out, "reset", v->revision);
    registry_walk(r, v->service[0] != '\0' ? registry_service(r, v->service) : NULL, &v->walk);
}

static struct instance *next_instance(struct sse_stream *v)
{
    for (unsigned n = 0; n < SCAN_MAX; n++) {
        struct instance *i = registry_walk_instance(&v->walk);
        if (i != NULL)
            return i;
        struct service *s = v->service[0] == '\0' ? registry_walk_service(&v->walk) : NULL;
        if (s == NULL) {
            end_snapshot(v);
            return NULL;
        }
        if (!http_is_allowed(v->call, RIGHT_READ, s->name))
            registry_walk_skip(&v->walk);
    }
    return NULL;
}

/* Writes snapshot events until the buffer reaches `end` bytes. Returns true when the snapshot is complete. */
static bool write_snapshot(struct sse_stream *v, const struct http_server *server, struct buf *out, size_t end)
{
    while (v->in_snapshot && out->len < end && !out->failed) {
        const struct instance *i = next_instance(v);
        if (i == NULL)
            break;
        struct change c = change_present(i, server->time->wall_us);
        struct json j = begin_event(out, "present", "present", &c);
        end_event(&j);
    }
    return !v->in_snapshot;
}

/* ── stream ── */

static enum http_pump pump(struct http_stream *s, const struct http_server *server, bool is_timed_out, struct buf *out,
                           size_t budget)
{
    struct sse_stream *v = CONTAINER_OF(s, struct sse_stream, stream);
    const struct changelog *changelog = server->deps->changelog;
    size_t begin = out->len, end = begin + budget;
    const struct change *c;
    if (!changelog_covers(changelog, v->revision) ||
        server->protection_log.n - v->protection_seq > HTTP_PROTECTION_LOG_LEN)
        begin_snapshot(v, server, out);
    if (v->in_snapshot && !write_snapshot(v, server, out, end))
        return HTTP_PUMP_MORE;
    for (unsigned scanned = 0; (c = changelog_after(changelog, v->revision)) != NULL; scanned++) {
        if (out->len >= end || out->failed || scanned == SCAN_MAX)
            return HTTP_PUMP_MORE;
        write_change(v, server, out, c);
        v->revision = c->revision;
    }
    for (; v->protection_seq < server->protection_log.n; v->protection_seq++)
        write_protection(v, server, out, server->protection_log.services[v->protection_seq % HTTP_PROTECTION_LOG_LEN]);
    if (registry_revision(server->deps->registry) > v->revision)
        v->revision = registry_revision(server->deps->registry); /* skip revisions that changed no instance */
    if (v->is_live_pending) {
        buf_printf(out, "id: %" PRIu64 "\n", v->revision);
        write_marker(out, "live", v->revision);
        v->is_live_pending = false;
    }
    if (is_timed_out && out->len == begin)
        buf_puts(out, ":\n\n");
    s->wait.until_ms = (server->time->now_ms + v->keepalive_ms) / STEP_MS * STEP_MS;
    return HTTP_PUMP_IDLE;
}

/* Returns 0 if `text` is NULL or not a decimal number. */
static uint64_t read_number(const char *text)
{
    bool is_number = text != NULL && strlen(text) <= NUMBER_LEN && text[strspn(text, "0123456789")] == '\0';
    return is_number ? strtoull(text, NULL, 10) : 0;
}

/* Returns the revision to resume from, or 0 to force a snapshot if the client sent none or a future one. */
static uint64_t first_revision(const struct http_call *call)
{
    const struct core_deps *deps = call->server->deps;
    const char *id = call->request->last_event_id;
    uint64_t from = read_number(id != NULL ? id : http_param(call, "from")),
             last = read_number(http_param(call, "last"));
    if (from > registry_revision(deps->registry))
        return 0;
    if (id != NULL || last == 0)
        return from;
    last = changelog_before(deps->changelog, last < UINT32_MAX ? (uint32_t)last : UINT32_MAX);
    return from == 0 || last < from ? last : from;
}

enum http_outcome api_events(struct http_call *call)
{
    const char *service = http_param(call, "service");
    struct err e;
    if (service != NULL && service_name_check(service, &e) != 0)
        return http_fail(call, 400, "%s", e.text);
    if (!http_is_allowed(call, service != NULL ? RIGHT_READ : RIGHT_ANY, service))
        return http_fail(call, 403, "Permission denied");
    if (!http_response_begin(call, 200, "text/event-stream"))
        return HTTP_RESPONDED;
    http_response_header(call->response, "Cache-Control", "no-store");
    http_response_header(call->response, "X-Accel-Buffering", "no");
    struct sse_stream *v = calloc(1, sizeof(*v));
    if (v == NULL)
        return http_fail(call, 500, "%s", err_string(ERR_NOMEM));
    v->stream = (struct http_stream){.pump = pump, .free = free_events, .is_endless = true};
    v->call = call;
    v->keepalive_ms =
        KEEPALIVE_MS - rng_below(&call->server->rng, KEEPALIVE_MS / 8); /* jitter spreads out the streams */
    v->is_live_pending = true;
    v->stream.wait.topic = service != NULL ? TOPIC_SERVICE : TOPIC_ALL;
    if (service != NULL)
        memcpy(v->stream.wait.service, label_fold(service, v->service), strlen(service) + 1);
    v->revision = first_revision(call);
    v->protection_seq = call->server->protection_log.n;
    call->stream = &v->stream;
    return HTTP_STREAM;
}
