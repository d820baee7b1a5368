/* Sends an HTTP GET request to the Unix socket of a Docker or Podman engine. The response is passed on as JSON objects
 * (objects.h). */
#ifndef AGENT_CONTAINER_IO_REQUEST_H
#define AGENT_CONTAINER_IO_REQUEST_H

#include "agent/container/objects.h"
#include "platform/net/curl_loop.h"

#define ENGINE_PATH_MAX 768

struct engine_request;

struct engine_request_options {
    struct curl_loop *curl; /* whose `done` is engine_request_done */
    const char *socket;
    const char *path;    /* including the query; shorter than ENGINE_PATH_MAX */
    uint32_t timeout_ms; /* for the whole response, or 0 for none */
    /* The first two are called only for the status 200, from within libcurl, so they must not start or cancel a
     * request. on_headers may be NULL. */
    void (*on_headers)(void *arg);
    object_fn *on_object;
    /* Called after the request has been freed. `status` is 0 if the transfer failed. `reason` describes either. */
    void (*on_done)(void *arg, long status, const char *reason);
    void *arg;
};

/* Never calls back before it returns. */
struct engine_request *engine_request_start(const struct engine_request_options *o) MUST_CHECK;
/* Frees a request without calling on_done. Accepts NULL. Must not be called from a callback of any request. */
void engine_request_cancel(struct engine_request *r);
/* The `done` callback for curl_loop_new. */
curl_done_fn engine_request_done;

#endif
