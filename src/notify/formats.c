/* Message formats for mail, chat services and Alertmanager.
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
#include "notify/text.h"

#define QUOTED_LINE_MAX  76                                  /* line length limit, excluding CRLF */
#define ZERO_WIDTH_SPACE "\xe2\x80\x8b"                      /* zero-width space, U+200B */
#define CHAT_MAX         2000                                /* bytes; Discord rejects longer messages */
#define LIFETIME_US      (UINT64_C(7) * 24 * 3600 * 1000000) /* alert lifetime if repeat_interval is 0 */
#define REPEATS          4 /* an alert expires after this many repeat intervals, as in Prometheus */
#define TEST_LIFETIME_US (60 * 1000000)
#define US_PER_MS        1000

/* ── mail ── */

static void put_quoted(const struct buf *text, struct buf *out)
{
    size_t column = 0;
    for (size_t i = 0; i < text->len; i++) {
        uint8_t c = text->data[i];
        if (c == '\n') {
            buf_puts(out, "\r\n");
            column = 0;
            continue;
        }
        if (column + 3 > QUOTED_LINE_MAX - 1) { /* leave room for the '=' of a soft line break */
            buf_puts(out, "=\r\n");
            column = 0;
        }
        bool is_last = i + 1 == text->len || text->data[i + 1] == '\n';
        bool is_plain = c >= ' ' && c <= '~' && c != '=' && !(c == '.' && column == 0) && !(c == ' ' && is_last);
        buf_printf(out, is_plain ? "%c" : "=%02X", c);
        column += is_plain ? 1 : 3;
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
    out->failed |= text.failed;
    buf_fini(&text);
}

/* ── chat services ── */

/* Returns the replacement for a character, or NULL if it needs none. Check output is untrusted, and <!channel>, @all or
 * @room would notify the whole channel, so a zero-width space follows each '@'. Slack-compatible services parse
 * Markdown, where a line break needs two trailing spaces. */
static const char *escape(char c, bool is_slack)
{
    switch (c) {
    case '@':
        return "@" ZERO_WIDTH_SPACE;
    case '<':
        return is_slack ? "&lt;" : NULL;
    case '>':
        return is_slack ? "&gt;" : NULL;
    case '&':
        return is_slack ? "&amp;" : NULL;
    case '\n':
        return is_slack ? "  \n" : NULL;
    default:
        return NULL;
    }
}

static void write_chat(const struct notify_message *m, size_t max, bool is_slack, struct buf *out)
{
    struct buf plain;
    buf_init(&plain, 0);
    notify_text(m, max, &plain);
    for (size_t i = 0; i < plain.len; i++) {
        const char one[] = {(char)plain.data[i], '\0'}, *other = escape(one[0], is_slack);
        if (one[0] == '(' && i > 0 && plain.data[i - 1] == ']')
            buf_puts(out, ZERO_WIDTH_SPACE); /* break up "](" to prevent Markdown links and remote images */
        buf_puts(out, other != NULL ? other : one);
    }
    out->failed |= plain.failed;
    buf_fini(&plain);
}

static void put_chat(const struct notify_message *m, const char *key, bool is_slack, struct json *j)
{
    struct buf text;
    size_t max = NOTIFY_LISTED;
    buf_init(&text, 0);
    write_chat(m, max, is_slack, &text);
    while (text.len > CHAT_MAX && max > 0) {
        max /= 2;
        buf_reset(&text);
        write_chat(m, max, is_slack, &text);
    }
    json_text(j, key, buf_cstr(&text));
    j->out->failed |= text.failed;
    buf_fini(&text);
}

/* ── Alertmanager ── */

static void put_optional(struct json *j, const char *key, const char *text)
{
    if (text != NULL && text[0] != '\0')
        json_text(j, key, text);
}

static void put_time(struct json *j, const char *key, uint64_t wall_us)
{
    char time[CLOCK_TEXT_MAX];
    json_text(j, key, clock_format(wall_us, CLOCK_ISO, time));
}

/* Each alert name has a fixed severity: the recovery needs the same labels, but lacks the original severity. */
static const struct alert_labels {
    const char *name, *severity;
} instance_failed = {"RollcallInstanceFailed", "warning"}, service_down = {"RollcallServiceDown", "critical"},
  registry_degraded = {"RollcallDegraded", "warning"};

static void put_alert(const struct notify_message *m, const struct alert_event *n, uint64_t end_us, struct json *j)
{
    const struct alert_labels *alert = n->service == NULL   ? &registry_degraded
                                       : n->subject == NULL ? &service_down
                                                            : &instance_failed;
    bool is_resolved = n->severity == SEVERITY_INFO;
    char summary[NOTIFY_SUMMARY_MAX];
    struct notify_message one = {.events = n, .n_events = 1, .n_services = n->service != NULL};
    one.n_by_kind[n->kind] = 1;
    json_open(j, NULL, '{');
    json_open(j, "labels", '{');
    json_text(j, "alertname", alert->name);
    json_text(j, "severity", alert->severity);
    put_optional(j, "service", n->service);
    put_optional(j, "instance", n->subject);
    json_close(j, '}');
    json_open(j, "annotations", '{');
    put_optional(j, "summary", notify_summary(&one, summary));
    put_optional(j, "description", n->reason);
    put_optional(j, "sender", m->sender);
    json_close(j, '}');
    if (!is_resolved || n->since_us != 0)
        /* The wall clock can step backwards, and startsAt must not be later than endsAt. */
        put_time(j, "startsAt", is_resolved && n->since_us < n->wall_us ? n->since_us : n->wall_us);
    put_time(j, "endsAt", is_resolved ? n->wall_us : end_us);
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

static void put_alerts(const struct notify_message *m, const struct config_notify *to, struct json *j)
{
    uint64_t lifetime_us = to->repeat_ms > 0 ? REPEATS * (uint64_t)to->repeat_ms * US_PER_MS : LIFETIME_US;
    json_open(j, NULL, '[');
    if (m->is_test)
        put_test_alert(m, j);
    for (size_t i = 0; !m->is_test && i < m->n_events; i++)
        put_alert(m, &m->events[i], m->wall_us + lifetime_us, j);
    json_close(j, ']');
}

void notify_body(const struct notify_message *m, const struct config_notify *to, struct buf *out)
{
    struct json j = json_begin(out, false);
    switch (to->format) {
    case CONFIG_FORMAT_JSON:
        notify_message_write(m, out);
        break;
    case CONFIG_FORMAT_SLACK:
        json_open(&j, NULL, '{');
        put_chat(m, "text", true, &j);
        json_close(&j, '}');
        break;
    case CONFIG_FORMAT_MATRIX:
        json_open(&j, NULL, '{');
        json_text(&j, "msgtype", "m.text");
        json_open(&j, "m.mentions", '{');
        json_close(&j, '}');
        put_chat(m, "body", false, &j);
        json_close(&j, '}');
        break;
    case CONFIG_FORMAT_ALERTMANAGER:
        put_alerts(m, to, &j);
        break;
    }
}
