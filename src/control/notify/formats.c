/* Formats an alert notification for mail, chat services and Alertmanager.
 *
 * Mail is pure ASCII, which every server accepts. Quoted-printable encoding (RFC 2045 section 6.7) also avoids long
 * lines and leading dots.
 *
 * Alertmanager identifies an alert by its labels, so a failure and its recovery must have identical labels. It expects
 * active alerts to be resent and resolves them at the last `endsAt` received, so the alert for an instance that never
 * returns ends by itself. */
#include <string.h>

#include "base/clock.h"
#include "base/json.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "control/notify/text.h"

#define QUOTED_LINE_MAX  76                                  /* line length limit, excluding CRLF */
#define ZERO_WIDTH_SPACE "\xe2\x80\x8b"                      /* zero-width space, U+200B */
#define CHAT_MAX         2000                                /* bytes; Discord rejects more, and WeCom more than 2048 */
#define LIFETIME_US      (UINT64_C(7) * 24 * 3600 * 1000000) /* alert lifetime if repeat_interval is 0 */
#define REPEATS          4 /* an alert expires after this many repeat intervals, as in Prometheus */
#define TEST_LIFETIME_US (60 * 1000000)
#define US_PER_MS        1000

/* ── mail ── */

/* Returns true if a byte must be encoded. A mail server may strip a trailing space or a leading dot. */
static bool needs_encoding(uint8_t c, bool starts_line, bool ends_line)
{
    if (c == '.')
        return starts_line;
    if (c == ' ')
        return ends_line;
    return c < ' ' || c > '~' || c == '=';
}

/* Appends the text as quoted-printable, with CRLF line endings. */
static void put_quoted(const struct buf *text, struct buf *out)
{
    const size_t encoded_len = strlen("=XX");
    size_t column = 0;
    for (size_t i = 0; i < text->len; i++) {
        uint8_t c = text->data[i];
        if (c == '\n') {
            buf_puts(out, "\r\n");
            column = 0;
            continue;
        }

        if (column + encoded_len > QUOTED_LINE_MAX - 1) { /* leave room for the '=' of a soft line break */
            buf_puts(out, "=\r\n");
            column = 0;
        }

        bool ends_line = i + 1 == text->len || text->data[i + 1] == '\n';
        if (needs_encoding(c, column == 0, ends_line)) {
            buf_printf(out, "=%02X", c);
            column += encoded_len;
        } else {
            buf_putc(out, (char)c);
            column++;
        }
    }
}

void notify_mail(const struct notify_message *m, const struct notify_mail *mail, struct buf *out)
{
    char date[CLOCK_TEXT_MAX], summary[NOTIFY_SUMMARY_MAX], id[NOTIFY_ID_LEN + 1];
    const char *domain = strrchr(mail->from, '@');
    struct buf text;
    buf_printf(out, "Date: %s\r\nFrom: rollcall <%s>\r\nTo: ", clock_format(m->wall_us, CLOCK_MAIL, date), mail->from);
    for (size_t i = 0; i < mail->n_to; i++)
        buf_printf(out, "%s%s", i > 0 ? ",\r\n " : "", mail->to[i]);
    buf_printf(out,
               "\r\nSubject: [rollcall] %s\r\nMessage-ID: <%s.%s@%s>\r\nAuto-Submitted: auto-generated\r\n"
               "X-Auto-Response-Suppress: All\r\nMIME-Version: 1.0\r\nContent-Type: text/plain; charset=utf-8\r\n"
               "Content-Transfer-Encoding: quoted-printable\r\n\r\n",
               notify_summary(m, summary), notify_message_id(m, id), m->notifier,
               domain != NULL ? domain + 1 : "rollcall");
    buf_init(&text, 0);
    notify_text(m, NOTIFY_LISTED, &text);
    put_quoted(&text, out);
    buf_fini(&text);
}

/* ── chat services ── */

/* Returns the replacement for a character in a chat message, or NULL if it needs none. A zero-width space follows each
 * '@', so that untrusted check output cannot notify a whole channel. For Slack, '<', '>' and '&' become entities, and a
 * newline gets the two preceding spaces that a Markdown line break needs. For a robot, a zero-width space after '<'
 * breaks up tags such as <at>. */
static const char *escape(char c, const struct config_notify *to)
{
    if (c == '@')
        return "@" ZERO_WIDTH_SPACE;
    if (c == '<' && is_robot(to))
        return "<" ZERO_WIDTH_SPACE;
    if (to->format != CONFIG_FORMAT_SLACK)
        return NULL;
    switch (c) {
    case '<':
        return "&lt;";
    case '>':
        return "&gt;";
    case '&':
        return "&amp;";
    case '\n':
        return "  \n";
    default:
        return NULL;
    }
}

/* Appends the message's text with at most `max` events, escaped so that it cannot mention users or contain Markdown
 * links. */
static void write_chat(const struct notify_message *m, size_t max, const struct config_notify *to, struct buf *out)
{
    struct buf plain = {0};
    if (is_robot(to)) /* A robot can demand a keyword in every message. */
        buf_puts(out, "[rollcall] ");
    notify_text(m, max, &plain);
    for (size_t i = 0; i < plain.len; i++) {
        char c = (char)plain.data[i];
        if (c == '(' && i > 0 && plain.data[i - 1] == ']')
            buf_puts(out, ZERO_WIDTH_SPACE); /* break up "](" to prevent Markdown links and remote images */
        const char *replacement = escape(c, to);
        if (replacement != NULL)
            buf_puts(out, replacement);
        else
            buf_putc(out, c);
    }
    buf_fini(&plain);
}

/* Writes the message as a JSON member. Halves the number of listed events until the text fits CHAT_MAX. */
static void put_chat(const struct notify_message *m, const char *key, const struct config_notify *to, struct json *j)
{
    struct buf text = {0};
    size_t max = NOTIFY_LISTED;
    write_chat(m, max, to, &text);
    while (text.len > CHAT_MAX && max > 0) {
        max /= 2;
        buf_reset(&text);
        write_chat(m, max, to, &text);
    }
    json_text(j, key, buf_cstr(&text));
    buf_fini(&text);
}

static void put_robot_message(const struct notify_message *m, const struct config_notify *to, struct json *j)
{
    bool is_feishu = to->format == CONFIG_FORMAT_FEISHU;
    json_open(j, NULL, '{');
    json_text(j, is_feishu ? "msg_type" : "msgtype", "text");
    json_open(j, is_feishu ? "content" : "text", '{');
    put_chat(m, is_feishu ? "text" : "content", to, j);
    json_close(j, '}');
    json_close(j, '}');
}

/* ── Alertmanager ── */

static void put_optional(struct json *j, const char *key, const char *text)
{
    if (!cstr_is_empty(text))
        json_text(j, key, text);
}

static void put_time(struct json *j, const char *key, uint64_t wall_us)
{
    char time[CLOCK_TEXT_MAX];
    json_text(j, key, clock_format(wall_us, CLOCK_ISO, time));
}

/* Each alert name has a fixed severity: the recovery needs the same labels, but lacks the original severity. */
struct alert_labels {
    const char *name, *severity;
};

/* Returns the Alertmanager name and severity for an event about the server, a service or an instance. */
static struct alert_labels labels_of(const struct alert_event *event)
{
    if (event->service == NULL)
        return (struct alert_labels){"RollcallDegraded", "warning"};
    if (event->subject == NULL)
        return (struct alert_labels){"RollcallServiceDown", "critical"};
    if (alert_event_is_about_instance(event))
        return (struct alert_labels){"RollcallInstanceFailed", "warning"};
    if (strcmp(event->subject, SHORTAGE_OF_INSTANCES) == 0)
        return (struct alert_labels){"RollcallTooFewInstances", "warning"};
    return (struct alert_labels){"RollcallTagMissing", "critical"};
}

/* Writes one event as an Alertmanager alert. If it is a failure, it ends at `end_us` unless it is sent again. */
static void put_alert(const struct notify_message *m, const struct alert_event *event, uint64_t end_us, struct json *j)
{
    const struct alert_labels labels = labels_of(event);
    char summary[NOTIFY_SUMMARY_MAX];
    struct notify_message one = {.events = event, .n_events = 1, .n_services = event->service != NULL};
    one.n_by_kind[event->kind] = 1;

    json_open(j, NULL, '{');
    json_open(j, "labels", '{');
    json_text(j, "alertname", labels.name);
    json_text(j, "severity", labels.severity);
    put_optional(j, "service", event->service);
    put_optional(j, "instance", event->subject);
    json_close(j, '}');

    json_open(j, "annotations", '{');
    put_optional(j, "summary", notify_summary(&one, summary));
    put_optional(j, "description", event->reason);
    put_optional(j, "sender", m->sender);
    json_close(j, '}');

    bool is_resolved = event->severity == SEVERITY_INFO;
    if (is_resolved) {
        if (event->since_us != 0) /* The wall clock can step backwards, and startsAt must not be later than endsAt. */
            put_time(j, "startsAt", MIN(event->since_us, event->wall_us));
        put_time(j, "endsAt", event->wall_us);
    } else {
        put_time(j, "startsAt", alert_event_onset(event));
        put_time(j, "endsAt", end_us);
    }
    json_close(j, '}');
}

static void put_test_alert(const struct notify_message *m, struct json *j)
{
    json_open(j, NULL, '{');
    json_open(j, "labels", '{');
    json_text(j, "alertname", "RollcallTest");
    json_text(j, "severity", "info");
    json_close(j, '}');
    json_open(j, "annotations", '{');
    put_optional(j, "sender", m->sender);
    json_close(j, '}');
    put_time(j, "startsAt", m->wall_us);
    put_time(j, "endsAt", m->wall_us + TEST_LIFETIME_US);
    json_close(j, '}');
}

/* Writes the JSON array for Alertmanager: one alert per event, or a single test alert. An active alert expires after
 * REPEATS reminder intervals, or after LIFETIME_US if reminders are disabled. */
static void put_alerts(const struct notify_message *m, const struct config_notify *to, struct json *j)
{
    uint64_t lifetime_us = LIFETIME_US;
    if (to->repeat_ms > 0)
        lifetime_us = REPEATS * (uint64_t)to->repeat_ms * US_PER_MS;
    json_open(j, NULL, '[');
    if (m->is_test)
        put_test_alert(m, j);
    else
        for (size_t i = 0; i < m->n_events; i++)
            put_alert(m, &m->events[i], m->wall_us + lifetime_us, j);
    json_close(j, ']');
}

void notify_body(const struct notify_message *m, const struct config_notify *to, struct buf *out)
{
    struct json j = json_begin(out, false);
    switch (to->format) {
    case CONFIG_FORMAT_JSON:
        notify_message_write(m, cstr_or_empty(to->meta), out);
        break;
    case CONFIG_FORMAT_SLACK:
        json_open(&j, NULL, '{');
        put_chat(m, "text", to, &j);
        json_close(&j, '}');
        break;
    case CONFIG_FORMAT_MATRIX:
        json_open(&j, NULL, '{');
        json_text(&j, "msgtype", "m.text");
        json_open(&j, "m.mentions", '{');
        json_close(&j, '}');
        put_chat(m, "body", to, &j);
        json_close(&j, '}');
        break;
    case CONFIG_FORMAT_ALERTMANAGER:
        put_alerts(m, to, &j);
        break;
    case CONFIG_FORMAT_DINGTALK:
    case CONFIG_FORMAT_WECOM:
    case CONFIG_FORMAT_FEISHU:
        put_robot_message(m, to, &j);
        break;
    }
}
