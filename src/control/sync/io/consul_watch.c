/* Follows Consul's catalog with a blocking HTTP query.
 *
 * One timer drives the cycle: request, apply the listing in steps, pause.
 *
 * The wait is short, because a blocked query reveals neither a lost leader nor a changed ACL. It also bounds the delay
 * after Consul's index has gone backwards.
 *
 * /v1/internal/ui/nodes is not a promised API, but it is the only consistent view over one connection. A query for each
 * service would exceed Consul's limit on connections, /v1/catalog/services does not say what has changed, and
 * /v1/health/state/any has no addresses. rollcalld does not serve it, so an import cannot loop. */
#include "config.h" /* _GNU_SOURCE */

#include "control/sync/io/consul_watch.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/io/timer.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "control/sync/options.h"
#include "platform/net/curl_loop.h"

#define QUERY              "/v1/internal/ui/nodes?wait=5s&index="
#define TIMEOUT_MS         20000L /* Without a leader, Consul holds a request for up to 15 s. */
#define CONNECT_MS         3000L
#define RETRY_MS           1000
#define PAUSE_MS           100   /* Between listings, so that a busy Consul does not send one for each change. */
#define PAUSE_BYTES_PER_MS 30000 /* A large listing lengthens the pause. */
#define LISTING_MAX        (64 << 20)

struct consul_watch {
    struct consul_watch_options o;
    struct curl_loop *transfers;
    CURL *easy;
    struct curl_slist *headers;
    ev_timer timer;
    bool is_requesting, is_applying;
    bool lacks_leader, is_filtered;
    uint64_t index; /* Of the latest response, or 0 to get a response at once. */
    struct buf listing;
    size_t n_applied; /* Bytes of the listing. */
    char url[CONSUL_URL_MAX + 1];
};

static void end_cycle(struct consul_watch *w, const char *error)
{
    uint64_t pause_ms = w->listing.len / PAUSE_BYTES_PER_MS + (error != NULL ? RETRY_MS : PAUSE_MS);
    timer_restart_from_now(w->o.loop, &w->timer, pause_ms);
    buf_fini(&w->listing);
    w->is_applying = false;
    if (error != NULL)
        w->index = 0;
    w->o.done(w->o.arg, error);
}

static void request(struct consul_watch *w)
{
    char url[sizeof(w->url) + sizeof(QUERY "18446744073709551615")];
    snprintf(url, sizeof(url), "%s" QUERY "%" PRIu64, w->url, w->index);
    w->index = 0;
    w->lacks_leader = false;
    w->is_filtered = false;
    if (curl_easy_setopt(w->easy, CURLOPT_URL, url) == CURLE_OK && curl_loop_add(w->transfers, w->easy) == 0)
        w->is_requesting = true;
    else
        end_cycle(w, err_string(ERR_NOMEM));
}

static void on_timer(struct ev_loop *loop, ev_timer *timer, int revents)
{
    struct consul_watch *w = timer->data;
    if (!w->is_applying) {
        request(w);
        return;
    }
    struct err e;
    int rc = consul_source_apply(w->o.source, (const char *)w->listing.data, w->listing.len, &w->n_applied, &e);
    if (rc == ERR_MORE)
        timer_restart_from_now(loop, timer, 0);
    else
        end_cycle(w, rc == 0 ? NULL : e.text);
}

static size_t on_header(char *data, size_t size, size_t len, void *arg)
{
    struct consul_watch *w = arg;
    char name[64], value[32], line[sizeof(name) + sizeof(value)];
    CSTR_COPY_N(line, data, len);
    if (sscanf(line, "%63[^:]: %31s", name, value) != 2)
        return len;
    if (strcasecmp(name, "X-Consul-Index") == 0)
        w->index = number_or(value, UINT64_MAX, 0);
    else if (strcasecmp(name, "X-Consul-KnownLeader") == 0)
        w->lacks_leader = strcmp(value, "false") == 0;
    else if (strcasecmp(name, "X-Consul-Results-Filtered-By-ACLs") == 0)
        w->is_filtered = strcmp(value, "true") == 0;
    return len;
}

static size_t on_body(char *data, size_t size, size_t len, void *arg)
{
    struct consul_watch *w = arg;
    buf_append(&w->listing, data, len);
    return w->listing.failed ? 0 : len;
}

/* Returns an error unless the response is a listing. Without a leader, Consul sends a stale one with status 200. */
static int check_response(const struct consul_watch *w, CURLcode code, struct err *e)
{
    long status = 0;
    (void)curl_easy_getinfo(w->easy, CURLINFO_RESPONSE_CODE, &status);
    if (w->listing.failed)
        return err_set(e, ERR_LIMIT, "the response is too large; the limit is %d MiB", LISTING_MAX >> 20);
    if (code != CURLE_OK)
        return err_set(e, ERR_IO, "cannot read from Consul: %s", curl_easy_strerror(code));
    if (status == 401 || status == 403)
        return err_set(e, ERR_IO, "Consul denies the token (HTTP status %ld)", status);
    if (status == 404 || status == 501)
        return err_set(e, ERR_IO, "the server is not Consul, or the URL has a path such as /v1 (HTTP status %ld)",
                       status);
    if (w->lacks_leader)
        return err_set(e, ERR_IO, "Consul has no leader");
    if (status != 200)
        return err_set(e, ERR_IO, "Consul responds with HTTP status %ld", status);
    return 0;
}

static void on_response(void *arg, CURL *easy, CURLcode code)
{
    struct consul_watch *w = arg;
    struct err e;
    w->is_requesting = false;
    if (check_response(w, code, &e) != 0) {
        end_cycle(w, e.text);
        return;
    }
    w->is_applying = true;
    w->n_applied = 0;
    timer_restart_from_now(w->o.loop, &w->timer, 0);
}

/* Redirects are not followed, so the token goes only to the configured server. Returns false if libcurl fails. */
static bool set_options(struct consul_watch *w)
{
    CURL *e = w->easy;
    if (w->o.token != NULL) {
        char header[1024];
        snprintf(header, sizeof(header), "X-Consul-Token: %s", w->o.token);
        w->headers = curl_slist_append(NULL, header);
        if (w->headers == NULL)
            return false;
    }

    if (!curl_loop_set_trust(e, w->o.trust))
        return false;
    return curl_easy_setopt(e, CURLOPT_HTTPHEADER, w->headers) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_HTTP_VERSION, CURL_HTTP_VERSION_1_1) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_HEADERFUNCTION, on_header) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_HEADERDATA, w) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_WRITEFUNCTION, on_body) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_WRITEDATA, w) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_CONNECTTIMEOUT_MS, CONNECT_MS) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_TIMEOUT_MS, TIMEOUT_MS) == CURLE_OK;
}

int consul_watch_new(const struct consul_watch_options *o, struct consul_watch **out)
{
    struct consul_watch *w = xcalloc(1, sizeof(*w));
    w->o = *o;
    size_t len = strlen(o->url);
    CSTR_COPY_N(w->url, o->url, o->url[len - 1] == '/' ? len - 1 : len);
    buf_init(&w->listing, LISTING_MAX);
    ev_timer_init(&w->timer, on_timer, 0., 0.);
    w->timer.data = w;
    if (curl_loop_new(o->loop, 1, on_response, w, &w->transfers) == 0)
        w->easy = curl_easy_init();
    if (w->easy == NULL || !set_options(w)) {
        consul_watch_free(w);
        return ERR_NOMEM;
    }
    ev_timer_start(o->loop, &w->timer);
    *out = w;
    return 0;
}

bool consul_watch_is_filtered(const struct consul_watch *w)
{
    return w->is_filtered;
}

void consul_watch_free(struct consul_watch *w)
{
    if (w == NULL)
        return;
    ev_timer_stop(w->o.loop, &w->timer);
    if (w->is_requesting)
        curl_loop_remove(w->transfers, w->easy);
    curl_easy_cleanup(w->easy);
    curl_loop_free(w->transfers);
    curl_slist_free_all(w->headers);
    buf_fini(&w->listing);
    free(w);
}
