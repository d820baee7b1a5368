/* Streams long JSON lists incrementally, so that a million instances do not block the control thread. A list is not a
 * snapshot: each element existed when the list started or was added since. Private to http/. */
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
};

/* Streams a list as the body of call->response, which must exist. Omits services that the token may not read. Returns
 * HTTP_STREAM, or HTTP_RESPONDED if out of memory. If `only` is not NULL, lists just the instances of that service. */
enum http_outcome http_list(struct http_call *call, const struct http_list_kind *kind, struct service *only);

#endif
