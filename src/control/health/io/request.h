/* The request of an HTTP probe as it changes from redirect to redirect, and the verdict on its response. TCP and TLS
 * probes use only the URL. ERR_NOMEM, or false from request_apply, means that libcurl is out of memory. */
#ifndef CONTROL_HEALTH_IO_REQUEST_H
#define CONTROL_HEALTH_IO_REQUEST_H

#include <curl/curl.h>

#include "control/health/io/target.h"

#define HTTP_TOO_MANY_REQUESTS 429
#define REQUEST_BODY_MAX       (64 * 1024) /* bytes of a response body that decide the verdict */

/* The caller sets `spec` and `target`, and zeroes the rest. */
struct probe_request {
    const struct check_spec *spec;
    struct probe_target target;
    CURLU *url;                /* the current URL, without the check's credentials */
    char host[CHECK_HOST_MAX]; /* of `url`, without brackets */
    unsigned port;
    bool is_tls;
    unsigned n_redirects;
    bool has_left_origin, has_dropped_body;
    struct curl_slist *headers, *connect_to;

    bool is_header_complete;
    size_t body_len, keep_len; /* `keep_len` is REQUEST_BODY_MAX only if the check has `match`. */
    struct buf body;           /* at most `keep_len` of the `body_len` bytes received */
    struct buf location;       /* the value of that header, or empty */
};

/* Builds the first URL. Returns 0, ERR_NOMEM, or ERR_BADARG if libcurl rejects it. */
int request_init(struct probe_request *r) MUST_CHECK;
void request_fini(struct probe_request *r);
/* Configures `easy` to send the current request, and to pass the response's header to `r`. */
bool request_apply(struct probe_request *r, CURL *easy);
/* Counts the next part of the response's body, and keeps what the verdict needs. */
void request_add_body(struct probe_request *r, const char *data, size_t len);
/* Returns the location of a redirect that the check follows, or NULL. Valid until the next request_apply. */
const char *request_location(struct probe_request *r, long status);
/* Advances to the next request. Returns 0, ERR_NOMEM, or ERR_BADARG if the location is not an HTTP or HTTPS URL. */
int request_redirect(struct probe_request *r, long status, const char *location) MUST_CHECK;
/* Storage for the texts of a result. */
struct result_texts {
    char summary[CHECK_OUTPUT_MAX], excerpt[CHECK_EXCERPT_MAX + 1];
};
/* Judges the final response, whose HTTP status is `status`. Unless the check passes, the result's detail is an excerpt
 * of the body. */
struct probe_result request_verdict(const struct probe_request *r, long status, struct result_texts *texts);

#endif
