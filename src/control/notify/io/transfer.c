/* SMTP and webhook delivery through libcurl.
 *
 * Each delivery has its own libcurl multi handle on the event loop. For mail, libcurl only connects, negotiates TLS and
 * authenticates; smtp.c does the rest. Errors include the server's last error reply. A rejected recipient does not
 * prevent delivery to the others.
 *
 * This code must not block. When libcurl closes a connection that failed before authentication, it waits up to two
 * minutes for the reply to QUIT, so the socket is shut down for reading first. CA certificates are loaded once
 * (platform/net/tls.h), because libcurl would spend 14 ms loading them for each multi handle.
 *
 * TLS is required of a remote mail server by default, because an attacker could strip an optional STARTTLS and capture
 * the password. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/array.h"
#include "base/io/clock.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/notify/io/robots.h"
#include "control/notify/io/transfer.h"
#include "model/spec/address.h"
#include "platform/net/curl_loop.h"
#include "platform/net/dial.h"

#define CONNECT_MS        20000L /* connect timeout; for SMTP it includes the server's greeting */
#define SECURE_PORT       ":465" /* SMTP with implicit TLS (RFC 8314 section 7.3) */
#define RETRY_AFTER_MAX_S 600    /* cap on Retry-After, so that a proxy cannot delay alerts for a day */
#define BODY_MAX          65536  /* maximum bytes read of an HTTP response body */

/* ── results ── */

/* Extracts the host and optional port, such as "hooks.example.com", from the webhook URL or mail server option. */
static void host_of(const struct config_notify *c, char out[CONFIG_HOST_MAX + 1])
{
    const char *at = c->type == CONFIG_NOTIFY_WEBHOOK ? c->url : c->server;
    if (at == NULL)
        at = "localhost";
    const char *scheme_end = strstr(at, "://");
    if (scheme_end != NULL)
        at = scheme_end + strlen("://");
    cstr_copy_until(out, CONFIG_HOST_MAX + 1, at, "/?#");
}

/* Returns true if the mail server has replied that it requires authentication (RFC 4954 section 6). */
static bool needs_login(const struct transfer *t)
{
    return ascii_has_prefix(t->error_reply, "530");
}

/* Returns a suggested fix for a failed transfer, or "". */
static const char *remedy_of(const struct transfer *t, CURLcode code)
{
    static const char firewall[] = "check that the server listens on this address and that no firewall blocks it";
    bool is_mail = t->delivery->notifier->config->type == CONFIG_NOTIFY_MAIL;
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
        return "check the host name; notifiers use no proxy";
    case CURLE_COULDNT_CONNECT:
        return firewall;
    case CURLE_SSL_CONNECT_ERROR:
        return "if the server does not use TLS on this port, use smtp:// or http://";
    case CURLE_OPERATION_TIMEDOUT:
        curl_easy_getinfo(t->easy, CURLINFO_CONNECT_TIME, &connected_s);
        if (connected_s == 0.)
            return firewall;
        if (is_mail && !t->is_greeted)
            return "if the server uses implicit TLS, use smtps://";
        return "";
    default:
        if (needs_login(t))
            return "the server requires a login; set user and password_file";
        return "";
    }
}

/* Returns the most specific description of a failure: the server's reply, the system's error, or that of libcurl. */
static const char *reason_of(const struct transfer *t, CURLcode code)
{
    if (t->error_reply[0] != '\0')
        return t->error_reply;
    if (code == CURLE_COULDNT_CONNECT) {
        long os_errno = 0;
        (void)curl_easy_getinfo(t->easy, CURLINFO_OS_ERRNO, &os_errno);
        if (os_errno != 0)
            return dial_strerror((int)os_errno);
    }
    if (t->error[0] != '\0')
        return t->error;
    return curl_easy_strerror(code);
}

/* Returns true if the receiver has been offered the message's content, which may therefore have caused a failure. */
static bool has_offered_content(const struct transfer *t)
{
    if (t->delivery->notifier->config->type == CONFIG_NOTIFY_MAIL)
        return t->smtp.step > SMTP_NOBODY;
    long request_bytes = 0;
    (void)curl_easy_getinfo(t->easy, CURLINFO_REQUEST_SIZE, &request_bytes);
    return request_bytes > 0;
}

/* Ends the delivery as failed, with the reason and a suggested fix. The result is ERR_BADARG (permanent) for an SMTP
 * 5xx rejection of the message, unless the server only asks for a login, and otherwise ERR_IO. */
static void end_failed(struct transfer *t, CURLcode code)
{
    char host[CONFIG_HOST_MAX + 1];
    host_of(t->delivery->notifier->config, host);
    /* A receiver that is only slow may have the message, and could not recognise a part of it as a duplicate. */
    t->delivery->is_unexplained = has_offered_content(t) && code != CURLE_OPERATION_TIMEDOUT;
    bool is_permanent = t->smtp.step > SMTP_NOBODY && t->error_reply[0] == '5' && !needs_login(t);
    int result = is_permanent ? ERR_BADARG : ERR_IO;
    if (t->smtp.step == SMTP_NOBODY)
        delivery_end(t->delivery, result, remedy_of(t, code), "%s %s %s", host,
                     t->delivery->skipped == 0 ? "rejected all recipients:" : "rejected", buf_cstr(&t->rejections));
    else
        delivery_end(t->delivery, result, remedy_of(t, code), "%s: %s", host, reason_of(t, code));
}

/* Ends the delivery of a mail as successful, because at least one recipient was accepted. The result lists any
 * rejected recipients first, because a long one is cut. */
static void end_delivered(struct transfer *t)
{
    struct delivery *d = t->delivery;
    const char *remedy =
        d->rejected == d->deferred ? "try again later; alerts are retried" : "check the recipient address";
    if (d->rejected == 0)
        delivery_end(d, 0, "", "%s", buf_cstr(&t->accepted));
    else
        delivery_end(d, 0, remedy, "rejected %s; delivered to %s", buf_cstr(&t->rejections), buf_cstr(&t->accepted));
}

/* Returns true if the HTTP status rejects the content of the message, so that sending it again cannot help. */
static bool rejects_content(long status)
{
    return status == 400 || status == 413 || status == 415 || status == 422;
}

/* Returns true if the HTTP status names a cause other than the message. Filters and overtaxed receivers give all kinds
 * of others, such as 403 and 500. */
static bool excuses_content(long status)
{
    bool is_redirect = status >= 300 && status < 400;
    return is_redirect || status == 401 || status == 404 || status == 429 || status == 503;
}

/* Returns a suggested fix for an HTTP error status, or "". */
static const char *remedy_of_status(long status)
{
    if (rejects_content(status))
        return "check that the format option matches what the webhook expects";
    if (status == 401 || status == 403)
        return "check the webhook's user, password_file or secret_file";
    if (status == 404)
        return "check the path in the url option";
    if (status >= 300 && status < 400)
        return "redirects are not followed; set url to the redirect target";
    return "";
}

/* Ends a webhook delivery whose status is 2xx. It has succeeded unless robot_refusal has returned an error. */
static void end_accepted(struct delivery *d, const char *host, int refusal, const struct err *words)
{
    const char *remedy = "check that format names the right robot, that its keyword is rollcall, "
                         "and that secret_file has its signing secret";
    if (refusal == 0)
        delivery_end(d, 0, "", "%s", host);
    else
        delivery_end(d, refusal, refusal == ERR_BADARG ? remedy : "", "%s: %s", host, words->text);
}

/* Ends a webhook delivery according to the HTTP status and a robot's reply: ERR_BADARG (permanent) if the content was
 * rejected, and ERR_IO for other errors. Also records the delay that a Retry-After header asks for. */
static void end_webhook(struct transfer *t)
{
    struct delivery *d = t->delivery;
    curl_off_t wait_s = 0;
    curl_easy_getinfo(t->easy, CURLINFO_RETRY_AFTER, &wait_s);
    if (wait_s > 0) /* a Retry-After date in the past is negative */
        d->retry_after_s = (uint32_t)MIN(wait_s, RETRY_AFTER_MAX_S);

    char host[CONFIG_HOST_MAX + 1];
    host_of(d->notifier->config, host);
    long status = 0;
    curl_easy_getinfo(t->easy, CURLINFO_RESPONSE_CODE, &status);
    struct err words;
    int refusal = robot_refusal(d->notifier->config, buf_cstr(&t->response), &words);
    if (refusal == ERR_LIMIT) { /* Feishu also says so with status 400. */
        delivery_end(d, ERR_IO, "", "%s: %s", host, words.text);
        return;
    }
    if (status >= 200 && status < 300) {
        end_accepted(d, host, refusal, &words);
        return;
    }
    d->is_unexplained = !excuses_content(status) && d->retry_after_s == 0;
    int result = rejects_content(status) ? ERR_BADARG : ERR_IO;
    const char *colon = t->error_reply[0] != '\0' ? ": " : "";
    delivery_end(d, result, remedy_of_status(status), "%s: HTTP %ld%s%s", host, status, colon, t->error_reply);
}

/* Called when libcurl has finished a webhook request. Redacts the transcript and ends the delivery with its result. */
static void on_webhook_done(void *arg, CURL *easy, CURLcode code)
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

/* Called when libcurl has connected and logged in to the mail server, or has failed to. Starts the mail transaction, or
 * ends the delivery with the failure. */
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
    buf_fini(&t->accepted);
    buf_fini(&t->rejections);
    buf_fini(&t->response);
    free(t);
}

/* ── setup ── */

/* Creates a socket for libcurl, and records it for transfer_stop_reading. Returns CURL_SOCKET_BAD (-1) on failure or if
 * all slots are in use. */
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

/* Closes a socket for libcurl, and frees its slot in t->sockets. Returns the result of close. */
static int close_socket(void *arg, curl_socket_t fd)
{
    struct transfer *t = arg;
    for (int i = 0; i < SOCKETS_MAX; i++)
        if (t->sockets[i] == fd)
            t->sockets[i] = -1;
    return close(fd);
}

/* Receives part of an HTTP response body from libcurl, and keeps its beginning for error messages. Returns the number
 * of bytes, or 0 to abort the transfer once the body exceeds BODY_MAX. */
static size_t on_body(char *data, size_t size, size_t n, void *arg)
{
    struct transfer *t = arg;
    transfer_on_response(t, data, size * n);
    t->received += size * n;
    if (t->received > BODY_MAX)
        return 0; /* aborts the transfer */
    return size * n;
}

/* Sets the libcurl options that mail and webhooks share. Returns false if libcurl fails. */
static bool set_common(struct transfer *t)
{
    CURL *e = t->easy;
    struct tls *trust = t->delivery->notifier->trust;
    if (trust == NULL)
        trust = t->delivery->notifier->system;
    if (!curl_loop_set_trust(e, trust))
        return false;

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
           curl_easy_setopt(e, CURLOPT_CONNECTTIMEOUT_MS, CONNECT_MS) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_TIMEOUT_MS, TRANSFER_TIMEOUT_S * 1000L) == CURLE_OK;
}

/* Returns true if `host`, which may have a port, is localhost, in 127.0.0.0/8 or [::1]. Such servers skip certificate
 * checks: traffic stays on the host, and certificates rarely name "localhost". */
static bool is_loopback(const char *host)
{
    char name[CONFIG_HOST_MAX + 1];
    uint8_t address[4];
    CSTR_COPY_UNTIL(name, host, ":");
    if (inet_pton(AF_INET, name, address) == 1)
        return address[0] == IN_LOOPBACKNET;
    return strcmp(name, "localhost") == 0 || ascii_has_prefix(host, "[::1]");
}

/* The scheme of the `server` option decides whether the connection starts with TLS. Without one, the port decides. */
static bool uses_implicit_tls(const char *server, const char *host)
{
    if (server == NULL || ascii_has_prefix(server, "smtp://"))
        return false;
    if (ascii_has_prefix(server, "smtps://"))
        return true;
    const char *port = strrchr(host, ':');
    return cstr_equal(port, SECURE_PORT);
}

/* Appends the name for EHLO, which libcurl takes from the URL's path. Its own default is the short host name, where
 * RFC 5321 section 4.1.4 demands the full one or an address literal. A lookup of the full name could block. */
static void put_greeting(const struct notifier *n, struct buf *url)
{
    char name[HOST_NAME_LEN_MAX + 1] = "";
    (void)gethostname(name, sizeof(name) - 1);
    if (strchr(name, '.') != NULL && host_name_is_valid(name) && !host_is_loopback(name)) {
        buf_puts(url, name);
        return;
    }
    CSTR_COPY_UNTIL(name, n->own_address, ",");
    if (address_is_ip(name))
        buf_printf(url, "%%5B%s%s%%5D", strchr(name, ':') != NULL ? "IPv6:" : "", name);
    else /* [registry] services_address can be a host name. */
        buf_puts(url, strchr(name, '.') != NULL ? name : "%5B127.0.0.1%5D");
}

/* Sets the libcurl options that connect and log in to the mail server, without sending the mail. For a loopback server,
 * STARTTLS is optional and the certificate is not verified. Returns false if libcurl fails. */
static bool set_mail(struct transfer *t)
{
    const struct config_notify *c = t->delivery->notifier->config;
    char host[CONFIG_HOST_MAX + 1];
    struct buf url = {0};
    host_of(c, host);
    buf_printf(&url, "%s://%s/", uses_implicit_tls(c->server, host) ? "smtps" : "smtp", host);
    put_greeting(t->delivery->notifier, &url);
    CURLcode code = curl_easy_setopt(t->easy, CURLOPT_URL, buf_cstr(&url));
    buf_fini(&url);

    long starttls = CURLUSESSL_ALL;
    long verify_peer = 1;
    long verify_host = 2;
    if (is_loopback(host)) {
        starttls = CURLUSESSL_TRY;
        verify_peer = 0;
        verify_host = 0;
    }
    if (!c->has_tls)
        starttls = CURLUSESSL_NONE;

    curl_loop_stay_connected(t->loop);
    return code == CURLE_OK && curl_easy_setopt(t->easy, CURLOPT_CONNECT_ONLY, 1L) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_USE_SSL, starttls) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_SSL_VERIFYPEER, verify_peer) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_SSL_VERIFYHOST, verify_host) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_USERNAME, c->user) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_PASSWORD, c->password) == CURLE_OK;
}

/* Adds a header line to the webhook request. Returns false if libcurl fails. */
static bool add_header(struct transfer *t, const char *text)
{
    struct curl_slist *list = curl_slist_append(t->headers, text);
    if (list == NULL)
        return false;
    t->headers = list;
    return true;
}

/* Adds a header with an HMAC-SHA256 signature of the body, as GitHub's webhooks do. Returns false on failure. */
static bool add_signature(struct transfer *t, const char *secret)
{
    const struct buf *body = &t->delivery->body;
    unsigned char sum[EVP_MAX_MD_SIZE];
    unsigned n = 0;
    char header[64 + 2 * EVP_MAX_MD_SIZE] = "X-Rollcall-Signature: sha256=";
    if (HMAC(EVP_sha256(), secret, (int)strlen(secret), body->data, body->len, sum, &n) == NULL)
        return false;
    ascii_to_hex(sum, n, header + strlen(header));
    return add_header(t, header);
}

/* Appends DingTalk's signature to the query of the URL. */
static void sign_url(struct transfer *t, struct buf *url)
{
    const struct robot_signature s = robot_sign(t->delivery->notifier->config, clock_wall_us());
    char *sign = curl_easy_escape(t->easy, s.sign, 0);
    char separator = strchr(buf_cstr(url), '?') != NULL ? '&' : '?';
    buf_printf(url, "%ctimestamp=%s&sign=%s", separator, s.timestamp, cstr_or_empty(sign));
    curl_free(sign);
}

/* Adds Feishu's signature to the JSON object in the body. */
static void sign_body(struct delivery *d)
{
    const struct robot_signature s = robot_sign(d->notifier->config, clock_wall_us());
    d->body.len -= strlen("}");
    buf_printf(&d->body, ",\"timestamp\":\"%s\",\"sign\":\"%s\"}", s.timestamp, s.sign);
}

/* Sets the URL of a webhook request. For Matrix, appends the message ID as the transaction ID, which the server uses to
 * drop duplicates. Returns false if libcurl fails. */
static bool set_url(struct transfer *t)
{
    const struct config_notify *c = t->delivery->notifier->config;
    struct buf url = {0};
    buf_puts(&url, c->url);
    if (c->format == CONFIG_FORMAT_MATRIX) {
        if (c->url[strlen(c->url) - 1] != '/')
            buf_putc(&url, '/');
        buf_puts(&url, t->delivery->id);
    }
    if (c->format == CONFIG_FORMAT_DINGTALK && c->secret != NULL)
        sign_url(t, &url);
    CURLcode code = curl_easy_setopt(t->easy, CURLOPT_URL, buf_cstr(&url));
    buf_fini(&url);
    return code == CURLE_OK;
}

/* Adds the headers of a webhook request, except for the authorization. They include a signature if a secret is
 * configured. Returns false on failure. */
static bool add_headers(struct transfer *t)
{
    char id[64];
    snprintf(id, sizeof(id), "X-Rollcall-Id: %s", t->delivery->id);
    const char *const headers[] = {"Content-Type: application/json", "Expect:", id};
    for (size_t i = 0; i < ARRAY_LEN(headers); i++)
        if (!add_header(t, headers[i]))
            return false;
    const char *secret = t->delivery->notifier->config->secret;
    if (secret == NULL)
        return true;
    return add_signature(t, secret);
}

/* Sets up HTTP Basic authentication if a user is configured, or a bearer token if only a password is. Returns false if
 * libcurl fails. */
static bool set_webhook_login(struct transfer *t)
{
    const struct config_notify *c = t->delivery->notifier->config;
    if (c->user != NULL)
        return curl_easy_setopt(t->easy, CURLOPT_USERNAME, c->user) == CURLE_OK &&
               curl_easy_setopt(t->easy, CURLOPT_PASSWORD, c->password) == CURLE_OK;
    if (c->password != NULL)
        return curl_easy_setopt(t->easy, CURLOPT_HTTPAUTH, CURLAUTH_BEARER) == CURLE_OK &&
               curl_easy_setopt(t->easy, CURLOPT_XOAUTH2_BEARER, c->password) == CURLE_OK;
    return true;
}

/* Sets the URL, headers, credentials and body of a webhook request, which is a POST, or a PUT for Matrix. Returns false
 * if libcurl fails. */
static bool set_webhook(struct transfer *t)
{
    const struct config_notify *c = t->delivery->notifier->config;
    if (c->format == CONFIG_FORMAT_FEISHU && c->secret != NULL)
        sign_body(t->delivery);
    if (!set_url(t))
        return false;
    if (!add_headers(t))
        return false;
    if (!set_webhook_login(t))
        return false;

    const struct buf *body = &t->delivery->body;
    const char *method = NULL; /* POST */
    if (c->format == CONFIG_FORMAT_MATRIX)
        method = "PUT";
    /* Redaction searches for the configured path, so libcurl must not normalise it. */
    return curl_easy_setopt(t->easy, CURLOPT_PATH_AS_IS, 1L) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_HTTP_VERSION, CURL_HTTP_VERSION_1_1) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_USERAGENT, PACKAGE_NAME "/" PACKAGE_VERSION) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_HTTPHEADER, t->headers) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)body->len) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_POSTFIELDS, body->data) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_CUSTOMREQUEST, method) == CURLE_OK;
}

/* Creates the libcurl handles of a transfer, and sets their options. Returns false if libcurl fails. */
static bool set_up(struct transfer *t)
{
    const struct notifier *n = t->delivery->notifier;
    bool is_mail = n->config->type == CONFIG_NOTIFY_MAIL;
    t->easy = curl_easy_init();
    if (t->easy == NULL)
        return false;
    if (curl_loop_new(n->loop, 1, is_mail ? on_connected : on_webhook_done, t, &t->loop) != 0)
        return false;
    if (!set_common(t))
        return false;
    if (is_mail)
        return set_mail(t);
    return set_webhook(t);
}

int transfer_start(struct delivery *d)
{
    struct transfer *t = xcalloc(1, sizeof(*t));
    d->transfer = t; /* the delivery frees the transfer, even if this function fails */
    t->delivery = d;
    for (int i = 0; i < SOCKETS_MAX; i++)
        t->sockets[i] = -1;
    if (!set_up(t))
        return ERR_NOMEM;
    if (curl_loop_add(t->loop, t->easy) != 0)
        return ERR_NOMEM;
    t->is_running = true;
    return 0;
}
