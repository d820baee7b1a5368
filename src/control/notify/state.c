/* Saves each notifier's delivered and pending alerts for the next process or sender. There is one line per alert, split
 * over as many store values as needed.
 *
 *     all/notify/ops/00
 *                      3 0 1 3588300000000002 1797715814000000 1797715814000000 2 3 web a-1 http://:80/: HTTP 500
 *                      │ └ the event (control/alerts/alert_line.h), with the alert's severity and start time
 *                      └ flags: 1 notified, 2 due; 0 while the grouping window is open.
 *                        The bits from 4 on are the mail recipients that have missed the alert.
 *
 * The state is saved when a window opens, when it closes, after delivery, and while alerts change, at a rate of
 * one value per second. Each event loop iteration writes one value. An alert that changes during a save moves to
 * the end of the list, and if it appears twice, the later line wins. Such alerts get one more value and otherwise wait
 * for the next save, because sending waits for the save to end.
 *
 * After loading, alert_tracker_verify checks which alerts are still active. Unparsable lines are skipped, which may
 * duplicate a notification.
 *
 * The state is not saved for each alert, which would add a thousand writes during a rack failure, when the store is
 * busiest. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "control/alerts/alert_line.h"
#include "control/notify/private.h"

#define WRITE_MS 1000 /* pause after a save, for each of its values, unless a window closes or a message is delivered */
enum { FLAG_NOTIFIED = 1, FLAG_DUE = 2, FLAG_RECIPIENTS_SHIFT = 2 };

/* Stores part `index` of the notifier's delivery state. A `len` of 0 deletes that part. Does nothing if
 * another node sends through the notifier, and so owns these keys. */
static void save_value(struct notify *n, const struct notify_receiver *from, uint32_t index, const char *value,
                       size_t len)
{
    char key[sizeof(NOTIFY_STATE_KEY "/4294967295") + NOTIFY_NOTIFIER_ID_MAX];
    if ((n->sending & from->bit) == 0)
        return;
    snprintf(key, sizeof(key), NOTIFY_STATE_KEY "%s/%02" PRIu32, from->id, index);
    n->callbacks.save(n->callbacks.arg, key, value, len);
}

/* Returns true if the alert stays out of the saved state. All nodes have the alert of an etcd outage, and the one that
 * has reported it reports its end. Unless this process is ending, a new sender would report that a second time. */
static bool is_kept_here(const struct notify *n, const struct alert *alert)
{
    const struct alert_event *event = &alert->newest->event;
    bool is_etcd_outage = event->service == NULL && strcmp(event->subject, CONDITION_ETCD) == 0;
    return is_etcd_outage && !n->is_flushing;
}

/* Appends the alert's line of the notifier's saved state. Appends nothing if another node sends the alert, or if the
 * notifier has neither received it nor has yet to receive it. */
static void write_alert_line(const struct notify *n, const struct notify_receiver *from, const struct alert *alert,
                             struct buf *out)
{
    if ((notify_responsibility(n, alert) & from->bit) == 0 || is_kept_here(n, alert))
        return;
    uint64_t flags = (uint64_t)deferred_get(from, alert) << FLAG_RECIPIENTS_SHIFT;
    if ((alert->notified & from->bit) != 0)
        flags |= FLAG_NOTIFIED;
    if ((alert->due & from->bit) != 0)
        flags |= FLAG_DUE;
    if (flags == 0 && (notify_unreported(n, alert) & from->bit) == 0)
        return;
    struct alert_event event = alert->newest->event;
    event.severity = alert->severity;
    event.since_us = alert->began_us;
    if (flags == FLAG_NOTIFIED) /* The reason has been delivered, so save the space. */
        event.reason = "";
    buf_printf(out, "%" PRIu64 " ", flags);
    alert_line_write(&event, out);
}

/* Saves `value` as the next part of the notifier's state, and advances to the following part. Skips the write if the
 * hash shows that the store already has the value. */
static void save_next_value(struct notify *n, struct notify_receiver *from, struct buf *value)
{
    struct notifier_values *v = &from->values;
    uint64_t hash = hash_bytes(value->data, value->len, n->alerts->hash_key);
    if (hash != v->hashes[v->next])
        save_value(n, from, v->next, buf_cstr(value), value->len);
    v->hashes[v->next] = hash;
    v->next++;
}

/* Performs one step of saving the notifier's state: writes as many of the remaining alerts as fit into one store value.
 * After the last step, clears is_writing and deletes the stored values that are no longer used. */
static void continue_save(struct notify *n, struct notify_receiver *from)
{
    struct notifier_values *v = &from->values;
    struct buf value = {0};
    struct alert *alert = alerts_since(n->alerts, v->after);
    bool has_only_new_changes = alert != NULL && alert->change > v->end;
    while (alert != NULL && value.len + ALERT_LINE_MAX <= NOTIFY_VALUE_MAX) {
        write_alert_line(n, from, alert, &value);
        v->after = alert->change;
        alert = alerts_next(n->alerts, alert);
    }

    if (value.len > 0)
        save_next_value(n, from, &value);
    else
        v->hashes[v->next] = 0;
    buf_fini(&value);

    v->is_writing = alert != NULL && v->next < VALUES_MAX && !has_only_new_changes;
    if (v->is_writing) {
        v->n_stored = MAX(v->n_stored, v->next);
        return;
    }
    for (uint32_t i = v->next; i < v->n_stored; i++)
        save_value(n, from, i, NULL, 0);
    v->n_stored = v->next;
}

uint64_t notify_next_save_ms(const struct notify_receiver *from)
{
    if (from->values.is_writing)
        return 0;
    if (from->values.is_dirty)
        return from->values.next_ms;
    return NEVER_MS;
}

bool notify_save(struct notify *n, const struct loop_time *t)
{
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        struct notify_receiver *from = &n->notifiers[i];
        if (from->config == NULL || notify_next_save_ms(from) > t->mono_ms)
            continue;
        struct notifier_values *v = &from->values;
        if (!v->is_writing) { /* Begin a new save. */
            v->is_dirty = false;
            v->next_ms = t->mono_ms + WRITE_MS;
            v->after = 0;
            v->end = n->alerts->n_changes;
            v->next = 0;
        }
        continue_save(n, from);
        bool is_hurried = v->next_ms == 0; /* Another save must follow at once. */
        if (!is_hurried)
            v->next_ms = t->mono_ms + (uint64_t)WRITE_MS * MAX(v->next, 1);
        return true;
    }
    return false;
}

void notify_flush(struct notify *n, const struct loop_time *t)
{
    while (!notify_evaluate(n, t)) {
    }
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++)
        notify_save_soon(&n->notifiers[i]);
    n->is_flushing = true;
    while (notify_save(n, t)) {
    }
    n->is_flushing = false;
}

void notify_delete_state(struct notify *n, struct notify_receiver *from)
{
    for (uint32_t i = 0; i < from->values.n_stored; i++)
        save_value(n, from, i, NULL, 0);
    from->values = (struct notifier_values){.n_stored = 0};
}

/* ── loading ── */

/* Restores an alert from a saved line, together with whether the notifier has received it and whether it is due.
 * Ignores an invalid line. Modifies `line`. */
static void restore_line(struct notify *n, struct notify_receiver *to, char *line)
{
    uint64_t flags;
    int flags_len = 0;
    if (sscanf(line, "%" SCNu64 " %n", &flags, &flags_len) != 1)
        return;
    struct alert_event event;
    if (!alert_line_parse(line + flags_len, &event) || alert_kind_is_notice(event.kind))
        return;

    /* write_alert_line has put the severity and the start time of the alert into the event. */
    enum alert_severity severity = event.severity;
    uint64_t began_us = event.since_us;
    if (!alert_kind_is_failure(event.kind))
        event.severity = SEVERITY_INFO;
    struct alert *alert = alert_tracker_restore(n->tracker, &event, began_us, severity);

    bool is_due = (flags & FLAG_DUE) != 0;
    notify_set_bit(&alert->notified, to, (flags & FLAG_NOTIFIED) != 0);
    notify_set_bit(&alert->due, to, is_due);
    if (is_due)
        to->has_due = true;

    uint64_t configured = (UINT64_C(1) << to->config->n_to) - 1;
    deferred_set(to, alert, (uint32_t)(flags >> FLAG_RECIPIENTS_SHIFT & configured));
    if (deferred_get(to, alert) != 0)
        to->turn_ms = 0;
}

/* Restores the alerts in part `index` of a notifier's saved state, and records that the store has this part. */
static void restore_value(struct notify *n, struct notify_receiver *to, unsigned index, const char *value, size_t len)
{
    const char *at = value;
    char line[ALERT_LINE_MAX];
    to->values.n_stored = MAX(to->values.n_stored, index + 1);
    while (alert_line_next(&at, value + len, line, ALERT_LINE_MAX))
        restore_line(n, to, line);
}

bool notify_parse_key(const char *key, char id[NOTIFY_NOTIFIER_ID_MAX + 1], unsigned *index)
{
    _Static_assert(NOTIFY_NOTIFIER_ID_MAX == 72, "the format below has this width");
    int end = 0;
    if (sscanf(key, NOTIFY_STATE_KEY "%72[^/]/%u%n", id, index, &end) != 2)
        return false;
    return key[end] == '\0' && *index < VALUES_MAX;
}

void notify_load(struct notify *n, uint64_t notifiers, const char *key, const void *value, size_t len)
{
    if (ascii_has_prefix(key, NOTIFY_SILENCE_KEY)) {
        silence_restore(n, SILENCE_IN_KV, key + strlen(NOTIFY_SILENCE_KEY), value, len);
        return;
    }
    char id[NOTIFY_NOTIFIER_ID_MAX + 1];
    unsigned index;
    if (!notify_parse_key(key, id, &index))
        return;
    uint64_t bit = notify_bit_of(n, id) & notifiers;
    if (bit != 0)
        restore_value(n, &n->notifiers[__builtin_ctzll(bit)], index, value, len);
}
