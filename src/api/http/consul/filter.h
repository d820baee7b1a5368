/* Parses and evaluates Consul's ?filter expressions, which select the elements of an HTTP response. For example:
 *
 *     ServiceName == demo and not ("v1" in ServiceTags or ServiceMeta.version == "2") and Node matches "^eu-"
 *
 * The function that writes an element also presents it to the filter, so both have the same view. Private to http/. */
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

struct http_filter;

/* Parses a filter, and validates its selectors, operators and values. Returns 0 or ERR_BADARG. A NULL or empty text
 * sets *out to NULL, and is the only valid one if `selectors` is NULL. */
int http_filter_parse(const char *text, const struct http_selector *selectors, struct http_filter **out,
                      struct err *e) MUST_CHECK;
void http_filter_free(struct http_filter *f); /* accepts NULL */
/* Returns the one of `tags` that the filter asks for first, as in `v1 in Service.Tags`, or else NULL. */
const char *http_filter_find_tag(const struct http_filter *f, const char *const *tags, size_t n_tags);

/* Returns a writer to which the caller must write one element, without a key, before it calls http_filter_matches. */
struct json *http_filter_begin(struct http_filter *f);
/* Returns whether that element matches. Adds the effort to *cost, as a number of bytes of JSON that take as long to
 * write. */
bool http_filter_matches(struct http_filter *f, size_t *cost);

#endif
