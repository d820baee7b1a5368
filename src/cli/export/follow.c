/* Keeps a file up to date for `rollcall export --watch`.
 *
 * One connection runs WATCH from the revision in INFO, which avoids a snapshot. A second one reads the registry. A
 * change marks the file stale, and it is rewritten at most once per --interval. WATCH reports neither the end of
 * protection mode nor a service added by a reload, so the client also polls INFO when idle.
 *
 * If the connection fails or INFO times out, the file is kept. The client reconnects with backoff and rewrites the
 * file, because it may have missed changes. Too few instances or a write error are reported once and retried after the
 * next change or a delay, respectively. */
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "cli/backoff.h"
#include "cli/export/export.h"
#include "cli/signals.h"

#define RETRY_INTERVALS 5 /* multiples of --interval to wait after a failed write */
#define IDLE_TIMEOUTS   2 /* poll INFO after being idle for this many multiples of --timeout */

/* INFO fields that reveal changes for which WATCH sends no frame. */
struct info_counters {
    uint64_t services, n_protected, protected_total;
};

struct export_watcher {
    struct export *x;
    struct client watch, read;
    struct info_counters counters; /* values from the last INFO reply */
    struct backoff backoff;
    int signal_fd;
    uint64_t written_ms; /* clock_mono_ms of the last attempt to write the file */
    bool is_stale;       /* the registry has changed since the file was written */
    bool has_write_failed;
    bool has_started; /* the server has accepted the credentials once, so a later rejection is retried */
    bool is_stopping; /* a termination signal has arrived */
};

/* ── connections ── */

static const char *const info_request[] = {"INFO", "registry"};

/* Returns the text after `line` (such as "\nservices:") in an INFO reply, or "" if the field is missing. */
static const char *info_digits(const char *text, const char *line)
{
    const char *at = strstr(text, line);
    return at != NULL ? at + strlen(line) : "";
}

/* Updates the counters from an INFO reply. Returns true if any has changed. */
static bool update_counters(struct export_watcher *f, const char *text)
{
    const struct info_counters previous = f->counters;
    f->counters.services = strtoull(info_digits(text, "\nservices:"), NULL, 10);
    f->counters.n_protected = strtoull(info_digits(text, "\nservices_protected:"), NULL, 10);
    f->counters.protected_total = strtoull(info_digits(text, "\nprotections_total:"), NULL, 10);
    return memcmp(&previous, &f->counters, sizeof(previous)) != 0;
}

static int fetch_revision(struct export_watcher *f, char out[32], struct err *e)
{
    struct reply r;
    int rc = client_call(&f->watch, info_request, 2, &r, e);
    if (rc != 0)
        return rc;
    const char *digits = r.type == REPLY_TEXT ? info_digits(r.text, "\nrevision:") : "";
    snprintf(out, 32, "%.*s", (int)strspn(digits, "0123456789"), digits);
    if (r.type == REPLY_ERROR)
        rc = err_set(e, strncmp(r.text, "NOAUTH", 6) == 0 ? ERR_NOAUTH : ERR_UNAVAILABLE, "%s", r.text);
    else if (out[0] == '\0')
        rc = err_set(e, ERR_FORMAT, "invalid reply to INFO: missing revision; check that the server is rollcalld");
    else
        (void)update_counters(f, r.text);
    reply_fini(&r);
    return rc;
}

static int begin_watch(struct export_watcher *f, struct err *e)
{
    char revision[32];
    struct reply r;
    const char *words[] = {"WATCH", "FROM", revision, NULL};
    size_t n = 3;
    int rc = client_open(&f->watch, e);
    if (rc == 0)
        rc = client_open(&f->read, e);
    if (rc == 0)
        rc = fetch_revision(f, revision, e);
    if (f->x->n_names == 1) {
        words[1] = f->x->names[0];
        words[2] = "FROM";
        words[3] = revision;
        n = 4;
    }
    if (rc == 0)
        rc = client_call(&f->watch, words, n, &r, e);
    if (rc != 0)
        return rc;
    if (r.type == REPLY_ERROR)
        rc = err_set(e, ERR_UNAVAILABLE, "%s", r.text);
    reply_fini(&r);
    return rc;
}

/* ── waiting ── */

/* Consumes one pending signal without blocking. */
static void handle_signal(struct export_watcher *f)
{
    int signo = signals_wait(0);
    f->is_stopping |= signo == SIGTERM || signo == SIGINT || signo == SIGHUP || signo == SIGQUIT;
}

/* Returns true if `fd` is readable, or false on timeout or a termination signal. With fd -1, it only sleeps. */
static bool wait_for(struct export_watcher *f, int fd, uint64_t until_ms)
{
    while (!f->is_stopping) {
        uint64_t now = clock_mono_ms(), left = until_ms > now ? until_ms - now : 0;
        struct pollfd p[] = {{.fd = fd, .events = POLLIN}, {.fd = f->signal_fd, .events = POLLIN}};
        if (poll(p, 2, left > INT32_MAX ? INT32_MAX : (int)left) > 0 && p[1].revents != 0)
            handle_signal(f);
        else if (p[0].revents != 0)
            return true;
        else if (clock_mono_ms() >= until_ms)
            return false;
    }
    return false;
}

/* Reads frames until `until_ms`, stopping then even if more keep arriving. A change frame or changed INFO counters mark
 * the file stale. Any frame clears *is_idle. */
static int read_frames(struct export_watcher *f, uint64_t until_ms, bool *is_idle, struct err *e)
{
    struct reply r;
    *is_idle = true;
    while (clock_mono_ms() < until_ms &&
           (f->watch.source.at < f->watch.source.end || wait_for(f, f->watch.fd, until_ms))) {
        int rc = client_receive(&f->watch, &r, e);
        if (rc != 0)
            return rc;
        *is_idle = false;
        bool is_change = r.type == REPLY_LIST ? r.n > 2 : r.type == REPLY_TEXT && update_counters(f, r.text);
        reply_fini(&r);
        f->is_stale |= is_change;
        if (is_change && until_ms > f->written_ms + f->x->interval_ms)
            until_ms = f->written_ms + f->x->interval_ms;
    }
    return 0;
}

static int poll_info(struct export_watcher *f, struct err *e)
{
    struct buf request;
    bool is_idle;
    buf_init(&request, 0);
    client_encode(&request, info_request, 2);
    int rc = client_send(&f->watch, &request, e);
    buf_fini(&request);
    if (rc == 0)
        rc = read_frames(f, clock_mono_ms() + f->x->cli->client.timeout_ms, &is_idle, e);
    if (rc == 0 && is_idle && !f->is_stopping)
        rc = err_set(e, ERR_IO, "rollcalld at %s: timed out", f->x->cli->client.server);
    return rc;
}

/* ── writing the file ── */

/* Writes the file. Returns only connection, protocol and authentication errors. Other failures are printed and retried
 * later. */
static int write_file(struct export_watcher *f, struct err *e)
{
    enum export_outcome outcome;
    struct err cause = {.code = 0};
    int status;
    int rc = export_write(f->x, &f->read, &outcome, &cause);
    f->written_ms = clock_mono_ms();
    f->is_stale = false;
    if (rc == ERR_IO || rc == ERR_FORMAT || rc == ERR_NOAUTH)
        return err_set(e, rc, "%s", cause.text);
    if (rc != 0) {
        if (!f->has_write_failed)
            (void)cli_fail(CLI_REFUSED, "%s; retrying", cause.text);
        f->has_write_failed = f->is_stale = true;
        f->written_ms += RETRY_INTERVALS * (uint64_t)f->x->interval_ms;
        return 0;
    }
    f->has_write_failed = false;
    if (outcome == EXPORT_WRITTEN && export_command(f->x, &status) != 0)
        f->is_stopping = true;
    return 0;
}

/* Connects and keeps the file up to date until the connection fails or a signal arrives. */
static int follow(struct export_watcher *f, struct err *e)
{
    int rc = begin_watch(f, e);
    if (rc == 0)
        rc = write_file(f, e);
    while (rc == 0 && !f->is_stopping) {
        bool is_idle = false;
        uint64_t now = clock_mono_ms(), due = f->written_ms + f->x->interval_ms;
        uint64_t poll_at_ms = now + IDLE_TIMEOUTS * (uint64_t)f->x->cli->client.timeout_ms;
        f->backoff.ms = 0;
        f->has_started = true;
        if (f->is_stale && now >= due)
            rc = write_file(f, e);
        else
            rc = read_frames(f, f->is_stale ? due : poll_at_ms, &is_idle, e);
        if (rc == 0 && is_idle && !f->is_stale && !f->is_stopping)
            rc = poll_info(f, e);
    }
    return rc;
}

int export_follow(struct export *x)
{
    struct export_watcher f = {.x = x, .backoff = backoff_new()};
    struct err previous = {.code = 0};
    f.signal_fd = signals_block();
    x->cli->client.interrupt_fd = f.signal_fd;
    client_init(&f.watch, &x->cli->client);
    client_init(&f.read, &x->cli->client);
    while (!f.is_stopping) {
        struct err e = {.code = 0};
        int rc = follow(&f, &e);
        client_close(&f.watch);
        client_close(&f.read);
        (void)wait_for(&f, -1, 0); /* check whether a signal interrupted the request */
        if (rc == 0 || f.is_stopping)
            break;
        if (!f.has_started && (rc == ERR_BADARG || rc == ERR_NOAUTH))
            return cli_fail_err(&e);
        if (f.backoff.ms == 0 || strcmp(e.text, previous.text) != 0)
            (void)cli_fail(CLI_UNREACHABLE, "%s; retrying and leaving %s unchanged", e.text, x->path);
        previous = e;
        (void)wait_for(&f, -1, clock_mono_ms() + backoff_next_ms(&f.backoff));
    }
    return CLI_OK;
}
