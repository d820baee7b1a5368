#include "control/notify/announcement.h"

#include <stdio.h>
#include <string.h>

#include "base/text/ascii.h"
#include "control/alerts/alert_line.h"
#include "control/notify/private.h"
#include "control/alerts/tracker.h"

#define NOTIFIER_WORD  "notifier "
#define DELEGATED_WORD "delegated "
#define FAILURE_WORD   "failure "

/* ── writing ── */

bool alert_is_announced(const struct alert *alert)
{
    const struct alert_event *event = &alert->newest->event;
    bool is_about_this_node = event->service == NULL && (!alert->is_cluster_wide || alert->is_delegated);
    if (!is_about_this_node || !list_is_empty(&alert->unverified) || !alert_is_active(alert))
        return false;
    return strcmp(event->subject, CONDITION_ETCD) != 0; /* It would arrive only after the outage. */
}

const char *announcement_subject(const struct alert *alert, const char *node, char out[ANNOUNCED_SUBJECT_SIZE])
{
    const char *subject = alert->newest->event.subject;
    if (alert->names_node)
        return subject;
    snprintf(out, ANNOUNCED_SUBJECT_SIZE, "%s of node %s", subject, node);
    return out;
}

static void write_alert(const struct notify *n, const struct alert *alert, struct buf *out)
{
    char subject[ANNOUNCED_SUBJECT_SIZE];
    if (alert->is_delegated)
        buf_puts(out, DELEGATED_WORD);
    buf_printf(out, "alert %d %s\t%.*s\n", (int)alert->severity, announcement_subject(alert, n->sender, subject),
               ERR_TEXT_MAX, alert->newest->event.reason);
}

void announcement_write(const struct notify *n, const struct buf *failures, struct buf *out)
{
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++)
        if (n->notifiers[i].config != NULL)
            buf_printf(out, NOTIFIER_WORD "%s\n", n->notifiers[i].id);
    LIST_FOR_EACH (const struct alert, alert, &n->alerts->all, link)
        if (alert_is_announced(alert) && out->len + ALERT_LINE_MAX <= NOTIFY_VALUE_MAX)
            write_alert(n, alert, out);
    if (out->len + failures->len <= NOTIFY_VALUE_MAX)
        buf_append(out, failures->data, failures->len);
}

/* ── failures ── */

void announcement_write_failures(const struct notify *n, struct buf *out)
{
    char reason[CHECKS_REASON_MAX];
    for (const struct service *s = NULL; (s = registry_each(n->tracker->registry, s)) != NULL;) {
        if (s->by_state[STATE_CRITICAL] == 0)
            continue;
        LIST_FOR_EACH (struct instance, i, &s->ordered, link) {
            if (out->len + ALERT_LINE_MAX > NOTIFY_VALUE_MAX / 2)
                return;
            if (i->remote_owner == NULL && alert_present_failure(i, NULL, reason) != NULL)
                buf_printf(out, FAILURE_WORD "%s %s %s\n", s->name, i->spec->id, reason);
        }
    }
}

void announcement_note_failures(const struct announcement *a, struct notify *n, const char *node)
{
    char line[ALERT_LINE_MAX];
    for (const char *at = a->text; alert_line_next(&at, a->text + a->len, line, ALERT_LINE_MAX);) {
        if (!ascii_has_prefix(line, FAILURE_WORD))
            continue;
        char *reason = line + strlen(FAILURE_WORD);
        const char *service = strsep(&reason, " ");
        const char *id = strsep(&reason, " ");
        const struct instance *i = reason != NULL ? registry_find(n->tracker->registry, service, id) : NULL;
        if (i == NULL || i->verdict.state != STATE_CRITICAL)
            continue;
        if (strcmp(i->remote_owner != NULL ? i->remote_owner->name : n->sender, node) == 0)
            alert_tracker_note_failure(n->tracker, i, reason);
    }
}

/* ── notifiers ── */

/* Returns the next notifier ID from *at, which points into `line`, or NULL at the end. */
static const char *next_notifier(const struct announcement *a, const char **at, char line[ALERT_LINE_MAX])
{
    while (alert_line_next(at, a->text + a->len, line, ALERT_LINE_MAX))
        if (ascii_has_prefix(line, NOTIFIER_WORD))
            return line + strlen(NOTIFIER_WORD);
    return NULL;
}

bool announcement_has_notifier(const struct announcement *a, const char *id)
{
    char line[ALERT_LINE_MAX];
    const char *at = a->text;
    for (const char *next = next_notifier(a, &at, line); next != NULL; next = next_notifier(a, &at, line))
        if (strcmp(next, id) == 0)
            return true;
    return false;
}

uint64_t announcement_notifiers(const struct announcement *a, const struct notify *n)
{
    char line[ALERT_LINE_MAX];
    const char *at = a->text;
    uint64_t mask = 0;
    for (const char *id = next_notifier(a, &at, line); id != NULL; id = next_notifier(a, &at, line))
        mask |= notify_bit_of(n, id);
    return mask;
}

/* ── alerts ── */

/* Parses the next alert from *at into `out`, whose strings point into `line`. Returns false at the end. */
static bool next_alert(const struct announcement *a, const struct notify *n, const char **at, char line[ALERT_LINE_MAX],
                       struct condition *out)
{
    while (alert_line_next(at, a->text + a->len, line, ALERT_LINE_MAX)) {
        unsigned severity;
        int subject_at = 0;
        bool is_delegated = ascii_has_prefix(line, DELEGATED_WORD);
        char *text = is_delegated ? line + strlen(DELEGATED_WORD) : line;
        if (sscanf(text, "alert %1u %n", &severity, &subject_at) != 1 || severity > SEVERITY_CRITICAL)
            continue;

        char *subject = text + subject_at;
        size_t len = strcspn(subject, "\t");
        if (len == 0 || len >= ANNOUNCED_SUBJECT_SIZE || subject[len] != '\t')
            continue;
        subject[len] = '\0';

        *out = (struct condition){.subject = subject,
                                  .severity = (enum alert_severity)severity,
                                  .is_cluster_wide = true,
                                  .excluded = is_delegated ? 0 : announcement_notifiers(a, n),
                                  .reason = subject + len + 1};
        return true;
    }
    return false;
}

void announcement_raise_alerts(const struct announcement *a, struct notify *n, uint64_t wall_us)
{
    char line[ALERT_LINE_MAX];
    struct condition c;
    const char *at = a->text;
    while (next_alert(a, n, &at, line, &c))
        alert_tracker_condition(n->tracker, &c, wall_us);
}

static bool has_alert(const struct announcement *a, const struct notify *n, const char *subject)
{
    char line[ALERT_LINE_MAX];
    struct condition c;
    const char *at = a->text;
    while (next_alert(a, n, &at, line, &c))
        if (strcmp(c.subject, subject) == 0)
            return true;
    return false;
}

void announcement_resolve_alerts(const struct announcement *old, const struct announcement *next, struct notify *n,
                                 uint64_t wall_us)
{
    char line[ALERT_LINE_MAX];
    struct condition c;
    const char *at = old->text;
    while (next_alert(old, n, &at, line, &c)) {
        if (has_alert(next, n, c.subject))
            continue;
        c.reason = NULL;
        alert_tracker_condition(n->tracker, &c, wall_us);
    }
}
