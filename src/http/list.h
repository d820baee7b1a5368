/* Long lists, written by and by: a registry of a million instances must not keep the control thread from its other
 * work. The elements of a list may be of different moments; each was there at its beginning, or came since. Private to
 * http/. */
#ifndef HTTP_LIST_H
#define HTTP_LIST_H

#include "base/json.h"
#include "http/http.h"

struct http_list_kind {
    char bracket; /* '[' or '{' */
    /* Writes what one service, or one instance, has to say: nothing, an element, or several. One of the two is NULL. */
    void (*service)(struct http_call *call, struct json *j, struct service *s);
    void (*instance)(struct http_call *call, struct json *j, struct instance *i);
    void (*first)(struct http_call *call, struct json *j); /* before all of them; NULL: nothing */
    void (*last)(struct json *j);                          /* behind them; likewise */
};

/* The head is in call->reply already. Returns HTTP_STREAM, or HTTP_REPLIED without memory. Services that the token may
 * not read are left out. */
enum http_outcome http_list(struct http_call *call, const struct http_list_kind *kind);

#endif
