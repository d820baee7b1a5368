/* Keeps a file up to date for `rollcall export --watch`.
 *
 * One connection runs WATCH from the revision in INFO, which avoids a snapshot. A second one reads the registry. A
 * change marks the file stale, and it is rewritten at most once per --interval. WATCH does not report the effects
 * of a reload and of resolved host names, so the client also polls INFO.
 *
 * If the connection fails or INFO times out, the file is kept. The client reconnects with backoff, to the servers
 * that client.conf lists by then, and rewrites the file, because it may have missed changes. Too few instances or a
 * write error are reported once and retried after the next change or a delay, respectively.
 *
 * The client also leaves a stale node for a fresh one, and never returns to data that is older than the file.
 *
 * With --load, the loader takes the place of the file, and does its periodic work during every wait. */
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/io/backoff.h"
#include "base/io/clock.h"
#include "base/text/number.h"
#include "client/freshness.h"
#include "client/server_info.h"
#include "cli/export/catalog.h"
#include "cli/export/export.h"
#include "virtual/loader.h"
#include "client/signals.h"
#include "platform/sys/sd_notify.h"

#define REVISION_TEXT_MAX 32
#define RETRY_INTERVALS   5    /* multiples of --interval to wait after a failed write */
#define POLL_TIMEOUTS     2    /* multiples of --timeout between polls of INFO */
#define LOAD_POLL_MS      1000 /* the same time with --load */

struct export_watcher {
    struct export *x;
    struct client watch, read;
    uint64_t quiet_changes; /* INFO's count of the changes for which WATCH sends no frame */
    uint64_t revision;      /* the latest one seen that all nodes share, or 0 */
    struct backoff backoff;
    struct rule_loader loader; /* used only with --load */
    struct client_task upkeep; /* runs the loader during every wait */
    int signal_fd, stop_signal;
    uint64_t poll_ms;    /* when INFO is sent next or, with is_polling, when the server counts as silent */
    bool is_polling;     /* the reply to INFO is outstanding */
    uint64_t written_ms; /* clock_mono_ms of the last attempt to write the file */
    bool is_stale;       /* the registry has changed since the file was written */
    bool has_write_failed;
    bool has_started; /* the server has accepted the credentials once, so a later rejection is retried */
    bool is_stopping; /* a termination signal has arrived */
};

/* ── connections ── */

static const char *const info_request[] = {"INFO", "registry"};

/* Updates quiet_changes from an INFO reply. Returns true if it has changed. */
static bool update_counter(struct export_watcher *watcher, const char *text)
{
    uint64_t previous = watcher->quiet_changes;
    watcher->quiet_changes = server_info_number(text, "quiet_changes_total");
    return watcher->quiet_changes != previous;
}

/* Gets the registry's revision from a reply to INFO, and updates the counter. Returns 0, the error in an error reply,
 * or ERR_FORMAT if there is no revision. */
static int parse_info(struct export_watcher *watcher, const struct reply *r, char revision[REVISION_TEXT_MAX],
                      struct err *e)
{
    if (r->type == REPLY_ERROR)
        return reply_to_error(r, e);
    if (r->type != REPLY_TEXT || !server_info_field(r->text, "revision", revision, REVISION_TEXT_MAX))
        return err_set(e, ERR_FORMAT, "invalid reply to INFO: missing revision; check that the server is rollcalld");
    update_counter(watcher, r->text);
    return 0;
}

/* Sends INFO on the watch connection, copies the registry's revision to `out`, and updates the counter. */
static int fetch_revision(struct export_watcher *watcher, char out[REVISION_TEXT_MAX], struct err *e)
{
    struct reply r;
    int rc = client_call(&watcher->watch, info_request, 2, &r, e);
    if (rc != 0)
        return rc;
    rc = parse_info(watcher, &r, out, e);
    reply_fini(&r);
    return rc;
}

/* Opens both connections, and sends WATCH from the current revision, for the only exported service or else for all
 * services. Returns 0 or an error. */
static int begin_watch(struct export_watcher *watcher, struct err *e)
{
    int rc = client_open(&watcher->watch, e);
    if (rc == 0)
        rc = client_freshness_require_revision(&watcher->watch, watcher->revision, e);
    if (rc != 0)
        return rc;
    watcher->read.server_index = watcher->watch.server_index; /* Another server might not have a change yet. */
    rc = client_open(&watcher->read, e);
    if (rc != 0)
        return rc;
    if (watcher->read.server_index != watcher->watch.server_index)
        return err_set(e, ERR_UNAVAILABLE, "the server has become unavailable between two connections");

    char revision[REVISION_TEXT_MAX];
    rc = fetch_revision(watcher, revision, e);
    if (rc != 0)
        return rc;
    if (!watcher->read.freshness.is_stale)
        watcher->revision = number_at_start(revision);

    const char *argv[4];
    size_t argc = 0;
    argv[argc++] = "WATCH";
    if (watcher->x->n_names == 1)
        argv[argc++] = watcher->x->names[0];
    argv[argc++] = "FROM";
    argv[argc++] = revision;
    struct reply r;
    rc = client_call(&watcher->watch, argv, argc, &r, e);
    if (rc != 0)
        return rc;
    if (r.type == REPLY_ERROR)
        rc = err_set(e, ERR_UNAVAILABLE, "%s", r.text);
    reply_fini(&r);
    return rc;
}

/* ── waiting ── */

/* Consumes one pending signal without blocking, and sets is_stopping if it is a termination signal. */
static void handle_signal(struct export_watcher *watcher)
{
    int signo = signals_wait(0);
    if (signals_is_stop(signo)) {
        watcher->is_stopping = true;
        watcher->stop_signal = signo;
    }
}

/* Returns true once `fd` is readable, or false at the monotonic time `until_ms`. With fd -1, it only sleeps. Consumes
 * signals meanwhile: a termination signal sets is_stopping, after which it returns false at once. */
static bool wait_for(struct export_watcher *watcher, int fd, uint64_t until_ms)
{
    while (!watcher->is_stopping) {
        uint64_t wake_ms = until_ms;
        if (watcher->x->is_loaded)
            wake_ms = clock_earlier(wake_ms, loader_tick(&watcher->loader));
        struct pollfd fds[] = {{.fd = fd, .events = POLLIN},
                               {.fd = watcher->signal_fd, .events = POLLIN},
                               {.fd = watcher->upkeep.fd, .events = POLLIN}};
        (void)poll(fds, 3, clock_left_ms(wake_ms)); /* After an error, no descriptor is ready. */
        if (fds[1].revents != 0)
            handle_signal(watcher);
        else if (fds[0].revents != 0)
            return true;
        else if (clock_mono_ms() >= until_ms)
            return false;
    }
    return false;
}

/* Returns true if the watch connection has input, after waiting for it until `until_ms` if none is buffered. A
 * termination signal ends the wait with false, and sets watcher->is_stopping. */
static bool wait_for_frame(struct export_watcher *watcher, uint64_t until_ms)
{
    if (watcher->watch.source.at < watcher->watch.source.end)
        return true;
    return wait_for(watcher, watcher->watch.fd, until_ms);
}

/* Returns the earliest time at which the file may be written again. */
static uint64_t next_write_ms(const struct export_watcher *watcher)
{
    return watcher->written_ms + watcher->x->interval_ms;
}

/* Notes a change of a service, or of any service for NULL. */
static void mark_stale(struct export_watcher *watcher, const char *service)
{
    if (watcher->x->virtuals == NULL || virtual_mark_stale(watcher->x->virtuals, service))
        watcher->is_stale = true;
}

static void schedule_poll(struct export_watcher *watcher)
{
    uint64_t delay_ms = POLL_TIMEOUTS * (uint64_t)watcher->x->cli->client.timeout_ms;
    watcher->poll_ms = clock_mono_ms() + (watcher->x->is_loaded ? LOAD_POLL_MS : delay_ms);
    watcher->is_polling = false;
}

/* Reads a frame of the watch connection. A change, or a reply to INFO with a new count, marks the file stale. Returns
 * 0 or a connection error. */
static int read_frame(struct export_watcher *watcher, struct err *e)
{
    struct reply frame;
    int rc = client_receive(&watcher->watch, &frame, e);
    if (rc != 0)
        return rc;
    if (frame.type != REPLY_LIST) {
        const struct virtual_table *t = watcher->x->virtuals;
        if (frame.type == REPLY_TEXT && update_counter(watcher, frame.text))
            mark_stale(watcher, NULL);
        if (t != NULL && clock_mono_ms() >= t->read_all_ms)
            mark_stale(watcher, NULL);
        schedule_poll(watcher);
    } else if (frame.n > 2) { /* Shorter frames only mark a position. */
        bool is_snapshot = strcmp(reply_text(&frame.items[0], ""), "snapshot") == 0; /* Changes were missed. */
        mark_stale(watcher, is_snapshot ? NULL : reply_field_text(&frame.items[2], "service", NULL));
        if (!is_snapshot && frame.items[1].number != 0)
            watcher->revision = (uint64_t)frame.items[1].number;
    }
    reply_fini(&frame);
    return 0;
}

/* Sends INFO on the watch connection. Returns 0 or a connection error. */
static int send_poll(struct export_watcher *watcher, struct err *e)
{
    struct buf request = {0};
    client_encode(&request, info_request, 2);
    int rc = client_send(&watcher->watch, &request, e);
    buf_fini(&request);
    watcher->is_polling = true;
    watcher->poll_ms = clock_mono_ms() + watcher->x->cli->client.timeout_ms;
    return rc;
}

/* Asks on the idle connection whether the server is still fresh. Returns 0, or an error after which the next connection
 * goes to another server. */
static int check_server(struct export_watcher *watcher, struct err *e)
{
    int rc = client_freshness_check(&watcher->read, e);
    if (rc != 0) {
        client_close(&watcher->watch);
        watcher->watch.server_index = watcher->read.server_index;
    }
    return rc;
}

/* ── writing the file ── */

/* Reads the stale virtual addresses and loads them. Returns 0, or an error that requires a new connection. */
static int load_rules(struct export_watcher *watcher, struct err *e)
{
    int rc = virtual_read(watcher->x->virtuals, &watcher->read, e);
    if (rc == 0)
        loader_apply(&watcher->loader);
    watcher->written_ms = clock_mono_ms();
    watcher->is_stale = false;
    return rc;
}

/* Exports the registry and, if the file changed, runs the user's command; a termination signal during that sets
 * is_stopping. Returns only connection, protocol and authentication errors. After any other failure, which is printed
 * once, it returns 0 and leaves the file stale, to be retried later. */
static int write_file(struct export_watcher *watcher, struct err *e)
{
    enum export_outcome outcome;
    struct err cause = {.code = 0};
    int status;

    if (watcher->x->is_loaded)
        return load_rules(watcher, e);

    int rc = export_write(watcher->x, &watcher->read, &outcome, &cause);
    watcher->written_ms = clock_mono_ms();
    /* The addresses of an alias change with another service, which the WATCH of a single service does not report. */
    watcher->is_stale = watcher->x->has_hosts && watcher->x->n_names == 1;
    if (rc == ERR_IO || rc == ERR_FORMAT || rc == ERR_NOAUTH)
        return err_set(e, rc, "%s", cause.text);
    if (rc != 0) {
        if (!watcher->has_write_failed)
            cli_fail(CLI_REFUSED, "%s; retrying", cause.text);
        watcher->has_write_failed = true;
        watcher->is_stale = true;
        watcher->written_ms += RETRY_INTERVALS * (uint64_t)watcher->x->interval_ms;
        return 0;
    }

    watcher->has_write_failed = false;
    if (outcome == EXPORT_WRITTEN) {
        int stop_signal = export_command(watcher->x, &status);
        if (stop_signal != 0)
            watcher->is_stopping = true;
    }
    return 0;
}

/* Checks the server, writes a stale file or polls INFO when that is due, and otherwise waits for a frame. Returns 0, or
 * an error that requires a new connection. */
static int follow_step(struct export_watcher *watcher, struct err *e)
{
    uint64_t now_ms = clock_mono_ms();
    uint64_t write_ms = watcher->is_stale ? next_write_ms(watcher) : UINT64_MAX;
    uint64_t check_ms = client_freshness_due_ms(&watcher->read);
    if (now_ms >= check_ms)
        return check_server(watcher, e);
    if (now_ms >= write_ms)
        return write_file(watcher, e);
    if (now_ms >= watcher->poll_ms && !watcher->is_polling)
        return send_poll(watcher, e);
    if (wait_for_frame(watcher, clock_earlier(clock_earlier(write_ms, check_ms), watcher->poll_ms)))
        return read_frame(watcher, e);
    if (watcher->is_polling && !watcher->is_stopping && clock_mono_ms() >= watcher->poll_ms)
        return err_set(e, ERR_IO, "rollcalld at %s: timed out", watcher->x->cli->client.server);
    return 0;
}

/* Connects, writes the file and keeps it up to date. Returns 0 after a termination signal, or the error that ended the
 * connection. Resets the backoff once the first write has met no such error. */
static int follow(struct export_watcher *watcher, struct err *e)
{
    int rc = begin_watch(watcher, e);
    if (rc != 0)
        return rc;
    if (watcher->x->virtuals != NULL)
        virtual_connected(watcher->x->virtuals, &watcher->read);
    schedule_poll(watcher);
    rc = write_file(watcher, e);
    if (rc != 0)
        return rc;
    watcher->backoff.ms = 0;
    watcher->has_started = true;
    while (rc == 0 && !watcher->is_stopping)
        rc = follow_step(watcher, e);
    return rc;
}

int export_follow(struct export *x)
{
    struct export_watcher watcher = {
        .x = x, .backoff = backoff_new(), .loader = {.table = x->virtuals, .path = x->path}, .upkeep = {.fd = -1}};
    struct err previous = {.code = 0};
    watcher.signal_fd = signals_block();
    x->cli->client.interrupt_fd = watcher.signal_fd;

    if (x->is_loaded) {
        if (loader_start(&watcher.loader, &previous) != 0)
            return cli_fail(CLI_REFUSED, "%s", previous.text);
        watcher.upkeep =
            (struct client_task){.run = loader_tick, .arg = &watcher.loader, .fd = watcher.loader.changes_fd};
        x->cli->client.task = &watcher.upkeep;
        sd_notify_send("READY=1");
    }

    client_init(&watcher.watch, &x->cli->client);
    client_init(&watcher.read, &x->cli->client);
    while (!watcher.is_stopping) {
        struct err e = {.code = 0};
        int rc = follow(&watcher, &e);
        if (watcher.watch.fd >= 0) /* The server is silent, still starting or too old. */
            client_failover(&watcher.watch);
        client_close(&watcher.read);
        (void)wait_for(&watcher, -1, 0); /* check whether a signal interrupted the request */
        if (rc == 0 || watcher.is_stopping)
            break;
        bool is_misconfigured = !watcher.has_started && (rc == ERR_BADARG || rc == ERR_NOAUTH);
        if (is_misconfigured && !x->is_loaded) /* The saved rules still need their upkeep. */
            return cli_fail_err(&e);

        if (watcher.backoff.ms == 0 || strcmp(e.text, previous.text) != 0)
            cli_fail(CLI_UNREACHABLE, "%s; retrying and leaving %s unchanged", e.text, x->path);
        previous = e;
        (void)wait_for(&watcher, -1, clock_mono_ms() + backoff_next_ms(&watcher.backoff));
        client_settings_reload(&x->cli->settings, &x->cli->client);
    }

    x->cli->client.task = NULL;
    if (x->is_loaded)
        loader_stop(&watcher.loader, watcher.stop_signal == SIGINT);
    return CLI_OK;
}
