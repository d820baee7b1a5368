/* Splits a request target (RFC 9112 section 3.2) in place into a path and decoded query parameters. */
#ifndef API_HTTP_TARGET_H
#define API_HTTP_TARGET_H

#include <stdbool.h>
#include <stddef.h>

#include "base/err.h"

#define HTTP_PARAMS_MAX 16
#define HTTP_ARGS_MAX   2 /* placeholders per route pattern */

struct http_param {
    const char *name, *value; /* `value` is "" for a parameter without '=' */
};

struct http_target {
    char *path; /* starts with '/'; still percent-encoded, because %2F is not a separator */
    struct http_param params[HTTP_PARAMS_MAX];
    size_t n_params;
};

/* Parses `text` in place; the result points into it. Returns 0, ERR_LIMIT for too many parameters, or ERR_BADARG for a
 * missing leading '/', an invalid percent escape or %00. */
int http_target_parse(char *text, struct http_target *out) MUST_CHECK;

/* Returns the first placeholder in a pattern, such as ":service", or NULL. A colon is literal unless it follows a
 * slash. */
const char *http_pattern_arg(const char *pattern);

/* Returns true if the path matches a route pattern such as "/v1/health/service/:service". A final placeholder matches
 * the rest of the path, including slashes. */
bool http_target_matches(const struct http_target *t, const char *pattern);
/* Decodes the arguments of a matching path in place, clobbering it. Returns 0, or ERR_BADARG for an invalid escape. */
int http_target_args(struct http_target *t, const char *pattern, const char *args[HTTP_ARGS_MAX]) MUST_CHECK;

#endif
