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
#define SILENCES        2 /* poll INFO after being idle for this many multiples of --timeout */

/* INFO fields that reveal changes for which WATCH sends no frame. */
struct info_counters {
    uint64_t services, guards, guards_total;
};

struct follower {
    struct export *x;
    struct client watch, read;
    struct info_counters figures; /* values from the last INFO reply */
    struct backoff backoff;
    int signal_fd;
    uint64_t written_ms; /* clock_mono_ms of the last attempt to write the file */
    bool is_old;         /* the registry has changed since the file was written */
    bool was_failed;
    bool has_ended; /* a termination signal has arrived */
};

/* ── connections ── */

static const char *const ask_info[] = {"INFO", "registry"};

/* Returns the text after `line` (such as "\nservices:") in an INFO reply, or "" if the field is missing. */
static const char *info_digits(const char *text, const char *line)
{
    const char *at = strstr(text, line);
    return at != NULL ? at + strlen(line) : "";
}

/* Updates the counters from an INFO reply. Returns true if any has changed. */
static bool take_figures(struct follower *f, const char *text)
{
    const struct info_counters was = f->figures;
    f->figures.services = strtoull(info_digits(text, "\nservices:"), NULL, 10);
    f->figures.guards = strtoull(info_digits(text, "\nservices_protected:"), NULL, 10);
    f->figures.guards_total = strtoull(info_digits(text, "\nprotections_total:"), NULL, 10);
    return memcmp(&was, &f->figures, sizeof(was)) != 0;
}

static int ask_revision(struct follower *f, char out[32], struct err *e)
{
    struct reply r;
    int rc = client_call(&f->watch, ask_info, 2, &r, e);
    if (rc != 0)
        return rc;
    const char *digits = r.type == REPLY_TEXT ? info_digits(r.text, "\nrevision:") : "";
    snprintf(out, 32, "%.*s", (int)strspn(digits, "0123456789"), digits);
    if (r.type == REPLY_ERROR)
        rc = err_set(e, strncmp(r.text, "NOAUTH", 6) == 0 ? ERR_NOAUTH : ERR_UNAVAILABLE, "%s", r.text);
    else if (out[0] == '\0')
        rc = err_set(e, ERR_FORMAT, "invalid reply to INFO: missing revision; check that the server is rollcalld");
    else
        (void)take_figures(f, r.text);
    reply_fini(&r);
    return rc;
}

static int begin_watch(struct follower *f, struct err *e)
{
    char revision[32];
    struct reply r;
    const char *words[] = {"WATCH", "FROM", revision, NULL};
    size_t n = 3;
    int rc = client_open(&f->watch, e);
    if (rc == 0)
        rc = client_open(&f->read, e);
    if (rc == 0)
        rc = ask_revision(f, revision, e);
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
static void take_signal(struct follower *f)
{
    int number = signals_wait(0);
    f->has_ended |= number == SIGTERM || number == SIGINT || number == SIGHUP || number == SIGQUIT;
}

/* Returns true if `fd` is readable, or false on timeout or a termination signal. With fd -1, it only sleeps. */
static bool wait_for(struct follower *f, int fd, uint64_t until_ms)
{
    while (!f->has_ended) {
        uint64_t now = clock_mono_ms(), left = until_ms > now ? until_ms - now : 0;
        struct pollfd p[] = {{.fd = fd, .events = POLLIN}, {.fd = f->signal_fd, .events = POLLIN}};
        if (poll(p, 2, left > INT32_MAX ? INT32_MAX : (int)left) > 0 && p[1].revents != 0)
            take_signal(f);
        else if (p[0].revents != 0)
            return true;
        else if (clock_mono_ms() >= until_ms)
            return false;
    }
    return false;
}

/* Reads frames until `until_ms`, stopping then even if more keep arriving. A change frame or changed INFO counters mark
 * the file stale. Any frame clears *is_idle. */
static int take_frames(struct follower *f, uint64_t until_ms, bool *is_silent, struct err *e)
{
    struct reply r;
    *is_silent = true;
    while (clock_mono_ms() < until_ms &&
           (f->watch.source.at < f->watch.source.end || wait_for(f, f->watch.fd, until_ms))) {
        int rc = client_take(&f->watch, &r, e);
        if (rc != 0)
            return rc;
        *is_silent = false;
        bool is_change = r.type == REPLY_LIST ? r.n > 2 : r.type == REPLY_TEXT && take_figures(f, r.text);
        reply_fini(&r);
        f->is_old |= is_change;
        if (is_change && until_ms > f->written_ms + f->x->interval_ms)
            until_ms = f->written_ms + f->x->interval_ms;
    }
    return 0;
}

static int ask_news(struct follower *f, struct err *e)
{
    struct buf request;
    bool is_silent;
    buf_init(&request, 0);
    client_put(&request, ask_info, 2);
    int rc = client_send(&f->watch, &request, e);
    buf_fini(&request);
    if (rc == 0)
        rc = take_frames(f, clock_mono_ms() + f->x->cli->client.timeout_ms, &is_silent, e);
    if (rc == 0 && is_silent && !f->has_ended)
        rc = err_set(e, ERR_IO, "rollcalld at %s: timed out", f->x->cli->client.server);
    return rc;
}

/* ── writing the file ── */

/* Writes the file. Returns only connection, protocol and authentication errors. Other failures are printed and retried
 * later. */
static int write_file(struct follower *f, struct err *e)
{
    enum export_outcome outcome;
    struct err why = {.code = 0};
    int status;
    int rc = export_write(f->x, &f->read, &outcome, &why);
    f->written_ms = clock_mono_ms();
    f->is_old = false;
    if (rc == ERR_IO || rc == ERR_FORMAT || rc == ERR_NOAUTH)
        return err_set(e, rc, "%s", why.text);
    if (rc != 0) {
        if (!f->was_failed)
            (void)cli_fail(CLI_REFUSED, "%s; retrying", why.text);
        f->was_failed = f->is_old = true;
        f->written_ms += RETRY_INTERVALS * (uint64_t)f->x->interval_ms;
        return 0;
    }
    f->was_failed = false;
    if (outcome == EXPORT_WRITTEN && export_command(f->x, &status) != 0)
        f->has_ended = true;
    return 0;
}

/* Connects and keeps the file up to date until the connection fails or a signal arrives. */
static int follow(struct follower *f, struct err *e)
{
    int rc = begin_watch(f, e);
    if (rc == 0)
        rc = write_file(f, e);
    while (rc == 0 && !f->has_ended) {
        bool is_silent = false;
        uint64_t now = clock_mono_ms(), due = f->written_ms + f->x->interval_ms;
        uint64_t silent_ms = now + SILENCES * (uint64_t)f->x->cli->client.timeout_ms;
        f->backoff.ms = 0;
        if (f->is_old && now >= due)
            rc = write_file(f, e);
        else
            rc = take_frames(f, f->is_old ? due : silent_ms, &is_silent, e);
        if (rc == 0 && is_silent && !f->is_old && !f->has_ended)
            rc = ask_news(f, e);
    }
    return rc;
}

int export_follow(struct export *x)
{
    struct follower f = {.x = x, .backoff = backoff_new()};
    f.signal_fd = signals_block();
    x->cli->client.hurry_fd = f.signal_fd;
    client_init(&f.watch, &x->cli->client);
    client_init(&f.read, &x->cli->client);
    while (!f.has_ended) {
        struct err e = {.code = 0};
        int rc = follow(&f, &e);
        client_close(&f.watch);
        client_close(&f.read);
        (void)wait_for(&f, -1, 0); /* check whether a signal interrupted the request */
        if (rc == 0 || f.has_ended)
            break;
        if (rc == ERR_BADARG || rc == ERR_NOAUTH)
            return cli_fail_err(&e);
        if (f.backoff.ms == 0)
            (void)cli_fail(CLI_UNREACHABLE, "%s; retrying and leaving %s unchanged", e.text, x->path);
        (void)wait_for(&f, -1, clock_mono_ms() + backoff_next_ms(&f.backoff));
    }
    return CLI_OK;
}
