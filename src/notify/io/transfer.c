/* SMTP and webhook delivery through libcurl.
 *
 * Each delivery has its own libcurl multi handle on the event loop. For mail, libcurl only connects, negotiates TLS and
 * authenticates; smtp.c does the rest. Errors include the server's last error reply. A rejected recipient does not
 * prevent delivery to the others.
 *
 * This code must not block. When libcurl closes a connection that failed before authentication, it waits up to two
 * minutes for the reply to QUIT, so the socket is shut down for reading first. CA certificates are loaded once
 * (net/tls.h), because libcurl would spend 14 ms loading them for each multi handle. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "net/curl_loop.h"
#include "net/dial.h"
#include "notify/io/transfer.h"

#define TIMEOUT_MS        30000L /* covers a whole webhook request, or SMTP up to authentication */
#define CONNECT_MS        20000L /* connect timeout; for SMTP it includes the server's greeting */
#define SECURE_PORT       ":465" /* SMTP with implicit TLS (RFC 8314 section 7.3) */
#define RETRY_AFTER_MAX_S 600    /* cap on Retry-After, so that a proxy cannot delay alerts for a day */
#define BODY_MAX          65536  /* maximum bytes read of an HTTP response body */

/* ── results ── */

/* Extracts the host and optional port, such as "hooks.example.com", from the webhook URL or mail server option. */
static void host_of(const struct config_notify *c, char out[CONFIG_HOST_MAX + 1])
{
    const char *at = c->type == CONFIG_NOTIFY_WEBHOOK ? c->url : c->server != NULL ? c->server : "localhost";
    const char *scheme = strstr(at, "://");
    at = scheme != NULL ? scheme + 3 : at;
    size_t len = strcspn(at, "/?#");
    (void)snprintf(out, CONFIG_HOST_MAX + 1, "%.*s", (int)len, at);
}

static const char *remedy_of(const struct transfer *t, CURLcode code)
{
    static const char firewall[] = "check that the server listens on this address and that no firewall blocks it";
    bool is_mail = t->delivery->owner->config->type == CONFIG_NOTIFY_MAIL;
    double connected_s = 0.;
    switch (code) {
    case CURLE_USE_SSL_FAILED:
        return "the server does not offer STARTTLS; use server = smtps://..., or tls = no on a trusted network";
    case CURLE_PEER_FAILED_VERIFICATION:
    case CURLE_SSL_CACERT_BADFILE:
        return "set ca_file to the CA that signed the server's certificate, "
               "and check that the certificate matches the host name";
    case CURLE_LOGIN_DENIED:
        return "the login was rejected; check user and password_file";
    case CURLE_COULDNT_RESOLVE_HOST:
        return "check the host name";
    case CURLE_COULDNT_CONNECT:
        return firewall;
    case CURLE_SSL_CONNECT_ERROR:
        return "if the server does not use TLS on this port, use smtp:// or http://";
    case CURLE_OPERATION_TIMEDOUT:
        curl_easy_getinfo(t->easy, CURLINFO_CONNECT_TIME, &connected_s);
        return connected_s == 0.                       ? firewall
               : is_mail && t->last_command[0] == '\0' ? "if the server uses implicit TLS, use smtps://"
                                                       : "";
    default:
        return strncmp(t->error_reply, "530", 3) == 0 ? "the server requires a login; set user and password_file" : "";
    }
}

/* Reports a failure. Only an SMTP 5xx rejection of the recipients or the message counts as permanent. */
static void end_failed(struct transfer *t, CURLcode code)
{
    char host[CONFIG_HOST_MAX + 1];
    const char *reason = t->error[0] != '\0' ? t->error : curl_easy_strerror(code);
    long os_errno = 0;
    if (code == CURLE_COULDNT_CONNECT && curl_easy_getinfo(t->easy, CURLINFO_OS_ERRNO, &os_errno) == CURLE_OK &&
        os_errno != 0)
        reason = dial_strerror((int)os_errno);
    bool is_about_mail = strncmp(t->last_command, "RCPT", 4) == 0 || strncmp(t->last_command, "DATA", 4) == 0;
    bool is_permanent = t->error_reply[0] == '5' && is_about_mail && strncmp(t->error_reply, "530", 3) != 0;
    host_of(t->delivery->owner->config, host);
    if (t->rejected != 0 && (size_t)__builtin_popcount(t->rejected) == t->delivery->owner->config->n_to)
        delivery_end(t->delivery, is_permanent ? ERR_BADARG : ERR_IO, remedy_of(t, code),
                     "%s rejected all recipients: %s", host, buf_cstr(&t->rejections));
    else
        delivery_end(t->delivery, is_permanent ? ERR_BADARG : ERR_IO, remedy_of(t, code), "%s: %s", host,
                     t->error_reply[0] != '\0' ? t->error_reply : reason);
}

static void end_delivered(struct transfer *t)
{
    const struct config_notify *c = t->delivery->owner->config;
    struct buf to;
    buf_init(&to, 0);
    for (size_t i = 0; i < c->n_to; i++)
        if ((t->rejected & UINT32_C(1) << i) == 0)
            buf_printf(&to, "%s%s", to.len > 0 ? ", " : "", c->to[i]);
    delivery_end(t->delivery, 0, t->rejected != 0 ? "check the recipient address" : "", "%s%s%s", buf_cstr(&to),
                 t->rejected != 0 ? "; rejected: " : "", buf_cstr(&t->rejections));
    buf_fini(&to);
}

static void end_webhook(struct transfer *t)
{
    struct delivery *d = t->delivery;
    char host[CONFIG_HOST_MAX + 1];
    long status = 0;
    curl_off_t wait_s = 0;
    host_of(d->owner->config, host);
    curl_easy_getinfo(t->easy, CURLINFO_RESPONSE_CODE, &status);
    curl_easy_getinfo(t->easy, CURLINFO_RETRY_AFTER, &wait_s);
    wait_s = wait_s < RETRY_AFTER_MAX_S ? wait_s : RETRY_AFTER_MAX_S;
    d->retry_after_s = wait_s > 0 ? (uint32_t)wait_s : 0; /* a Retry-After date in the past is negative */
    const char *colon = t->error_reply[0] != '\0' ? ": " : "";
    if (status >= 200 && status < 300)
        delivery_end(d, 0, "", "%s", host);
    else if (status == 400 || status == 413 || status == 415 || status == 422)
        delivery_end(d, ERR_BADARG, "check that the format option matches what the webhook expects", "%s: HTTP %ld%s%s",
                     host, status, colon, t->error_reply);
    else
        delivery_end(d, ERR_IO,
                     status == 401 || status == 403  ? "check the webhook's user, password_file or secret_file"
                     : status == 404                 ? "check the path in the url option"
                     : status >= 300 && status < 400 ? "redirects are not followed; set url to the redirect target"
                                                     : "",
                     "%s: HTTP %ld%s%s", host, status, colon, t->error_reply);
}

static void on_done(void *arg, CURL *easy, CURLcode code)
{
    struct transfer *t = arg;
    t->is_running = false;
    transfer_redact(t);
    bool is_truncated = code == CURLE_WRITE_ERROR && t->received > BODY_MAX; /* the HTTP status is still valid */
    if (code != CURLE_OK && !is_truncated)
        end_failed(t, code);
    else
        end_webhook(t);
}

void transfer_end_mail(struct transfer *t, CURLcode code)
{
    transfer_redact(t);
    if (code != CURLE_OK)
        end_failed(t, code);
    else
        end_delivered(t);
}

static void on_connected(void *arg, CURL *easy, CURLcode code)
{
    if (code != CURLE_OK)
        transfer_end_mail(arg, code);
    else
        smtp_begin(arg);
}

void transfer_free(struct transfer *t)
{
    if (t == NULL)
        return;
    smtp_stop(t);
    transfer_stop_reading(t);
    if (t->is_running)
        curl_loop_remove(t->loop, t->easy);
    curl_easy_cleanup(t->easy);
    curl_loop_free(t->loop);
    curl_slist_free_all(t->headers);
    buf_fini(&t->smtp.out);
    buf_fini(&t->smtp.in);
    buf_fini(&t->rejections);
    buf_fini(&t->response);
    free(t);
}

/* ── setup ── */

static curl_socket_t open_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *at)
{
    struct transfer *t = arg;
    int i = 0;
    while (i < SOCKETS_MAX && t->sockets[i] >= 0)
        i++;
    if (i == SOCKETS_MAX)
        return CURL_SOCKET_BAD;
    t->sockets[i] = socket(at->family, at->socktype | SOCK_CLOEXEC, at->protocol);
    return t->sockets[i];
}

static int close_socket(void *arg, curl_socket_t fd)
{
    struct transfer *t = arg;
    for (int i = 0; i < SOCKETS_MAX; i++)
        if (t->sockets[i] == fd)
            t->sockets[i] = -1;
    return close(fd);
}

static size_t on_body(char *data, size_t size, size_t n, void *arg)
{
    struct transfer *t = arg;
    transfer_on_response(t, data, size * n);
    t->received += size * n;
    return t->received > BODY_MAX ? 0 : size * n; /* returning 0 aborts the transfer */
}

static CURLcode set_trust_store(CURL *easy, void *ctx, void *arg)
{
    tls_share_ca_store(arg, ctx);
    return CURLE_OK;
}

static bool set_common(struct transfer *t)
{
    CURL *e = t->easy;
    const struct notifier *n = t->delivery->owner;
    return curl_easy_setopt(e, CURLOPT_ERRORBUFFER, t->error) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_VERBOSE, 1L) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_DEBUGFUNCTION, transfer_on_debug) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_DEBUGDATA, t) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_WRITEFUNCTION, on_body) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_WRITEDATA, t) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_OPENSOCKETFUNCTION, open_socket) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_OPENSOCKETDATA, t) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_CLOSESOCKETFUNCTION, close_socket) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_CLOSESOCKETDATA, t) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_NOSIGNAL, 1L) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_QUICK_EXIT, 1L) == CURLE_OK && /* do not wait for resolver threads */
           curl_easy_setopt(e, CURLOPT_PROXY, "") == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_CAINFO, NULL) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_CAPATH, NULL) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_SSL_CTX_FUNCTION, set_trust_store) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_SSL_CTX_DATA, n->trust != NULL ? n->trust : n->system) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_CONNECTTIMEOUT_MS, CONNECT_MS) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_TIMEOUT_MS, TIMEOUT_MS) == CURLE_OK;
}

/* Loopback servers skip certificate checks: traffic stays on the host, and certificates rarely name "localhost". */
static bool is_loopback(const char *host)
{
    char name[CONFIG_HOST_MAX + 1];
    uint8_t address[4];
    (void)snprintf(name, sizeof(name), "%.*s", (int)strcspn(host, ":"), host);
    if (inet_pton(AF_INET, name, address) == 1)
        return address[0] == IN_LOOPBACKNET;
    return strcmp(name, "localhost") == 0 || strncmp(host, "[::1]", 5) == 0;
}

static bool set_mail(struct transfer *t)
{
    const struct config_notify *c = t->delivery->owner->config;
    char host[CONFIG_HOST_MAX + 1], url[CONFIG_HOST_MAX + 16];
    host_of(c, host);
    const char *port = strrchr(host, ':');
    bool is_secure = c->server != NULL &&
                     (strncmp(c->server, "smtps://", 8) == 0 ||
                      (port != NULL && strcmp(port, SECURE_PORT) == 0 && strncmp(c->server, "smtp://", 7) != 0));
    (void)snprintf(url, sizeof(url), "%s://%s", is_secure ? "smtps" : "smtp", host);
    bool is_local = is_loopback(host);
    long tls = !c->has_tls ? CURLUSESSL_NONE : is_local ? CURLUSESSL_TRY : CURLUSESSL_ALL;
    curl_loop_stay_connected(t->loop);
    return curl_easy_setopt(t->easy, CURLOPT_CONNECT_ONLY, 1L) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_URL, url) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_PROTOCOLS_STR, "smtp,smtps") == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_USE_SSL, tls) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_SSL_VERIFYPEER, is_local ? 0L : 1L) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_SSL_VERIFYHOST, is_local ? 0L : 2L) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_USERNAME, c->user) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_PASSWORD, c->password) == CURLE_OK;
}

static bool add_header(struct transfer *t, const char *text)
{
    struct curl_slist *list = curl_slist_append(t->headers, text);
    if (list != NULL)
        t->headers = list;
    return list != NULL;
}

/* Adds an HMAC-SHA256 signature of the body, in the format of GitHub's webhooks. */
static bool add_signature(struct transfer *t, const char *secret)
{
    const struct buf *body = &t->delivery->body;
    unsigned char sum[EVP_MAX_MD_SIZE];
    unsigned n = 0;
    char header[64 + 2 * EVP_MAX_MD_SIZE] = "X-Rollcall-Signature: sha256=";
    if (HMAC(EVP_sha256(), secret, (int)strlen(secret), body->data, body->len, sum, &n) == NULL)
        return false;
    for (unsigned i = 0; i < n; i++)
        (void)snprintf(header + strlen(header), 3, "%02x", sum[i]);
    return add_header(t, header);
}

/* A password configured without a user is sent as a bearer token. */
static bool add_token(struct transfer *t, const char *token)
{
    struct buf header;
    buf_init(&header, 0);
    buf_printf(&header, "Authorization: Bearer %s", token);
    bool is_added = !header.failed && add_header(t, buf_cstr(&header));
    buf_fini(&header);
    return is_added;
}

/* Matrix expects a transaction ID at the end of the path and uses it to drop duplicates, so append the message ID. */
static bool set_url(struct transfer *t)
{
    const struct config_notify *c = t->delivery->owner->config;
    struct buf url;
    buf_init(&url, 0);
    buf_puts(&url, c->url);
    if (c->format == CONFIG_FORMAT_MATRIX)
        buf_printf(&url, "%s%s", c->url[strlen(c->url) - 1] == '/' ? "" : "/", t->delivery->id);
    bool is_set = !url.failed && curl_easy_setopt(t->easy, CURLOPT_URL, buf_cstr(&url)) == CURLE_OK;
    buf_fini(&url);
    return is_set;
}

static bool set_webhook(struct transfer *t)
{
    const struct config_notify *c = t->delivery->owner->config;
    const struct buf *body = &t->delivery->body;
    char id[64];
    (void)snprintf(id, sizeof(id), "X-Rollcall-Id: %s", t->delivery->id);
    return set_url(t) && add_header(t, "Content-Type: application/json") && add_header(t, "Expect:") &&
           add_header(t, id) && (c->secret == NULL || add_signature(t, c->secret)) &&
           (c->password == NULL || c->user != NULL || add_token(t, c->password)) &&
           curl_easy_setopt(t->easy, CURLOPT_PROTOCOLS_STR, "http,https") == CURLE_OK &&
           /* Redaction searches for the configured path, so libcurl must not normalise it. */
           curl_easy_setopt(t->easy, CURLOPT_PATH_AS_IS, 1L) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_HTTP_VERSION, CURL_HTTP_VERSION_1_1) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_USERAGENT, PACKAGE_NAME "/" PACKAGE_VERSION) == CURLE_OK &&
           (c->user == NULL || (curl_easy_setopt(t->easy, CURLOPT_USERNAME, c->user) == CURLE_OK &&
                                curl_easy_setopt(t->easy, CURLOPT_PASSWORD, c->password) == CURLE_OK)) &&
           curl_easy_setopt(t->easy, CURLOPT_HTTPHEADER, t->headers) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)body->len) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_POSTFIELDS, body->data) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_CUSTOMREQUEST, c->format == CONFIG_FORMAT_MATRIX ? "PUT" : NULL) ==
               CURLE_OK;
}

int transfer_start(struct delivery *d)
{
    struct transfer *t = calloc(1, sizeof(*t));
    if (t == NULL)
        return ERR_NOMEM;
    d->transfer = t; /* the delivery frees the transfer, even if this function fails */
    t->delivery = d;
    bool is_mail = d->owner->config->type == CONFIG_NOTIFY_MAIL;
    buf_init(&t->smtp.out, 0);
    buf_init(&t->smtp.in, 0);
    buf_init(&t->rejections, 0);
    buf_init(&t->response, 0);
    for (int i = 0; i < SOCKETS_MAX; i++)
        t->sockets[i] = -1;
    t->easy = curl_easy_init();
    if (t->easy == NULL || curl_loop_new(d->owner->loop, 1, is_mail ? on_connected : on_done, t, &t->loop) != 0 ||
        !set_common(t) || !(is_mail ? set_mail(t) : set_webhook(t)) || curl_loop_add(t->loop, t->easy) != 0)
        return ERR_NOMEM;
    t->is_running = true;
    return 0;
}
