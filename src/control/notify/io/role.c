/* Follows this server's part in alerting. A standalone server sends its own notifications; in a cluster, see
 * control/notify/senders.h. */
#include "control/notify/io/alerting.h"

#include <stdio.h>

#include "control/notify/announcement.h"

#define FAILURES_MS 5000 /* Output can change with every probe, and each announcement is a write. */

/* Applies the settings that the registry had before the alerts were loaded. */
static void load_settings(struct alerting *n)
{
    const struct registry_setting *setting;
    uint64_t cursor = 0;
    while ((setting = registry_next_setting(core_deps(n->deps.core)->registry, &cursor)) != NULL)
        notify_apply_setting(n->notify, setting, n->deps.time);
}

void alerting_update_role(struct alerting *n)
{
    bool is_leader = n->deps.role->is_leader;
    bool becomes_leader = is_leader && !n->is_leader;
    uint64_t was_sending = notify_sending(n->notify);
    uint64_t sending = NOTIFY_ALL;
    if (alerting_is_clustered(n))
        sending = senders_choose(&n->senders, is_leader, was_sending, n->deps.time->mono_ms);

    const struct restore_scope scope = {.has_history = becomes_leader || !n->has_begun,
                                        .notifiers = sending & ~was_sending};
    bool has_new_clock = n->skew_ms != n->deps.time->skew_ms; /* Silences may have ended too early. */
    if (scope.has_history || scope.notifiers != 0 || has_new_clock)
        alerting_restore(n, scope);
    if (!n->has_begun) /* The process that saved these events has logged them. */
        n->logged = alert_history_last(n->tracker);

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
        alerting_save(n, key, text.data, text.len);
        senders_load(&n->senders, n->deps.node_name, buf_cstr(&text), text.len, n->deps.time->wall_us);
        n->may_have_orphans = true;
    }
    buf_fini(&text);
}

void alerting_coordinate(struct alerting *n)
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
    alerting_update_role(n);
    senders_raise_alerts(&n->senders, n->deps.time->wall_us);
    if (n->is_leader && n->may_have_orphans)
        alerting_delete_orphans(n);
    if (notify_sending(n->notify) != n->senders.wanted) /* A takeover is waiting. */
        n->is_check_pending = true;
}

uint64_t alerting_notifiers_of(const struct alerting *n, const char *node)
{
    return senders_notifiers_of(&n->senders, node);
}
