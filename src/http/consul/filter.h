/* Consul's ?filter, in its common forms:
 *
 *     ServiceName == demo and not ("v1" in ServiceTags or ServiceMeta.version == "2") and Output is not empty
 *
 * It is asked of an element as it was written: of its JSON. `matches` (regular expressions) is not there. Private to
 * http/. */
#ifndef HTTP_CONSUL_FILTER_H
#define HTTP_CONSUL_FILTER_H

#include "base/json.h"

/* ERR_BADARG: it is no filter. `text` NULL or "": all fit. */
int http_filter_check(const char *text, struct err *e) MUST_CHECK;

struct http_mark {
    struct json before;
    size_t len;
};
/* Before an element of a list, or a member of an object, is written. */
struct http_mark http_filter_mark(const struct json *j);
/* After it: takes it back if it does not fit. */
void http_filter_apply(const char *text, struct json *j, const struct http_mark *mark);

#endif
