/* Follows the events and the list of containers of one container engine, and reconnects after any failure.
 *
 *     connect ──► GET /version ──► GET /events ──► GET /containers/json ──► wait ─┐
 *        ▲                         (stays open)              ▲────────────────────┘
 *        └── reset ◄── any failure
 *
 * The subscription comes first, so that no change falls between it and the listing. Engines send the headers of the
 * event stream just before they subscribe, so the second listing follows soon after the first. Later listings repair
 * lost events, and their timeout detects an engine that hangs. */
#include "agent/container/io/engine.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/backoff.h"
#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/minmax.h"

#define HTTP_OK              200
#define VERSION_TIMEOUT_MS   10000
#define LIST_TIMEOUT_MS      20000
#define HEADERS_WAIT_MS      1000 /* Old versions of Podman send the headers only with the first event. */
#define RETRY_MIN_MS         100U
#define RETRY_MAX_MS         1000U
#define LIST_INTERVAL_MIN_MS 1000U
#define LIST_INTERVAL_MAX_MS 10000U
#define REPLAY_S             60 /* Docker repeats the events of this period, so that a new agent learns of a SIGTERM. */

/* Filters are JSON in a query string. Without this one, each run of a HEALTHCHECK would cause three events. Podman
 * matches the internal names "died" and "remove". */
#define EVENTS_FILTER                                                                                                  \
    "%7B%22type%22:%5B%22container%22,%22network%22%5D,%22event%22:%5B%22start%22,%22kill%22,%22die%22,%22died%22,"    \
    "%22destroy%22,%22remove%22,%22pause%22,%22unpause%22,%22rename%22,%22health_status%22,%22connect%22,"             \
    "%22disconnect%22,%22create%22%5D%7D"
#define NOT_HEALTHY_FILTER "%7B%22health%22:%5B%22starting%22,%22unhealthy%22%5D%7D"

static void schedule(struct engine_link *engine, uint32_t delay_ms)
{
    timer_restart(engine->o.loop, &engine->timer, delay_ms / 1000.0);
}

static void report_failure(struct engine_link *engine, const char *reason)
{
    int error = 0;
    if (faccessat(AT_FDCWD, engine->socket, W_OK, AT_EACCESS) != 0)
        error = errno;
    bool is_expected = error == ENOENT && engine->o.is_optional && engine->state != ENGINE_UP;
    if (engine->has_reported || is_expected)
        return;
    engine->has_reported = true;
    if (error == EACCES)
        reason = "permission denied; run the agent as root or in the socket's group, or give it --engine none";
    else if (error != 0)
        reason = strerror(error);
    log_event(engine->o.failure_level, "engine_unavailable", "socket", engine->socket, "reason", reason, NULL);
}

/* Callbacks of requests call this, so the timer cancels the other request. */
static void fail(struct engine_link *engine, const char *reason)
{
    if (engine->step == ENGINE_STEP_RESET)
        return;
    report_failure(engine, reason);
    engine->step = ENGINE_STEP_RESET;
    schedule(engine, 0);
    if (engine->state != ENGINE_DOWN) {
        engine->state = ENGINE_DOWN;
        engine->o.callbacks->on_lost(engine->o.arg, engine);
    }
}

struct engine_request *engine_get(struct engine_link *engine, const struct engine_request_options *o)
{
    char path[ENGINE_PATH_MAX];
    struct engine_request_options complete = *o;
    if (engine->has_version) {
        snprintf(path, sizeof(path), "/v1.%u%s", engine->version.minor, o->path);
        complete.path = path;
    }
    complete.curl = engine->o.curl;
    complete.socket = engine->socket;
    return engine_request_start(&complete);
}

static struct engine_request *get(struct engine_link *engine, struct engine_request_options o)
{
    o.arg = engine;
    return engine_get(engine, &o);
}

/* Ends engine->request. Returns whether to go on. */
static bool has_succeeded(struct engine_link *engine, long status, const char *reason)
{
    engine->request = NULL;
    if (status != HTTP_OK)
        fail(engine, reason);
    return engine->step != ENGINE_STEP_RESET;
}

/* ── listing ── */

static void end_listing(struct engine_link *engine)
{
    if (engine->state != ENGINE_UP) {
        char version[sizeof("1.4294967295")];
        snprintf(version, sizeof(version), "1.%u", engine->version.minor);
        log_event(LOG_LEVEL_INFO, "engine_connected", "socket", engine->socket, "engine",
                  engine->version.is_podman ? "Podman" : "Docker", "api", version, NULL);
    }
    engine->state = ENGINE_UP;
    engine->has_reported = false;
    if (engine->list_interval_ms > LIST_INTERVAL_MIN_MS) /* The connection has lasted. */
        engine->retry_ms = 0;
    schedule(engine, engine->list_interval_ms);
    engine->list_interval_ms = MIN(2 * engine->list_interval_ms, LIST_INTERVAL_MAX_MS);
    engine->o.callbacks->on_listed(engine->o.arg, engine);
}

static void on_not_healthy(void *arg, json_t *summary)
{
    struct engine_link *engine = arg;
    engine->o.callbacks->on_not_healthy(engine->o.arg, engine, object_text(summary, "Id"));
}

static void on_health_done(void *arg, long status, const char *reason)
{
    /* If the engine rejects the filter, the containers are inspected instead, or their events suffice. */
    if (has_succeeded(arg, status != 0 ? HTTP_OK : 0, reason))
        end_listing(arg);
}

static void on_summary(void *arg, json_t *summary)
{
    struct engine_link *engine = arg;
    if (api_id_is_valid(object_text(summary, "Id")))
        engine->o.callbacks->on_summary(engine->o.arg, engine, summary);
}

static void on_list_done(void *arg, long status, const char *reason)
{
    struct engine_link *engine = arg;
    if (!has_succeeded(engine, status, reason))
        return;
    if (!engine->version.is_podman) {
        end_listing(engine);
        return;
    }
    const struct engine_request_options o = {.path = "/containers/json?filters=" NOT_HEALTHY_FILTER,
                                             .timeout_ms = LIST_TIMEOUT_MS,
                                             .on_object = on_not_healthy,
                                             .on_done = on_health_done};
    engine->request = get(engine, o);
}

static void list(struct engine_link *engine)
{
    const struct engine_request_options o = {
        .path = "/containers/json", .timeout_ms = LIST_TIMEOUT_MS, .on_object = on_summary, .on_done = on_list_done};
    engine->n_listings++;
    engine->request = get(engine, o);
}

/* ── events ── */

static void on_event(void *arg, json_t *object)
{
    struct engine_link *engine = arg;
    struct api_event event;
    if (api_read_event(object, &event))
        engine->o.callbacks->on_event(engine->o.arg, engine, &event);
}

static void on_subscribed(void *arg)
{
    struct engine_link *engine = arg;
    if (engine->step == ENGINE_STEP_LIST && engine->request == NULL)
        schedule(engine, 0);
}

static void on_events_done(void *arg, long status, const char *reason)
{
    struct engine_link *engine = arg;
    engine->events = NULL;
    fail(engine, status == HTTP_OK ? "the engine has ended the event stream" : reason);
}

static void subscribe(struct engine_link *engine)
{
    char path[ENGINE_PATH_MAX / 2] = "/events?filters=" EVENTS_FILTER;
    size_t len = strlen(path);
    engine->subscribed_s = (double)clock_wall_us() / 1e6;
    if (!engine->version.is_podman)
        snprintf(path + len, sizeof(path) - len, "&since=%lld", (long long)engine->subscribed_s - REPLAY_S);

    engine->step = ENGINE_STEP_LIST;
    engine->list_interval_ms = LIST_INTERVAL_MIN_MS;
    schedule(engine, HEADERS_WAIT_MS);
    const struct engine_request_options o = {
        .path = path, .on_headers = on_subscribed, .on_object = on_event, .on_done = on_events_done};
    engine->events = get(engine, o);
}

/* ── connecting ── */

static void on_version(void *arg, json_t *response)
{
    struct engine_link *engine = arg;
    engine->has_version = api_read_version(response, &engine->version);
}

static void on_version_done(void *arg, long status, const char *reason)
{
    struct engine_link *engine = arg;
    if (!has_succeeded(engine, status, reason))
        return;
    if (engine->has_version)
        subscribe(engine);
    else
        fail(engine, "the response is not that of the Docker API; check --engine");
}

static void negotiate(struct engine_link *engine)
{
    engine->has_version = false; /* The engine may have been upgraded. */
    if (access(engine->socket, F_OK) != 0 && errno == ENOENT) {
        fail(engine, strerror(ENOENT));
        return;
    }
    const struct engine_request_options o = {
        .path = "/version", .timeout_ms = VERSION_TIMEOUT_MS, .on_object = on_version, .on_done = on_version_done};
    engine->request = get(engine, o);
}

static void cancel_requests(struct engine_link *engine)
{
    engine_request_cancel(engine->request);
    engine_request_cancel(engine->events);
    engine->request = NULL;
    engine->events = NULL;
}

static void on_timer(struct ev_loop *loop, ev_timer *timer, int revents)
{
    struct engine_link *engine = timer->data;
    switch (engine->step) {
    case ENGINE_STEP_CONNECT:
        negotiate(engine);
        break;
    case ENGINE_STEP_LIST:
        list(engine);
        break;
    case ENGINE_STEP_RESET:
        cancel_requests(engine);
        engine->step = ENGINE_STEP_CONNECT;
        engine->retry_ms = backoff_double(engine->retry_ms, RETRY_MIN_MS, RETRY_MAX_MS);
        schedule(engine, engine->retry_ms);
        break;
    }
}

int engine_start(struct engine_link *engine, const struct engine_options *o, struct err *e)
{
    const char *path = o->socket;
    if (*path == '\0' || strstr(path, "://") != NULL || strlen(path) >= sizeof(engine->socket))
        return err_set(e, ERR_BADARG,
                       "invalid engine \"%.120s\": expected the path of a Unix socket, of at most %zu bytes", o->socket,
                       sizeof(engine->socket) - 1);
    *engine = (struct engine_link){.o = *o};
    strcpy(engine->socket, path);
    engine->o.socket = engine->socket;
    ev_init(&engine->timer, on_timer);
    engine->timer.data = engine;
    schedule(engine, 0);
    return 0;
}

void engine_stop(struct engine_link *engine)
{
    ev_timer_stop(engine->o.loop, &engine->timer);
    cancel_requests(engine);
}
