/* Supports the common forms of Consul's ?filter expressions:
 *
 *     ServiceName == demo and not ("v1" in ServiceTags or ServiceMeta.version == "2") and Output is not empty
 *
 * The filter is evaluated against the JSON of each element after it has been written. The `matches` operator (regular
 * expressions) is not supported. Private to http/. */
#ifndef HTTP_CONSUL_FILTER_H
#define HTTP_CONSUL_FILTER_H

#include "base/json.h"

/* Validates a filter expression. Returns 0 or ERR_BADARG. A NULL or empty filter is valid and matches everything. */
int http_filter_check(const char *text, struct err *e) MUST_CHECK;

struct http_mark {
    struct json before;
    size_t len;
};
/* Saves the output position. Call it before writing an array element or an object member. */
struct http_mark http_filter_mark(const struct json *j);
/* Removes the element written since `mark` unless it matches the filter `text`. */
void http_filter_apply(const char *text, struct json *j, const struct http_mark *mark);

#endif
