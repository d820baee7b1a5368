/* The thread connects, updates the facts, waits for a manifest that is based on them, and runs rounds of requests: one
 * for each new manifest, and a renewal at fixed intervals.
 *
 * After any failure it closes the connection and tries the next server, with backoff. Each new connection reads
 * client.conf, the token and the CA again, so all can be replaced. */
#include "agent/io/uplink.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "agent/io/leases.h"
#include "base/clock.h"
#include "base/io/backoff.h"
#include "base/log.h"
#include "platform/sys/thread.h"

#define SHARED_POLL_MS   200  /* how often to ask whether the server still loads the files that are left to it */
#define LEAVE_TIMEOUT_MS 1000 /* If deregistration times out, the leases are left to expire. */

/* What the event loop has for the thread. */
struct uplink_inbox {
    struct manifest *manifest; /* NULL if there is no new one */
    unsigned facts_version;    /* on which the latest manifest is based */
    bool shares_files, must_reload, must_stop, must_leave;
};

struct uplink {
    struct uplink_options options;
    pthread_t thread;
    int wake_fd, stop_fd; /* eventfds; the second also interrupts requests */
    ev_async facts_changed;
    unsigned delivered_version; /* of the facts; event loop only */

    pthread_mutex_t lock; /* for the next three members; only the thread writes the last two */
    struct uplink_inbox inbox;
    struct agent_facts published;
    unsigned facts_version;

    /* The remaining members belong to the thread. */
    struct uplink_inbox taken;
    struct client_options client_options; /* a copy, so that the timeout can be shortened */
    struct client client;
    struct leases leases;
    struct agent_facts facts;
    struct backoff backoff;
    struct timespec token_changed;            /* the ctime of the token file when the connection was opened */
    uint64_t connect_ms, renewal_ms, poll_ms; /* when each is due */
    bool has_news;                            /* No round has run since the manifest arrived. */
    bool is_working;                          /* The last round succeeded. */
    char reason[ERR_TEXT_MAX];                /* the last failure that was logged */
};

/* ── the thread ── */

static void take_inbox(struct uplink *u)
{
    eventfd_t count;
    (void)eventfd_read(u->wake_fd, &count);
    pthread_mutex_lock(&u->lock);
    u->taken = u->inbox;
    u->inbox.manifest = NULL;
    u->inbox.must_reload = false;
    pthread_mutex_unlock(&u->lock);
    if (u->taken.manifest == NULL)
        return;
    leases_set_manifest(&u->leases, u->taken.manifest);
    u->has_news = true;
}

static void publish_facts(struct uplink *u)
{
    if (facts_equal(&u->facts, &u->published))
        return;
    pthread_mutex_lock(&u->lock);
    u->published = u->facts;
    u->facts_version++;
    pthread_mutex_unlock(&u->lock);
    ev_async_send(u->options.loop, &u->facts_changed);
}

static bool has_current_manifest(const struct uplink *u)
{
    return u->leases.manifest != NULL && u->taken.facts_version == u->facts_version;
}

static struct timespec token_change_time(const struct uplink *u)
{
    struct stat st;
    if (u->client_options.password_file == NULL || stat(u->client_options.password_file, &st) != 0)
        return (struct timespec){0};
    return st.st_ctim;
}

static bool has_new_token(const struct uplink *u)
{
    struct timespec changed = token_change_time(u);
    return changed.tv_sec != u->token_changed.tv_sec || changed.tv_nsec != u->token_changed.tv_nsec;
}

/* Logs a failure unless it continues, and returns the time for the next attempt, which is early enough for the leases.
 * A failure counts as the same if its text differs only from the first quoted name on. */
static uint64_t note_failure(struct uplink *u, const struct err *e)
{
    size_t len = strcspn(e->text, "\"");
    if (u->reason[0] == '\0' || strncmp(u->reason, e->text, len) != 0)
        log_event(LOG_LEVEL_WARN, "server_failed", "reason", e->text, "impact", "the agent keeps trying", NULL);
    strcpy(u->reason, e->text);
    u->is_working = false;
    uint64_t longest_ms = u->taken.shares_files ? SHARED_POLL_MS : u->leases.renew_ms;
    return clock_mono_ms() + clock_earlier(backoff_next_ms(&u->backoff), longest_ms);
}

static void note_success(struct uplink *u)
{
    char address[CLIENT_ADDRESS_MAX];
    client_server_address(&u->client, address);
    if (!u->is_working)
        log_event(LOG_LEVEL_INFO, "connected", "server", address, "address", u->facts.own.text, NULL);
    u->is_working = true;
    u->reason[0] = '\0';
    u->backoff.ms = 0;
}

static int open_connection(struct uplink *u, struct err *e)
{
    client_settings_reload(&u->options.cli->settings, &u->options.cli->client);
    u->client_options = u->options.cli->client;
    u->client_options.interrupt_fd = u->stop_fd;
    if (client_server_count(&u->client) > 1) /* A node that hangs must leave time for the next. */
        u->client_options.timeout_ms = (uint32_t)clock_earlier(u->client_options.timeout_ms, u->leases.renew_ms);
    u->token_changed = token_change_time(u);
    facts_set_token_file(&u->facts, &u->client_options);
    bool may_run_scripts = u->facts_version > 0;
    if (may_run_scripts) /* They must be kept from a new token even if no server responds. */
        publish_facts(u);
    int rc = client_open(&u->client, e);
    if (rc != 0)
        return rc;
    leases_reconnected(&u->leases);
    u->renewal_ms = 0;
    return facts_update(&u->facts, u->options.address, &u->client, e);
}

/* Asks a server on this host for the facts that it decides. For another server, only notices a lost address. */
static int poll_facts(struct uplink *u, struct err *e)
{
    if (u->facts.own.is_server_local || u->taken.shares_files)
        return facts_update(&u->facts, u->options.address, &u->client, e);
    if (u->options.address != NULL)
        return 0;
    return own_address_update(&u->facts.own, &u->client, true, e);
}

static int run_round(struct uplink *u, bool is_renewal, struct err *e)
{
    uint64_t started_ms = clock_mono_ms();
    u->has_news = false;
    int rc = leases_round(&u->leases, &u->client, is_renewal, e);
    if (rc != 0)
        return rc;
    if (is_renewal)
        u->renewal_ms = started_ms + u->leases.renew_ms;
    else /* A new lease may be shorter than the others. */
        u->renewal_ms = clock_earlier(u->renewal_ms, started_ms + u->leases.renew_ms);
    if (u->leases.must_retry)
        u->renewal_ms = clock_earlier(u->renewal_ms, note_failure(u, e));
    else if (is_renewal)
        note_success(u);
    if (u->leases.has_refusal && has_new_token(u)) /* The new token may have the missing right. */
        client_close(&u->client);
    return 0;
}

/* Does what is due. Returns 0, or an error after which the next server should be tried. */
static int step(struct uplink *u, struct err *e)
{
    uint64_t now_ms = clock_mono_ms();
    bool is_connected = u->client.fd >= 0;
    if (!is_connected && now_ms < u->connect_ms)
        return 0;
    int rc = 0;
    if (!is_connected || now_ms >= u->poll_ms) {
        rc = is_connected ? poll_facts(u, e) : open_connection(u, e);
        u->poll_ms = now_ms + (u->taken.shares_files ? SHARED_POLL_MS : LEASES_RENEW_MS);
    }
    if (rc != 0)
        return rc;
    publish_facts(u);
    bool is_renewal = now_ms >= u->renewal_ms;
    if (!has_current_manifest(u) || (!is_renewal && !u->has_news))
        return 0;
    return run_round(u, is_renewal, e);
}

/* Sleeps until something is due, the event loop has news, or the server closes the connection. */
static void wait_for_work(struct uplink *u)
{
    struct pollfd fds[] = {{.fd = u->wake_fd, .events = POLLIN}, {.fd = u->client.fd, .events = POLLIN}};
    uint64_t now_ms = clock_mono_ms();
    if (u->taken.shares_files)
        u->poll_ms = clock_earlier(u->poll_ms, now_ms + SHARED_POLL_MS);
    uint64_t due_ms = u->poll_ms;
    if (u->client.fd < 0)
        due_ms = u->connect_ms;
    else if (has_current_manifest(u))
        due_ms = clock_earlier(due_ms, u->renewal_ms);
    bool is_flushed = log_flush();
    if (!is_flushed)
        due_ms = clock_earlier(due_ms, now_ms + LOG_RETRY_MS);
    (void)poll(fds, 2, due_ms > now_ms ? (int)(due_ms - now_ms) : 0);
    if (fds[1].revents == 0)
        return;
    client_close(&u->client); /* The server sends nothing unasked, except before it closes. */
    u->connect_ms = clock_mono_ms() + BACKOFF_MIN_MS / 2;
}

/* Deregisters everything, on the open connection or else on one new connection to each server. */
static void leave(struct uplink *u)
{
    struct err e = {.code = 0};
    struct manifest *empty = calloc(1, sizeof(*empty));
    if (empty == NULL || u->leases.manifest == NULL) {
        free(empty);
        return;
    }
    strcpy(empty->suffix, u->leases.manifest->suffix);
    empty->is_complete = true;
    leases_set_manifest(&u->leases, empty);
    u->client_options.interrupt_fd = -1;
    u->client_options.timeout_ms = LEAVE_TIMEOUT_MS;
    for (size_t attempt = 0; attempt <= client_server_count(&u->client); attempt++) {
        if (u->client.fd < 0 && client_open(&u->client, &e) != 0)
            break;
        if (leases_round(&u->leases, &u->client, true, &e) == 0)
            return;
        if (u->client.fd >= 0)
            client_failover(&u->client);
    }
    log_event(LOG_LEVEL_WARN, "server_failed", "reason", e.text, "impact", "the leases are left to expire", NULL);
}

static void *run_thread(void *self)
{
    struct uplink *u = self;
    for (take_inbox(u); !u->taken.must_stop; take_inbox(u)) {
        struct err e = {.code = 0};
        if (u->taken.must_reload) {
            client_close(&u->client);
            u->connect_ms = 0;
        }
        if (step(u, &e) != 0) {
            if (u->client.fd >= 0)
                client_failover(&u->client);
            u->connect_ms = note_failure(u, &e);
        }
        wait_for_work(u);
    }
    if (u->taken.must_leave)
        leave(u);
    client_close(&u->client);
    return NULL;
}

/* ── the event loop's side ── */

static void on_facts_changed(struct ev_loop *loop, ev_async *watcher, int revents)
{
    struct uplink *u = watcher->data;
    pthread_mutex_lock(&u->lock);
    const struct agent_facts facts = u->published;
    u->delivered_version = u->facts_version;
    pthread_mutex_unlock(&u->lock);
    u->options.on_facts(u->options.arg, &facts);
}

static void unlock_and_wake(struct uplink *u)
{
    pthread_mutex_unlock(&u->lock);
    (void)eventfd_write(u->wake_fd, 1);
}

void uplink_submit(struct uplink *u, struct manifest *m, bool shares_files)
{
    pthread_mutex_lock(&u->lock);
    manifest_free(u->inbox.manifest);
    u->inbox.manifest = m;
    u->inbox.facts_version = u->delivered_version;
    u->inbox.shares_files = shares_files;
    unlock_and_wake(u);
}

void uplink_reload(struct uplink *u)
{
    pthread_mutex_lock(&u->lock);
    u->inbox.must_reload = true;
    unlock_and_wake(u);
}

static void uplink_free(struct uplink *u)
{
    ev_async_stop(u->options.loop, &u->facts_changed);
    leases_fini(&u->leases);
    pthread_mutex_destroy(&u->lock);
    close(u->wake_fd);
    close(u->stop_fd);
    free(u);
}

int uplink_start(const struct uplink_options *o, struct uplink **out, struct err *e)
{
    struct uplink *u = calloc(1, sizeof(*u));
    if (u == NULL)
        return err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    u->options = *o;
    u->backoff = backoff_new();
    client_init(&u->client, &u->client_options);
    pthread_mutex_init(&u->lock, NULL);
    ev_async_init(&u->facts_changed, on_facts_changed);
    u->facts_changed.data = u;
    ev_async_start(o->loop, &u->facts_changed);
    u->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    u->stop_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    int error;
    if (u->wake_fd < 0 || u->stop_fd < 0)
        error = errno;
    else if (leases_init(&u->leases) != 0)
        error = ENOMEM;
    else
        error = thread_start(&u->thread, NULL, run_thread, u);
    if (error != 0) {
        uplink_free(u);
        return err_set(e, ERR_IO, "cannot start a thread: %s", strerror(error));
    }
    *out = u;
    return 0;
}

void uplink_stop(struct uplink *u, bool must_leave)
{
    if (u == NULL)
        return;
    pthread_mutex_lock(&u->lock);
    u->inbox.must_stop = true;
    u->inbox.must_leave = must_leave;
    unlock_and_wake(u);
    (void)eventfd_write(u->stop_fd, 1);
    pthread_join(u->thread, NULL);
    uplink_free(u);
}
