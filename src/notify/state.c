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
enum { FLAG_TOLD = 1, FLAG_DUE = 2 };

static void keep_value(struct notify *n, const struct notify_receiver *from, uint32_t index, const char *value,
                       size_t len)
{
    char key[sizeof("notify//") + CONFIG_NOTIFY_NAME_MAX + 10];
    snprintf(key, sizeof(key), "notify/%s/%02" PRIu32, from->name, index);
    n->hooks.keep(n->hooks.arg, key, value, len);
}

static void write_line(const struct problem *p, int flags, struct buf *out)
{
    struct notice x = p->newest->notice;
    x.severity = p->severity;
    x.since_us = p->began_us;
    x.why = flags != FLAG_TOLD ? x.why : "";
    buf_printf(out, "%d ", flags);
    notice_line_write(&x, out);
}

/* Writes the next store value of the notifier's state. After the last one, deletes values that are no longer used. */
static void write_value(struct notify *n, struct notify_receiver *from)
{
    struct notifier_values *v = &from->values;
    struct buf value;
    buf_init(&value, 0);
    struct problem *p = problems_since(n->problems, v->after);
    for (; p != NULL && value.len + NOTICE_LINE_MAX <= NOTIFY_VALUE_MAX; p = problems_next(n->problems, p)) {
        int flags = (p->told & from->bit ? FLAG_TOLD : 0) | (p->due & from->bit ? FLAG_DUE : 0);
        v->after = p->change;
        if (notify_is_ours(n, p) && (flags != 0 || (notify_news(n, p) & from->bit) != 0))
            write_line(p, flags, &value);
    }
    uint64_t hash = value.len > 0 ? hash_bytes(value.data, value.len, n->problems->hash_key) : 0;
    if (value.len > 0 && !value.failed && hash != v->hashes[v->next])
        keep_value(n, from, v->next, buf_cstr(&value), value.len);
    v->hashes[v->next] = hash;
    v->next += value.len > 0;
    buf_fini(&value);
    v->is_writing = p != NULL && v->next < VALUES_MAX;
    for (uint32_t i = v->next; !v->is_writing && i < v->n; i++)
        keep_value(n, from, i, NULL, 0);
    v->n = v->is_writing && v->n > v->next ? v->n : v->next;
}

uint64_t notify_keep_ms(const struct notify_receiver *from)
{
    return from->values.is_writing ? 0 : from->values.is_old ? from->values.next_ms : NEVER_MS;
}

bool notify_keep(struct notify *n, const struct loop_time *t)
{
    size_t i = 0;
    while (i < CONFIG_NOTIFY_MAX && (n->notifiers[i].config == NULL || notify_keep_ms(&n->notifiers[i]) > t->mono_ms))
        i++;
    if (i == CONFIG_NOTIFY_MAX)
        return false;
    struct notifier_values *v = &n->notifiers[i].values;
    if (!v->is_writing) {
        v->is_old = false;
        v->next_ms = t->mono_ms + WRITE_MS;
        v->after = v->next = 0;
    }
    write_value(n, &n->notifiers[i]);
    return true;
}

void notify_flush(struct notify *n, const struct loop_time *t)
{
    while (!notify_judge(n, t)) {
    }
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++)
        n->notifiers[i].values.next_ms = 0;
    while (notify_keep(n, t)) {
    }
}

void notify_forget(struct notify *n, struct notify_receiver *from)
{
    for (uint32_t i = 0; i < from->values.n; i++)
        keep_value(n, from, i, NULL, 0);
    from->values = (struct notifier_values){.n = 0};
}

/* ── loading ── */

static void recall_line(struct notify *n, struct notify_receiver *to, char *line)
{
    int flags, at = 0;
    struct notice x;
    if (sscanf(line, "%d %n", &flags, &at) != 1 || !notice_line_read(line + at, &x))
        return;
    enum notice_severity severity = x.severity;
    uint64_t began_us = x.since_us;
    if (notice_is_problem(x.kind))
        x.since_us = 0;
    else
        x.severity = SEVERITY_INFO;
    struct problem *p = notices_recall(n->notices, &x, began_us, severity);
    if (p == NULL)
        return;
    p->told = flags & FLAG_TOLD ? p->told | to->bit : p->told & ~to->bit;
    p->due = flags & FLAG_DUE ? p->due | to->bit : p->due & ~to->bit;
    to->has_due = to->has_due || (flags & FLAG_DUE) != 0;
}

static void recall(struct notify *n, struct notify_receiver *to, unsigned index, const char *value, size_t len)
{
    char line[NOTICE_LINE_MAX];
    to->values.n = index + 1 > to->values.n ? index + 1 : to->values.n;
    for (const char *at = value, *end = value + len; (at = notice_line_next(at, end, line)) != NULL;)
        recall_line(n, to, line);
}

void notify_kept(struct notify *n, const char *key, const void *value, size_t len)
{
    char name[CONFIG_NOTIFY_NAME_MAX + 1];
    unsigned index;
    int end = 0;
    if (strncmp(key, SILENCE_KEY, strlen(SILENCE_KEY)) == 0) {
        silence_recall(n, key + strlen(SILENCE_KEY), value, len);
        return;
    }
    if (sscanf(key, "notify/%63[^/]/%u%n", name, &index, &end) != 2 || key[end] != '\0' || index >= VALUES_MAX)
        return;
    struct notify_receiver *to = notify_find(n, name);
    if (to != NULL && !n->is_leader)
        recall(n, to, index, value, len);
}
