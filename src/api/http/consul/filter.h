/* Parses and evaluates Consul's ?filter expressions, which select the elements of an HTTP response. For example:
 *
 *     ServiceName == demo and not ("v1" in ServiceTags or ServiceMeta.version == "2") and Node matches "^eu-"
 *
 * The filter is evaluated against the JSON of each element after it has been written. Private to http/. */
#ifndef API_HTTP_CONSUL_FILTER_H
#define API_HTTP_CONSUL_FILTER_H

#include "base/json.h"

enum http_selector_type {
    SELECT_STRING,
    SELECT_NUMBER,
    SELECT_BOOL,
    SELECT_STRINGS, /* an array of strings, which are always tags */
    SELECT_MAP,     /* an object with arbitrary keys; `members` is one row that describes the values */
    SELECT_OBJECT,
    SELECT_OBJECTS, /* an array of objects; a test of a member succeeds if it succeeds for any of them */
};

/* Describes the members of a JSON object that have one type. A table ends with NULL names. */
struct http_selector {
    const char *names; /* separated by spaces */
    enum http_selector_type type;
    const struct http_selector *members;
};

/* The tables of selectors.c, by the kind of element that an endpoint lists. */
extern const struct http_selector http_health_selectors[], http_catalog_selectors[], http_service_selectors[],
    http_node_selectors[], http_check_selectors[];

/* Parses a boolean as Go's strconv.ParseBool does. Returns 0, 1, or -1 if the text is invalid. */
int http_parse_bool(const char *text);

/* Validates the syntax, selectors, operators and values of a filter. Returns 0 or ERR_BADARG. A NULL or empty filter
 * matches everything, and is the only valid one if `selectors` is NULL. */
int http_filter_check(const char *text, const struct http_selector *selectors, struct err *e) MUST_CHECK;
/* Returns the one of `tags` that the valid filter `text` asks for first, as in `v1 in Service.Tags`, or else NULL. */
const char *http_filter_find_tag(const char *text, const struct http_selector *selectors, const char *const *tags,
                                 size_t n_tags);

struct http_mark {
    struct json before;
    size_t len;
};
/* Saves the output position. Call it before writing an array element or an object member. */
struct http_mark http_filter_mark(const struct json *j);
void http_filter_rewind(struct json *j, const struct http_mark *mark); /* discards the output since `mark` */
/* Returns true if the element written since `mark` matches the valid filter `text`, and otherwise discards it. Also
 * returns true if there is no filter or the output buffer has already failed. An error in jansson makes it fail. */
bool http_filter_apply(const char *text, const struct http_selector *selectors, struct json *j,
                       const struct http_mark *mark);

#endif
