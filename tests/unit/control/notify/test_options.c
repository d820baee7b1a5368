/* The options of [notify] and their validation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "control/notify/options.h"
#include "tests/unit/platform/config/config_fixture.h"

static const char *required_keys(const char *key)
{
    static const struct {
        const char *keys, *needed;
    } rows[] = {
        {"type ", ""},
        {"url ", "type = webhook\n"},
        {"to ", "type = mail\n"},
        {"from tls ", "type = mail\nto = a\n"},
        {"command ", "type = exec\n"},
        {"user ", "type = webhook\nurl = http://a\npassword_file = /p\n"},
        {"format meta password_file secret_file ca_file ", "type = webhook\nurl = http://a\n"},
    };
    char word[32];
    snprintf(word, sizeof(word), "%s ", key);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const char *at = strstr(rows[i].keys, word);
        if (at != NULL && (at == rows[i].keys || at[-1] == ' '))
            return rows[i].needed;
    }
    return "type = syslog\n";
}

static void notify_options_match_the_specification(void **state)
{
    static const struct option_spec specs[] = {
        {"type", NULL, NULL, "Syslog", NULL, "", "sms", NULL, RELOADS},
        {"url", NULL, NULL, "http://a", "https://a:8443/b@c", NULL, "http://a:b@c/", NULL, RELOADS},
        {"format", "json", NULL, "slack", "alertmanager", "", "xml", NULL, RELOADS},
        {"meta", "", NULL, "*", "team, version", NULL, NULL, NULL, RELOADS},
        {"server", "", NULL, "/dev/log", NULL, "https://a", "a:", NULL, RELOADS},
        {"tls", "yes", NULL, "no", "on", "", "maybe", NULL, RELOADS},
        {"to", "", NULL, "root", "a@b.example, c@d.example", NULL, "a b", NULL, RELOADS},
        {"from", "", NULL, "a@b.example", NULL, NULL, "-f", NULL, RELOADS},
        {"user", "", NULL, "a", NULL, NULL, NULL, NULL, RELOADS},
        {"password_file", "", NULL, "/p", NULL, NULL, "p", NULL, RELOADS},
        {"secret_file", "", NULL, "/s", NULL, NULL, "s", NULL, RELOADS},
        {"ca_file", "", NULL, "/c", NULL, NULL, "c", NULL, RELOADS},
        {"command", "", NULL, "/c a", NULL, NULL, "c", NULL, RELOADS},
        {"services", "", NULL, "web", "web, db-*", NULL, "a,,b", NULL, RELOADS},
        {"tags", "", NULL, "prod", "prod, v1*", NULL, "a,", NULL, RELOADS},
        {"events", "", NULL, "critical", "Service_Down, service_up", NULL, "service_down, full", NULL, RELOADS},
        {"severity", "info", NULL, "warning", "critical", "", "error", NULL, RELOADS},
        {"group_wait", "30s", NULL, "0", "1h", "-1", "61m", NULL, RELOADS},
        {"repeat_interval", "4h", NULL, "0", "30d", "-1", "31d", NULL, RELOADS},
        {"quiet_hours", "", NULL, "22:00-07:00", "00:00-23:59", "07:00-07:00", "22:00-24:00", NULL, RELOADS},
    };
    config_check_section(&notify_section, OPTIONS(specs), required_keys);
}

static void options_are_validated_per_notifier_type(void **state)
{
    static const struct {
        int line;
        const char *keys, *message;
    } cases[] = {
        {1, "group_wait = 1s", "[notify x] type: missing notifier type: expected mail, webhook, exec or syslog"},
        {1, "type = mail", "[notify x] to: type = mail requires a recipient, such as ops@example.com"},
        {1, "type = webhook",
         "[notify x] url: type = webhook requires a URL, such as https://hooks.example.com/rollcall"},
        {1, "type = exec", "[notify x] command: type = exec requires a program, such as /usr/local/bin/page-oncall"},
        {4, "type = mail\nto = root\nserver = /a",
         "[notify x] server: expected a host for type = mail (smtp.example.com:587) or a socket for type = syslog "
         "(/dev/log)"},
        {5, "type = mail\nto = root\nserver = a\ncommand = /c",
         "[notify x] command: cannot be combined with the server option; remove one of them"},
        {4, "type = webhook\nurl = http://a\nuser = a", "[notify x] user: requires password_file"},
        {3, "type = exec\nto = root\ncommand = /c", "[notify x] to: only valid with type = mail"},
        {3, "type = syslog\npassword_file = /p", "[notify x] password_file: only valid with type = mail or webhook"},
        {3, "type = syslog\nsecret_file = /p", "[notify x] secret_file: only valid with type = webhook"},
    };
    char text[200], message[200];
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        snprintf(text, sizeof(text), "[notify x]\n%s\n", cases[i].keys);
        snprintf(message, sizeof(message), "t.conf:%d: %s", cases[i].line, cases[i].message);
        config_reject(text, message);
    }
    struct config *c = config_accept("[notify a]\ntype = syslog\nevents = service_down, service_up\nservices = web, "
                                     "db-*\nquiet_hours = 22:00-07:30\n"
                                     "[notify b]\ntype = mail\nto = root\nserver = smtps://[::1]:465\n");
    assert_int_equal(notify_config_count(c), 2);
    assert_int_equal(notify_config(c)[0].events, 1 << 5 | 1 << 6);
    assert_string_equal(notify_config(c)[0].services[1], "db-*");
    assert_int_equal(notify_config(c)[0].quiet.to, 7 * 60 + 30);
    assert_string_equal(notify_config(c)[1].name, "b");
    assert_int_equal(notify_config(c)[1].events, UINT32_MAX);
    config_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(notify_options_match_the_specification),
        cmocka_unit_test(options_are_validated_per_notifier_type),
    };
    return cmocka_run_group_tests_name("notify options", tests, NULL, NULL);
}
