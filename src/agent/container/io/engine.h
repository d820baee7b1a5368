/* Watches one Docker or Podman engine for the agent, and reports its container events and periodic container listings.
 * It negotiates the API version first, and starts over whenever a step fails. The engine need not exist. */
#ifndef AGENT_CONTAINER_IO_ENGINE_H
#define AGENT_CONTAINER_IO_ENGINE_H

#include <sys/un.h>

#include "agent/container/api.h"
#include "agent/container/io/request.h"
#include "base/log.h"

struct engine_link;

/* The callbacks must not start or cancel a request. */
struct engine_callbacks {
    void (*on_event)(void *arg, struct engine_link *engine, const struct api_event *event);
    /* Receives each element of GET /containers/json. on_listed follows if the listing is complete. */
    void (*on_summary)(void *arg, struct engine_link *engine, const json_t *summary);
    void (*on_listed)(void *arg, struct engine_link *engine);
    /* Podman's listing lacks the health. This receives, before on_listed, each container that is not healthy. */
    void (*on_not_healthy)(void *arg, struct engine_link *engine, const char *id);
    /* Called once per outage, also if the first attempt to connect fails. */
    void (*on_lost)(void *arg, struct engine_link *engine);
};

struct engine_options {
    struct ev_loop *loop;
    struct curl_loop *curl;
    const char *socket;           /* is copied */
    bool is_optional;             /* A missing socket is not worth a message. */
    enum log_level failure_level; /* for other failures */
    const struct engine_callbacks *callbacks;
    void *arg;
};

enum engine_state {
    ENGINE_STARTING, /* The first attempt has not ended. */
    ENGINE_UP,       /* It has been listed, and its events arrive. */
    ENGINE_DOWN,
};

struct engine_link {
    enum engine_state state;
    struct api_version version;
    uint64_t n_listings; /* started so far */
    double subscribed_s; /* Unix time. Events from before it are replayed, and may have been handled already. */
    char socket[sizeof(((struct sockaddr_un *)NULL)->sun_path)];

    /* private */
    struct engine_options o;
    enum { ENGINE_STEP_CONNECT, ENGINE_STEP_LIST, ENGINE_STEP_RESET } step; /* what the timer does next */
    ev_timer timer;
    struct engine_request *request, *events;
    bool has_version, has_reported;
    uint32_t retry_ms, list_interval_ms;
};

/* Starts to connect. Returns 0, or ERR_BADARG if the socket's path is invalid; engine_stop is then not needed. */
int engine_start(struct engine_link *engine, const struct engine_options *o, struct err *e) MUST_CHECK;
void engine_stop(struct engine_link *engine);
/* Starts a request for o->path, to which it adds the API version. Ignores `curl` and `socket`. */
struct engine_request *engine_get(struct engine_link *engine, const struct engine_request_options *o) MUST_CHECK;

#endif
