/* The target of a request (RFC 9112 section 3.2), taken apart in place: a path and the parameters of its query,
 * decoded. */
#ifndef HTTP_TARGET_H
#define HTTP_TARGET_H

#include <stdbool.h>
#include <stddef.h>

#include "base/err.h"

#define HTTP_PARAMS_MAX 16
#define HTTP_ARGS_MAX   2 /* of a route */

struct http_param {
    const char *name, *value; /* value: "" if there is none */
};

struct http_target {
    char *path; /* begins with '/'; as it came, because %2F parts nothing */
    struct http_param params[HTTP_PARAMS_MAX];
    size_t n_params;
};

/* Changes `text`, into which the result points. ERR_BADARG: not a path, a bad %, a NUL. ERR_LIMIT: too many
 * parameters. */
int http_target_parse(char *text, struct http_target *out) MUST_CHECK;

/* The first argument of a pattern (":service"); NULL: it has none. A colon elsewhere than behind
 * a slash is one of the path. */
const char *http_pattern_arg(const char *pattern);

/* Does the path fit the pattern of a route, as "/v1/health/service/:service"? An argument at the end takes all that is
 * left, slashes, too. Changes nothing. */
bool http_target_fits(const struct http_target *t, const char *pattern);
/* The arguments of a path that fits, decoded in place: the path is used up. ERR_BADARG: a bad %, a NUL. */
int http_target_args(struct http_target *t, const char *pattern, const char *args[HTTP_ARGS_MAX]) MUST_CHECK;

#endif
