/* The SMTP mail transaction (RFC 5321 section 3.3), which starts after libcurl has connected and authenticated.
 *
 * Commands are sent one at a time: MAIL, RCPT for each recipient, DATA and the message. The reply to the final QUIT is
 * not awaited. Delivery fails if the server rejects the message or all recipients, times out, or sends too much data.
 *
 * libcurl could send the mail itself, but it blocks until the server accepts the message, which can take minutes. */
#include "config.h" /* _GNU_SOURCE */

#include <stdio.h>
#include <string.h>

#include "notify/io/transfer.h"

#define MAIL_TIMEOUT_S 120.  /* allows for slow spam filters; a premature timeout would duplicate the mail */
#define REPLIES_MAX    65536 /* limit on the total size of the server's replies, in bytes */

static void end(struct transfer *t, CURLcode code);

/* ── sending commands ── */

static void watch(struct transfer *t, int events)
{
    struct ev_loop *loop = t->delivery->owner->loop;
    ev_io_stop(loop, &t->smtp.io);
    ev_io_set(&t->smtp.io, t->smtp.io.fd, events);
    ev_io_start(loop, &t->smtp.io);
}

static void send_rest(struct transfer *t)
{
    struct smtp *s = &t->smtp;
    CURLcode code = s->out.failed ? CURLE_OUT_OF_MEMORY : CURLE_OK;
    while (code == CURLE_OK && s->sent < s->out.len) {
        size_t n = 0;
        code = curl_easy_send(t->easy, s->out.data + s->sent, s->out.len - s->sent, &n);
        s->sent += n;
    }
    if (code == CURLE_OK || code == CURLE_AGAIN)
        watch(t, code == CURLE_OK ? EV_READ : EV_READ | EV_WRITE);
    else
        end(t, code);
}

static void send_command(struct transfer *t, const char *command, const char *address)
{
    struct smtp *s = &t->smtp;
    buf_reset(&s->out);
    s->sent = 0;
    buf_printf(&s->out, address != NULL ? "%s:<%s>\r\n" : "%s\r\n", command, address);
    if (!s->out.failed)
        (void)transfer_on_debug(t->easy, CURLINFO_HEADER_OUT, (char *)s->out.data, s->out.len, t);
    send_rest(t);
}

/* Sends the message body with dot-stuffing (RFC 5321 section 4.5.2). */
static void send_message(struct transfer *t)
{
    const struct buf *body = &t->delivery->body;
    struct smtp *s = &t->smtp;
    buf_reset(&s->out);
    s->sent = 0;
    for (size_t at = 0, len; at < body->len; at += len) {
        const uint8_t *line = body->data + at, *end = memchr(line, '\n', body->len - at);
        len = end != NULL ? (size_t)(end - line) + 1 : body->len - at;
        if (line[0] == '.')
            buf_putc(&s->out, '.');
        buf_append(&s->out, line, len);
    }
    buf_puts(&s->out, ".\r\n");
    (void)transfer_on_debug(t->easy, CURLINFO_DATA_OUT, (char *)s->out.data, s->out.len, t);
    send_rest(t);
}

/* ── handling replies ── */

/* Sends the next RCPT, or DATA after the last one. Rejected recipients, recorded by transfer_on_debug, are skipped. */
static void next_recipient(struct transfer *t)
{
    const struct config_notify *c = t->delivery->owner->config;
    struct smtp *s = &t->smtp;
    if (s->next_to < c->n_to) {
        s->step = SMTP_TO;
        send_command(t, "RCPT TO", c->to[s->next_to++]);
    } else if (s->n_accepted > 0) {
        s->step = SMTP_DATA;
        t->error_reply[0] = '\0'; /* do not report a recipient's rejection as the cause of a later failure */
        send_command(t, "DATA", NULL);
    } else {
        end(t, CURLE_SEND_ERROR);
    }
}

/* Advances the transaction after a reply. `kind` is the first digit of the reply code (RFC 5321 section 4.2.1). */
static void handle_reply(struct transfer *t, char kind)
{
    struct smtp *s = &t->smtp;
    s->n_accepted += s->step == SMTP_TO && kind == '2';
    if (s->step == SMTP_TO || (s->step == SMTP_FROM && kind == '2')) {
        next_recipient(t);
    } else if (s->step == SMTP_DATA && kind == '3') {
        s->step = SMTP_MESSAGE;
        send_message(t);
    } else {
        (void)snprintf(t->error, sizeof(t->error), "unexpected SMTP reply");
        end(t, s->step == SMTP_MESSAGE && kind == '2' ? CURLE_OK : CURLE_SEND_ERROR);
    }
}

/* Processes the complete lines received. The last line of a multiline reply has no hyphen after the code. */
static void process_lines(struct transfer *t)
{
    struct buf *in = &t->smtp.in;
    const uint8_t *end;
    while (ev_is_active(&t->smtp.io) && in->len > 0 && (end = memchr(in->data, '\n', in->len)) != NULL) {
        size_t len = (size_t)(end - in->data) + 1;
        char kind = (char)in->data[0];
        bool is_last = len < 5 || in->data[3] != '-';
        (void)transfer_on_debug(t->easy, CURLINFO_HEADER_IN, (char *)in->data, len, t);
        buf_consume(in, len);
        if (is_last)
            handle_reply(t, kind);
    }
}

static void on_io(struct ev_loop *loop, ev_io *io, int events)
{
    struct transfer *t = io->data;
    char chunk[1024];
    size_t n = 0;
    CURLcode code;
    if ((events & EV_WRITE) != 0)
        send_rest(t);
    while (ev_is_active(io) && (code = curl_easy_recv(t->easy, chunk, sizeof(chunk), &n)) != CURLE_AGAIN) {
        t->received += n;
        buf_append(&t->smtp.in, chunk, n);
        if (code != CURLE_OK || n == 0 || t->received > REPLIES_MAX || t->smtp.in.failed) {
            (void)snprintf(t->error, sizeof(t->error), "%s",
                           n == 0 ? "the mail server closed the connection" : "SMTP reply too long");
            end(t, CURLE_RECV_ERROR);
        } else {
            process_lines(t);
        }
    }
}

static void on_timeout(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct transfer *t = timer->data;
    (void)snprintf(t->error, sizeof(t->error), "request timed out");
    end(t, CURLE_OPERATION_TIMEDOUT);
}

/* ── starting and stopping ── */

void smtp_stop(struct transfer *t)
{
    struct ev_loop *loop = t->delivery->owner->loop;
    ev_io_stop(loop, &t->smtp.io);
    ev_timer_stop(loop, &t->smtp.timeout);
}

static void end(struct transfer *t, CURLcode code)
{
    static const char quit[] = "QUIT\r\n";
    size_t n;
    smtp_stop(t);
    if (curl_easy_send(t->easy, quit, sizeof(quit) - 1, &n) == CURLE_OK)
        (void)transfer_on_debug(t->easy, CURLINFO_HEADER_OUT, (char *)(uintptr_t)quit, sizeof(quit) - 1, t);
    transfer_end_mail(t, code);
}

void smtp_begin(struct transfer *t)
{
    struct smtp *s = &t->smtp;
    curl_socket_t fd = CURL_SOCKET_BAD;
    (void)curl_easy_getinfo(t->easy, CURLINFO_ACTIVESOCKET, &fd);
    (void)curl_easy_setopt(t->easy, CURLOPT_VERBOSE, 0L); /* from here on, this file writes the transcript */
    if (fd == CURL_SOCKET_BAD) {
        transfer_end_mail(t, CURLE_RECV_ERROR);
        return;
    }
    ev_io_init(&s->io, on_io, fd, EV_READ);
    ev_timer_init(&s->timeout, on_timeout, MAIL_TIMEOUT_S, 0.);
    s->io.data = s->timeout.data = t;
    ev_timer_start(t->delivery->owner->loop, &s->timeout);
    send_command(t, "MAIL FROM", t->delivery->owner->from);
}
