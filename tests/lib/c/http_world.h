/* HTTP without a socket: a real registry, memory store and core on virtual time, and requests that are texts. For tests
 * of the handlers and for the fuzz harness.
 *
 *     struct http_world w;
 *     http_world_init(&w, NULL);
 *     assert_int_equal(http_ask(&w, "PUT /v1/agent/service/register", "{\"Name\":\"web\",\"Port\":80}"), 200);
 *     assert_non_null(strstr(w.text, ...));
 */
#ifndef TESTS_LIB_C_HTTP_WORLD_H
#define TESTS_LIB_C_HTTP_WORLD_H

#include "http/http.h"
#include "http/waiters.h"
#include "notify/alert_event.h"

struct http_world {
    struct registry_options options;
    struct registry *registry;
    struct store *store;
    struct health *health;
    struct changes *changes;
    struct notices *notices;
    struct core *core;
    struct loop_time time;
    struct http_server server;
    struct http_waiters waiters;
    struct http_tokens *tokens;
    const struct effect *answer; /* within a reply of the core */
    struct http_call *asking;    /* whose event the core has */
    enum http_outcome outcome;   /* of its latest run */
    struct http_reply *reply;    /* to the latest request; NULL: there was no memory for one */
    const char *text;            /* its body; "" */
    struct buf body;
    unsigned n_pieces; /* in which it was made, if it is a list */
};

/* `tokens`: text of a file of tokens, or NULL. Aborts when it cannot be made. */
void http_world_init(struct http_world *w, const char *tokens);
void http_world_fini(struct http_world *w);
/* One request, "METHOD TARGET", to its end: what waits for a change gets none, and ends by its time. Returns the
 * status; 0: there was no memory for a reply. */
int http_ask(struct http_world *w, const char *line, const char *body);
int http_ask_as(struct http_world *w, const char *token, const char *line, const char *body);
const char *http_header(const struct http_world *w, const char *name); /* of the latest reply; NULL: none */
/* Time passes, with a turn after each 100 ms. */
void http_advance(struct http_world *w, uint64_t ms);

#endif
