/* Formats a message for the notifier's transport and starts the delivery.
 *
 * The result is reported from a zero-delay timer, because a transfer must not be freed within its own callback. A
 * failure includes its cause and, if known, a suggested fix.
 *
 * Mail uses SMTP by default, even to the local host: most sendmail programs rely on setuid or setgid, which the sandbox
 * blocks. */
#include "config.h" /* _GNU_SOURCE */
#include "notify/io/notifier.h"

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
#include "notify/io/private.h"
#include "notify/text.h"
#include "sys/exec_env.h"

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

static void report_result(struct delivery *d)
{
    const struct notifier_result r = {.notifier = d->owner->config->name,
                                      .message = d->message,
                                      .code = d->code,
                                      .retry_after_s = d->retry_after_s,
                                      .duration_ms = (uint32_t)(clock_mono_ms() - d->began_ms),
                                      .reason = d->reason,
                                      .remedy = d->remedy,
                                      .transcript = buf_cstr(&d->transcript)};
    d->done(d->arg, &r);
    d->done = NULL;
    ev_timer_stop(d->owner->loop, &d->done_timer);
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
    (void)vsnprintf(d->reason, sizeof(d->reason), fmt, args);
    va_end(args);
    d->code = code;
    d->remedy = remedy;
    ev_timer_start(d->owner->loop, &d->done_timer);
}

/* ── programs ── */

/* Detects a permanent rejection. sendmail-compatible programs print the SMTP reply: "server message: 554 5.7.1". */
static bool is_rejected(const struct program_result *end)
{
    return (end->status == EX_DATAERR || end->status == EX_UNAVAILABLE) && strstr(end->output, ": 5") != NULL;
}

static void on_end(void *arg, uint64_t number, const struct program_result *end)
{
    struct delivery *d = arg;
    char text[NOTIFIER_REASON_MAX];
    bool is_mail = is_sendmail(d->owner->config);
    buf_puts(&d->transcript, end->output);
    if (end->status == 0)
        delivery_end(d, 0, "", "%s", d->owner->program.argv[0]);
    else
        delivery_end(d, is_mail && is_rejected(end) ? ERR_BADARG : ERR_IO,
                     is_mail && strstr(end->output, "Permission denied") != NULL
                         ? "setuid and setgid programs do not work in the sandbox; "
                           "remove the command option to use the local mail server"
                         : "",
                     "%s", program_describe(end, text, sizeof(text)));
}

char **notifier_env(const struct notify_message *m)
{
    struct exec_env e;
    char id[NOTIFY_ID_LEN + 1], summary[NOTIFY_SUMMARY_MAX];
    struct buf text;
    buf_init(&text, 0);
    notify_text(m, NOTIFY_LISTED, &text);
    exec_env_init(&e);
    exec_env_put(&e, "ROLLCALL_NOTIFIER", "", m->notifier);
    exec_env_put(&e, "ROLLCALL_MESSAGE", "", notify_message_id(m, id));
    exec_env_put(&e, "ROLLCALL_SEVERITY", "", alert_severity_name(m->severity));
    exec_env_put(&e, "ROLLCALL_SUMMARY", "", notify_summary(m, summary));
    exec_env_put(&e, "ROLLCALL_TEXT", "", buf_cstr(&text));
    e.text.failed |= text.failed;
    buf_fini(&text);
    if (m->n_events > 0) {
        const struct alert_event *n = &m->events[0];
        uint64_t duration_ms;
        exec_env_put(&e, "ROLLCALL_EVENT", "", alert_kind_name(n->kind));
        exec_env_put(&e, "ROLLCALL_SERVICE", "", n->service != NULL ? n->service : "");
        exec_env_put(&e, "ROLLCALL_ID", "", n->subject != NULL ? n->subject : "");
        exec_env_put(&e, "ROLLCALL_REASON", "", n->reason);
        if (alert_event_duration(n, &duration_ms))
            exec_env_put_number(&e, "ROLLCALL_DURATION_MS", "", duration_ms);
    }
    return exec_env_finish(&e);
}

static void run_program(struct delivery *d, const struct notify_message *m)
{
    struct err e;
    char **env = notifier_env(m);
    const struct program_job job = {.arg = d,
                                    .program = &d->owner->program,
                                    .env = env,
                                    .input = d->body.data,
                                    .input_len = d->body.len,
                                    .timeout_ms = PROGRAM_TIMEOUT_MS};
    int rc =
        env != NULL ? program_start(d->owner->programs, &job, &e) : err_set(&e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    if (rc != 0)
        delivery_end(d, ERR_IO, "", "%s", e.text);
    free(env);
}

/* Prepares the exec or sendmail command. sendmail's -i keeps a line with a single dot from ending the input. */
static int make_program(struct notifier *n, struct err *e)
{
    const struct config_notify *c = n->config;
    struct config_script s = {.timeout_ms = PROGRAM_TIMEOUT_MS};
    struct buf command;
    buf_init(&command, 0);
    buf_puts(&command, c->command);
    if (is_sendmail(c)) {
        buf_printf(&command, " -i -f %s", n->from);
        for (size_t i = 0; i < c->n_to; i++)
            buf_printf(&command, " %s", c->to[i]);
    }
    buf_putc(&command, '\0');
    s.command = (char *)command.data;
    int rc = command.failed ? err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM)) : 0;
    if (rc == 0)
        rc = program_init(&n->program, &s, e);
    buf_fini(&command);
    if (rc == 0 && program_runner_new(n->loop, on_end, &n->programs) != 0)
        rc = err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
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

static void send_syslog(struct delivery *d)
{
    const char *path = d->owner->config->server != NULL ? d->owner->config->server : SYSLOG_SOCKET;
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    (void)snprintf(to.sun_path, sizeof(to.sun_path), "%s", path);
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    ssize_t n = fd < 0 ? -1 : sendto(fd, d->body.data, d->body.len, MSG_NOSIGNAL, (struct sockaddr *)&to, sizeof(to));
    if (n < 0)
        delivery_end(d, ERR_IO, errno == ENOENT ? "check that a syslog daemon is running on this host" : "", "%s: %s",
                     path, strerror(errno));
    else
        delivery_end(d, 0, "", "%s", path);
    if (fd >= 0)
        close(fd);
}

/* ── sending ── */

/* Converts CRLF to LF, because sendmail programs expect local line endings. */
static void crlf_to_lf(struct buf *mail)
{
    size_t len = 0;
    for (size_t i = 0; i < mail->len; i++)
        if (mail->data[i] != '\r')
            mail->data[len++] = mail->data[i];
    mail->len = len;
}

static void write_body(struct delivery *d, const struct notify_message *m)
{
    const struct config_notify *c = d->owner->config;
    const struct notify_mail mail = {.from = d->owner->from, .to = (const char *const *)c->to, .n_to = c->n_to};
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
        notify_message_write(m, &d->body);
        break;
    case CONFIG_NOTIFY_SYSLOG:
        put_syslog_header(m, &d->body);
        notify_line(m, &d->body);
        break;
    }
}

void notifier_send(struct notifier *n, const struct notify_message *m, notifier_done_fn *done, void *arg)
{
    struct delivery *d = &n->deliveries[m->is_test];
    must(d->done == NULL);
    *d = (struct delivery){.owner = n, .done = done, .arg = arg, .message = m->id, .began_ms = clock_mono_ms()};
    (void)notify_message_id(m, d->id);
    buf_init(&d->body, 0);
    buf_init(&d->transcript, 0);
    ev_timer_init(&d->done_timer, on_done_timer, 0., 0.);
    write_body(d, m);
    int rc = d->body.failed ? ERR_NOMEM : 0;
    if (rc == 0 && n->programs != NULL)
        run_program(d, m);
    else if (rc == 0 && n->config->type == CONFIG_NOTIFY_SYSLOG)
        send_syslog(d);
    else if (rc == 0)
        rc = transfer_start(d);
    if (rc != 0)
        delivery_end(d, ERR_IO, "", "%s", err_string(rc));
}

bool notifier_is_testing(const struct notifier *n)
{
    return n->deliveries[true].done != NULL;
}

/* ── lifecycle ── */

/* The default sender is rollcall@ the first recipient's domain. Mail servers verify that the sender's domain exists,
 * and the domain must be the same on all nodes because it is part of the Message-ID. */
static void choose_from(struct notifier *n)
{
    const struct config_notify *c = n->config;
    const char *domain = c->n_to > 0 ? strrchr(c->to[0], '@') : NULL;
    (void)snprintf(n->from, sizeof(n->from), "%s%s", c->from != NULL ? c->from : "rollcall",
                   c->from == NULL && domain != NULL ? domain : "");
}

bool notifier_needs_system_ca(const struct config_notify *c)
{
    return c->ca_file == NULL &&
           (c->type == CONFIG_NOTIFY_MAIL ? c->command == NULL && c->has_tls
                                          : c->type == CONFIG_NOTIFY_WEBHOOK && strncmp(c->url, "https:", 6) == 0);
}

static bool is_equal(const char *a, const char *b)
{
    return a == b || (a != NULL && b != NULL && strcmp(a, b) == 0);
}

bool notifier_is_same(const struct config_notify *a, const struct config_notify *b)
{
    size_t i = 0;
    while (i < a->n_to && i < b->n_to && strcmp(a->to[i], b->to[i]) == 0)
        i++;
    return i == a->n_to && i == b->n_to && a->type == b->type && a->format == b->format && a->has_tls == b->has_tls &&
           is_equal(a->url, b->url) && is_equal(a->server, b->server) && is_equal(a->command, b->command) &&
           is_equal(a->from, b->from) && is_equal(a->user, b->user) && is_equal(a->password, b->password) &&
           is_equal(a->secret, b->secret) && is_equal(a->ca_file, b->ca_file);
}

void notifier_reconfigure(struct notifier *n, const struct config_notify *c)
{
    n->config = c;
}

const struct config_notify *notifier_config(const struct notifier *n)
{
    return n->config;
}

int notifier_new(struct ev_loop *loop, const struct config_notify *c, struct tls *system, struct notifier **out,
                 struct err *e)
{
    struct notifier *n = calloc(1, sizeof(*n));
    if (n == NULL)
        return err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    *n = (struct notifier){.loop = loop, .config = c, .system = system};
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

void notifier_free(struct notifier *n)
{
    if (n == NULL)
        return;
    for (struct delivery *d = n->deliveries; d < n->deliveries + 2; d++) {
        if (d->done == NULL)
            continue;
        if (!ev_is_active(&d->done_timer))
            delivery_end(d, ERR_IO, "", "delivery canceled by a shutdown or configuration reload");
        report_result(d);
    }
    program_runner_free(n->programs);
    program_fini(&n->program);
    tls_free(n->trust);
    free(n);
}
