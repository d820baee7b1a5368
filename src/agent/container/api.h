/* Reads the responses of the Docker Engine API, which Podman implements too. It uses only the fields that exist in all
 * versions from 1.41 to 1.52. The input is untrusted, and any member may be missing or of the wrong type. Strings in
 * the results point into the input. */
#ifndef AGENT_CONTAINER_API_H
#define AGENT_CONTAINER_API_H

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "model/spec/check_spec.h"

#define API_ID_SIZE 65 /* buffer size for 64 digits */
#define API_SIGINT  2
#define API_SIGKILL 9
#define API_SIGTERM 15

/* Returns whether `id` is a container's ID, and thus safe as a part of a URL. */
bool api_id_is_valid(const char *id);

struct api_version {
    unsigned minor; /* Requests use the version 1.minor. */
    bool is_podman;
    bool leaks_dns; /* It asks a name server on the host's loopback even for an internal network (CVE-2024-29018). */
};

/* Reads GET /version, and chooses the supported version that is closest to 1.52. Returns false if there is none. */
bool api_read_version(const json_t *response, struct api_version *out);

enum api_action {
    API_CREATED,
    API_STARTED,
    API_SIGNALED,
    API_EXITED,
    API_PROBED, /* Podman has run a HEALTHCHECK, and may not have stored the result yet. */
    API_CHANGED,
};

struct api_event {
    const char *id; /* of the container */
    enum api_action action;
    int signal;      /* for API_SIGNALED; 0 if unknown */
    int exit_status; /* for API_EXITED; 128 + N after the signal N */
    double time_s;   /* Unix time, or 0 if unknown */

    json_t *attributes; /* the container's name and labels, and the name of its image; may be NULL */
};

/* Reads an element of GET /events. Returns false if it does not concern a container. */
bool api_read_event(const json_t *event, struct api_event *out);
/* Returns what an API_EXITED event says of its container, in the form of GET /containers/ID/json, or NULL if it has no
 * attributes. "Image" is a name instead of an ID. The caller releases the result. */
json_t *api_container_of_exit(const struct api_event *event);

/* Returns a hash, never 0, of the name, ports and addresses in an element of GET /containers/json. */
uint64_t api_summary_hash(const json_t *summary);

/* The state in GET /containers/ID/json. */
struct api_state {
    bool is_running; /* It has processes, so it may also be paused or stopping. */
    bool is_paused, is_stopping, is_restarting, is_removing;
    bool is_waiting;             /* It has been created, and no start has succeeded or failed yet. */
    bool restarts_always;        /* even after an exit with the status 0 */
    bool is_auto_removed;        /* by the engine when it exits, as with --rm */
    int exit_status;             /* of the last run; Docker also sets it if a start fails */
    enum check_status health;    /* the verdict of the HEALTHCHECK, or CHECK_NONE if there is no HEALTHCHECK */
    const char *health_text;     /* a constant that explains `health`, or NULL */
    bool is_unhealthy;           /* `health` is critical, and not just because the HEALTHCHECK is still starting. */
    uint32_t verdict_s;          /* The HEALTHCHECK's settings promise a verdict within this time; 0 without one. */
    double started_s;            /* Unix time, or 0 if unknown */
    double provider_restarted_s; /* The caller may set it to the result of api_provider_restarted_s. */
    int stop_signal;
    uint32_t stop_timeout_s; /* after which the engine sends SIGKILL */
};

struct api_state api_read_state(const json_t *container);
/* Returns whether an element of GET /containers/json shows another state or health than `state`. */
bool api_summary_contradicts(const json_t *summary, const struct api_state *state);
/* Returns the ID of the container whose network namespace this one has joined, or NULL. */
const char *api_network_provider(const json_t *container);
bool api_uses_host_network(const json_t *container);
/* Returns the Unix time at which the provider of the container's network namespace has started with a new one, or 0. */
double api_provider_restarted_s(const json_t *container, const json_t *provider);
/* Reads a member of NetworkSettings.Networks. */
bool api_has_address(const json_t *network);

bool api_is_swarm_task(const json_t *container);

/* The ports that other hosts can reach at a container's own address. */
enum api_reach {
    API_REACH_NONE,
    API_REACH_PUBLISHED,
    API_REACH_ALL,
    API_REACH_MESH, /* Not even its own host reaches any, because the network carries only Swarm's routing mesh. */
};
/* Reads GET /networks/ID, for the addresses of one family. */
enum api_reach api_network_reach(const json_t *network, bool is_ipv6, struct api_version version);

#endif
