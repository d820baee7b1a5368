/* Tests the exact output of every notification format, and the escaping of untrusted names and check output. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "control/notify/text.h"

#define START_US UINT64_C(1797649200000000) /* 2026-12-19 03:00:00 UTC */
#define SECOND   UINT64_C(1000000)

static struct buf out;

static int setup(void **state)
{
    buf_init(&out, 0);
    return 0;
}

static int teardown(void **state)
{
    buf_fini(&out);
    return 0;
}

static struct instance_spec *make_spec(const char *id, const char *address)
{
    static const char *const tags[] = {"eu"};
    static const struct meta meta[] = {{"owner", "team \"a\""}};
    const struct spec_limits limits = {.tags = 1, .meta = 1, .ports = 1, .checks = 1, .meta_bytes = 255};
    const struct spec_input in = {
        .id = id, .address = address, .port = "8080", .tags = tags, .n_tags = 1, .meta = meta, .n_meta = 1};
    struct instance_spec *d;
    assert_int_equal(spec_new(&in, &limits, &d, NULL), 0);
    return d;
}

static struct alert_event critical(const char *id, const char *reason, uint32_t n_served)
{
    return (struct alert_event){.number = 100 - n_served,
                                .wall_us = START_US + (5 - n_served) * SECOND,
                                .kind = ALERT_CRITICAL,
                                .severity = SEVERITY_WARNING,
                                .service = "web",
                                .subject = id,
                                .reason = reason,
                                .n_served = n_served,
                                .n_registered = 5};
}

/* Builds a message that contains exactly these events. */
static struct notify_message message(const struct alert_event *events, size_t n)
{
    struct notify_message m = {.id = 1234,
                               .notifier = "ops",
                               .sender = "node-a",
                               .wall_us = START_US + 30 * SECOND,
                               .severity = events[0].severity,
                               .events = events,
                               .n_events = n,
                               .n_services = 1};
    for (size_t i = 0; i < n; i++)
        m.n_by_kind[events[i].kind]++;
    return m;
}

static void assert_summary(const struct notify_message *m, const char *expected)
{
    char text[NOTIFY_SUMMARY_MAX];
    assert_string_equal(notify_summary(m, text), expected);
}

static void assert_out(const char *expected)
{
    assert_false(out.failed);
    assert_string_equal(buf_cstr(&out), expected);
    buf_reset(&out);
}

/* ── summary line ── */

static void summary_of_failed_instances(void **state)
{
    struct alert_event events[] = {critical("web-1", "", 4), critical("web-2", "", 3), critical("web-3", "", 2)};
    struct notify_message m = message(events, 1);
    assert_summary(&m, "web: web-1 critical");
    m = message(events, 3);
    assert_summary(&m, "web: 3 of 5 instances critical");
    m.is_repeat = true;
    assert_summary(&m, "web: still 3 of 5 instances critical");
    m.is_test = true;
    assert_summary(&m, "test message for ops");
}

/* The last three of five instances fail, so the service is down. */
static void summary_of_a_service_that_is_down(void **state)
{
    struct alert_event events[] = {critical("", "", 0), critical("web-1", "", 2), critical("web-2", "", 1),
                                   critical("web-3", "", 0)};
    events[0].kind = ALERT_SERVICE_DOWN;
    events[0].subject = NULL;
    struct notify_message m = message(events, 4);
    assert_summary(&m, "web: down, none of 5 instances left");
    for (int i = 0; i < 4; i++)
        events[i].n_registered = 1;
    m = message(events, 2);
    assert_summary(&m, "web: down, web-1 critical");
    events[0].kind = ALERT_SERVICE_UP;
    m = message(events, 1);
    assert_summary(&m, "web: up again");
}

/* The summary lists as many service names as fit. */
static void summary_of_several_services(void **state)
{
    struct alert_event events[] = {critical("a", "", 4), critical("b", "", 3), critical("c", "", 2),
                                   critical("d", "", 1)};
    struct notify_message m = message(events, 4);
    events[1].service = "a-service-with-a-long-name";
    events[2].service = "db";
    m.n_services = 3;
    m.n_by_kind[ALERT_SERVICE_DOWN] = 1;
    assert_summary(&m, "web, db +1: 1 down, 4 instances critical");
    events[0].service = events[2].service = events[3].service = events[1].service;
    m.n_services = 12;
    assert_summary(&m, "a-service-with-a-long-name +11: 1 down...");
    for (int i = 0; i < 4; i++)
        events[i].service = "a-service-with-a-name-of-28-";
    assert_summary(&m, "12 services: 1 down, 4 instances critical");
}

static void summary_of_server_alert(void **state)
{
    struct alert_event store = {
        .kind = ALERT_DEGRADED, .severity = SEVERITY_CRITICAL, .subject = "store", .reason = "disk full"};
    struct notify_message m = message(&store, 1);
    m.n_services = 0;
    assert_summary(&m, "registry: store degraded");
    store.subject = "node \xc3\xa4\r\nBcc: x@y";
    assert_summary(&m, "registry: node ????Bcc: x@y degraded");
    notify_text(&m, NOTIFY_LISTED, &out);
    assert_non_null(strstr(buf_cstr(&out), "\nDetails: rollcall status\n"));
}

static void summary_names_the_worst_server_alert(void **state)
{
    struct alert_event all[] = {
        {.kind = ALERT_DEGRADED, .severity = SEVERITY_WARNING, .subject = "host a", .reason = ""},
        {.kind = ALERT_DEGRADED, .severity = SEVERITY_CRITICAL, .subject = "registration", .reason = ""},
        {.kind = ALERT_REMOVED, .subject = "host b", .reason = ""}};
    struct notify_message m = message(all, 3);
    m.n_services = 0;
    assert_summary(&m, "registry: registration and 1 more degraded, host b removed");
    notify_text(&m, NOTIFY_LISTED, &out);
    assert_non_null(strstr(buf_cstr(&out), "host b is gone, and no longer monitored"));
}

/* ── message body ── */

static void text_matches_exactly(void **state)
{
    struct instance_spec *d = make_spec("web-3", "10.0.0.5"), *v6 = make_spec("web-2", "2001:db8::5");
    struct alert_event events[] = {critical("web-3", "HTTP 503, expected 200", 3),
                                   critical("web-2", "connection refused", 4)};
    events[0].spec = d;
    events[1].spec = v6;
    struct notify_message m = message(events, 2);
    m.n_by_kind[ALERT_CRITICAL] = 3;
    notify_text(&m, NOTIFY_LISTED, &out);
    assert_out("web: 3 of 5 instances critical\n\n"
               "Dec 19 03:00:02  web: web-3 at 10.0.0.5:8080 has failed: HTTP 503, expected 200\n"
               "Dec 19 03:00:01  web: web-2 at [2001:db8::5]:8080 has failed: connection refused\n"
               "and 1 more: rollcall events\n\n"
               "3 of 5 instances of web are served.\n\n"
               "Details: rollcall ls web\n"
               "To silence these alerts: rollcall silence web 2h\n\n"
               "Sent by node-a on Dec 19 03:00:30. Times are UTC.\n");
    spec_unref(d);
    spec_unref(v6);
}

static void text_includes_duration(void **state)
{
    struct alert_event recovery = {.kind = ALERT_SERVICE_UP,
                                   .wall_us = START_US + 750 * SECOND,
                                   .since_us = START_US,
                                   .service = "web",
                                   .reason = "",
                                   .n_served = 1,
                                   .n_registered = 5};
    struct notify_message m = message(&recovery, 1);
    notify_line(&m, &out);
    assert_out("web: up again; web is up again");
    notify_text(&m, NOTIFY_LISTED, &out);
    assert_non_null(strstr(buf_cstr(&out), "Dec 19 03:12:30  web is up again, after 12m30s\n"));
    assert_null(strstr(buf_cstr(&out), "silence"));
    buf_reset(&out);
    struct alert_event n = critical("web-1", "HTTP 503", 4);
    m = message(&n, 1);
    m.wall_us = n.wall_us + 4 * 3600 * SECOND;
    notify_text(&m, NOTIFY_LISTED, &out);
    assert_non_null(strstr(buf_cstr(&out), "Dec 19 03:00:01  web: web-1 has failed, 4h ago: HTTP 503\n"));
}

/* Check output is untrusted: it must not inject line breaks or control characters. */
static void check_output_is_sanitized(void **state)
{
    struct alert_event n = critical("web-1", "a\nb\x1b[31m\xff\xc2\x85\xe2\x80\xa8.\r\n.\r\nQUIT", 4);
    struct notify_message m = message(&n, 1);
    notify_line(&m, &out);
    assert_out("web: web-1 critical; web: web-1 has failed: a b?[31m???.? .? QUIT");
}

/* ── mail ── */

static void mail_matches_exactly(void **state)
{
    static const char *const to[] = {"ops@example.com", "root"};
    const struct notify_mail mail = {.from = "rollcall@example.com", .to = to, .n_to = 2};
    struct alert_event n = critical("web-1",
                                    "gr\xc3\xbc\xc3\x9f"
                                    "e = 1 \n",
                                    4);
    struct notify_message m = message(&n, 1);
    notify_mail(&m, &mail, &out);
    assert_out("Date: Sat, 19 Dec 2026 03:00:30 +0000\r\n"
               "From: rollcall <rollcall@example.com>\r\n"
               "To: ops@example.com,\r\n"
               " root\r\n"
               "Subject: [rollcall] web: web-1 critical\r\n"
               "Message-ID: <00000000000004d2.ops@example.com>\r\n"
               "Auto-Submitted: auto-generated\r\n"
               "X-Auto-Response-Suppress: All\r\n"
               "MIME-Version: 1.0\r\n"
               "Content-Type: text/plain; charset=utf-8\r\n"
               "Content-Transfer-Encoding: quoted-printable\r\n\r\n"
               "web: web-1 critical\r\n\r\n"
               "Dec 19 03:00:01  web: web-1 has failed: gr=C3=BC=C3=9Fe =3D 1 =20\r\n\r\n"
               "4 of 5 instances of web are served.\r\n\r\n"
               "Details: rollcall ls web\r\n"
               "To silence these alerts: rollcall silence web 2h\r\n\r\n"
               "Sent by node-a on Dec 19 03:00:30. Times are UTC.\r\n");
}

/* For any check output, mail lines are short, end with CRLF and never begin with a dot. */
static void mail_lines_are_smtp_safe(void **state)
{
    static const char *const to[] = {"ops@example.com"};
    const struct notify_mail mail = {.from = "rollcall", .to = to, .n_to = 1};
    char dots[CHECK_OUTPUT_MAX];
    memset(dots, '.', sizeof(dots));
    dots[sizeof(dots) - 1] = '\0';
    struct alert_event n = critical("web-1", dots, 4);
    struct notify_message m = message(&n, 1);
    notify_mail(&m, &mail, &out);
    size_t n_lines = 0;
    for (const char *line = buf_cstr(&out), *end; *line != '\0'; line = end + 1, n_lines++) {
        end = strchr(line, '\n');
        assert_non_null(end);
        assert_int_equal(end[-1], '\r');
        assert_int_not_equal(line[0], '.');
        assert_true(end - line <= 77);
    }
    assert_true(n_lines > 20);
}

/* ── webhook payloads ── */

static void json_matches_exactly(void **state)
{
    struct instance_spec *d = make_spec("web-1", "10.0.0.5");
    struct alert_event n = critical("web-1", "said \"no\"\n", 4);
    n.spec = d;
    struct notify_message m = message(&n, 1);
    notify_body(&m, &(struct config_notify){.format = CONFIG_FORMAT_JSON, .meta = (char[]){"owner"}}, &out);
    assert_out(
        "{\"id\":\"00000000000004d2\",\"notifier\":\"ops\",\"sender\":\"node-a\",\"summary\":\"web: web-1 critical\","
        "\"time_us\":1797649230000000,\"severity\":\"warning\",\"repeat\":false,\"test\":false,\"services\":1,"
        "\"counts\":{\"critical\":1},\"events\":[{\"severity\":\"warning\",\"event\":\"critical\",\"service\":\"web\","
        "\"id\":\"web-1\",\"reason\":\"said \\\"no\\\"\\n\",\"number\":96,\"time_us\":1797649201000000,"
        "\"since_us\":1797649201000000,"
        "\"served\":4,\"registered\":5,\"duration_ms\":null,\"address\":\"10.0.0.5\",\"port\":8080,\"tags\":[\"eu\"],"
        "\"meta\":{\"owner\":\"team \\\"a\\\"\"}}]}");
    spec_unref(d);
}

static void chat_mentions_are_escaped(void **state)
{
    struct alert_event n = critical("web-1", "![x](http://a) <!channel> & \"@all\"", 4);
    struct notify_message m = message(&n, 1);
    notify_body(&m, &(struct config_notify){.format = CONFIG_FORMAT_SLACK}, &out);
    assert_non_null(strstr(buf_cstr(&out),
                           "has failed: ![x]\xe2\x80\x8b(http://a) &lt;!channel&gt; &amp; \\\"@\xe2\x80\x8b"
                           "all\\\"  \\n"));
    assert_memory_equal(out.data, "{\"text\":\"web: web-1 critical  \\n", 32);
    buf_reset(&out);
    notify_body(&m, &(struct config_notify){.format = CONFIG_FORMAT_MATRIX}, &out);
    assert_memory_equal(out.data, "{\"msgtype\":\"m.text\",\"m.mentions\":{},\"body\":\"web: web-1 critical\\n", 65);
    assert_non_null(strstr(buf_cstr(&out), "has failed: ![x]\xe2\x80\x8b(http://a) <!channel> & \\\"@\xe2\x80\x8b"
                                           "all\\\"\\n"));
}

/* Discord rejects messages longer than 2,000 characters. Chat formats list only the most severe events, but the count
 * of served instances still reflects all of them. */
static void chat_messages_are_shortened(void **state)
{
    struct alert_event events[50];
    for (int i = 0; i < 50; i++)
        events[i] = critical("web-1", "no answer within 2s", i == 49 ? 0 : 4);
    struct notify_message m = message(events, 50);
    notify_body(&m, &(struct config_notify){.format = CONFIG_FORMAT_SLACK}, &out);
    assert_true(out.len < 2000);
    assert_non_null(strstr(buf_cstr(&out), "\\nand 25 more: rollcall events"));
    assert_non_null(strstr(buf_cstr(&out), "\\n0 of 5 instances of web are served."));
}

/* A resolved alert has the same labels as the firing one. A firing alert's endsAt is four repeat intervals ahead. */
static void alertmanager_alerts_fire_and_resolve(void **state)
{
    struct alert_event n[] = {critical("web-1", "HTTP 503", 4), critical("web-2", "", 5)};
    n[1].kind = ALERT_PASSING;
    n[1].severity = SEVERITY_INFO;
    n[1].since_us = START_US - 60 * SECOND;
    struct notify_message m = message(n, 2);
    struct config_notify c = {.format = CONFIG_FORMAT_ALERTMANAGER, .repeat_ms = 5 * 60000};
    notify_body(&m, &c, &out);
    assert_out(
        "[{\"labels\":{\"alertname\":\"RollcallInstanceFailed\",\"severity\":\"warning\",\"service\":\"web\","
        "\"instance\":\"web-1\"},\"annotations\":{\"summary\":\"web: web-1 critical\",\"description\":\"HTTP 503\","
        "\"sender\":\"node-a\"},\"startsAt\":\"2026-12-19T03:00:01Z\",\"endsAt\":\"2026-12-19T03:20:30Z\"},"
        "{\"labels\":{\"alertname\":\"RollcallInstanceFailed\",\"severity\":\"warning\",\"service\":\"web\","
        "\"instance\":\"web-2\"},\"annotations\":{\"summary\":\"web: web-2 passing again\",\"sender\":\"node-a\"},"
        "\"startsAt\":\"2026-12-19T02:59:00Z\",\"endsAt\":\"2026-12-19T03:00:00Z\"}]");
    c.repeat_ms = 4 * 3600000; /* With the default interval, the lifetime in microseconds exceeds 32 bits. */
    notify_body(&m, &c, &out);
    assert_non_null(strstr(buf_cstr(&out), "\"endsAt\":\"2026-12-19T19:00:30Z\""));
    c.repeat_ms = 0;
    n[1].since_us = n[1].wall_us + 60 * SECOND; /* The wall clock was set back during the outage. */
    notify_body(&m, &c, &out);
    assert_non_null(strstr(buf_cstr(&out), "\"endsAt\":\"2026-12-26T03:00:30Z\""));
    assert_non_null(
        strstr(buf_cstr(&out), "\"startsAt\":\"2026-12-19T03:00:00Z\",\"endsAt\":\"2026-12-19T03:00:00Z\""));
}

static void summary_names_containers_and_shortages(void **state)
{
    const struct spec_input in = {.address = "10.0.0.1", .port = "80", .source = "container shop-web-1 on app1"};
    struct alert_event event = critical("5464a17a21b3-q7j77c3y", "", 4);
    assert_int_equal(spec_new(&in, &spec_default_limits, &event.spec, NULL), 0);
    struct notify_message m = message(&event, 1);
    assert_summary(&m, "web: container shop-web-1 on app1 critical");
    spec_unref(event.spec);

    event = critical(SHORTAGE_OF_INSTANCES, "", 4);
    event.kind = ALERT_SHORTAGE;
    m = message(&event, 1);
    assert_summary(&m, "web: instance count too low");
    event.subject = SHORTAGE_OF_TAG "primary";
    assert_summary(&m, "web: tag primary missing");
}

static void line_names_a_container_once(void **state)
{
    struct spec_input in = {.address = "10.0.0.1", .port = "80", .source = "container web1 on app1"};
    struct alert_event event = critical("a", "container web1 on app1", 4);
    struct notify_message m = message(&event, 1);
    assert_int_equal(spec_new(&in, &spec_default_limits, &event.spec, NULL), 0);
    notify_line(&m, &out);
    assert_out("web: container web1 on app1 critical; web: container web1 on app1 at 10.0.0.1:80 has failed");
    spec_unref(event.spec);
    in.source = "web.conf";
    event.reason = "x";
    assert_int_equal(spec_new(&in, &spec_default_limits, &event.spec, NULL), 0);
    notify_line(&m, &out);
    assert_out("web: a critical; web: a at 10.0.0.1:80 has failed: x");
    spec_unref(event.spec);
}

static void removal_is_worded_for_its_subject(void **state)
{
    struct alert_event event = critical("a", "", 4);
    event.kind = ALERT_REMOVED;
    struct notify_message m = message(&event, 1);
    notify_line(&m, &out);
    assert_out("web: a removed; web: a was removed while unhealthy");
    event.service = NULL;
    event.subject = "node b";
    m.n_services = 0;
    notify_line(&m, &out);
    assert_out("registry: node b removed; registry: node b is gone, and no longer monitored");
}

static void alertmanager_has_a_name_for_each_shortage(void **state)
{
    struct alert_event events[] = {critical(SHORTAGE_OF_INSTANCES, "", 4), critical(SHORTAGE_OF_TAG "primary", "", 4)};
    const char *const labels[] = {"\"alertname\":\"RollcallTooFewInstances\",\"severity\":\"warning\"",
                                  "\"alertname\":\"RollcallTagMissing\",\"severity\":\"critical\""};
    for (size_t i = 0; i < 2; i++) {
        events[i].kind = ALERT_SHORTAGE;
        struct notify_message m = message(&events[i], 1);
        notify_body(&m, &(struct config_notify){.format = CONFIG_FORMAT_ALERTMANAGER}, &out);
        assert_non_null(strstr(buf_cstr(&out), labels[i]));
        buf_reset(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(summary_of_failed_instances, setup, teardown),
        cmocka_unit_test_setup_teardown(summary_of_a_service_that_is_down, setup, teardown),
        cmocka_unit_test_setup_teardown(summary_of_several_services, setup, teardown),
        cmocka_unit_test_setup_teardown(summary_of_server_alert, setup, teardown),
        cmocka_unit_test_setup_teardown(summary_names_the_worst_server_alert, setup, teardown),
        cmocka_unit_test_setup_teardown(text_matches_exactly, setup, teardown),
        cmocka_unit_test_setup_teardown(text_includes_duration, setup, teardown),
        cmocka_unit_test_setup_teardown(check_output_is_sanitized, setup, teardown),
        cmocka_unit_test_setup_teardown(mail_matches_exactly, setup, teardown),
        cmocka_unit_test_setup_teardown(mail_lines_are_smtp_safe, setup, teardown),
        cmocka_unit_test_setup_teardown(json_matches_exactly, setup, teardown),
        cmocka_unit_test_setup_teardown(chat_mentions_are_escaped, setup, teardown),
        cmocka_unit_test_setup_teardown(chat_messages_are_shortened, setup, teardown),
        cmocka_unit_test_setup_teardown(alertmanager_alerts_fire_and_resolve, setup, teardown),
        cmocka_unit_test(summary_names_containers_and_shortages),
        cmocka_unit_test_setup_teardown(line_names_a_container_once, setup, teardown),
        cmocka_unit_test_setup_teardown(removal_is_worded_for_its_subject, setup, teardown),
        cmocka_unit_test_setup_teardown(alertmanager_has_a_name_for_each_shortage, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
