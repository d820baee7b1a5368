/* Records the dialogue with a mail server or webhook for `rollcall notify test`, and extracts error replies from it.
 *
 * The transcript must contain neither passwords nor the webhook's path, which some chat services use as the only
 * credential. Servers may echo these in their errors, so all recorded text is redacted when the transfer ends. */
#include "config.h" /* _GNU_SOURCE */

#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>

#include "base/minmax.h"
#include "base/xalloc.h"
#include "control/notify/io/transfer.h"

#define TRANSCRIPT_MAX 16384 /* maximum transcript size, in bytes */
#define RESPONSE_MAX   4096  /* bytes of the body kept; exceeds any secret, as a partial one escapes redaction */
#define SECRET_MIN     4     /* shorter secrets are not redacted, because they would match unrelated text */
#define HIDDEN         "(hidden)"

void transfer_stop_reading(const struct transfer *t)
{
    for (int i = 0; i < SOCKETS_MAX; i++)
        if (t->sockets[i] >= 0)
            shutdown(t->sockets[i], SHUT_RD);
}

/* ── recording ── */

/* Returns the position just after the header name "Authorization" in the line, or NULL if it does not occur. */
static const char *find_auth_header(const char *line, size_t len)
{
    static const char login[] = "authorization";
    for (size_t i = 0; i + sizeof(login) - 1 < len; i++)
        if (strncasecmp(line + i, login, sizeof(login) - 1) == 0)
            return line + i + sizeof(login) - 1;
    return NULL;
}

/* Appends a line to the transcript. `mark` is '>' for sent data, '<' for received data and '*' for information. The
 * value of an Authorization header is hidden, and a line that would exceed TRANSCRIPT_MAX is dropped. */
static void append_line(struct transfer *t, char mark, const char *line, size_t len)
{
    struct buf *out = &t->delivery->transcript;
    const char *login = find_auth_header(line, len);
    if (out->len + len > TRANSCRIPT_MAX)
        return;
    if (login != NULL) {
        buf_printf(out, "%c %.*s: " HIDDEN "\n", mark, (int)(login - line), line);
        return;
    }
    buf_printf(out, "%c ", mark);
    for (size_t i = 0; i < len; i++) {
        bool is_control = (unsigned char)line[i] < ' ' || line[i] == 0x7f;
        buf_putc(out, is_control ? ' ' : line[i]);
    }
    buf_putc(out, '\n');
}

static void copy_line(char to[REPLY_MAX], const char *line, size_t len)
{
    snprintf(to, REPLY_MAX, "%.*s", (int)len, line);
}

static bool line_starts_with(const char *line, size_t len, const char *prefix)
{
    return len >= strlen(prefix) && strncasecmp(line, prefix, strlen(prefix)) == 0;
}

/* Examines a line of an SMTP reply. Anything but a challenge ends the authentication. A 4xx or 5xx line becomes
 * t->error_reply. */
static void inspect_reply(struct transfer *t, const char *line, size_t len)
{
    if (!line_starts_with(line, len, "334")) /* Only a challenge continues the authentication (RFC 4954). */
        t->is_logging_in = false;
    bool is_error = len >= strlen("550") && (line[0] == '4' || line[0] == '5');
    if (is_error)
        copy_line(t->error_reply, line, len);
}

/* Appends a sent SMTP command to the transcript; lines of the authentication are replaced by a placeholder. After QUIT,
 * shuts the sockets down for reading, so that libcurl does not wait for the reply. */
static void track_smtp_command(struct transfer *t, const char *line, size_t len)
{
    if (t->is_logging_in || line_starts_with(line, len, "AUTH ")) {
        t->is_logging_in = true;
        append_line(t, '>', "AUTH " HIDDEN, strlen("AUTH " HIDDEN));
        return;
    }
    append_line(t, '>', line, len);
    if (line_starts_with(line, len, "QUIT"))
        transfer_stop_reading(t);
    else
        t->is_greeted = true;
}

/* Appends one line of libcurl's trace to the transcript, marked as information, sent or received. For mail, it also
 * tracks the authentication and error replies. A sent QUIT shuts the sockets down for reading. */
static void handle_line(struct transfer *t, curl_infotype type, const char *line, size_t len)
{
    bool is_mail = t->delivery->notifier->config->type == CONFIG_NOTIFY_MAIL;
    switch (type) {
    case CURLINFO_TEXT:
        append_line(t, '*', line, len);
        break;
    case CURLINFO_HEADER_OUT:
        if (is_mail)
            track_smtp_command(t, line, len);
        else
            append_line(t, '>', line, len);
        break;
    default:
        append_line(t, '<', line, len);
        if (is_mail)
            inspect_reply(t, line, len);
        break;
    }
}

/* Splits libcurl's trace data into lines, and passes each nonempty one to handle_line without its line ending. That
 * adds it to the transcript and, for mail, updates the state of the SMTP dialogue. */
static void handle_lines(struct transfer *t, curl_infotype type, const char *data, size_t len)
{
    const char *end = data + len;
    while (data < end) {
        const char *newline = memchr(data, '\n', (size_t)(end - data));
        const char *next = newline != NULL ? newline + 1 : end;
        size_t line_len = (size_t)(next - data);
        while (line_len > 0 && (data[line_len - 1] == '\n' || data[line_len - 1] == '\r'))
            line_len--;
        if (line_len > 0)
            handle_line(t, type, data, line_len);
        data = next;
    }
}

int transfer_on_debug(CURL *easy, curl_infotype type, char *data, size_t len, void *arg)
{
    struct transfer *t = arg;
    char text[48];
    switch (type) {
    case CURLINFO_DATA_OUT:
        snprintf(text, sizeof(text), "(%zu bytes of the message)", len);
        append_line(t, '>', text, strlen(text));
        break;
    case CURLINFO_TEXT:
    case CURLINFO_HEADER_IN:
    case CURLINFO_HEADER_OUT:
    case CURLINFO_DATA_IN:
        handle_lines(t, type, data, len);
        break;
    default: /* TLS records */
        break;
    }
    return 0;
}

void transfer_on_response(struct transfer *t, const char *data, size_t len)
{
    size_t room = RESPONSE_MAX - t->response.len;
    buf_append(&t->response, data, MIN(len, room));
}

/* Uses the first line of the HTTP response body as the error text, unless it is HTML or may contain credentials. */
static void extract_http_error(struct transfer *t)
{
    const char *text = buf_cstr(&t->response);
    size_t len = strcspn(text, "\r\n");
    if (len > 0 && text[0] != '<' && find_auth_header(text, len) == NULL)
        copy_line(t->error_reply, text, len);
}

/* Overwrites each occurrence of the secret with asterisks, in place. */
static void redact_in(char *text, size_t text_len, const char *secret, size_t len)
{
    size_t offset = 0;
    while (offset < text_len) {
        char *found = memmem(text + offset, text_len - offset, secret, len);
        if (found == NULL)
            return;
        memset(found, '*', len);
        offset = (size_t)(found - text) + len;
    }
}

/* Overwrites a secret with asterisks in the transcript, the response body and both error texts. Leaves a secret that is
 * shorter than SECRET_MIN. */
static void redact(struct transfer *t, const char *secret, size_t len)
{
    struct buf *transcript = &t->delivery->transcript;
    if (len < SECRET_MIN)
        return;
    redact_in((char *)transcript->data, transcript->len, secret, len);
    redact_in((char *)t->response.data, t->response.len, secret, len);
    redact_in(t->error_reply, strlen(t->error_reply), secret, len);
    redact_in(t->error, strlen(t->error), secret, len);
}

static void redact_string(struct transfer *t, const char *secret)
{
    if (secret != NULL)
        redact(t, secret, strlen(secret));
}

/* Encodes the HTTP Basic credentials, which a server may echo. The caller frees the result. */
static char *basic_credentials(const char *user, const char *password)
{
    struct buf plain = {0};
    buf_printf(&plain, "%s:%s", user, password);
    unsigned char *encoded = xmalloc((plain.len / 3 + 1) * 4 + 1); /* Base64 with padding, and a NUL */
    (void)EVP_EncodeBlock(encoded, plain.data, (int)plain.len);
    buf_fini(&plain);
    return (char *)encoded;
}

/* Redacts the URL's path and query as libcurl sends them (without the fragment), except for the first character. */
static void redact_path(struct transfer *t, const char *url)
{
    const char *path = strpbrk(strstr(url, "://") + strlen("://"), "/?#");
    if (path != NULL)
        redact(t, path + 1, strcspn(path + 1, "#"));
}

void transfer_redact(struct transfer *t)
{
    const struct config_notify *c = t->delivery->notifier->config;
    if (c->user != NULL && c->password != NULL) {
        char *login = basic_credentials(c->user, c->password);
        redact_string(t, login);
        free(login);
    }
    redact_string(t, c->password);
    redact_string(t, c->secret);
    if (c->type == CONFIG_NOTIFY_WEBHOOK)
        redact_path(t, c->url);
    extract_http_error(t);
}
