/* Redirects are followed here because libcurl would send custom headers such as X-Api-Key to any origin. */
#include "config.h" /* _GNU_SOURCE */
#include "health/io/request.h"

#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define BASIC                    "Authorization: Basic "
#define HEADER_MAX               (2 * CHECK_SPEC_TEXT_MAX) /* allows for Base64 */
#define SECRET_MIN               4 /* Shorter parts of a header value would match ordinary text. */
#define SECRET_SEPARATORS        " \t:;,=&\"{}"
#define SET(easy, option, value) (curl_easy_setopt(easy, CURLOPT_##option, value) == CURLE_OK)

/* ── URLs ── */

static char *bracket(const char *host, char out[CHECK_HOST_MAX + 2])
{
    snprintf(out, CHECK_HOST_MAX + 2, strchr(host, ':') != NULL ? "[%.253s]" : "%.253s", host);
    return out;
}

/* Resolves `url` against the current URL, and compares the origins (RFC 6454 section 5). */
static int set_url(struct probe_request *r, const char *url, unsigned flags)
{
    char *scheme = NULL, *host = NULL, *port = NULL;
    CURLUcode code = curl_url_set(r->url, CURLUPART_URL, url, flags);
    code = code != CURLUE_OK ? code : curl_url_get(r->url, CURLUPART_SCHEME, &scheme, 0);
    code = code != CURLUE_OK ? code : curl_url_get(r->url, CURLUPART_HOST, &host, 0);
    code = code != CURLUE_OK ? code : curl_url_get(r->url, CURLUPART_PORT, &port, CURLU_DEFAULT_PORT);
    bool is_tls = code == CURLUE_OK && strcmp(scheme, "https") == 0;
    bool is_valid = code == CURLUE_OK && (is_tls || strcmp(scheme, "http") == 0) && strlen(host) < sizeof(r->host);
    if (is_valid) {
        const char *bare = host + (*host == '[');
        unsigned number = (unsigned)atoi(port);
        host[strcspn(host, "]")] = '\0';
        r->has_left_origin |=
            r->n_redirects > 0 && (is_tls != r->is_tls || number != r->port || strcasecmp(bare, r->host) != 0);
        strcpy(r->host, bare);
        r->port = number;
        r->is_tls = is_tls;
    }
    curl_free(scheme);
    curl_free(host);
    curl_free(port);
    return is_valid ? 0 : code == CURLUE_OUT_OF_MEMORY ? ERR_NOMEM : ERR_BADARG;
}

int request_init(struct probe_request *r)
{
    char host[CHECK_HOST_MAX + 2], url[CHECK_HOST_MAX + CHECK_PATH_MAX + 32], match[CHECK_SPEC_TEXT_MAX];
    r->keep_len = check_option(r->spec, "match", match) > 0 ? REQUEST_BODY_MAX : r->spec->excerpt;
    snprintf(url, sizeof(url), "%s://%s:%u%s",
             r->spec->type == CHECK_HTTPS || r->spec->type == CHECK_TLS ? "https" : "http",
             bracket(r->target.host, host), r->target.port, r->spec->path);
    r->url = curl_url();
    return r->url != NULL ? set_url(r, url, CURLU_PATH_AS_IS) : ERR_NOMEM;
}

static void reset_exchange(struct probe_request *r)
{
    curl_slist_free_all(r->headers);
    curl_slist_free_all(r->connect_to);
    r->headers = r->connect_to = NULL;
    r->has_headers = false;
    r->body_len = 0;
    buf_reset(&r->body);
}

void request_fini(struct probe_request *r)
{
    reset_exchange(r);
    buf_fini(&r->body);
    curl_url_cleanup(r->url);
}

const char *request_location(const struct probe_request *r, CURL *easy, long status)
{
    struct curl_header *h;
    bool is_redirect = r->spec->redirects > 0 && check_statuses_contain("301,302,303,307,308", (unsigned)status);
    return is_redirect && curl_easy_header(easy, "Location", 0, CURLH_HEADER, -1, &h) == CURLHE_OK ? h->value : NULL;
}

int request_redirect(struct probe_request *r, long status, const char *location)
{
    r->n_redirects++;
    r->has_dropped_body |= status < 307; /* RFC 9110 section 15.4 */
    return set_url(r, location, CURLU_URLENCODE | CURLU_ALLOW_SPACE);
}

/* Decodes the URL's credentials into `plain`, and encodes them as a header (RFC 7617). Both may be empty. */
static bool get_credentials(const struct check_spec *spec, char plain[CHECK_SPEC_TEXT_MAX], char header[HEADER_MAX])
{
    const char *scheme_end = strstr(spec->text, "://");
    int len = scheme_end != NULL ? (int)check_userinfo_len(scheme_end + 3) - 1 : 0;
    plain[0] = header[0] = '\0';
    if (len <= 0)
        return true;
    snprintf(plain, CHECK_SPEC_TEXT_MAX, "%.*s%s", len, scheme_end + 3,
             memchr(scheme_end + 3, ':', (size_t)len) != NULL ? "" : ":");
    char *decoded = curl_easy_unescape(NULL, plain, 0, &len);
    if (decoded == NULL)
        return false;
    EVP_EncodeBlock((unsigned char *)stpcpy(header, BASIC), (unsigned char *)decoded, len);
    strcpy(plain, decoded);
    curl_free(decoded);
    return true;
}

/* ── responses ── */

static size_t on_header(char *line, size_t size, size_t len, void *arg)
{
    struct probe_request *r = arg;
    if (len >= 5 && memcmp(line, "HTTP/", 5) == 0) /* The previous header was that of a 1xx response. */
        r->has_headers = false;
    r->has_headers |= len > 0 && (*line == '\r' || *line == '\n');
    return len;
}

static size_t on_body(char *data, size_t size, size_t len, void *arg)
{
    struct probe_request *r = arg;
    size_t room = r->keep_len - r->body.len;
    buf_append(&r->body, data, len < room ? len : room);
    r->body_len += len;
    return r->body_len > REQUEST_BODY_MAX ? 0 : len; /* returning 0 aborts the transfer */
}

/* Overwrites each occurrence of a secret in `out`, a copy of the excerpt, including one that the excerpt cuts off. */
static void mask(const struct probe_request *r, const char *secret, size_t secret_len, char *out)
{
    size_t len = strlen(out);
    for (size_t at = 0; at < len; at++) {
        size_t n = secret_len < len - at ? secret_len : len - at;
        if ((n == secret_len || r->body_len > len) && memcmp(r->body.data + at, secret, n) == 0)
            memset(out + at, '*', n);
    }
}

/* Masks the parts of the value in "NAME:VALUE" or "?QUERY" separately, since a response may quote only one. */
static void mask_value(const struct probe_request *r, const char *pair, size_t min_len, char *out)
{
    for (const char *at = pair + (*pair == '?' ? 0 : strcspn(pair, ":")); *at != '\0';) {
        size_t len = strcspn(++at, SECRET_SEPARATORS);
        if (len >= min_len)
            mask(r, at, len, out);
        at += len;
    }
}

/* Formats the start of the body as one line. Error pages often echo the request, so its secrets are masked. */
static void format_excerpt(const struct probe_request *r, char out[CHECK_EXCERPT_MAX + 1])
{
    char value[CHECK_SPEC_TEXT_MAX], header[HEADER_MAX];
    const char *query = r->spec->path + strcspn(r->spec->path, "?");
    char *decoded = curl_easy_unescape(NULL, query, 0, NULL);
    size_t len = get_credentials(r->spec, value, header) && decoded != NULL ? r->spec->excerpt : 0;
    len = len < r->body.len ? len : r->body.len;
    for (size_t i = 0; i < len; i++) {
        char c = (char)r->body.data[i];
        out[i] = (unsigned char)c >= ' ' ? c : c == '\r' || c == '\n' || c == '\t' ? ' ' : '?';
    }
    out[len] = '\0';
    mask_value(r, query, SECRET_MIN, out);
    mask_value(r, decoded != NULL ? decoded : "", SECRET_MIN, out);
    curl_free(decoded);
    mask_value(r, value, 1, out);
    mask_value(r, header, SECRET_MIN, out);
    for (const char *cursor = r->spec->text; check_option_next(&cursor, "header", value) > 0;)
        mask_value(r, value, SECRET_MIN, out);
    mask(r, value, check_option(r->spec, "body", value), out);
}

enum check_status request_verdict(const struct probe_request *r, long status, char out[CHECK_OUTPUT_MAX])
{
    char expect[CHECK_SPEC_TEXT_MAX], value[CHECK_SPEC_TEXT_MAX], excerpt[CHECK_EXCERPT_MAX + 1];
    if (check_option(r->spec, "expect", expect) == 0)
        strcpy(expect, r->spec->is_consul ? "2xx" : "200");
    bool is_expected = check_statuses_contain(expect, (unsigned)status);
    bool is_warning = check_option(r->spec, "warn", value) > 0 ? check_statuses_contain(value, (unsigned)status)
                                                               : r->spec->is_consul && status == 429 && !is_expected;
    int len = snprintf(out, CHECK_OUTPUT_MAX, "HTTP %d", (int)status);
    size_t match_len = r->keep_len == REQUEST_BODY_MAX ? check_option(r->spec, "match", value) : 0;
    bool is_match = match_len == 0 || (r->body.len > 0 && memmem(r->body.data, r->body.len, value, match_len) != NULL);
    if (!is_warning && is_expected && is_match)
        return CHECK_PASSING;
    format_excerpt(r, excerpt);
    if (!is_warning)
        len += snprintf(out + len, (size_t)(CHECK_OUTPUT_MAX - len), ", expected %.63s",
                        is_expected ? "a matching body" : expect);
    if (excerpt[0] != '\0')
        snprintf(out + len, (size_t)(CHECK_OUTPUT_MAX - len), ": %s", excerpt);
    return is_warning ? CHECK_WARNING : CHECK_CRITICAL;
}

/* ── requests ── */

static bool append(struct curl_slist **list, const char *line)
{
    struct curl_slist *longer = curl_slist_append(*list, line);
    *list = longer != NULL ? longer : *list;
    return longer != NULL;
}

/* Adds a header unless the check has one of that name. A header without a value suppresses libcurl's own. */
static bool add_default(struct probe_request *r, const char *line)
{
    size_t len = strcspn(line, ":");
    for (const struct curl_slist *h = r->headers; h != NULL; h = h->next)
        if (strcspn(h->data, ":;") == len && strncasecmp(h->data, line, len) == 0)
            return true;
    return append(&r->headers, line);
}

static bool add_check_headers(struct probe_request *r)
{
    char line[CHECK_SPEC_TEXT_MAX], authorization[HEADER_MAX];
    for (const char *cursor = r->spec->text; check_option_next(&cursor, "header", line) > 0;) {
        char *colon = line + strcspn(line, ":");
        if (colon[1 + strspn(colon + 1, " \t")] == '\0')
            strcpy(colon, ";"); /* libcurl's notation for an empty value */
        if (strcasecmp(line, "Host;") != 0 && !append(&r->headers, line))
            return false;
    }
    return get_credentials(r->spec, line, authorization) && (authorization[0] == '\0' || add_default(r, authorization));
}

/* libcurl takes the TLS name from the URL, so `sni` replaces the URL's host, and a Host header restores it. */
static bool set_destination(struct probe_request *r, CURL *easy)
{
    char sni[CHECK_SPEC_TEXT_MAX], host[CHECK_HOST_MAX + 2], line[CHECK_HOST_MAX + 32], *url = NULL;
    const char *address = target_address(&r->target, r->host);
    bool has_sni = r->is_tls &&
                   (r->spec->is_consul || !r->has_left_origin || strcasecmp(r->host, r->target.host) == 0) &&
                   check_option(r->spec, "sni", sni) > 0;
    snprintf(line, sizeof(line), "::%s:", bracket(address, host));
    if ((has_sni || strcmp(address, r->host) != 0) && !append(&r->connect_to, line))
        return false;
    snprintf(line, sizeof(line), r->port == 443 ? "Host: %s" : "Host: %s:%u", bracket(r->host, host), r->port);
    if (has_sni && (!add_default(r, line) || curl_url_set(r->url, CURLUPART_HOST, sni, 0) != CURLUE_OK))
        return false;
    bool is_set = curl_url_get(r->url, CURLUPART_URL, &url, 0) == CURLUE_OK && SET(easy, URL, url) &&
                  SET(easy, CONNECT_TO, r->connect_to);
    curl_free(url);
    return is_set && (!has_sni || curl_url_set(r->url, CURLUPART_HOST, host, 0) == CURLUE_OK);
}

static bool set_method(struct probe_request *r, CURL *easy)
{
    char method[CHECK_SPEC_TEXT_MAX], body[CHECK_SPEC_TEXT_MAX];
    if (check_option(r->spec, "method", method) == 0 || (r->has_dropped_body && strcmp(method, "HEAD") != 0))
        strcpy(method, "GET");
    size_t len = r->has_dropped_body || r->has_left_origin ? 0 : check_option(r->spec, "body", body);
    if (!SET(easy, HTTPGET, 1L) || !SET(easy, CUSTOMREQUEST, method))
        return false;
    if (len == 0 && strcmp(method, "POST") != 0 && strcmp(method, "PUT") != 0 && strcmp(method, "PATCH") != 0)
        return SET(easy, NOBODY, (long)(strcmp(method, "HEAD") == 0));
    return add_default(r, "Content-Type:") && add_default(r, "Expect:") && SET(easy, POSTFIELDSIZE, (long)len) &&
           SET(easy, COPYPOSTFIELDS, len > 0 ? body : "");
}

bool request_apply(struct probe_request *r, CURL *easy)
{
    reset_exchange(r);
    if (!append(&r->headers, CHECK_PROBE_HEADER ": 1") || (!r->has_left_origin && !add_check_headers(r)))
        return false;
    if (r->spec->is_consul &&
        !(add_default(r, "User-Agent: Consul Health Check") && add_default(r, "Accept: text/plain, text/*, */*") &&
          add_default(r, "Connection: close")))
        return false;
    return set_destination(r, easy) && set_method(r, easy) && SET(easy, HTTPHEADER, r->headers) &&
           SET(easy, HEADERFUNCTION, on_header) && SET(easy, HEADERDATA, r) && SET(easy, WRITEFUNCTION, on_body) &&
           SET(easy, WRITEDATA, r);
}
