/* Writes the HTTP API's JSON lists of services or instances in slices, so that a million instances do not block the
 * control thread. Private to http/.
 *
 * A list that fits in the first slice is an ordinary response. A longer one is streamed and is not a snapshot: each
 * element shows the state at the time it is written. A list of one service omits instances that are added meanwhile,
 * so no instance appears twice. */
#ifndef API_HTTP_LIST_H
#define API_HTTP_LIST_H

#include "base/json.h"
#include "api/http/http.h"

/* One allocation in which the callbacks of a list keep data. The list copies and frees it. */
struct list_memory {
    void *block; /* NULL at first */
    size_t bytes;
};

struct http_list_kind {
    char bracket;              /* '[' or '{' */
    bool lists_empty_services; /* includes configured services without instances */
    /* Callbacks that write zero or more elements for each service and then for each of its instances. Either may be
     * NULL. */
    void (*service)(struct http_call *call, struct json *j, struct service *s);
    void (*instance)(struct http_call *call, struct json *j, struct instance *i);
    void (*first)(struct http_call *call, struct json *j); /* optional; called after the opening bracket */
    void (*last)(struct http_call *call, struct json *j);  /* optional; called before the closing bracket */
    /* Optional. Limits the new cursor to fewer instances, which include all that have output. */
    void (*limit)(const struct http_call *call, struct registry_cursor *walk);
    /* Optional, for http_list_service. Returns the service to list after the current one, or NULL at the end. */
    struct service *(*next)(struct http_call *call, struct json *j);
    /* For a list of something other than services and instances. Writes at most one element, and advances *cursor,
     * which starts at 0. Returns false at the end. With `instance`, the services follow. */
    bool (*other)(struct http_call *call, struct json *j, uint64_t *cursor);
};

/* Writes a list over all services that the token may read as the body of call->response, which must exist. Returns
 * HTTP_RESPONDED, or HTTP_STREAM if the list is long and must be streamed. */
enum http_outcome http_list(struct http_call *call, const struct http_list_kind *kind);
/* Writes a list over the instances of `s`, which may be NULL, and of the services that kind->next chooses, as the body
 * of call->response, which must exist. Returns HTTP_RESPONDED, or HTTP_STREAM if the list must be streamed. */
enum http_outcome http_list_service(struct http_call *call, const struct http_list_kind *kind, struct service *s);
/* Writes the first slice of a list over the instances of `s` to call->response; http_list_respond must follow. In
 * between, the response may be cached, and equivalent requests then share the work. The callbacks may receive the call
 * of any of them, so they must keep data in call->list_memory instead of call->state. */
void http_list_begin(struct http_call *call, const struct http_list_kind *kind, struct service *s);
void http_list_begin_all(struct http_call *call, const struct http_list_kind *kind); /* likewise, for all services */
/* Completes a call whose response comes from http_list_begin or the cache. Returns HTTP_RESPONDED if it holds a whole,
 * short list, or if its body has failed. Otherwise replaces it with a response that has the same headers and streams
 * the body, and returns HTTP_STREAM. */
enum http_outcome http_list_respond(struct http_call *call);
void http_list_writer_free(struct list_writer *w); /* accepts NULL */

#endif
