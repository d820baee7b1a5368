/* Saves each notifier's delivered and pending alerts for the next process or leader. There is one line per alert, split
 * over as many store values as needed.
 *
 *     notify/ops/00    3 0 1 3588300000000002 1797715814000000 1797715814000000 2 3 web a-1 http://:80/: HTTP 500
 *                      │ └ the event (notify/alert_line.h), with the alert's severity and start time
 *                      └ flags: 1 notified, 2 due; 0 while the grouping window is open
 *
 * The state is saved when a window opens, when it closes, after delivery, and once per second while alerts change,
 * regardless of their number. Each event loop iteration writes one value. An alert that changes during a save moves to
 * the end of the list, so none is missed; if it appears twice, the later line wins.
 *
 * After loading, alert_tracker_verify checks which alerts are still active. Unparsable lines, such as those of another
 * version, are skipped, which may duplicate a notification. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "notify/alert_line.h"
#include "notify/private.h"

#define WRITE_MS 1000 /* minimum interval between saves, except when a window closes or a message is delivered */
enum { FLAG_NOTIFIED = 1, FLAG_DUE = 2 };

static void save_value(struct notify *n, const struct notify_receiver *from, uint32_t index, const char *value,
                       size_t len)
{
    char key[sizeof("notify//") + CONFIG_NOTIFY_NAME_MAX + 10];
    snprintf(key, sizeof(key), "notify/%s/%02" PRIu32, from->name, index);
    n->callbacks.save(n->callbacks.arg, key, value, len);
}

static void write_line(const struct alert *p, int flags, struct buf *out)
{
    struct alert_event x = p->newest->event;
    x.severity = p->severity;
    x.since_us = p->began_us;
    x.reason = flags != FLAG_NOTIFIED ? x.reason : "";
    buf_printf(out, "%d ", flags);
    alert_line_write(&x, out);
}

/* Writes the next store value of the notifier's state. After the last one, deletes values that are no longer used. */
static void write_value(struct notify *n, struct notify_receiver *from)
{
    struct notifier_values *v = &from->values;
    struct buf value;
    buf_init(&value, 0);
    struct alert *p = alerts_since(n->alerts, v->after);
    for (; p != NULL && value.len + ALERT_LINE_MAX <= NOTIFY_VALUE_MAX; p = alerts_next(n->alerts, p)) {
        int flags = (p->notified & from->bit ? FLAG_NOTIFIED : 0) | (p->due & from->bit ? FLAG_DUE : 0);
        v->after = p->change;
        if (notify_is_responsible(n, p) && (flags != 0 || (notify_unreported(n, p) & from->bit) != 0))
            write_line(p, flags, &value);
    }
    uint64_t hash = value.len > 0 ? hash_bytes(value.data, value.len, n->alerts->hash_key) : 0;
    if (value.len > 0 && !value.failed && hash != v->hashes[v->next])
        save_value(n, from, v->next, buf_cstr(&value), value.len);
    v->hashes[v->next] = hash;
    v->next += value.len > 0;
    buf_fini(&value);
    v->is_writing = p != NULL && v->next < VALUES_MAX;
    for (uint32_t i = v->next; !v->is_writing && i < v->n; i++)
        save_value(n, from, i, NULL, 0);
    v->n = v->is_writing && v->n > v->next ? v->n : v->next;
}

uint64_t notify_save_ms(const struct notify_receiver *from)
{
    return from->values.is_writing ? 0 : from->values.is_dirty ? from->values.next_ms : NEVER_MS;
}

bool notify_save(struct notify *n, const struct loop_time *t)
{
    size_t i = 0;
    while (i < CONFIG_NOTIFY_MAX && (n->notifiers[i].config == NULL || notify_save_ms(&n->notifiers[i]) > t->mono_ms))
        i++;
    if (i == CONFIG_NOTIFY_MAX)
        return false;
    struct notifier_values *v = &n->notifiers[i].values;
    if (!v->is_writing) {
        v->is_dirty = false;
        v->next_ms = t->mono_ms + WRITE_MS;
        v->after = v->next = 0;
    }
    write_value(n, &n->notifiers[i]);
    return true;
}

void notify_flush(struct notify *n, const struct loop_time *t)
{
    while (!notify_evaluate(n, t)) {
    }
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++)
        n->notifiers[i].values.next_ms = 0;
    while (notify_save(n, t)) {
    }
}

void notify_delete_state(struct notify *n, struct notify_receiver *from)
{
    for (uint32_t i = 0; i < from->values.n; i++)
        save_value(n, from, i, NULL, 0);
    from->values = (struct notifier_values){.n = 0};
}

/* ── loading ── */

static void restore_line(struct notify *n, struct notify_receiver *to, char *line)
{
    int flags, at = 0;
    struct alert_event x;
    if (sscanf(line, "%d %n", &flags, &at) != 1 || !alert_line_parse(line + at, &x))
        return;
    enum alert_severity severity = x.severity;
    uint64_t began_us = x.since_us;
    if (alert_kind_is_failure(x.kind))
        x.since_us = 0;
    else
        x.severity = SEVERITY_INFO;
    struct alert *p = alert_tracker_restore(n->tracker, &x, began_us, severity);
    if (p == NULL)
        return;
    p->notified = flags & FLAG_NOTIFIED ? p->notified | to->bit : p->notified & ~to->bit;
    p->due = flags & FLAG_DUE ? p->due | to->bit : p->due & ~to->bit;
    to->has_due = to->has_due || (flags & FLAG_DUE) != 0;
}

static void restore_value(struct notify *n, struct notify_receiver *to, unsigned index, const char *value, size_t len)
{
    char line[ALERT_LINE_MAX];
    to->values.n = index + 1 > to->values.n ? index + 1 : to->values.n;
    for (const char *at = value, *end = value + len; (at = alert_line_next(at, end, line)) != NULL;)
        restore_line(n, to, line);
}

void notify_load(struct notify *n, const char *key, const void *value, size_t len)
{
    char name[CONFIG_NOTIFY_NAME_MAX + 1];
    unsigned index;
    int end = 0;
    if (strncmp(key, SILENCE_KEY, strlen(SILENCE_KEY)) == 0) {
        silence_restore(n, key + strlen(SILENCE_KEY), value, len);
        return;
    }
    if (sscanf(key, "notify/%63[^/]/%u%n", name, &index, &end) != 2 || key[end] != '\0' || index >= VALUES_MAX)
        return;
    struct notify_receiver *to = notify_find(n, name);
    if (to != NULL && !n->is_leader)
        restore_value(n, to, index, value, len);
}
