/* Saves and loads the values that alerting keeps in the store. If the store fails to save the delivery state, a
 * notification may be repeated after a restart.
 *
 * Every saved value starts with VERSION_LINE, which this file adds and removes. A value with another first line is not
 * loaded, and stays in the store as it is. */
#include "control/notify/io/alerting.h"

#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "base/must.h"
#include "base/text/ascii.h"
#include "base/xalloc.h"

#define STATE_VERSION    "1" /* covers history.h, state.c, silence.c, announcement.h and host_reports.c */
#define VERSION_LINE     "version " STATE_VERSION "\n"
#define VERSION_LINE_LEN (sizeof(VERSION_LINE) - 1)
#define SAVED_VALUE_MAX  (VERSION_LINE_LEN + NOTIFY_VALUE_MAX)

_Static_assert(HISTORY_CHUNK <= NOTIFY_VALUE_MAX && SAVED_VALUE_MAX <= KV_VALUE_MAX, "a saved value must fit");

static bool is_history(const char *key)
{
    return kv_is_history(key) || strcmp(key, HISTORY_PAUSE_KEY) == 0;
}

static bool is_alert_state(const char *key)
{
    return is_history(key) || ascii_has_prefix(key, NOTIFY_STATE_KEY);
}

void alerting_save(void *arg, const char *key, const void *value, size_t len)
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
    struct store *store = alerting_store(n);
    /* Errors are ignored: at worst, a notification is repeated after a restart. */
    if (store->vtable->kv_put(store, key, saved, saved_len) == 0)
        main_loop_wake(n->deps.main_loop); /* the store writes queued values only when the event loop polls it */
}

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

/* Follows the history that the leader writes. The leader itself only has to learn that the store has lost a chunk. */
static void follow_history(struct alerting *n, const char *key, const char *value, size_t len)
{
    if (!n->has_begun)
        return;
    if (len == 0)
        history_load(&n->history, key, "", 0);
    else if (!n->is_leader && has_known_version(value, len))
        history_load(&n->history, key, value + VERSION_LINE_LEN, len - VERSION_LINE_LEN);
}

void alerting_load_value(struct alerting *n, const char *key, const void *value, size_t len)
{
    if (is_history(key))
        follow_history(n, key, value, len);
    else if (ascii_has_prefix(key, NOTIFY_SILENCE_KEY))
        load_silence(n, key, value, len);
    else if (ascii_has_prefix(key, HOST_REPORT_KEY))
        load_host_report(n, key, value, len);
    else if (ascii_has_prefix(key, SENDERS_KEY) && alerting_is_clustered(n))
        load_announcement(n, key + strlen(SENDERS_KEY), value, len);
}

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
    if (scope.has_history)
        history_reset(&n->history);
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

void alerting_restore(struct alerting *n, struct restore_scope scope)
{
    struct store *store = alerting_store(n);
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

void alerting_delete_orphans(struct alerting *n)
{
    struct store *store = alerting_store(n);
    struct orphans orphans = {.senders = &n->senders};
    kv_init(&orphans.keys);
    if (store->vtable->kv_load(store, find_orphan, &orphans, NULL) == 0) {
        LIST_FOR_EACH (const struct kv_entry, entry, &orphans.keys.values, link)
            alerting_save(n, entry->key, NULL, 0);
        n->may_have_orphans = false;
    }
    kv_fini(&orphans.keys);
}
