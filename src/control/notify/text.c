/* Renders an alert notification as human-readable text. The summary serves as a mail subject: it names the services,
 * then the events by severity, as far as they fit. The body adds each event with its time, the state of the services
 * and suggested commands. */
#include "control/notify/text.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/duration.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/utf8.h"
#include "control/alerts/phrases.h"

#define LINE_MAX_BYTES 900 /* leaves room for the header within syslog's 1024 bytes (RFC 3164) */
#define US_PER_MS      1000
#define AGE_MS         60000 /* the age of a failure is shown only from this age on */
#define NAMES_MAX      26    /* maximum length of a list of service names in the summary */
#define WORD_MAX       16    /* A longer word in the summary is a name. */

/* ── summary ── */

struct line {
    size_t len;
    char text[512]; /* scratch space, larger than any two phrases; the summary is truncated later */
};

/* Appends formatted text to the line, and truncates what does not fit. */
PRINTF_LIKE(2, 3) static void add(struct line *l, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    int n = vsnprintf(l->text + l->len, sizeof(l->text) - l->len, fmt, args);
    va_end(args);
    size_t room = sizeof(l->text) - l->len - 1;
    l->len += MIN((size_t)n, room);
}

/* Several silent hosts have a phrase of their own, and the next two functions leave them out. */
static bool counts_hosts(const struct notify_message *m)
{
    return m->n_silent_hosts > 1;
}

static uint32_t count_of(const struct notify_message *m, enum alert_kind kind)
{
    return m->n_by_kind[kind] - (kind == ALERT_DEGRADED && counts_hosts(m) ? m->n_silent_hosts : 0);
}

/* Returns the first of the most severe events of this kind, or NULL. */
static const struct alert_event *first_of(const struct notify_message *m, enum alert_kind kind)
{
    const struct alert_event *first = NULL;
    for (size_t i = 0; i < m->n_events; i++) {
        if (counts_hosts(m) && alert_event_is_silent_host(&m->events[i]))
            continue;
        if (m->events[i].kind == kind && (first == NULL || m->events[i].severity > first->severity))
            first = &m->events[i];
    }
    return first;
}

/* Returns true if `event` is the message's latest event for its service, and so has the current instance counts. Among
 * events with the same number, the last one in the message counts as the latest. */
static bool is_latest_of_service(const struct notify_message *m, const struct alert_event *event)
{
    for (size_t i = 0; i < m->n_events; i++) {
        const struct alert_event *other = &m->events[i];
        if (other->service == NULL || strcmp(other->service, event->service) != 0)
            continue;
        if (other->number > event->number)
            return false;
        if (other->number == event->number && other > event)
            return false;
    }
    return true;
}

/* Returns the latest number of registered instances, for a message about a single service. */
static uint32_t n_registered(const struct notify_message *m)
{
    for (size_t i = 0; i < m->n_events; i++)
        if (m->events[i].service != NULL && is_latest_of_service(m, &m->events[i]))
            return m->events[i].n_registered;
    return 0;
}

/* Returns true if the summary omits this kind: critical instances, when the message's only service is down and has
 * several instances. Some may have been reported earlier, so "3 of 5 instances critical" would be misleading. */
static bool is_redundant(const struct notify_message *m, enum alert_kind kind)
{
    bool is_only_service_down = m->n_services == 1 && m->n_by_kind[ALERT_SERVICE_DOWN] > 0;
    return kind == ALERT_CRITICAL && is_only_service_down && n_registered(m) > 1;
}

/* Appends the summary of all events of one kind, such as "web-1 critical" or "3 of 5 instances critical". */
static void add_phrase(struct line *l, const struct notify_message *m, const struct alert_phrase *p)
{
    const struct alert_event *first = first_of(m, p->kind);
    uint32_t n = count_of(m, p->kind);
    if (n == 1 && first != NULL && first->subject != NULL) {
        add(l, "%s %s", alert_subject_name(first), alert_phrase_of(first)->one);
        return;
    }
    if (p->kind == ALERT_DEGRADED && first != NULL) {
        add(l, "%s and %" PRIu32 " more %s", first->subject, n - 1, p->one);
        return;
    }
    if (m->n_services != 1) {
        add(l, "%" PRIu32 " %s", n, p->many);
        return;
    }

    uint32_t n_instances = n_registered(m);
    if (p->kind == ALERT_SERVICE_DOWN && n_instances > 1)
        add(l, "down, none of %" PRIu32 " instances left", n_instances);
    else if (p->kind == ALERT_SERVICE_DOWN || p->kind == ALERT_SERVICE_UP)
        add(l, "%s", p->one);
    else if (p->kind == ALERT_CRITICAL && n <= n_instances)
        add(l, "%" PRIu32 " of %" PRIu32 " %s", n, n_instances, p->many);
    else
        add(l, "%" PRIu32 " %s", n, p->many);
}

/* Returns true if the event at index `at` is the first one for its service in the message. Returns false for an event
 * about the server, which has no service. */
static bool is_first_of_service(const struct notify_message *m, size_t at)
{
    const char *service = m->events[at].service;
    if (service == NULL)
        return false;
    for (size_t i = 0; i < at; i++)
        if (m->events[i].service != NULL && strcmp(m->events[i].service, service) == 0)
            return false;
    return true;
}

/* Appends the summary's prefix, such as "web: ", "db, mail +10: " or "registry: ". */
static void add_services(struct line *l, const struct notify_message *m)
{
    uint32_t n_named = 0;
    for (size_t i = 0; i < m->n_events; i++) {
        if (!is_first_of_service(m, i))
            continue;
        const char *service = m->events[i].service;
        if (m->n_services > 1 && l->len + strlen(service) > NAMES_MAX)
            continue;
        add(l, "%s%s", n_named > 0 ? ", " : "", service);
        n_named++;
    }

    if (n_named == 0 && m->n_services == 0)
        add(l, "registry: ");
    else if (n_named == 0)
        add(l, "%" PRIu32 " services: ", m->n_services);
    else if (n_named < m->n_services)
        add(l, " +%" PRIu32 ": ", m->n_services - n_named);
    else
        add(l, ": ");
}

/* Appends a comma-separated phrase for each kind of event in the message. A reminder starts with "still". */
static void add_phrases(struct line *l, const struct notify_message *m)
{
    const char *before = m->is_repeat ? "still " : "";
    for (size_t i = 0; i < ALERT_KINDS; i++) {
        if (count_of(m, alert_phrases[i].kind) == 0 || is_redundant(m, alert_phrases[i].kind))
            continue;
        add(l, "%s", before);
        add_phrase(l, m, &alert_phrases[i]);
        before = ", ";
    }
}

/* Silent hosts come first, because they explain the rest, and a long summary loses its end. */
static void add_events(struct line *l, const struct notify_message *m)
{
    struct line services = {0}, others = {0};
    add_services(&services, m);
    add_phrases(&others, m);
    if (!counts_hosts(m))
        add(l, "%s%s", services.text, others.text);
    else if (others.len > 0)
        add(l, "%" PRIu32 " hosts silent; %s%s", m->n_silent_hosts, services.text, others.text);
    else
        add(l, "%" PRIu32 " hosts %ssilent", m->n_silent_hosts, m->is_repeat ? "still " : "");
}

/* Returns how much of a summary that is too long fits before "...". The cut follows a whole phrase, or else a whole
 * word, unless that is far away, as within a long name. */
static int shortened_len(const char *text)
{
    const int room = NOTIFY_SUMMARY_MAX - sizeof("...");
    const int prefix_len = (int)strcspn(text, ":");
    for (int len = room; len > prefix_len; len--)
        if (text[len] == ',')
            return len;

    for (int len = room; len > room - WORD_MAX; len--)
        if (text[len] == ' ')
            return len;
    return room;
}

char *notify_summary(const struct notify_message *m, char out[NOTIFY_SUMMARY_MAX])
{
    struct line l = {0};
    if (m->is_test)
        add(&l, "test message for %s", m->notifier);
    else
        add_events(&l, m);
    for (char *c = l.text; *c != '\0'; c++)
        if (*c < ' ' || *c > '~')
            *c = '?';
    if (l.len < NOTIFY_SUMMARY_MAX)
        memcpy(out, l.text, l.len + 1);
    else
        snprintf(out, NOTIFY_SUMMARY_MAX, "%.*s...", shortened_len(l.text), l.text);
    return out;
}

/* ── message body ── */

/* Appends untrusted text as one line of valid UTF-8, replacing control characters. */
static void put_sanitized(struct buf *out, const char *text)
{
    const uint8_t *at = (const uint8_t *)text;
    const uint8_t *end = at + strlen(text);
    while (at < end) {
        size_t len = utf8_char_len(at, (size_t)(end - at));
        if (len == 0) { /* an invalid byte */
            buf_putc(out, '?');
            len = 1;
        } else if (*at == '\n' || *at == '\t') {
            buf_putc(out, ' ');
        } else if (utf8_is_control(at, len)) {
            buf_putc(out, '?');
        } else {
            buf_append(out, at, len);
        }
        at += len;
    }
}

/* Appends the event's subject, such as "web: web-1 at 10.0.0.5:8080". */
static void put_subject(struct buf *out, const struct alert_event *event)
{
    put_sanitized(out, event->service != NULL ? event->service : "registry");
    if (event->subject != NULL) {
        buf_puts(out, ": ");
        put_sanitized(out, alert_subject_name(event));
    }
    const struct instance_spec *spec = event->spec;
    if (spec == NULL)
        return;
    char address[ADDRESS_TEXT_MAX];
    spec_address(spec, address);
    if (spec->has_v6 && !spec->has_v4)
        buf_printf(out, " at [%s]:%u", address, spec->port);
    else
        buf_printf(out, " at %s:%u", address, spec->port);
}

static void put_reason(struct buf *out, const struct alert_event *event)
{
    if (alert_has_telling_reason(event)) {
        buf_puts(out, ": ");
        put_sanitized(out, event->reason);
    }
}

/* Appends one line for the event: its time, its subject, what happened and why. The time of a failure is when it
 * began. A recovery also shows how long it lasted, and a failure shows its age once that reaches AGE_MS. */
static void put_event(struct buf *out, const struct alert_event *event, uint64_t now_us)
{
    char time[CLOCK_TEXT_MAX], text[DURATION_TEXT_MAX];
    bool is_lasting = alert_kind_is_failure(event->kind) && !alert_kind_is_loss(event->kind);
    uint64_t at_us = is_lasting ? alert_event_onset(event) : event->wall_us;
    buf_printf(out, "%s  ", clock_format(at_us, CLOCK_SHORT, time));
    put_subject(out, event);
    buf_printf(out, " %s", alert_phrase_of(event)->sentence);
    uint64_t age_ms = 0;
    if (now_us > at_us)
        age_ms = (now_us - at_us) / US_PER_MS;
    uint64_t duration_ms;
    if (alert_event_duration(event, &duration_ms))
        buf_printf(out, ", after %s", duration_format_approx(duration_ms, text));
    else if (alert_kind_is_failure(event->kind) && age_ms >= AGE_MS)
        buf_printf(out, ", %s ago", duration_format_approx(age_ms, text));
    put_reason(out, event);
    buf_putc(out, '\n');
}

/* Appends a line such as "2 of 3 instances of web are served." for each service of the listed events that has
 * registered instances, up to `max` lines. An empty line precedes the first. */
static void put_services(struct buf *out, const struct notify_message *m, size_t max)
{
    size_t n_lines = 0;
    for (size_t i = 0; i < m->n_events && n_lines < max; i++) {
        const struct alert_event *event = &m->events[i];
        if (event->service == NULL || event->n_registered == 0 || !is_latest_of_service(m, event))
            continue;
        if (n_lines == 0)
            buf_putc(out, '\n');
        buf_printf(out, "%" PRIu32 " of %" PRIu32 " instances of ", event->n_served, event->n_registered);
        put_sanitized(out, event->service);
        buf_puts(out, " are served.\n");
        n_lines++;
    }
}

/* Suggests commands with which the operator can investigate or silence the alert. Appends nothing for a message without
 * failures. */
static void put_advice(struct buf *out, const struct notify_message *m)
{
    if (m->severity == SEVERITY_INFO || m->n_events == 0)
        return;
    const char *service = m->events[0].service; /* the first event is the most severe */
    buf_puts(out, "\nDetails: rollcall ");
    if (service == NULL) {
        buf_puts(out, "status\n");
        return;
    }
    buf_puts(out, "ls ");
    put_sanitized(out, service);
    buf_puts(out, "\nTo silence these alerts: rollcall silence ");
    put_sanitized(out, service);
    buf_puts(out, " 2h\n");
}

void notify_text(const struct notify_message *m, size_t max, struct buf *out)
{
    uint64_t n_all = 0;
    size_t n_listed = MIN(m->n_events, max);
    char summary[NOTIFY_SUMMARY_MAX], time[CLOCK_TEXT_MAX];
    buf_printf(out, "%s\n\n", notify_summary(m, summary));
    if (m->is_test)
        buf_puts(out, "This is a test notification. No action is required.\n");
    for (enum alert_kind k = 0; k < ALERT_KINDS; k++)
        n_all += m->n_by_kind[k];
    for (size_t i = 0; i < n_listed; i++)
        put_event(out, &m->events[i], m->wall_us);
    if (n_all > n_listed)
        buf_printf(out, "and %" PRIu64 " more: rollcall events\n", n_all - n_listed);
    put_services(out, m, max);
    put_advice(out, m);
    buf_puts(out, "\nSent by ");
    put_sanitized(out, m->sender);
    buf_printf(out, " on %s. Times are UTC.\n", clock_format(m->wall_us, CLOCK_SHORT, time));
}

void notify_line(const struct notify_message *m, struct buf *out)
{
    char summary[NOTIFY_SUMMARY_MAX];
    buf_puts(out, notify_summary(m, summary));
    for (size_t i = 0; i < m->n_events; i++) {
        size_t before = out->len;
        buf_puts(out, "; ");
        put_subject(out, &m->events[i]);
        buf_printf(out, " %s", alert_phrase_of(&m->events[i])->sentence);
        put_reason(out, &m->events[i]);
        if (out->len > LINE_MAX_BYTES) {
            out->len = before;
            buf_puts(out, "; ...");
            return;
        }
    }
}
