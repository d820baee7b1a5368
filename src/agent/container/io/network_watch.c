/* Follows each listing of Docker with a scan, which ends as soon as nothing is left to suspect:
 *
 *     the resolver's files ──► GET /networks ──► GET /containers/json ──► GET /containers/ID/json for each suspect
 *
 * A scan that fails changes nothing, and the next listing starts another. */
#include "config.h"

#include "agent/container/io/network_watch.h"

#include <string.h>
#include <unistd.h>

#include "agent/container/io/containers.h"
#include "agent/resolver_files.h"
#include "base/io/file.h"
#include "base/list.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

#define HTTP_OK    200
#define TIMEOUT_MS 10000
#define FILE_MAX   4096

static void get(struct network_watch *w, const char *path, object_fn *on_object,
                void (*on_done)(void *arg, long status, const char *reason))
{
    const struct engine_request_options o = {
        .path = path, .timeout_ms = TIMEOUT_MS, .on_object = on_object, .on_done = on_done, .arg = w};
    w->request = engine_get(w->engine, &o);
}

/* ── containers ── */

/* Returns the ID (0) or the network (1) of the suspect that is inspected next. */
static const char *last_suspect(const struct network_watch *w, size_t field)
{
    return json_string_value(json_array_get(json_array_get(w->suspects, json_array_size(w->suspects) - 1), field));
}

static void on_container(void *arg, json_t *container)
{
    struct network_watch *w = arg;
    w->lacks_own_dns = json_array_size(object_child(container, "HostConfig", "Dns")) == 0;
}

static void inspect_next(struct network_watch *w);

static void on_inspected(void *arg, long status, const char *reason)
{
    struct network_watch *w = arg;
    w->request = NULL;
    if (status == 0)
        return;
    if (!w->lacks_own_dns) {
        json_array_remove(w->suspects, json_array_size(w->suspects) - 1);
        inspect_next(w);
        return;
    }
    if (w->state != w->risk)
        log_event(LOG_LEVEL_WARN, "resolver_failed", "reason", lookup_state_fault(w->risk), "network",
                  last_suspect(w, 1), "remedy", "run `sudo rollcall doctor`", NULL);
    w->state = w->risk;
}

static void inspect_next(struct network_watch *w)
{
    if (json_array_size(w->suspects) == 0) {
        w->state = LOOKUP_FRESH;
        return;
    }
    char path[sizeof("/containers//json") + API_ID_SIZE];
    snprintf(path, sizeof(path), "/containers/%s/json", last_suspect(w, 0));
    w->lacks_own_dns = false;
    get(w, path, on_container, on_inspected);
}

static void on_summary(void *arg, json_t *summary)
{
    struct network_watch *w = arg;
    const char *id = object_text(summary, "Id");
    const char *name;
    const json_t *network;
    json_object_foreach (object_child(summary, "NetworkSettings", "Networks"), name, network) {
        if (!api_id_is_valid(id) || json_object_get(w->networks, name) == NULL)
            continue;
        if (json_array_append_new(w->suspects, json_pack("[ss]", id, name)) != 0)
            exit_out_of_memory();
        return;
    }
}

static void on_containers_listed(void *arg, long status, const char *reason)
{
    struct network_watch *w = arg;
    w->request = NULL;
    if (status == HTTP_OK)
        inspect_next(w);
}

/* ── networks ── */

static void on_network(void *arg, json_t *network)
{
    struct network_watch *w = arg;
    const char *driver = object_text(network, "Driver");
    bool is_internal = json_is_true(json_object_get(network, "Internal"));
    bool is_on_lan = !is_internal && (strcmp(driver, "macvlan") == 0 || strcmp(driver, "ipvlan") == 0);
    bool is_at_risk = w->risk == LOOKUP_LEAKING ? is_internal : is_on_lan;
    if (is_at_risk && json_object_set(w->networks, object_text(network, "Name"), json_true()) != 0)
        exit_out_of_memory();
}

/* Forgets the internal networks that the operator has opened with `enable --force`. */
static void drop_open_networks(struct network_watch *w)
{
    char text[FILE_MAX];
    char *rest = NULL;
    file_read_start(RESOLVER_OPEN_NETWORKS, 0, text, sizeof(text));
    for (const char *name = strtok_r(text, " \n", &rest); name != NULL; name = strtok_r(NULL, " \n", &rest))
        json_object_del(w->networks, name);
}

static void on_networks_listed(void *arg, long status, const char *reason)
{
    struct network_watch *w = arg;
    w->request = NULL;
    if (status != HTTP_OK)
        return;
    drop_open_networks(w);
    if (json_object_size(w->networks) == 0)
        w->state = LOOKUP_FRESH;
    else
        get(w, "/containers/json", on_summary, on_containers_listed);
}

/* ── scans ── */

/* Returns the fault that the host's name servers allow, or LOOKUP_FRESH if there is none. */
static enum lookup_state read_risk(struct api_version version)
{
    char name_servers[FILE_MAX];
    if (access(RESOLVER_LOOPBACK_FLAG, F_OK) != 0)
        return LOOKUP_FRESH;
    if (file_read_start(RESOLVER_NAME_SERVERS, 0, name_servers, sizeof(name_servers)) <= 0)
        return LOOKUP_FRESH;
    if (strstr(name_servers, RESOLVER_LOOPBACK_ADDRESS) == NULL)
        return LOOKUP_PARTIAL;
    return version.leaks_dns ? LOOKUP_LEAKING : LOOKUP_FRESH;
}

static void on_start(struct ev_loop *loop, ev_timer *timer, int revents)
{
    struct network_watch *w = CONTAINER_OF(timer, struct network_watch, start);
    if (w->request != NULL)
        return;
    bool runs_docker = w->engine->state == ENGINE_UP && !w->engine->version.is_podman;
    w->risk = runs_docker ? read_risk(w->engine->version) : LOOKUP_FRESH;
    if (w->risk == LOOKUP_FRESH) {
        w->state = LOOKUP_FRESH;
        return;
    }
    json_object_clear(w->networks);
    json_array_clear(w->suspects);
    get(w, "/networks", on_network, on_networks_listed);
}

/* An engine's callbacks must not start a request. */
static void schedule(struct network_watch *w)
{
    ev_timer_stop(w->loop, &w->start);
    ev_timer_set(&w->start, 0, 0);
    ev_timer_start(w->loop, &w->start);
}

void network_watch_listed(struct network_watch *w, struct engine_link *engine)
{
    /* `enable` considers no rootless engine. */
    bool is_system_engine =
        cstr_equal(engine->socket, DOCKER_SOCKET) || cstr_equal(engine->socket, "/var" DOCKER_SOCKET);
    if (!is_system_engine)
        return;
    w->engine = engine;
    schedule(w);
}

void network_watch_lost(struct network_watch *w, const struct engine_link *engine)
{
    if (engine == w->engine)
        schedule(w);
}

void network_watch_init(struct network_watch *w, struct ev_loop *loop)
{
    *w = (struct network_watch){
        .state = LOOKUP_FRESH, .loop = loop, .networks = xcheck(json_object()), .suspects = xcheck(json_array())};
    ev_init(&w->start, on_start);
}

void network_watch_fini(struct network_watch *w)
{
    ev_timer_stop(w->loop, &w->start);
    engine_request_cancel(w->request);
    json_decref(w->networks);
    json_decref(w->suspects);
}
