/* Fixture for the HTTP handler tests and the fuzz harness. It runs a real registry, memory store and core on virtual
 * time, and takes requests as strings instead of reading a socket.
 *
 *     struct http_fixture w;
 *     http_fixture_init(&w, NULL);
 *     int status = http_fetch(&w, "PUT /v1/agent/service/register", "{\"Name\":\"web\",\"Port\":80}");
 *     assert_non_null(strstr(w.text, ...)); */
#ifndef TESTS_LIB_C_HTTP_FIXTURE_H
#define TESTS_LIB_C_HTTP_FIXTURE_H

#include "nameserver/querylog/querylog.h"
#include "api/http/http.h"
#include "api/http/waiters.h"
#include "control/alerts/alert_event.h"

struct http_fixture {
    struct registry_options options;
    struct registry *registry;
    struct answer_db *answer_db;
    struct publisher *publisher;
    struct store *store;
    struct health *health;
    struct changelog *changelog;
    struct alert_tracker *alert_events;
    struct querylog querylog;
    struct core *core;
    struct loop_time time;
    struct http_server server;
    struct http_waiters waiters;
    struct access_tokens *tokens;
    const char *host, *origin;      /* Headers of the following requests, or NULL. */
    const struct effect *answer;    /* Unused. */
    struct http_call *pending_call; /* The call that is waiting for the core's reply, or NULL. */
    enum http_outcome outcome;      /* Result of the latest http_call_run. */
    struct http_response *reply;    /* Response to the latest request. */
    const char *text;               /* Response body, or "" if there is none. */
    struct buf body;
    unsigned n_chunks; /* Number of chunks in which a streamed response was generated. */
};

/* `tokens` is the contents of an API token file, or NULL to disable authentication. With a file, a client without a
 * token may read the service "web". Aborts on failure. */
void http_fixture_init(struct http_fixture *w, const char *tokens);
void http_fixture_fini(struct http_fixture *w);
/* Runs one request to completion. `line` has the form "METHOD TARGET". A blocking query runs until its timeout. Returns
 * the HTTP status. */
int http_fetch(struct http_fixture *w, const char *line, const char *body);
int http_fetch_as(struct http_fixture *w, const char *token, const char *line, const char *body);
/* Returns the value of a header of the latest response, or NULL if it is absent. */
const char *http_header(const struct http_fixture *w, const char *name);
/* Advances virtual time, running an event loop iteration every 100 ms. */
void http_advance(struct http_fixture *w, uint64_t ms);

#endif
