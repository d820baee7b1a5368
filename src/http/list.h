/* Writes JSON lists in slices, so that a million instances do not block the control thread. Private to http/.
 *
 * A list that fits in the first slice is an ordinary response. A longer one is streamed and is not a snapshot: each
 * element shows the state at the time it is written. A list of one service omits instances that are added meanwhile,
 * so no instance appears twice. */
#ifndef HTTP_LIST_H
#define HTTP_LIST_H

#include "base/json.h"
#include "http/http.h"

struct http_list_kind {
    char bracket;   /* '[' or '{' */
    bool has_empty; /* includes configured services without instances */
    /* Callbacks that write zero or more elements for each service and then for each of its instances. Either may be
     * NULL. */
    void (*service)(struct http_call *call, struct json *j, struct service *s);
    void (*instance)(struct http_call *call, struct json *j, struct instance *i);
    void (*first)(struct http_call *call, struct json *j); /* optional; called after the opening bracket */
    void (*last)(struct http_call *call, struct json *j);  /* optional; called before the closing bracket */
    /* Optional, for http_list_service. Returns the service to list after the current one, or NULL at the end. */
    struct service *(*next)(struct http_call *call, struct json *j);
    /* For a list of something other than services and instances. Writes at most one element, and advances *cursor,
     * which starts at 0. Returns false at the end. */
    bool (*other)(struct http_call *call, struct json *j, uint64_t *cursor);
};

/* These write a list as the body of call->response, which must exist, and return HTTP_RESPONDED or HTTP_STREAM.
 * http_list visits all services that the token may read. http_list_service visits `s`, which may be NULL. */
enum http_outcome http_list(struct http_call *call, const struct http_list_kind *kind);
enum http_outcome http_list_service(struct http_call *call, const struct http_list_kind *kind, struct service *s);
/* The two halves of http_list_service. Between them, call->response may enter or come from the cache, and equivalent
 * requests then share the work. The callbacks may receive the call of any of them, so they must not use call->state. */
void http_list_begin(struct http_call *call, const struct http_list_kind *kind, struct service *s);
enum http_outcome http_list_respond(struct http_call *call);
void http_list_writer_free(struct list_writer *w); /* accepts NULL */

#endif
