/* Formats an alert notification for its destination (mail, webhook, program or syslog) and starts the delivery.
 *
 * The result is reported from a zero-delay timer, because a transfer must not be freed within its own callback. A
 * failure includes its cause and, if known, a suggested fix.
 *
 * Mail uses SMTP by default, even to the local host: most sendmail programs rely on setuid or setgid, which the sandbox
 * blocks. */
#include "config.h" /* _GNU_SOURCE */
#include "control/notify/io/notifier.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sysexits.h>
#include <syslog.h>
#include <time.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/must.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/notify/io/private.h"
#include "control/notify/text.h"
#include "platform/sys/exec_env.h"

#define PROGRAM_TIMEOUT_MS 30000
#define SYSLOG_SOCKET      "/dev/log"

static bool is_sendmail(const struct config_notify *c)
{
    return c->type == CONFIG_NOTIFY_MAIL && c->command != NULL;
}

bool notifier_runs_programs(const struct config_notify *c)
{
    return c->type == CONFIG_NOTIFY_EXEC || is_sendmail(c);
}

/* ── deliveries ── */

/* Passes the recorded result to the delivery's `done` callback, and then frees its resources, so that it can be
 * reused. */
static void report_result(struct delivery *d)
{
    const struct notifier_result r = {.notifier = d->notifier->config->name,
                                      .message = d->message,
                                      .code = d->code,
                                      .is_unexplained = d->is_unexplained,
                                      .retry_after_s = d->retry_after_s,
                                      .rejected = d->rejected,
                                      .deferred = d->deferred,
                                      .duration_ms = (uint32_t)(clock_mono_ms() - d->began_ms),
                                      .reason = d->reason,
                                      .remedy = d->remedy,
                                      .transcript = buf_cstr(&d->transcript)};
    d->done(d->arg, &r);
    d->done = NULL;
    ev_timer_stop(d->notifier->loop, &d->done_timer);
    transfer_free(d->transfer);
    buf_fini(&d->body);
    buf_fini(&d->transcript);
}

static void on_done_timer(struct ev_loop *loop, ev_timer *timer, int revents)
{
    report_result(CONTAINER_OF(timer, struct delivery, done_timer));
}

void delivery_end(struct delivery *d, int code, const char *remedy, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    vsnprintf(d->reason, sizeof(d->reason), fmt, args);
    va_end(args);
    d->code = code;
    d->remedy = remedy;
    ev_timer_start(d->notifier->loop, &d->done_timer);
}

/* ── programs ── */

/* Returns true if a sendmail-compatible program reports a permanent rejection: it exited with EX_DATAERR or
 * EX_UNAVAILABLE, and printed a 5xx SMTP reply, as in "server message: 554 5.7.1". */
static bool is_rejected(const struct program_result *end)
{
    return (end->status == EX_DATAERR || end->status == EX_UNAVAILABLE) && strstr(end->output, ": 5") != NULL;
}

/* Called when an exec or sendmail program has ended. Keeps its output as the transcript, and ends the delivery: with
 * success for exit status 0, ERR_BADARG if sendmail reports a permanent rejection, and otherwise ERR_IO. */
static void on_program_end(void *arg, uint64_t number, const struct program_result *end)
{
    struct delivery *d = arg;
    buf_puts(&d->transcript, end->output);
    if (end->status == 0) {
        delivery_end(d, 0, "", "%s", d->notifier->program.argv[0]);
        return;
    }
    d->is_unexplained = true; /* An exit status does not tell an outage from a text that is too long. */
    int code = ERR_IO;
    const char *remedy = "";
    if (is_sendmail(d->notifier->config)) {
        if (is_rejected(end))
            code = ERR_BADARG;
        if (strstr(end->output, "Permission denied") != NULL)
            remedy = "setuid and setgid programs do not work in the sandbox; "
                     "remove the command option to use the local mail server";
    }
    char text[NOTIFIER_REASON_MAX];
    delivery_end(d, code, remedy, "%s", program_describe(end, text, sizeof(text)));
}

char **notifier_env(const struct notify_message *m)
{
    struct exec_env e;
    char id[NOTIFY_ID_LEN + 1], summary[NOTIFY_SUMMARY_MAX];
    struct buf text = {0};
    notify_text(m, NOTIFY_LISTED, &text);

    exec_env_init(&e);
    exec_env_put(&e, "ROLLCALL_NOTIFIER", "", m->notifier);
    exec_env_put(&e, "ROLLCALL_MESSAGE", "", notify_message_id(m, id));
    exec_env_put(&e, "ROLLCALL_SEVERITY", "", alert_severity_name(m->severity));
    exec_env_put(&e, "ROLLCALL_SUMMARY", "", notify_summary(m, summary));
    exec_env_put(&e, "ROLLCALL_TEXT", "", buf_cstr(&text));
    buf_fini(&text);

    if (m->n_events > 0) {
        const struct alert_event *event = &m->events[0];
        uint64_t duration_ms;
        exec_env_put(&e, "ROLLCALL_EVENT", "", alert_kind_name(event->kind));
        exec_env_put(&e, "ROLLCALL_SERVICE", "", cstr_or_empty(event->service));
        exec_env_put(&e, "ROLLCALL_ID", "", cstr_or_empty(event->subject));
        exec_env_put(&e, "ROLLCALL_REASON", "", event->reason);
        if (alert_event_duration(event, &duration_ms))
            exec_env_put_number(&e, "ROLLCALL_DURATION_MS", "", duration_ms);
    }

    return exec_env_finish(&e);
}

/* Starts the notifier's program, or ends the delivery with an error. */
static void run_program(struct delivery *d, const struct notify_message *m)
{
    char **env = notifier_env(m);
    const struct program_job job = {.arg = d,
                                    .program = &d->notifier->program,
                                    .env = env,
                                    .input = d->body.data,
                                    .input_len = d->body.len,
                                    .timeout_ms = PROGRAM_TIMEOUT_MS};
    struct err e;
    if (program_start(d->notifier->programs, &job, &e) != 0)
        delivery_end(d, ERR_IO, "", "%s", e.text);
    free(env);
}

/* Prepares the exec or sendmail command, and creates the runner for it. sendmail also gets the sender, the recipients
 * and -i, which keeps a line with a single dot from ending the input. Returns 0 or an error. */
static int make_program(struct notifier *n, struct err *e)
{
    const struct config_notify *c = n->config;
    struct config_script s = {.timeout_ms = PROGRAM_TIMEOUT_MS};
    struct buf command = {0};
    buf_puts(&command, c->command);
    if (is_sendmail(c)) {
        buf_printf(&command, " -i -f %s", n->from);
        for (size_t i = 0; i < c->n_to; i++)
            buf_printf(&command, " %s", c->to[i]);
    }
    buf_putc(&command, '\0');
    s.command = (char *)command.data;
    int rc = program_init(&n->program, &s, e);
    buf_fini(&command);
    n->programs = program_runner_new(n->loop, on_program_end);
    return rc;
}

/* ── syslog ── */

/* Writes the same header as syslog(3), which is not used because it blocks if the syslog daemon hangs. */
static void put_syslog_header(const struct notify_message *m, struct buf *out)
{
    static const int priorities[] = {
        [SEVERITY_INFO] = LOG_NOTICE, [SEVERITY_WARNING] = LOG_WARNING, [SEVERITY_CRITICAL] = LOG_CRIT};
    time_t now = (time_t)(m->wall_us / 1000000);
    struct tm local;
    char when[32] = "";
    if (localtime_r(&now, &local) != NULL)
        (void)strftime(when, sizeof(when), "%b %e %H:%M:%S ", &local);
    buf_printf(out, "<%d>%srollcalld[%d]: ", LOG_DAEMON | priorities[m->severity], when, (int)getpid());
}

/* Sends one datagram to a Unix socket without blocking. Returns 0 or an errno value. */
static int send_datagram(const char *path, const struct buf *data)
{
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    CSTR_COPY(to.sun_path, path);
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return errno;
    int error = 0;
    if (sendto(fd, data->data, data->len, MSG_NOSIGNAL, (struct sockaddr *)&to, sizeof(to)) < 0)
        error = errno;
    close(fd);
    return error;
}

/* Sends the formatted message to the syslog socket, and ends the delivery with the result. */
static void send_syslog(struct delivery *d)
{
    const char *path = d->notifier->config->server;
    if (path == NULL)
        path = SYSLOG_SOCKET;
    int error = send_datagram(path, &d->body);
    if (error == 0)
        delivery_end(d, 0, "", "%s", path);
    else if (error == ENOENT)
        delivery_end(d, ERR_IO, "check that a syslog daemon is running on this host", "%s: %s", path, strerror(error));
    else
        delivery_end(d, ERR_IO, "", "%s: %s", path, strerror(error));
}

/* ── sending ── */

/* Converts CRLF to LF by removing every CR, because sendmail programs expect local line endings. */
static void crlf_to_lf(struct buf *mail)
{
    size_t len = 0;
    for (size_t i = 0; i < mail->len; i++)
        if (mail->data[i] != '\r')
            mail->data[len++] = mail->data[i];
    mail->len = len;
}

/* Formats the message into d->body as the notifier's type requires. */
static void write_body(struct delivery *d, const struct notify_message *m)
{
    const struct config_notify *c = d->notifier->config;
    const struct notify_mail mail = {.from = d->notifier->from, .to = (const char *const *)c->to, .n_to = c->n_to};
    switch (c->type) {
    case CONFIG_NOTIFY_MAIL:
        notify_mail(m, &mail, &d->body);
        if (is_sendmail(c))
            crlf_to_lf(&d->body);
        break;
    case CONFIG_NOTIFY_WEBHOOK:
        notify_body(m, c, &d->body);
        break;
    case CONFIG_NOTIFY_EXEC:
        notify_message_write(m, "*", &d->body);
        break;
    case CONFIG_NOTIFY_SYSLOG:
        put_syslog_header(m, &d->body);
        notify_line(m, &d->body);
        break;
    }
}

void notifier_send(struct notifier *n, const struct notify_message *m, notifier_done_fn *done, void *arg)
{
    struct delivery *d = m->is_test ? &n->test : &n->regular;
    must(d->done == NULL);
    *d = (struct delivery){
        .notifier = n, .done = done, .arg = arg, .message = m->id, .skipped = m->skipped, .began_ms = clock_mono_ms()};
    notify_message_id(m, d->id);
    ev_timer_init(&d->done_timer, on_done_timer, 0., 0.);
    write_body(d, m);
    if (n->programs != NULL)
        run_program(d, m);
    else if (n->config->type == CONFIG_NOTIFY_SYSLOG)
        send_syslog(d);
    else if (transfer_start(d) != 0)
        delivery_end(d, ERR_IO, "", "%s", err_string(ERR_NOMEM));
}

bool notifier_is_testing(const struct notifier *n)
{
    return n->test.done != NULL;
}

/* ── lifecycle ── */

/* Sets n->from to the `from` option, or else to rollcall@ the first recipient's domain, if it has one. Mail servers
 * verify that the sender's domain exists, and it must be the same on all nodes because it is part of the Message-ID. */
static void choose_from(struct notifier *n)
{
    const struct config_notify *c = n->config;
    if (c->from != NULL) {
        CSTR_COPY(n->from, c->from);
        return;
    }
    const char *at_domain = NULL;
    if (c->n_to > 0)
        at_domain = strrchr(c->to[0], '@');
    snprintf(n->from, sizeof(n->from), "rollcall%s", cstr_or_empty(at_domain));
}

bool notifier_needs_system_ca(const struct config_notify *c)
{
    if (c->ca_file != NULL)
        return false;
    if (c->type == CONFIG_NOTIFY_MAIL)
        return c->command == NULL; /* A server with implicit TLS needs it even with tls = no. */
    return c->type == CONFIG_NOTIFY_WEBHOOK && ascii_has_prefix(c->url, "https:");
}

static bool has_same_recipients(const struct config_notify *a, const struct config_notify *b)
{
    if (a->n_to != b->n_to)
        return false;
    for (size_t i = 0; i < a->n_to; i++)
        if (strcmp(a->to[i], b->to[i]) != 0)
            return false;
    return true;
}

bool notifier_is_same(const struct config_notify *a, const struct config_notify *b)
{
    return has_same_recipients(a, b) && a->type == b->type && a->format == b->format && a->has_tls == b->has_tls &&
           cstr_equal(a->url, b->url) && cstr_equal(a->server, b->server) && cstr_equal(a->command, b->command) &&
           cstr_equal(a->from, b->from) && cstr_equal(a->user, b->user) && cstr_equal(a->password, b->password) &&
           cstr_equal(a->secret, b->secret) && cstr_equal(a->ca_file, b->ca_file);
}

void notifier_reconfigure(struct notifier *n, const struct config_notify *c)
{
    n->config = c;
}

const struct config_notify *notifier_config(const struct notifier *n)
{
    return n->config;
}

int notifier_new(struct ev_loop *loop, const struct config_notify *c, struct tls *system, const char *own_address,
                 struct notifier **out, struct err *e)
{
    struct notifier *n = xcalloc(1, sizeof(*n));
    *n = (struct notifier){.loop = loop, .config = c, .system = system, .own_address = own_address};
    choose_from(n);
    int rc = 0;
    if (notifier_runs_programs(c))
        rc = make_program(n, e);
    else if (c->ca_file != NULL)
        rc = tls_new(&(struct tls_files){.ca = c->ca_file}, &n->trust, e);
    if (rc != 0) {
        notifier_free(n);
        return rc;
    }
    *out = n;
    return 0;
}

/* Ends a delivery that is in progress, calls its `done` callback at once and frees its resources. The callback gets the
 * real result if that is known, and otherwise a failure. Does nothing for an idle delivery. */
static void cancel_delivery(struct delivery *d)
{
    if (d->done == NULL)
        return;
    if (!ev_is_active(&d->done_timer))
        delivery_end(d, ERR_IO, "", "delivery canceled by a shutdown or configuration reload");
    report_result(d);
}

void notifier_free(struct notifier *n)
{
    if (n == NULL)
        return;
    cancel_delivery(&n->regular);
    cancel_delivery(&n->test);
    program_runner_free(n->programs);
    program_fini(&n->program);
    tls_free(n->trust);
    free(n);
}
