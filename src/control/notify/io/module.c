/* Runs alerting in the server: it passes registry changes to the alerts, sends notifications and saves their state.
 *
 * A standalone server sends its own notifications; in a cluster, see control/notify/senders.h. If the store fails to
 * save the delivery state, a notification may be repeated after a restart.
 *
 * Every saved value starts with VERSION_LINE, which this file adds and removes. A value with another first line is not
 * loaded, and stays in the store as it is. */
#include "config.h" /* _GNU_SOURCE */

#include "base/must.h"
#include "base/text/ascii.h"
#include "control/notify/io/module.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/xalloc.h"
#include "platform/config/shared.h"
#include "control/alerts/alerts.h"
#include "control/notify/announcement.h"
#include "platform/sys/random.h"
#include "platform/sys/secret.h"

#define HISTORY              1000 /* number of alert events kept in memory */
#define SELF_CHECK_MS        100  /* minimum interval between self-checks */
#define FAILURES_MS          5000 /* Output can change with every probe, and each announcement is a write. */
#define CERTIFICATE_CHECK_MS (3600 * 1000)
#define RENEWAL_CHECK_MS     (60 * 1000) /* the same while one expires; etcd's is renewed without a reload */

#define STATE_VERSION    "1" /* covers history.h, state.c, silence.c, announcement.h and host_reports.c */
#define VERSION_LINE     "version " STATE_VERSION "\n"
#define VERSION_LINE_LEN (sizeof(VERSION_LINE) - 1)
#define SAVED_VALUE_MAX  (VERSION_LINE_LEN + NOTIFY_VALUE_MAX)

_Static_assert(HISTORY_CHUNK <= NOTIFY_VALUE_MAX && SAVED_VALUE_MAX <= KV_VALUE_MAX, "a saved value must fit");

/* An upgrade replaces the store, so the pointer must not be kept. */
static struct store *current_store(const struct alerting *n)
{
    return core_deps(n->deps.core)->store;
}

static bool is_alert_state(const char *key)
{
    return ascii_has_prefix(key, HISTORY_KEY) || ascii_has_prefix(key, NOTIFY_STATE_KEY);
}

static bool is_clustered(const struct alerting *n)
{
    return n->deps.nodes != NULL;
}

/* Returns 0 if the history is empty. */
static uint64_t newest_event_number(const struct alerting *n)
{
    const struct alert_event *newest = alert_history_next(n->tracker, alert_history_tail(n->tracker, 1));
    return newest != NULL ? newest->number : 0;
}

/* ── callbacks ── */

static void on_send(void *arg, const struct config_notify *to, const struct notify_message *m)
{
    notifiers_send(((struct alerting *)arg)->notifiers, to->name, m);
}

/* Queues a value for the store, with the version line in front, or the deletion of the key if `len` is 0. Saves neither
 * delivery state nor history while the store has some of an unknown format version. */
static void on_save(void *arg, const char *key, const void *value, size_t len)
{
    struct alerting *n = arg;
    if (n->has_unknown_state && is_alert_state(key))
        return;
    char saved[SAVED_VALUE_MAX];
    size_t saved_len = 0;
    if (len > 0) {
        must(len <= NOTIFY_VALUE_MAX);
        memcpy(saved, VERSION_LINE, VERSION_LINE_LEN);
        memcpy(saved + VERSION_LINE_LEN, value, len);
        saved_len = VERSION_LINE_LEN + len;
    }
    struct store *store = current_store(n);
    /* Errors are ignored: at worst, a notification is repeated after a restart. */
    if (store->vtable->kv_put(store, key, saved, saved_len) == 0)
        main_loop_wake(n->deps.main_loop); /* the store writes queued values only when the event loop polls it */
}

static void on_submit(void *arg, const struct event *ev)
{
    struct alerting *n = arg;
    core_event(n->deps.core, ev, n->deps.time);
    main_loop_wake(n->deps.main_loop);
}

/* Converts a wall clock time to minutes since local midnight, for quiet hours. */
static unsigned on_minute(void *arg, uint64_t wall_us)
{
    time_t now = (time_t)(wall_us / 1000000);
    struct tm local = {.tm_hour = 0};
    (void)localtime_r(&now, &local);
    return (unsigned)(local.tm_hour * 60 + local.tm_min);
}

/* Called with the result of a delivery. Passes it to the scheduler, logs a success or the first failure in a row, and
 * wakes the main loop so that the next message or retry is scheduled. */
static void on_sent(void *arg, const struct notifier_result *r)
{
    struct alerting *n = arg;
    char id[NOTIFY_ID_LEN + 1];
    const struct notify_outcome o = {.code = r->code,
                                     .reason = r->reason,
                                     .retry_after_s = r->retry_after_s,
                                     .rejected = r->rejected,
                                     .deferred = r->deferred};
    bool should_log = notify_sent(n->notify, r->notifier, r->message, &o, n->deps.time);
    if (r->code == 0) {
        log_event(r->rejected != 0 ? LOG_LEVEL_WARN : LOG_LEVEL_INFO, "notified", "notifier", r->notifier, "message",
                  notify_message_id(&(struct notify_message){.id = r->message}, id), "to", r->reason, "duration_ms",
                  LOG_NUM(r->duration_ms), NULL);
    } else if (should_log) {
        log_event(LOG_LEVEL_WARN, "notify_failed", "notifier", r->notifier, "reason", r->reason, "impact",
                  "delivery will be retried until it succeeds", NULL);
    }
    main_loop_wake(n->deps.main_loop);
}

static void on_tested(void *arg, const struct notifier_result *r)
{
    const struct alerting *n = arg;
    notify_tested(n->notify, r->notifier, r->rejected, r->reason);
}

static void log_silence(const struct silence_request *request)
{
    if (!log_admit("token", access_name(request->client)))
        return;
    const struct actor by = request->client->actor;
    log_event(LOG_LEVEL_INFO, "silenced", "service", request->service, "duration", request->duration, ACTOR_LOG(by),
              NULL);
}

/* ── saved state ── */

static bool has_known_version(const void *value, size_t len)
{
    return len >= VERSION_LINE_LEN && memcmp(value, VERSION_LINE, VERSION_LINE_LEN) == 0;
}

static void log_unknown_version(const char *key, const char *impact)
{
    log_event(LOG_LEVEL_ERROR, "alert_state_unsupported", "key", key, "reason",
              "the saved value does not have format version " STATE_VERSION
              "; run the release of rollcalld that wrote it, or delete the key from the store",
              "impact", impact, NULL);
}

/* An empty value is a deletion. One of an unknown format version is logged, and ends the silence on this node. */
static void load_silence(struct alerting *n, const char *key, const void *value, size_t len)
{
    if (has_known_version(value, len)) {
        notify_load(n->notify, 0, key, (const char *)value + VERSION_LINE_LEN, len - VERSION_LINE_LEN);
        return;
    }
    if (len > 0)
        log_unknown_version(key, "the silence is left unchanged, but does not apply");
    notify_load(n->notify, 0, key, "", 0); /* Forget the previous silence, whose expiry would delete the key. */
}

/* An announcement of an unknown format version counts as empty, so this node may repeat the other's notifications. */
static void load_announcement(struct alerting *n, const char *node, const char *value, size_t len)
{
    if (!node_name_is_valid(node))
        return;
    size_t skipped = len;
    if (has_known_version(value, len))
        skipped = VERSION_LINE_LEN;
    n->has_announcement_changed = true;
    n->may_have_orphans = true;
    senders_load(&n->senders, node, value + skipped, len - skipped, n->deps.time->wall_us);
}

/* A report of an unknown format version counts as deleted, so its agent replaces it. */
static void load_host_report(struct alerting *n, const char *key, const char *value, size_t len)
{
    size_t skipped = has_known_version(value, len) ? VERSION_LINE_LEN : len;
    host_reports_load(n->host_reports, key + strlen(HOST_REPORT_KEY), value + skipped, len - skipped);
}

void alerting_load_value(struct alerting *n, const char *key, const void *value, size_t len)
{
    if (ascii_has_prefix(key, NOTIFY_SILENCE_KEY))
        load_silence(n, key, value, len);
    else if (ascii_has_prefix(key, HOST_REPORT_KEY))
        load_host_report(n, key, value, len);
    else if (ascii_has_prefix(key, SENDERS_KEY) && is_clustered(n))
        load_announcement(n, key + strlen(SENDERS_KEY), value, len);
}

/* What restore_state loads besides the silences. */
struct restore_scope {
    bool has_history;
    uint64_t notifiers; /* mask of those whose delivery state is loaded */
};

/* Loads a value of the history or of a notifier's delivery state. A value of an unknown format version is logged
 * instead, and stops this node from saving alert state. */
static void load_alert_state(struct alerting *n, const struct kv_entry *entry, struct restore_scope scope)
{
    const char *body = "";
    size_t len = 0;
    if (has_known_version(entry->data, entry->len)) {
        body = entry->data + VERSION_LINE_LEN;
        len = entry->len - VERSION_LINE_LEN;
    } else if (entry->len > 0) {
        log_unknown_version(entry->key, "the saved alerts and events are left unchanged, and new ones are not saved; "
                                        "notifications may be repeated");
        n->has_unknown_state = true;
        return;
    }
    if (scope.has_history)
        history_load(&n->history, entry->key, body, len);
    notify_load(n->notify, scope.notifiers, entry->key, body, len);
}

/* Called for each stored value. Copies it into the struct kv `arg`. */
static int gather(void *arg, const char *key, const void *value, size_t len)
{
    return kv_set(arg, key, value, len); /* a repeated key overwrites the earlier value */
}

static int by_key(const void *a, const void *b)
{
    return strcmp((*(const struct kv_entry *const *)a)->key, (*(const struct kv_entry *const *)b)->key);
}

/* Loads the silences and the values in `scope` from `all`. Works in the order of the keys,
 * which the history needs, and recomputes has_unknown_state. */
static void apply_state(struct alerting *n, const struct kv *all, struct restore_scope scope)
{
    const struct kv_entry **sorted = xcalloc(all->by_key.len, sizeof(*sorted));
    size_t count = 0;
    LIST_FOR_EACH (const struct kv_entry, entry, &all->values, link)
        sorted[count++] = entry;
    qsort(sorted, count, sizeof(*sorted), by_key);
    n->has_unknown_state = false;
    for (size_t i = 0; i < count; i++) {
        const struct kv_entry *entry = sorted[i];
        if (ascii_has_prefix(entry->key, NOTIFY_SILENCE_KEY))
            load_silence(n, entry->key, entry->data, entry->len);
        else if (ascii_has_prefix(entry->key, HOST_REPORT_KEY) && !n->has_begun)
            load_host_report(n, entry->key, entry->data, entry->len);
        else if (is_alert_state(entry->key))
            load_alert_state(n, entry, scope);
    }
    free(sorted);
}

/* Reads the silences and the values in `scope` from the store. If reading fails, logs a
 * warning and applies what has been read. */
static void restore_state(struct alerting *n, struct restore_scope scope)
{
    struct store *store = current_store(n);
    struct kv all;
    struct err e = {.code = 0};
    kv_init(&all);
    int rc = store->vtable->kv_load(store, gather, &all, &e);
    if (rc != 0) {
        const char *reason = e.text;
        if (reason[0] == '\0')
            reason = err_string(rc);
        log_event(LOG_LEVEL_WARN, "alert_state_lost", "reason", reason, "impact",
                  "notifications that were already delivered may be sent again", NULL);
    }
    apply_state(n, &all, scope);
    kv_fini(&all);
}

/* Applies the settings that the registry had before the alerts were loaded. */
static void load_settings(struct alerting *n)
{
    const struct registry_setting *setting;
    uint64_t cursor = 0;
    while ((setting = registry_next_setting(core_deps(n->deps.core)->registry, &cursor)) != NULL)
        notify_apply_setting(n->notify, setting, n->deps.time);
}

/* ── this node's role ── */

/* Tells the scheduler whether this node leads, and through which notifiers it sends. Loads the history at the first
 * call and whenever the node becomes the leader, and the delivery state of the notifiers that it takes over. The first
 * call also rebuilds the alerts of instances and services from the history. */
static void update_role(struct alerting *n)
{
    bool is_leader = n->deps.role->is_leader;
    bool becomes_leader = is_leader && !n->is_leader;
    uint64_t was_sending = notify_sending(n->notify);
    uint64_t sending = NOTIFY_ALL;
    if (is_clustered(n))
        sending = senders_choose(&n->senders, is_leader, was_sending, n->deps.time->mono_ms);

    const struct restore_scope scope = {.has_history = becomes_leader || !n->has_begun,
                                        .notifiers = sending & ~was_sending};
    bool has_new_clock = n->skew_ms != n->deps.time->skew_ms; /* Silences may have ended too early. */
    uint64_t newest = newest_event_number(n);
    if (scope.has_history || scope.notifiers != 0 || has_new_clock)
        restore_state(n, scope);
    if (newest_event_number(n) != newest) /* The process that saved these events has logged them. */
        n->logged = newest_event_number(n);

    if (!n->has_begun)
        alert_tracker_recall(n->tracker, n->deps.time->wall_us);
    if (!n->has_begun || has_new_clock)
        load_settings(n);

    n->skew_ms = n->deps.time->skew_ms;
    n->has_begun = true;
    n->is_leader = is_leader;
    notify_set_leader(n->notify, is_leader);
    notify_set_sending(n->notify, sending, n->deps.time);
}

/* Saves this node's announcement, unless the store has it. */
static void announce(struct alerting *n)
{
    char key[KV_KEY_MAX];
    struct buf text = {0};
    announcement_write(n->notify, &n->failures, &text);
    n->has_announcement_changed = false;
    if (!senders_is_announced(&n->senders, buf_cstr(&text), text.len)) {
        snprintf(key, sizeof(key), SENDERS_KEY "%s", n->deps.node_name);
        on_save(n, key, text.data, text.len);
        senders_load(&n->senders, n->deps.node_name, buf_cstr(&text), text.len, n->deps.time->wall_us);
        n->may_have_orphans = true;
    }
    buf_fini(&text);
}

struct orphans {
    const struct senders *senders;
    struct kv keys;
};

/* Called for each stored value. Notes its key in the struct orphans `arg` if no node has its notifier. */
static int find_orphan(void *arg, const char *key, const void *value, size_t len)
{
    struct orphans *orphans = arg;
    char id[NOTIFY_NOTIFIER_ID_MAX + 1];
    unsigned index;
    if (len == 0 || !notify_parse_key(key, id, &index) || senders_has_notifier(orphans->senders, id))
        return 0;
    return kv_set(&orphans->keys, key, "", 0);
}

/* Deletes the delivery state of the notifiers that no node has any more. If one of them came back, it would take
 * today's alerts for those that it sent long ago. */
static void delete_orphans(struct alerting *n)
{
    struct store *store = current_store(n);
    struct orphans orphans = {.senders = &n->senders};
    kv_init(&orphans.keys);
    if (store->vtable->kv_load(store, find_orphan, &orphans, NULL) == 0) {
        LIST_FOR_EACH (const struct kv_entry, entry, &orphans.keys.values, link)
            on_save(n, entry->key, NULL, 0);
        n->may_have_orphans = false;
    }
    kv_fini(&orphans.keys);
}

/* Exchanges alerts and notifiers with the other nodes, and takes over or gives up notifiers accordingly. */
static void coordinate(struct alerting *n)
{
    if (n->deps.time->mono_ms >= n->failures_ms) { /* The cluster's heartbeats wake the loop. */
        n->failures_ms = n->deps.time->mono_ms + FAILURES_MS;
        senders_note_failures(&n->senders);
        buf_reset(&n->failures);
        announcement_write_failures(n->notify, &n->failures);
        n->has_announcement_changed = true;
    }
    if (n->has_announcement_changed)
        announce(n);
    update_role(n);
    senders_raise_alerts(&n->senders, n->deps.time->wall_us);
    if (n->is_leader && n->may_have_orphans)
        delete_orphans(n);
    if (notify_sending(n->notify) != n->senders.wanted) /* A takeover is waiting. */
        n->is_check_pending = true;
}

uint64_t alerting_notifiers_of(const struct alerting *n, const char *node)
{
    return senders_notifiers_of(&n->senders, node);
}

/* ── self-checks ── */

void alerting_report(struct alerting *n, const struct condition *c)
{
    const struct alert_table *alerts = alert_tracker_table(n->tracker);
    uint64_t n_changes = alerts->n_changes;
    alert_tracker_condition(n->tracker, c, n->deps.time->wall_us);
    if ((!c->is_cluster_wide || c->is_delegated) && alerts->n_changes != n_changes)
        n->has_announcement_changed = true;
}

void alerting_delegate(struct alerting *n, const struct condition *c)
{
    char subject[ANNOUNCED_SUBJECT_SIZE];
    struct condition named = *c;
    if (is_clustered(n)) {
        snprintf(subject, sizeof(subject), "%s of node %s", c->subject, n->deps.node_name);
        named.subject = subject;
        named.names_node = named.is_cluster_wide = named.is_delegated = true;
    }
    alerting_report(n, &named);
}

/* Reports the condition of a certificate. In a cluster, the subject names the node, because each has its own.
 * A name with an endpoint is that of another program's certificate, which the node has only seen. */
static void report_certificate(void *arg, const struct condition *c)
{
    struct alerting *n = arg;
    char subject[CERTIFICATE_NAME_MAX + sizeof(" of node ") + NODE_NAME_MAX];
    struct condition named = *c;
    if (is_clustered(n)) {
        bool has_endpoint = strchr(c->subject, ':') != NULL;
        const char *relation = has_endpoint ? "seen by" : "of node";
        snprintf(subject, sizeof(subject), "%s %s %s", c->subject, relation, n->deps.node_name);
        named.subject = subject;
        named.names_node = true;
    }
    alerting_report(n, &named);
}

void alerting_check_certificate(void *alerting, const char *name, const char *file, uint64_t expiry_us)
{
    struct alerting *n = alerting;
    certificates_report(&n->certificates, name, file, expiry_us, n->deps.time->wall_us);
    if (certificates_expiring(&n->certificates, n->deps.time->wall_us) > 0)
        n->certificate_check_ms = clock_earlier(n->certificate_check_ms, n->deps.time->mono_ms + RENEWAL_CHECK_MS);
}

static void check_certificates(struct alerting *n)
{
    n->certificate_check_ms = n->deps.time->mono_ms + CERTIFICATE_CHECK_MS;
    certificates_begin_round(&n->certificates);
    n->deps.daemon.emit(n->deps.daemon.arg, MODULE_CERTIFICATE_CHECK);
    certificates_end_round(&n->certificates);
}

/* Raises an alert while the local store is failing, and another while it reports damage. Does nothing for a shared
 * store, which the cluster module checks. */
static void check_local_store(struct alerting *n)
{
    struct store *store = current_store(n);
    struct store_status now = {.writes = 0};
    if (store->vtable->is_shared || store->vtable->status == NULL)
        return;
    store->vtable->status(store, &now);
    const char *reason = now.error[0] != '\0' ? now.error : NULL;
    alerting_report(n, &(struct condition){.subject = "store", .severity = SEVERITY_CRITICAL, .reason = reason});
    const char *damage = now.damage[0] != '\0' ? now.damage : NULL;
    alerting_report(n, &(struct condition){.subject = "store file", .severity = SEVERITY_CRITICAL, .reason = damage});
}

static void report_host(void *arg, const struct client_host *host)
{
    const struct alerting *n = arg;
    alert_tracker_judge_host(n->tracker, host->address, n->deps.time->wall_us);
}

static void check_hosts(struct alerting *n)
{
    char reason[ERR_TEXT_MAX];
    struct registry *registry = core_deps(n->deps.core)->registry;
    const struct silent_counts counts = registry_silent_counts(registry);
    struct condition c = {.subject = "registration", .severity = SEVERITY_CRITICAL, .is_cluster_wide = true};
    if (counts.is_mass) {
        const char *cause = "a blocked registration port, a change of tokens, or a failure of the network or the hosts";
        if (certificates_have_expired(&n->certificates, n->deps.time->wall_us))
            cause = "an expired certificate";
        snprintf(reason, sizeof(reason), "at least %u of %u hosts have stopped renewing; the likely cause is %s",
                 counts.n_silent, counts.n_hosts, cause);
        c.reason = reason;
    }
    alerting_report(n, &c);
    registry_report_hosts(registry, report_host, n);
}

/* Checks the store and the hosts, and has the other modules check themselves and, when due, their certificates. A call
 * within SELF_CHECK_MS of the last check only sets is_check_pending. Every state change wakes the event loop, so an
 * idle server needs no periodic check. */
static void run_self_checks(struct alerting *n)
{
    uint64_t now_ms = n->deps.time->mono_ms;
    n->is_check_pending = now_ms < n->check_ms;
    if (n->is_check_pending)
        return;
    n->check_ms = now_ms + SELF_CHECK_MS;
    check_local_store(n);
    check_hosts(n);
    n->deps.daemon.emit(n->deps.daemon.arg, MODULE_SELF_CHECK);
    if (now_ms >= n->certificate_check_ms)
        check_certificates(n);
    if (is_clustered(n))
        coordinate(n);
}

/* ── module ── */

/* Gets the secret of a password_file or secret_file option: from the shared settings, or else from the file. */
static int load_secret(const char *value, const char *option, char **out, struct err *flaw, struct err *e)
{
    if (!shared_is_content(value))
        return password_load(value, option, out, flaw, e);
    *out = shared_content_decode(value);
    return 0;
}

/* Reads each notifier's password and signing secret from their files into the configuration. Sets *files to the
 * configuration, so that `unload` can free them. Returns 0 or the first error. */
static int load(struct config *c, void **files, struct err *e)
{
    struct config_notify *to = config_values(c, &notify_section)->items;
    *files = c;
    for (size_t i = 0; i < notify_config_count(c); i++) {
        struct err reason;
        int rc = load_secret(to[i].password_file, "password_file", &to[i].password, &c->local_flaw, &reason);
        if (rc == 0)
            rc = load_secret(to[i].secret_file, "secret_file", &to[i].secret, &c->local_flaw, &reason);
        if (rc != 0)
            return err_in_file(e, rc, reason.file, reason.os_errno, "[notify %.63s] %s", to[i].name, reason.text);
    }
    return 0;
}

/* Frees the passwords and secrets that `load` has read into the configuration, which may be NULL. */
static void unload(void *config)
{
    const struct config *c = config;
    for (size_t i = 0; c != NULL && i < notify_config_count(c); i++) {
        secret_free(notify_config(c)[i].password);
        secret_free(notify_config(c)[i].secret);
    }
}

void notify_module_start(struct alerting *n, const struct notify_module_deps *deps)
{
    const struct notify_callbacks callbacks = {.arg = n,
                                               .send = on_send,
                                               .save = on_save,
                                               .submit = on_submit,
                                               .minute = on_minute,
                                               .log_silence = log_silence};
    const struct notifiers_deps notifiers = {.loop = deps->loop,
                                             .sender = deps->node_name,
                                             .own_address = deps->default_address,
                                             .sent = on_sent,
                                             .tested = on_tested,
                                             .arg = n};
    n->deps = *deps;

    n->certificates.report = report_certificate;
    n->certificates.arg = n;
    n->certificates.node = deps->node_name;
    n->notifiers = notifiers_new(&notifiers);

    n->tracker = alert_tracker_new(HISTORY, random_u64(), core_deps(deps->core)->registry);
    n->notify = notify_new(&callbacks, n->tracker, deps->node_name);
    history_init(&n->history, n->tracker, &(struct history_callbacks){.arg = n, .save = on_save});
    n->host_reports = host_reports_new(&(struct host_reports_deps){.registry = core_deps(deps->core)->registry,
                                                                   .tracker = n->tracker,
                                                                   .nodes = deps->nodes,
                                                                   .time = deps->time,
                                                                   .hash_key = random_u64(),
                                                                   .save = on_save,
                                                                   .arg = n});

    if (is_clustered(n)) {
        notify_join_cluster(n->notify);
        senders_init(&n->senders, n->notify, deps->nodes);
    }
}

/* Applies the [notify] sections to the transports and then to the scheduler. After an error, neither has changed. */
static int configure(void *self, const struct module_settings *settings, struct err *e)
{
    struct alerting *n = self;
    const struct config *c = settings->config;
    int rc = notifiers_configure(n->notifiers, c, e);
    if (rc != 0)
        return rc;
    notify_configure(n->notify, notify_config(c), notify_config_count(c), n->deps.time);
    n->has_announcement_changed = true;
    n->check_ms = 0; /* A changed notifier may now be another node's to send. */
    return 0;
}

/* Has the certificates checked, which the reload may have replaced. */
static void reloaded(void *self, const struct module_settings *settings)
{
    ((struct alerting *)self)->certificate_check_ms = 0;
}

/* Returns false while this node is still joining its cluster, and once an upgrade has handed the registry to a new
 * process. Alerts are not processed then. */
static bool is_active(const struct alerting *n)
{
    return n->deps.lifecycle->upgrade != UPGRADE_HANDED_OVER && !n->deps.role->is_joining;
}

/* A node that has waited long for etcd sends that one alert. */
static bool reports_wait(const struct alerting *n)
{
    return n->deps.role->is_joining && n->deps.lifecycle->upgrade != UPGRADE_HANDED_OVER &&
           alerts_find(alert_tracker_table(n->tracker), NULL, CONDITION_ETCD) != NULL;
}

/* Logs the services that have gone down or come up since the last call. The changes of instances are logged anyway. All
 * services share one budget, because a client can create any number of them. */
static void log_outages(struct alerting *n)
{
    const struct alert_event *event;
    while ((event = alert_history_next(n->tracker, n->logged)) != NULL) {
        const char *name = alert_kind_name(event->kind);
        n->logged = event->number;
        if (event->kind == ALERT_SERVICE_DOWN && log_admit("kind", name))
            log_event(LOG_LEVEL_WARN, name, "service", event->service, "reason", event->reason, NULL);
        else if (event->kind == ALERT_SERVICE_UP && log_admit("kind", name))
            log_event(LOG_LEVEL_INFO, name, "service", event->service, NULL);
    }
}

/* Does the work of one event loop iteration: follows the leadership, runs the self-checks, sends due notifications and,
 * on the leader, saves the history. Announces new alert events to the other modules. */
static void process_alerts(struct alerting *n)
{
    if (!n->has_begun || n->is_leader != n->deps.role->is_leader)
        update_role(n);
    run_self_checks(n);
    host_reports_tick(n->host_reports, n->is_leader);
    notify_tick(n->notify, n->deps.time);
    n->history_ms = UINT64_MAX;
    if (n->is_leader)
        n->history_ms = history_tick(&n->history, n->deps.time);
    log_outages(n);
    uint64_t newest = newest_event_number(n);
    if (newest > n->seen) {
        n->seen = newest;
        n->deps.daemon.emit(n->deps.daemon.arg, MODULE_HISTORY_CHANGED);
    }
}

/* Saves at once the delivery state of the notifiers through which this node sends and, on the leader, the history. */
static void save_state(struct alerting *n)
{
    if (n->has_begun)
        notify_flush(n->notify, n->deps.time);
    if (n->is_leader)
        history_flush(&n->history);
}

/* Processes alerts after each round of registry changes, loads the saved state once the registry is restored, and saves
 * the state before the store is released. */
static void on_event(void *self, enum module_event event)
{
    struct alerting *n = self;
    if (event == MODULE_RESTORED)
        alert_tracker_resume(n->tracker, n->deps.time->wall_us);
    if (event == MODULE_AFTER_CORE && is_active(n))
        process_alerts(n);
    else if (event == MODULE_AFTER_CORE && reports_wait(n))
        notify_tick(n->notify, n->deps.time);
    else if (event == MODULE_RESTORED && is_active(n))
        update_role(n);
    else if (event == MODULE_SAVE)
        save_state(n);
}

/* Called for every registry change. Raises or resolves the alerts of its instance and its service. */
static void on_change(void *self, const struct registry_change *change)
{
    struct alerting *n = self;
    alert_tracker_change(n->tracker, change, n->deps.time->wall_us);
}

static void on_setting(void *self, const struct registry_setting *setting)
{
    struct alerting *n = self;
    notify_apply_setting(n->notify, setting, n->deps.time);
}

/* Returns the monotonic time of the next notification work, history write or self-check, or UINT64_MAX while alerts are
 * not processed. */
static uint64_t next_ms(const void *self)
{
    const struct alerting *n = self;
    if (!is_active(n))
        return reports_wait(n) ? notify_next_ms(n->notify) : UINT64_MAX;
    uint64_t check_ms = n->is_check_pending ? n->check_ms : n->certificate_check_ms;
    check_ms = clock_earlier(check_ms, host_reports_next_ms(n->host_reports));
    return clock_earlier(clock_earlier(notify_next_ms(n->notify), n->history_ms), check_ms);
}

static void collect(const void *self, struct metric_sink *sink)
{
    const struct alerting *n = self;
    notify_collect(n->notify, sink);
    certificates_collect(&n->certificates, n->deps.time->wall_us, sink);
}

/* Frees the notifiers, which cancels their deliveries. With a local store, then saves the alert state; a cluster node
 * has done so before it left the cluster. */
static void stop(void *self)
{
    struct alerting *n = self;
    notifiers_free(n->notifiers);
    if (!current_store(n)->vtable->is_shared) /* a node saves its state before it leaves the cluster */
        save_state(n);
}

static void fini(void *self)
{
    struct alerting *n = self;
    if (n->senders.nodes != NULL)
        senders_fini(&n->senders);
    buf_fini(&n->failures);
    host_reports_free(n->host_reports);
    notify_free(n->notify);
    alert_tracker_free(n->tracker);
}

const struct module notify_module = {
    .size = sizeof(struct alerting),
    .load = load,
    .unload = unload,
    .configure = configure,
    .reloaded = reloaded,
    .on_event = on_event,
    .on_change = on_change,
    .on_setting = on_setting,
    .next_ms = next_ms,
    .collect = collect,
    .stop = stop,
    .fini = fini,
};
