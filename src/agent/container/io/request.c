/* Sends a GET request to a container engine's Unix socket. libcurl handles HTTP, including chunked responses and the
 * reuse of connections. */
#include "agent/container/io/request.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/cstr.h"
#include "base/xalloc.h"

#define HTTP_OK 200

struct engine_request {
    struct engine_request_options o; /* without the strings, which libcurl has copied */
    CURL *easy;
    struct object_reader reader;
    char message[ERR_TEXT_MAX / 2]; /* from the body of an error response */
};

static long status_of(const struct engine_request *r)
{
    long status = 0;
    (void)curl_easy_getinfo(r->easy, CURLINFO_RESPONSE_CODE, &status);
    return status;
}

static void on_object(void *arg, json_t *object)
{
    struct engine_request *r = arg;
    if (status_of(r) == HTTP_OK)
        r->o.on_object(r->o.arg, object);
    else
        CSTR_COPY(r->message, object_text(object, "message"));
}

static size_t on_body(char *data, size_t size, size_t n, void *arg)
{
    struct engine_request *r = arg;
    object_reader_feed(&r->reader, data, n);
    return n;
}

static size_t on_header(char *line, size_t size, size_t n, void *arg)
{
    struct engine_request *r = arg;
    bool is_last = n <= strlen("\r\n");
    if (is_last && r->o.on_headers != NULL && status_of(r) == HTTP_OK)
        r->o.on_headers(r->o.arg);
    return n;
}

static void request_free(struct engine_request *r)
{
    curl_easy_cleanup(r->easy);
    object_reader_fini(&r->reader);
    free(r);
}

static bool configure(struct engine_request *r, const struct engine_request_options *o)
{
    char url[sizeof("http://localhost") + ENGINE_PATH_MAX];
    snprintf(url, sizeof(url), "http://localhost%s", o->path);
    CURL *e = r->easy;
    return curl_easy_setopt(e, CURLOPT_URL, url) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_UNIX_SOCKET_PATH, o->socket) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_TIMEOUT_MS, (long)o->timeout_ms) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_HEADERFUNCTION, on_header) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_HEADERDATA, r) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_WRITEFUNCTION, on_body) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_WRITEDATA, r) == CURLE_OK && curl_easy_setopt(e, CURLOPT_PRIVATE, r) == CURLE_OK;
}

struct engine_request *engine_request_start(const struct engine_request_options *o)
{
    struct engine_request *r = xmalloc(sizeof(*r));
    *r = (struct engine_request){.o = *o, .easy = xcheck(curl_easy_init())};
    r->o.socket = NULL;
    r->o.path = NULL;
    object_reader_init(&r->reader, on_object, r);
    if (!configure(r, o) || curl_loop_add(o->curl, r->easy) != 0)
        exit_out_of_memory();
    return r;
}

void engine_request_cancel(struct engine_request *r)
{
    if (r == NULL)
        return;
    curl_loop_remove(r->o.curl, r->easy);
    request_free(r);
}

void engine_request_done(void *arg, CURL *easy, CURLcode code)
{
    char *private = NULL;
    (void)curl_easy_getinfo(easy, CURLINFO_PRIVATE, &private);
    struct engine_request *r = (void *)private;
    char reason[ERR_TEXT_MAX];
    long status = 0;
    if (code == CURLE_OK) {
        status = status_of(r);
        snprintf(reason, sizeof(reason), "HTTP status %ld%s%s", status, r->message[0] != '\0' ? ": " : "", r->message);
    } else {
        CSTR_COPY(reason, curl_easy_strerror(code));
    }
    struct engine_request_options o = r->o;
    request_free(r);
    o.on_done(o.arg, status, reason);
}
