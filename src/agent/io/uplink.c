/* Runs the agent's thread that talks to the server and keeps this host's instances registered.
 *
 * The thread connects, updates the facts, waits for a manifest that is based on them, and syncs the lease client: for
 * each new manifest, and whenever a renewal or a retry is due. Each new connection reads client.conf, the token and the
 * CA again, so all can be replaced. */
#include "config.h"

#include "agent/io/uplink.h"

#include <errno.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "agent/io/leases.h"
#include "agent/io/refresher.h"
#include "base/array.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/text/cstr.h"
#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "client/freshness.h"
#include "control/alerts/host_reports.h"
#include "model/registry/host_name.h"
#include "platform/sys/thread.h"

#define SHARED_POLL_MS       200   /* how often to ask whether the server still loads the files that are left to it */
#define DOMAINS_POLL_MS      60000 /* how often to ask for the server's domains, which a reload can change */
#define FIRST_REPORT_WAIT_MS 5000

/* What the event loop has for the thread. */
struct uplink_inbox {
    struct manifest *manifest; /* NULL if there is no new one */
    unsigned facts_version;    /* on which the latest manifest is based */
    struct lookup_result lookup;
    bool has_invalid_file, shares_files, must_reload, must_stop, must_leave;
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
    struct leases leases;
    struct lease_client *server; /* that of `leases` */
    struct agent_facts facts;
    struct refresher refresher;
    uint64_t poll_ms;          /* when to update the facts */
    uint64_t domains_ms;       /* when to update the domains too */
    bool has_news;             /* No round has run since the manifest arrived. */
    bool is_working;           /* The last round succeeded. */
    char reason[ERR_TEXT_MAX]; /* the last failure that was logged */

    /* The host's report. */
    uint64_t connected_ms, report_ms;      /* when the connection was opened; when the report is due again */
    enum lookup_state reported;            /* in the last one */
    bool has_reported_invalid_file;        /* the same */
    uint64_t skipped_hash;                 /* the same */
    uint64_t valid_ms;                     /* when all files were last found valid, or 0 */
    char name_holder[IP_ADDRESS_TEXT_MAX]; /* from the last reply, or "" */
    bool is_report_refused;
};

/* ── the thread ── */

static void take_manifest(struct uplink *u)
{
    pthread_mutex_lock(&u->lock);
    struct manifest *m = u->inbox.manifest;
    u->inbox.manifest = NULL;
    u->taken.facts_version = u->inbox.facts_version;
    u->taken.shares_files = u->inbox.shares_files;
    u->taken.has_invalid_file = u->inbox.has_invalid_file;
    u->taken.lookup = u->inbox.lookup;
    pthread_mutex_unlock(&u->lock);
    if (m == NULL)
        return;
    leases_set_manifest(&u->leases, m);
    u->has_news = true;
}

static void take_inbox(struct uplink *u)
{
    eventfd_t count;
    (void)eventfd_read(u->wake_fd, &count);
    pthread_mutex_lock(&u->lock);
    u->taken = u->inbox;
    u->inbox.must_reload = false;
    pthread_mutex_unlock(&u->lock);
    take_manifest(u);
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

/* Logs a failure unless it continues, and schedules the next attempt. A failure counts as the same if its text differs
 * only from the first quoted name on. */
static void note_failure(struct uplink *u, const struct err *e)
{
    size_t len = strcspn(e->text, "\"");
    if (u->reason[0] == '\0' || strncmp(u->reason, e->text, len) != 0)
        log_event(LOG_LEVEL_WARN, "server_failed", "reason", e->text, "impact", "the agent keeps trying", NULL);
    strcpy(u->reason, e->text);
    u->is_working = false;
    lease_client_back_off(u->server);
    if (u->taken.shares_files)
        u->server->due_ms = clock_earlier(u->server->due_ms, clock_mono_ms() + SHARED_POLL_MS);
}

static void note_success(struct uplink *u)
{
    char address[CLIENT_ADDRESS_MAX];
    client_server_address(&u->server->client, address);
    if (!u->is_working)
        log_event(LOG_LEVEL_INFO, "connected", "server", address, "address", u->facts.own.text, NULL);
    u->is_working = true;
    u->reason[0] = '\0';
}

static void reconnect_at(struct uplink *u, uint64_t at_ms)
{
    client_close(&u->server->client);
    u->server->due_ms = at_ms;
}

static int update_domains(struct uplink *u, struct err *e)
{
    u->domains_ms = clock_mono_ms() + DOMAINS_POLL_MS;
    return facts_update_domains(&u->facts, &u->server->client, e);
}

static int open_connection(struct uplink *u, struct err *e)
{
    lease_client_reload(u->server);
    facts_set_token_file(&u->facts, &u->server->options);
    bool may_run_scripts = u->facts_version > 0;
    if (may_run_scripts) /* They must be kept from a new token even if no server responds. */
        publish_facts(u);
    int rc = lease_client_open(u->server, e);
    if (rc != 0) {
        leases_survey_again(&u->leases); /* The servers may come back with the contents of a backup. */
        return rc;
    }
    u->connected_ms = clock_mono_ms();
    u->report_ms = 0;
    rc = refresher_compare(&u->refresher, &u->server->client, e);
    if (rc == 0)
        rc = update_domains(u, e);
    if (rc != 0)
        return rc;
    return facts_update(&u->facts, u->options.address, &u->server->client, e);
}

/* Asks a server on this host for the facts that it decides. For another server, only notices a lost address and
 * new domains. */
static int poll_facts(struct uplink *u, struct err *e)
{
    if (list_is_empty(&u->server->leases)) { /* Otherwise a stale node reveals itself by refusing their renewal. */
        int rc = client_freshness_check(&u->server->client, e);
        if (rc != 0)
            return rc;
    }
    if (clock_mono_ms() >= u->domains_ms) {
        int rc = update_domains(u, e);
        if (rc != 0)
            return rc;
    }
    if (u->facts.own.is_server_local || u->taken.shares_files)
        return facts_update(&u->facts, u->options.address, &u->server->client, e);
    if (u->options.address != NULL)
        return 0;
    return own_address_update(&u->facts.own, &u->server->client, true, e);
}

/* A failure from before this connection may only mean that the server was down, which is no news to it. */
static enum lookup_state lookup_to_report(const struct uplink *u)
{
    const struct lookup_result *lookup = &u->taken.lookup;
    if (lookup->state == LOOKUP_FAILING && lookup->started_ms < u->connected_ms)
        return LOOKUP_UNKNOWN;
    return lookup->state;
}

/* A file or a label that is invalid at startup counts at once, so that a restart does not end its alert. */
static bool has_lasting_invalid_file(struct uplink *u)
{
    bool has_invalid_source = u->taken.has_invalid_file || u->leases.manifest->has_invalid_label;
    if (!has_invalid_source && client_settings_are_valid(u->options.settings)) {
        u->valid_ms = clock_mono_ms();
        return false;
    }
    return u->valid_ms == 0 || clock_mono_ms() - u->valid_ms >= INVALID_FILE_WAIT_MS;
}

static void log_report_reply(struct uplink *u, const struct reply *r)
{
    if (r->type == REPLY_ERROR) {
        if (!u->is_report_refused && !reply_is_unavailable(r))
            log_event(LOG_LEVEL_WARN, "report_rejected", "reason", r->text, "impact",
                      "the servers know neither this host's version nor the state of its resolver", NULL);
        u->is_report_refused = !reply_is_unavailable(r);
        return;
    }
    const char *holder = reply_text(r, "");
    if (holder[0] != '\0' && strcmp(holder, u->name_holder) != 0)
        log_event(LOG_LEVEL_WARN, "host_name_taken", "name", u->options.host_name, "holder", holder, "impact",
                  "this host has no name in DNS, and takes it whenever the other is away", "remedy", HOST_RENAME_ADVICE,
                  NULL);
    CSTR_COPY(u->name_holder, holder);
    u->is_report_refused = false;
}

/* Lists the addresses of this host that others may reach, as far as they fit. `out` must be "". */
static void list_addresses(char out[REPORTED_ADDRESSES_MAX + 1])
{
    struct ifaddrs *all;
    if (getifaddrs(&all) != 0)
        return;
    for (const struct ifaddrs *a = all; a != NULL; a = a->ifa_next) {
        char text[INET6_ADDRSTRLEN];
        size_t len = strlen(out);
        if (a->ifa_addr == NULL ||
            getnameinfo(a->ifa_addr, sizeof(struct sockaddr_in6), text, sizeof(text), NULL, 0, NI_NUMERICHOST) != 0)
            continue;
        bool is_link_local = strchr(text, '%') != NULL;
        if (!is_link_local && !host_is_loopback(text) && len + strlen(text) < REPORTED_ADDRESSES_MAX)
            sprintf(out + len, "%s%s", len > 0 ? "," : "", text);
    }
    freeifaddrs(all);
}

static int send_report(struct uplink *u, const char *skipped, struct err *e)
{
    char address[NODE_NAME_MAX + 1], addresses[REPORTED_ADDRESSES_MAX + 1] = "";
    CSTR_COPY_UNTIL(address, u->facts.own.text, ",");
    const char *argv[11] = {"HOSTINFO",      u->leases.manifest->suffix,    u->options.host_name, address,
                            PACKAGE_VERSION, lookup_state_name(u->reported)};
    size_t argc = 6;
    if (u->has_reported_invalid_file)
        argv[argc++] = "INVALIDFILE";
    list_addresses(addresses);
    argv[argc++] = "SKIPPED";
    argv[argc++] = skipped;
    argv[argc++] = "ADDRESSES";
    argv[argc++] = addresses;

    struct reply r;
    int rc = client_call(&u->server->client, argv, argc, &r, e);
    if (rc != 0)
        return rc;
    log_report_reply(u, &r);
    reply_fini(&r);
    return 0;
}

/* Sends the host's report if it is due. Call it just after a renewal, so that it delays none. The server replies
 * without waiting for its store. */
static int report_host(struct uplink *u, struct err *e)
{
    struct buf skipped = {0};
    leases_list_skipped(&u->leases, &skipped);
    uint64_t skipped_hash = hash_text(buf_cstr(&skipped), 0);
    enum lookup_state lookup = lookup_to_report(u);
    bool has_invalid_file = has_lasting_invalid_file(u);
    bool has_changed =
        lookup != u->reported || has_invalid_file != u->has_reported_invalid_file || skipped_hash != u->skipped_hash;

    int rc = 0;
    if (u->options.host_name != NULL && (has_changed || clock_mono_ms() >= u->report_ms)) {
        u->reported = lookup;
        u->has_reported_invalid_file = has_invalid_file;
        u->skipped_hash = skipped_hash;
        u->report_ms = clock_mono_ms() + HOST_REPORT_INTERVAL_MS;
        rc = send_report(u, buf_cstr(&skipped), e);
    }
    buf_fini(&skipped);
    return rc;
}

/* Keeps a host that is shut down from being listed, and ends its alert. */
static void withdraw_report(struct uplink *u)
{
    struct client *c = &u->server->client;
    const char *const argv[] = {"HOSTINFO", u->leases.manifest->suffix, "GONE"};
    struct reply r;
    if (client_call(c, argv, ARRAY_LEN(argv), &r, NULL) == 0)
        reply_fini(&r);
}

/* The first report waits a moment for the containers, because it would otherwise end the alert about a label. */
static bool is_report_due(const struct uplink *u, bool is_renewal)
{
    if (u->report_ms != 0)
        return is_renewal;
    return u->leases.manifest->is_complete || clock_mono_ms() >= u->connected_ms + FIRST_REPORT_WAIT_MS;
}

static int sync_leases(struct uplink *u, bool is_renewal, struct err *e)
{
    u->has_news = false;
    int rc = lease_client_sync(u->server, e);
    if (rc != 0)
        return rc;
    if (is_renewal)
        note_success(u);
    return is_report_due(u, is_renewal) ? report_host(u, e) : 0;
}

/* Does what is due. Returns 0, or an error after which to back off. */
static int step(struct uplink *u, struct err *e)
{
    struct client *c = &u->server->client;
    int rc = lease_client_tend(u->server, e);
    if (rc != 0)
        return rc;

    uint64_t now_ms = clock_mono_ms();
    bool is_connected = c->fd >= 0;
    if (!is_connected && now_ms < u->server->due_ms)
        return 0;
    if (!is_connected || now_ms >= u->poll_ms) {
        rc = is_connected ? poll_facts(u, e) : open_connection(u, e);
        u->poll_ms = now_ms + (u->taken.shares_files ? SHARED_POLL_MS : LEASES_RENEW_MS);
    }
    if (rc != 0) {
        if (c->fd >= 0)
            client_failover(c);
        return rc;
    }

    publish_facts(u);
    take_manifest(u); /* Connecting may have taken seconds, and the old results must not be reported. */

    if (u->is_working && u->reported == LOOKUP_OFF && lookup_to_report(u) != LOOKUP_OFF)
        u->server->due_ms = now_ms; /* Whoever has just enabled the resolver looks at the report next. */
    bool is_renewal = clock_mono_ms() >= u->server->due_ms;
    if (!has_current_manifest(u) || (!is_renewal && !u->has_news))
        return 0;
    return sync_leases(u, is_renewal, e);
}

/* Sleeps until something is due, the event loop has news, or the server closes the connection. */
static void wait_for_work(struct uplink *u)
{
    struct pollfd fds[] = {{.fd = u->wake_fd, .events = POLLIN}, {.fd = u->server->client.fd, .events = POLLIN}};
    uint64_t now_ms = clock_mono_ms();
    if (u->taken.shares_files)
        u->poll_ms = clock_earlier(u->poll_ms, now_ms + SHARED_POLL_MS);
    uint64_t due_ms = u->poll_ms;
    if (u->server->client.fd < 0)
        due_ms = u->server->due_ms;
    else if (has_current_manifest(u))
        due_ms = clock_earlier(due_ms, lease_client_next_ms(u->server));
    bool is_flushed = log_flush();
    if (!is_flushed)
        due_ms = clock_earlier(due_ms, now_ms + LOG_RETRY_MS);
    (void)poll(fds, 2, clock_left_ms(due_ms));
    if (fds[1].revents != 0) /* The server sends nothing unasked, except before it closes. */
        reconnect_at(u, clock_mono_ms() + BACKOFF_MIN_MS / 2);
}

/* Deregisters everything. */
static void leave(struct uplink *u)
{
    struct err e = {.code = 0};
    if (u->leases.manifest == NULL)
        return;
    struct manifest *empty = xcalloc(1, sizeof(*empty));
    strcpy(empty->suffix, u->leases.manifest->suffix);
    empty->is_complete = true;
    u->leases.state_path = NULL; /* The definitions still exist, so their ports are not forgotten. */
    leases_set_manifest(&u->leases, empty);
    u->server->options.interrupt_fd = -1;
    u->server->timeout_ms = LEASE_EXIT_TIMEOUT_MS;
    if (lease_client_sync_now(u->server, &e) != 0)
        log_event(LOG_LEVEL_WARN, "server_failed", "reason", e.text, "impact", "the leases are left to expire", NULL);
    else
        withdraw_report(u);
}

static void *run_thread(void *self)
{
    struct uplink *u = self;
    for (take_inbox(u); !u->taken.must_stop; take_inbox(u)) {
        struct err e = {.code = 0};
        if (u->taken.must_reload)
            reconnect_at(u, 0);
        if (step(u, &e) != 0)
            note_failure(u, &e);
        refresher_tend(&u->refresher);
        wait_for_work(u);
    }
    if (u->taken.must_leave)
        leave(u);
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

void uplink_set_lookup(struct uplink *u, struct lookup_result result)
{
    pthread_mutex_lock(&u->lock);
    u->inbox.lookup = result;
    unlock_and_wake(u);
}

void uplink_set_invalid_file(struct uplink *u, bool is_invalid)
{
    pthread_mutex_lock(&u->lock);
    u->inbox.has_invalid_file = is_invalid;
    pthread_mutex_unlock(&u->lock);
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
    struct uplink *u = xcalloc(1, sizeof(*u));
    u->options = *o;
    leases_init(&u->leases, o->settings, o->client_options);
    u->leases.state_path = o->state_path;
    u->server = &u->leases.client;

    pthread_mutex_init(&u->lock, NULL);
    ev_async_init(&u->facts_changed, on_facts_changed);
    u->facts_changed.data = u;
    ev_async_start(o->loop, &u->facts_changed);

    u->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    u->stop_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    u->server->options.interrupt_fd = u->stop_fd;
    int error;
    if (u->wake_fd < 0 || u->stop_fd < 0)
        error = errno;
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
