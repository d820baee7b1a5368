/* Renders messages as text. The summary serves as a mail subject: it names the services, then the events by severity,
 * as far as they fit. The body adds each event with its time, the state of the services and suggested commands. */
#include "notify/text.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/duration.h"
#include "base/text/utf8.h"

#define LINE_MAX_BYTES 900 /* leaves room for the header within syslog's 1024 bytes (RFC 3164) */
#define US_PER_MS      1000
#define AGE_MS         60000 /* the age of a failure is shown only from this age on */
#define NAMES_MAX      26    /* maximum length of a list of service names in the summary */

/* The wording for each event kind, in the order in which the summary lists them. */
static const struct phrase {
    enum alert_kind kind;
    const char *one;      /* summary of a single event: "web: web-1 critical" */
    const char *many;     /* summary of several events: "web: 12 instances critical" */
    const char *sentence; /* wording in the message body, after "web: web-1 at 10.0.0.5:8080" */
} phrases[] = {
    {ALERT_SERVICE_DOWN, "down", "down", "is down: no instance is available"},
    {ALERT_CRITICAL, "critical", "instances critical", "has failed"},
    {ALERT_EXPIRED, "lease expired", "leases expired", "has not renewed its lease"},
    {ALERT_FLAPPING, "flapping", "instances flapping", "is flapping and temporarily excluded from DNS"},
    {ALERT_DEGRADED, "degraded", "server components degraded", "is degraded"},
    {ALERT_SERVICE_UP, "up again", "up again", "is up again"},
    {ALERT_PASSING, "passing again", "instances passing again", "is passing again"},
    {ALERT_REMOVED, "removed", "removed", "was removed while unhealthy"},
    {ALERT_RESTORED, "recovered", "server components recovered", "has recovered"},
};
#define N_PHRASES (sizeof(phrases) / sizeof(phrases[0]))

/* ── summary ── */

struct line {
    size_t len;
    char text[512]; /* scratch space, larger than any two phrases; the summary is truncated later */
};

static void add(struct line *l, const char *fmt, ...) PRINTF_LIKE(2, 3);
static void add(struct line *l, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    int n = vsnprintf(l->text + l->len, sizeof(l->text) - l->len, fmt, args);
    va_end(args);
    l->len += (size_t)n < sizeof(l->text) - l->len ? (size_t)n : sizeof(l->text) - l->len - 1;
}

static const struct alert_event *first_of(const struct notify_message *m, enum alert_kind kind)
{
    for (size_t i = 0; i < m->n_events; i++)
        if (m->events[i].kind == kind)
            return &m->events[i];
    return NULL;
}

/* Returns true if `n` is the message's latest event for its service, and so has the current instance counts. */
static bool is_newest(const struct notify_message *m, const struct alert_event *n)
{
    for (size_t i = 0; i < m->n_events; i++) {
        const struct alert_event *other = &m->events[i];
        if (other->service != NULL && strcmp(other->service, n->service) == 0 &&
            (other->number > n->number || (other->number == n->number && other > n)))
            return false;
    }
    return true;
}

/* Returns the latest number of registered instances, for a message about a single service. */
static uint32_t n_registered(const struct notify_message *m)
{
    for (size_t i = 0; i < m->n_events; i++)
        if (m->events[i].service != NULL && is_newest(m, &m->events[i]))
            return m->events[i].n_registered;
    return 0;
}

/* When a service is down, the summary omits its critical instances. Some may have been reported earlier, so "3 of 5
 * instances critical" would be misleading. */
static bool is_redundant(const struct notify_message *m, enum alert_kind kind)
{
    return m->n_services == 1 && kind == ALERT_CRITICAL && m->n_by_kind[ALERT_SERVICE_DOWN] > 0 && n_registered(m) > 1;
}

static void add_phrase(struct line *l, const struct notify_message *m, const struct phrase *p)
{
    const struct alert_event *first = first_of(m, p->kind);
    uint32_t n = m->n_by_kind[p->kind];
    if (n == 1 && first != NULL && first->subject != NULL)
        add(l, "%s %s", first->subject, p->one);
    else if (m->n_services == 1 && p->kind == ALERT_SERVICE_DOWN && n_registered(m) > 1)
        add(l, "down, none of %" PRIu32 " instances left", n_registered(m));
    else if (m->n_services == 1 && (p->kind == ALERT_SERVICE_DOWN || p->kind == ALERT_SERVICE_UP))
        add(l, "%s", p->one);
    else if (p->kind == ALERT_CRITICAL && m->n_services == 1 && n <= n_registered(m))
        add(l, "%" PRIu32 " of %" PRIu32 " %s", n, n_registered(m), p->many);
    else
        add(l, "%" PRIu32 " %s", n, p->many);
}

/* Returns true if the event at index `at` is the first one for its service in the message. */
static bool is_first(const struct notify_message *m, size_t at)
{
    const char *service = m->events[at].service;
    for (size_t i = 0; service != NULL && i < at; i++)
        if (m->events[i].service != NULL && strcmp(m->events[i].service, service) == 0)
            return false;
    return service != NULL;
}

/* Appends the summary's prefix, such as "web: ", "db, mail +10: " or "registry: ". */
static void add_services(struct line *l, const struct notify_message *m)
{
    uint32_t n = 0;
    for (size_t i = 0; i < m->n_events; i++) {
        const char *service = m->events[i].service;
        if (!is_first(m, i) || (m->n_services > 1 && l->len + strlen(service) > NAMES_MAX))
            continue;
        add(l, "%s%s", n > 0 ? ", " : "", service);
        n++;
    }
    if (n == 0 && m->n_services > 0)
        add(l, "%" PRIu32 " services: ", m->n_services);
    else if (n < m->n_services)
        add(l, " +%" PRIu32 ": ", m->n_services - n);
    else
        add(l, "%s: ", n > 0 ? "" : "registry");
}

char *notify_summary(const struct notify_message *m, char out[NOTIFY_SUMMARY_MAX])
{
    struct line l = {0};
    if (m->is_test) {
        add(&l, "test message for %s", m->notifier);
    } else {
        const char *before = m->is_repeat ? "still " : "";
        add_services(&l, m);
        for (size_t i = 0; i < N_PHRASES; i++) {
            if (m->n_by_kind[phrases[i].kind] > 0 && !is_redundant(m, phrases[i].kind)) {
                add(&l, "%s", before);
                add_phrase(&l, m, &phrases[i]);
                before = ", ";
            }
        }
    }
    for (char *c = l.text; *c != '\0'; c++)
        if (*c < ' ' || *c > '~')
            *c = '?';
    bool is_truncated = l.len >= NOTIFY_SUMMARY_MAX;
    (void)snprintf(out, NOTIFY_SUMMARY_MAX, "%.*s%s", is_truncated ? NOTIFY_SUMMARY_MAX - 4 : (int)l.len, l.text,
                   is_truncated ? "..." : "");
    return out;
}

/* ── message body ── */

/* Appends untrusted text as one line of valid UTF-8, replacing control characters. */
static void put_sanitized(struct buf *out, const char *text)
{
    size_t len = strlen(text), n;
    for (const uint8_t *at = (const uint8_t *)text; len > 0; at += n, len -= n) {
        n = utf8_char_len(at, len);
        bool is_control = n == 0 || *at < ' ' || *at == 0x7f || (n == 2 && at[0] == 0xc2 && at[1] < 0xa0) ||
                          /* line separators, bidi controls */
                          (n == 3 && at[0] == 0xe2 && at[1] == 0x80 && at[2] >= 0xa8 && at[2] <= 0xae);
        n = n == 0 ? 1 : n;
        if (is_control)
            buf_putc(out, *at == '\n' || *at == '\t' ? ' ' : '?');
        else
            buf_append(out, at, n);
    }
}

static const struct phrase *phrase_of(enum alert_kind kind)
{
    size_t i = 0;
    while (phrases[i].kind != kind)
        i++;
    return &phrases[i];
}

/* Appends the event's subject, such as "web: web-1 at 10.0.0.5:8080". */
static void put_subject(struct buf *out, const struct alert_event *n)
{
    put_sanitized(out, n->service != NULL ? n->service : "registry");
    if (n->subject != NULL) {
        buf_puts(out, ": ");
        put_sanitized(out, n->subject);
    }
    if (n->spec != NULL) {
        char address[ADDRESS_TEXT_MAX];
        bool is_v6 = !n->spec->has_v4 && n->spec->has_v6;
        buf_printf(out, is_v6 ? " at [%s]:%u" : " at %s:%u", spec_address(n->spec, address), n->spec->port);
    }
}

static void put_event(struct buf *out, const struct alert_event *n, uint64_t now_us)
{
    char time[CLOCK_TEXT_MAX], text[DURATION_TEXT_MAX];
    uint64_t age_ms = now_us > n->wall_us ? (now_us - n->wall_us) / US_PER_MS : 0, duration_ms;
    buf_printf(out, "%s  ", clock_format(n->wall_us, CLOCK_SHORT, time));
    put_subject(out, n);
    buf_printf(out, " %s", phrase_of(n->kind)->sentence);
    if (alert_event_duration(n, &duration_ms))
        buf_printf(out, ", after %s", duration_format_approx(duration_ms, text));
    else if (alert_kind_is_failure(n->kind) && age_ms >= AGE_MS)
        buf_printf(out, ", %s ago", duration_format_approx(age_ms, text));
    if (n->reason[0] != '\0') {
        buf_puts(out, ": ");
        put_sanitized(out, n->reason);
    }
    buf_putc(out, '\n');
}

static void put_services(struct buf *out, const struct notify_message *m, size_t max)
{
    size_t n_lines = 0;
    for (size_t i = 0; i < m->n_events && n_lines < max; i++) {
        const struct alert_event *n = &m->events[i];
        if (n->service == NULL || n->n_registered == 0 || !is_newest(m, n))
            continue;
        buf_printf(out, "%s%" PRIu32 " of %" PRIu32 " instances of ", n_lines == 0 ? "\n" : "", n->n_served,
                   n->n_registered);
        put_sanitized(out, n->service);
        buf_puts(out, " are served.\n");
        n_lines++;
    }
}

/* Suggests commands with which the operator can investigate or silence the alert. */
static void put_advice(struct buf *out, const struct notify_message *m)
{
    const char *service = m->n_events > 0 ? m->events[0].service : NULL; /* the first event is the most severe */
    if (m->severity == SEVERITY_INFO || m->n_events == 0)
        return;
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
    size_t n_listed = m->n_events < max ? m->n_events : max;
    char summary[NOTIFY_SUMMARY_MAX], time[CLOCK_TEXT_MAX];
    buf_printf(out, "%s\n\n", notify_summary(m, summary));
    if (m->is_test)
        buf_puts(out, "This is a test notification. No action is required.\n");
    for (enum alert_kind k = 0; k <= ALERT_RESTORED; k++)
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
        buf_printf(out, " %s", phrase_of(m->events[i].kind)->sentence);
        buf_puts(out, m->events[i].reason[0] != '\0' ? ": " : "");
        put_sanitized(out, m->events[i].reason);
        if (out->len > LINE_MAX_BYTES) {
            out->len = before;
            buf_puts(out, "; ...");
            return;
        }
    }
}
