/* Reads the responses of the Docker Engine API, from Docker or Podman.
 *
 * The engines differ in how they report a stop and a change of health:
 *
 *            Docker                               Podman
 *   stop     a `kill` event, replayed for 60 s    no event; the state is `stopping`, or `running` without Running
 *   health   an event on each change              an event after each probe, before the result is stored
 *   listing  has the health                       lacks it, so a second one asks for the unhealthy containers */
#include "agent/container/api.h"

#include <arpa/inet.h>
#include <string.h>
#include <strings.h>

#include "agent/container/objects.h"
#include "base/array.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/number.h"

#define ID_DIGITS_MIN          12
#define ID_DIGITS_MAX          64
#define PREFERRED_MINOR        52
#define FILTERING_MINOR        48 /* Docker 28 drops what other hosts send to an address on a NAT bridge. */
#define CLOSED_DNS_MINOR       45 /* Docker 26 */
#define MINOR_MAX              999
#define SIGNAL_RTMIN           34
#define SIGNAL_MAX             64
#define STOP_TIMEOUT_DEFAULT_S 10
#define STOP_TIMEOUT_MAX_S     3600
#define HEALTH_DEFAULT_S       30
#define HEALTH_DEFAULT_RETRIES 3
#define VERDICT_MAX_S          86400
#define BRIDGE                 "com.docker.network.bridge."

/* Returns the rest of `text` if it starts with `prefix`, or NULL. */
static const char *after(const char *text, const char *prefix)
{
    size_t len = strlen(prefix);
    return strncasecmp(text, prefix, len) == 0 ? text + len : NULL;
}

bool api_id_is_valid(const char *id)
{
    size_t len = strspn(id, "0123456789abcdef");
    return id[len] == '\0' && len >= ID_DIGITS_MIN && len <= ID_DIGITS_MAX;
}

/* The same rule as has_old_docker in setup/resolver/docker_networks.sh. */
static bool has_debians_dns_fix(const json_t *response)
{
    bool is_from_debian_12 = strcmp(object_text(response, "Version"), "20.10.24+dfsg1") == 0;
    return is_from_debian_12 && strcmp(object_text(response, "BuildTime"), "2026-12-22") >= 0;
}

bool api_read_version(const json_t *response, struct api_version *out)
{
    unsigned newest = (unsigned)number_or(after(object_text(response, "ApiVersion"), "1."), MINOR_MAX, 0);
    unsigned oldest = (unsigned)number_or(after(object_text(response, "MinAPIVersion"), "1."), MINOR_MAX, 0);
    const json_t *component = json_array_get(json_object_get(response, "Components"), 0);
    out->minor = MIN(newest, MAX(oldest, (unsigned)PREFERRED_MINOR));
    out->is_podman = after(object_text(component, "Name"), "Podman") != NULL;
    out->leaks_dns = !out->is_podman && newest < CLOSED_DNS_MINOR && !has_debians_dns_fix(response);
    return out->minor != 0;
}

/* Reads a signal such as "3", "QUIT", "SIGQUIT" or "SIGRTMIN+3". Returns its number on Linux, or 0. */
static int read_signal(const char *text)
{
    static const char *const names[] = {
        [1] = "HUP",   [2] = "INT",   [3] = "QUIT",  [6] = "ABRT",   [9] = "KILL", [10] = "USR1",
        [12] = "USR2", [14] = "ALRM", [15] = "TERM", [28] = "WINCH", [30] = "PWR", [SIGNAL_RTMIN] = "RTMIN",
    };
    const char *name = after(text, "SIG");
    if (name == NULL)
        name = text;
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (names[i] != NULL && strcasecmp(name, names[i]) == 0)
            return (int)i;
    const char *offset = after(name, "RTMIN+");
    if (offset != NULL)
        return SIGNAL_RTMIN + (int)number_or(offset, SIGNAL_MAX - SIGNAL_RTMIN, 0);
    return (int)number_or(text, SIGNAL_MAX, 0);
}

static enum api_action read_action(const char *action)
{
    if (strcmp(action, "create") == 0)
        return API_CREATED;
    if (strcmp(action, "start") == 0 || strcmp(action, "unpause") == 0) /* Podman lists no paused container. */
        return API_STARTED;
    if (strcmp(action, "kill") == 0)
        return API_SIGNALED;
    if (strcmp(action, "die") == 0 || strcmp(action, "died") == 0)
        return API_EXITED;
    if (strcmp(action, "health_status") == 0) /* Docker appends the status. */
        return API_PROBED;
    return API_CHANGED;
}

bool api_read_event(const json_t *event, struct api_event *out)
{
    const char *type = object_text(event, "Type");
    json_t *attributes = object_child(event, "Actor", "Attributes");
    *out = (struct api_event){
        .id = object_text(json_object_get(event, "Actor"), "ID"),
        .action = API_CHANGED,
        .time_s = json_number_value(json_object_get(event, "timeNano")) / 1e9,
        .attributes = attributes,
    };
    if (strcmp(type, "container") == 0)
        out->action = read_action(object_text(event, "Action"));
    else if (strcmp(type, "network") != 0)
        return false;
    else if (json_object_get(attributes, "container") != NULL) /* Docker's actor is the network. */
        out->id = object_text(attributes, "container");

    /* Podman does not name the signal. Its attributes include the labels, one of which could be called "signal". */
    bool is_from_podman = json_object_get(attributes, "podId") != NULL;
    if (out->action == API_SIGNALED && !is_from_podman)
        out->signal = read_signal(object_text(attributes, "signal"));
    if (out->action == API_EXITED)
        out->exit_status = (int)number_or(object_text(attributes, "exitCode"), UINT8_MAX, 0);
    return api_id_is_valid(out->id);
}

json_t *api_container_of_exit(const struct api_event *event)
{
    const char *name = object_text(event->attributes, "name");
    const char *image = object_text(event->attributes, "image");
    return json_pack("{s:s, s:s, s:s, s:{s:O}, s:{s:i}}", "Id", event->id, "Name", name, "Image", image, "Config",
                     "Labels", event->attributes, "State", "ExitCode", event->exit_status);
}

uint64_t api_summary_hash(const json_t *summary)
{
    uint64_t hash = 0;
    const char *name = json_string_value(json_array_get(json_object_get(summary, "Names"), 0));
    if (name != NULL)
        hash = hash_text(name, hash);

    /* The order of ports and networks varies, so their hashes are added. */
    size_t i;
    const char *key;
    json_t *item;
    json_array_foreach (json_object_get(summary, "Ports"), i, item) {
        double port = json_number_value(json_object_get(item, "PublicPort"));
        hash += hash_bytes(&port, sizeof(port), 0);
    }
    json_object_foreach (object_child(summary, "NetworkSettings", "Networks"), key, item)
        hash += hash_text(object_text(item, "IPAddress"), hash_text(object_text(item, "EndpointID"), 0));
    return hash | 1;
}

/* The output of the HEALTHCHECK is left out, because it may hold secrets. */
static void read_health(const json_t *state, struct api_state *out)
{
    const char *status = object_text(json_object_get(state, "Health"), "Status");
    if (*status == '\0' || strcmp(status, "none") == 0)
        return;
    out->health = CHECK_CRITICAL;
    if (strcmp(status, "healthy") == 0) {
        out->health = CHECK_PASSING;
        out->health_text = "HEALTHCHECK: healthy";
    } else if (strcmp(status, "starting") == 0) {
        out->health_text = "HEALTHCHECK: starting";
    } else {
        out->health_text = "HEALTHCHECK: unhealthy";
        out->is_unhealthy = true;
    }
}

/* The engines give durations in nanoseconds, and 0 for a default. */
static double read_setting(const json_t *healthcheck, const char *key, double unit, double fallback)
{
    double value = json_number_value(json_object_get(healthcheck, key));
    return value > 0 ? value / unit : fallback;
}

static uint32_t read_verdict_time(const json_t *healthcheck)
{
    double start_period_s = read_setting(healthcheck, "StartPeriod", 1e9, 0);
    double interval_s = read_setting(healthcheck, "Interval", 1e9, HEALTH_DEFAULT_S);
    double timeout_s = read_setting(healthcheck, "Timeout", 1e9, HEALTH_DEFAULT_S);
    double n_probes = read_setting(healthcheck, "Retries", 1, HEALTH_DEFAULT_RETRIES) + 1;
    return (uint32_t)MIN(start_period_s + n_probes * (interval_s + timeout_s), (double)VERDICT_MAX_S);
}

static uint32_t read_stop_timeout(const json_t *value)
{
    if (!json_is_number(value))
        return STOP_TIMEOUT_DEFAULT_S;
    double seconds = json_number_value(value);
    if (seconds < 0 || seconds > STOP_TIMEOUT_MAX_S) /* A negative timeout is unlimited. */
        return STOP_TIMEOUT_MAX_S;
    return (uint32_t)seconds;
}

static int read_exit_status(const json_t *value)
{
    double status = json_number_value(value);
    if (status < 0 || status > UINT8_MAX)
        return 0;
    return (int)status;
}

struct api_state api_read_state(const json_t *container)
{
    const json_t *state = json_object_get(container, "State");
    const json_t *config = json_object_get(container, "Config");
    const char *status = object_text(state, "Status");
    const char *policy = object_text(object_child(container, "HostConfig", "RestartPolicy"), "Name");
    bool is_called_running = strcmp(status, "running") == 0;
    bool hides_stop = is_called_running && json_is_false(json_object_get(state, "Running")); /* since Podman 5.6 */
    struct api_state out = {
        .is_paused = strcmp(status, "paused") == 0,
        .is_stopping = strcmp(status, "stopping") == 0 || hides_stop,
        .is_restarting = strcmp(status, "restarting") == 0,
        /* Docker says "dead" if the removal has ended during the inspection, or has failed. */
        .is_removing = strcmp(status, "removing") == 0 || strcmp(status, "dead") == 0,
        .restarts_always = strcmp(policy, "always") == 0 || strcmp(policy, "unless-stopped") == 0,
        .is_auto_removed = json_is_true(object_child(container, "HostConfig", "AutoRemove")),
        .exit_status = read_exit_status(json_object_get(state, "ExitCode")),
        .started_s = clock_parse_iso(object_text(state, "StartedAt")),
        .stop_signal = read_signal(object_text(config, "StopSignal")),
        .stop_timeout_s = read_stop_timeout(json_object_get(config, "StopTimeout")),
    };

    /* State.Running is true while Docker waits to restart a container, and false while Podman stops one. */
    out.is_running = is_called_running || out.is_paused || out.is_stopping;
    out.is_waiting = strcmp(status, "created") == 0 && out.exit_status == 0;
    if (out.stop_signal == 0)
        out.stop_signal = API_SIGTERM;

    read_health(state, &out);
    if (out.health != CHECK_NONE)
        out.verdict_s = read_verdict_time(json_object_get(config, "Healthcheck"));
    return out;
}

bool api_summary_contradicts(const json_t *summary, const struct api_state *state)
{
    const char *listed = object_text(summary, "State");
    if (strcmp(listed, "paused") == 0)
        return !state->is_paused;
    if (strcmp(listed, "running") != 0)
        return state->is_running;
    if (!state->is_running || state->is_paused)
        return true;
    const char *health = strchr(object_text(summary, "Status"), '('); /* as in "Up 9 seconds (healthy)" */
    if (health == NULL)
        return false;
    if (strcmp(health, "(unhealthy)") == 0)
        return !state->is_unhealthy;
    return (strcmp(health, "(healthy)") == 0) != (state->health == CHECK_PASSING);
}

const char *api_network_provider(const json_t *container)
{
    const char *id = after(object_text(json_object_get(container, "HostConfig"), "NetworkMode"), "container:");
    return id != NULL && api_id_is_valid(id) ? id : NULL;
}

bool api_uses_host_network(const json_t *container)
{
    return strcmp(object_text(json_object_get(container, "HostConfig"), "NetworkMode"), "host") == 0;
}

double api_provider_restarted_s(const json_t *container, const json_t *provider)
{
    double started_s = api_read_state(provider).started_s;
    if (api_uses_host_network(provider) || started_s <= api_read_state(container).started_s)
        return 0;
    return started_s;
}

bool api_has_address(const json_t *network)
{
    struct in6_addr bytes;
    return inet_pton(AF_INET, object_text(network, "IPAddress"), &bytes) == 1 ||
           inet_pton(AF_INET6, object_text(network, "GlobalIPv6Address"), &bytes) == 1;
}

bool api_is_swarm_task(const json_t *container)
{
    return json_object_get(object_child(container, "Config", "Labels"), "com.docker.swarm.task.id") != NULL;
}

enum api_reach api_network_reach(const json_t *network, bool is_ipv6, struct api_version version)
{
    if (json_is_true(json_object_get(network, "Ingress"))) /* Its name says nothing, because anyone can choose that. */
        return API_REACH_MESH;
    if (strcmp(object_text(network, "Driver"), "bridge") != 0)
        return API_REACH_ALL;
    if (json_is_true(json_object_get(network, "Internal")))
        return API_REACH_NONE;
    const json_t *options = json_object_get(network, "Options");
    const char *mode = object_text(options, is_ipv6 ? BRIDGE "gateway_mode_ipv6" : BRIDGE "gateway_mode_ipv4");
    if (strcmp(mode, "routed") == 0)
        return API_REACH_PUBLISHED;
    bool is_masqueraded = strcmp(object_text(options, BRIDGE "enable_ip_masquerade"), "false") != 0;
    bool is_open = strcmp(mode, "nat-unprotected") == 0 || (!is_masqueraded && version.minor < FILTERING_MINOR);
    return is_open ? API_REACH_ALL : API_REACH_NONE;
}
