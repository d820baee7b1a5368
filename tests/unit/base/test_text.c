/* Tests duration parsing and formatting, error messages, clocks and log output. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdbool.h>
#include <stdint.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include <cmocka.h>

#include "base/duration.h"
#include "base/err.h"
#include "base/io/clock.h"
#include "base/log.h"
#include "base/size.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/visible.h"

static void valid_durations_are_parsed(void **state)
{
    static const struct {
        const char *text;
        uint64_t ms;
    } rows[] = {
        {"0", 0},
        {"30", 30000},
        {"500ms", 500},
        {"30s", 30000},
        {"5m", 300000},
        {"1h", 3600000},
        {"1h30m", 5400000},
        {"1.5s", 1500},
        {"1d", 86400000},
        {"007s", 7000},
        {"18446744073709551615ms", UINT64_MAX},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        uint64_t ms = 1;
        assert_int_equal(duration_parse(rows[i].text, &ms), 0);
        assert_true(ms == rows[i].ms);
    }
}

static void invalid_durations_are_rejected(void **state)
{
    static const char *const bad[] = {"",
                                      "s",
                                      "-1s",
                                      "+1",
                                      "1.0005s",
                                      "99999999d99999999d99999999d",
                                      " 1s",
                                      "1s ",
                                      "1 s",
                                      "1S",
                                      "1sec",
                                      "1h30",
                                      "0x10",
                                      "1us",
                                      "1w",
                                      "٣",
                                      "18446744073709551616ms",
                                      "18446744073709551615s",
                                      "999999999999999999999999"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        uint64_t ms = 77;
        assert_int_equal(duration_parse(bad[i], &ms), ERR_BADARG);
        assert_int_equal(ms, 77);
    }
}

static void durations_use_shortest_exact_form(void **state)
{
    static const struct {
        uint64_t ms;
        const char *text;
    } rows[] = {
        {0, "0s"},        {1, "1ms"},       {1500, "1500ms"},
        {90000, "90s"},   {120000, "2m"},   {3600000, "1h"},
        {5400000, "90m"}, {86400000, "1d"}, {UINT64_MAX, "18446744073709551615ms"},
    };
    char out[DURATION_TEXT_MAX];
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        assert_string_equal(duration_format(rows[i].ms, out), rows[i].text);
        uint64_t ms = 1;
        assert_int_equal(duration_parse(out, &ms), 0);
        assert_true(ms == rows[i].ms);
    }
}

static void human_readable_durations_are_rounded(void **state)
{
    static const struct {
        uint64_t ms;
        const char *text;
    } rows[] = {
        {0, "0s"},       {999, "0s"},     {59999, "59s"},      {60000, "1m"},      {132900, "2m12s"},
        {3600000, "1h"}, {3659000, "1h"}, {11824000, "3h17m"}, {90000000, "1d1h"}, {UINT64_MAX, "213503982334d14h"},
    };
    char out[DURATION_TEXT_MAX];
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        assert_string_equal(duration_format_approx(rows[i].ms, out), rows[i].text);
}

static void error_text_is_sanitized_and_bounded(void **state)
{
    struct err e;
    assert_int_equal(err_set(&e, ERR_BADARG, "port %d\nis wrong\x7f", 99999), ERR_BADARG);
    assert_int_equal(e.code, ERR_BADARG);
    assert_string_equal(e.text, "port 99999<U+000A>is wrong<U+007F>");
    assert_int_equal(err_set(NULL, ERR_LIMIT, "%s", "x"), ERR_LIMIT);
    char big[1000];
    memset(big, 'x', sizeof(big) - 1);
    big[sizeof(big) - 1] = '\0';
    assert_int_equal(err_set(&e, ERR_LIMIT, "%s", big), ERR_LIMIT);
    assert_int_equal(strlen(e.text), ERR_TEXT_MAX - 1);
    assert_string_equal(err_prefix(ERR_NOLEASE), "NOLEASE");
    assert_string_equal(err_prefix(12345), "UNAVAILABLE");
    assert_string_equal(err_string(ERR_NOMEM), "out of memory");
    assert_non_null(err_string(12345));
    assert_non_null(err_string(0));
}

static void errors_show_what_a_reader_would_miss(void **state)
{
    static const char *const rows[][2] = {
        {"\"5s\u00a0\"", "\"5s<U+00A0>\""},
        {"my\u2010web", "my<U+2010>web"},
        {"web，db；", "web<U+FF0C>db<U+FF1B>"},
        {"“web”", "<U+201C>web<U+201D>"},
        {"w\u0435b\u200b", "w<U+0435>b<U+200B>"},
        {"\U0001d430eb", "<U+1D430>eb"},
        {"5s\xa0", "5s<0xA0>"},
        {"服务\u3000一", "服务<U+3000>一"},
        {"/配置/web。json", "/配置/web<U+3002>json"},
        {"服务（1）.json:2: \"a，b\"", "服务（1）.json:2: \"a<U+FF0C>b\""},
        {"сервис.json café", "сервис.json café"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct err e, wrapped;
        err_set(&e, ERR_BADARG, "%s", rows[i][0]);
        assert_string_equal(e.text, rows[i][1]);
        err_set(&wrapped, ERR_BADARG, "%s", e.text);
        assert_string_equal(wrapped.text, rows[i][1]);
    }
}

static void an_error_is_cut_between_characters(void **state)
{
    struct err e;
    for (int room = 1; room <= 2; room++) {
        err_set(&e, ERR_BADARG, "%*s服务", ERR_TEXT_MAX - 1 - room, "");
        assert_int_equal(strlen(e.text), ERR_TEXT_MAX - 1 - room);
    }
}

static void pasted_white_space_is_trimmed(void **state)
{
    static const char *const rows[][2] = {
        {"\ufeff \ta\u00a0b\u3000\u200b\r\n", "a\u00a0b"}, {" \u00a0", ""}, {"", ""}, {" \xa0 ", "\xa0"}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        size_t len = strlen(rows[i][0]);
        const char *start = visible_trim(rows[i][0], &len);
        assert_int_equal(len, strlen(rows[i][1]));
        assert_memory_equal(start, rows[i][1], len);
    }
}

static void an_error_has_a_position_until_it_is_replaced(void **state)
{
    struct err e;
    err_at_line(&e, ERR_BADARG, "my web.json", 12, "unexpected %s", "comma");
    assert_string_equal(e.text, "my web.json:12: unexpected comma");
    assert_string_equal(e.file, "my web.json");
    assert_int_equal(e.line, 12);

    err_set(&e, ERR_BADARG, "db:5432: refused");
    assert_string_equal(e.file, "");
    assert_int_equal(e.line, 0);
}

static void a_long_path_leaves_room_for_the_line_and_the_reason(void **state)
{
    static const char *const characters[] = {"a", "\xd5", "\x01", "\u6587"};
    static const char end[] = "/web.json:12: unexpected comma";
    for (size_t i = 0; i < sizeof(characters) / sizeof(characters[0]); i++) {
        char path[1024], *at = path;
        for (unsigned n = 1; n <= 300; n++) {
            struct err e;
            at = stpcpy(at, characters[i]);
            stpcpy(at, "/web.json");
            err_at_line(&e, ERR_BADARG, path, 12, "unexpected %s", "comma");
            assert_string_equal(e.text + strlen(e.text) - strlen(end), end);

            bool is_plain_and_fits = i == 0 && n + strlen(end) < ERR_TEXT_MAX;
            if (is_plain_and_fits)
                assert_memory_equal(e.text, path, strlen(path));
            if (n == 300)
                assert_memory_equal(e.text, "...", 3);
            if (i == 3)
                assert_null(strchr(e.text, '<'));
        }
    }
}

static void lease_clock_ignores_time_jumps(void **state)
{
    struct lease_clock c;
    lease_clock_init(&c, 5000);
    assert_int_equal(lease_clock_advance(&c, 5000), 5000);
    assert_int_equal(lease_clock_advance(&c, 5300), 5300);
    /* A one-hour suspension advances the lease clock by only one second. */
    assert_int_equal(lease_clock_advance(&c, 3605300), 6300);
    assert_int_equal(lease_clock_advance(&c, 3605400), 6400);
    assert_int_equal(lease_clock_advance(&c, 3605000), 6400); /* The clock never runs backwards. */
    assert_int_equal(lease_clock_advance(&c, 3605410), 6410);
}

/* The range includes the years 2000, 2100 and 2400, which cover every leap year rule. */
static void dates_match_the_c_library(void **state)
{
    const uint64_t end_s = sizeof(time_t) > 4 ? UINT64_C(14000000000) : INT32_MAX;
    for (uint64_t s = 0; s < end_s; s += s < 100000000 ? 86399 : 9999991) {
        char got[CLOCK_TEXT_MAX], expected[CLOCK_TEXT_MAX];
        const struct tm *utc = gmtime(&(time_t){(time_t)s});
        strftime(expected, sizeof(expected), "%b %d %H:%M:%S", utc);
        assert_string_equal(clock_format(s * 1000000, CLOCK_SHORT, got), expected);
        strftime(expected, sizeof(expected), "%Y-%m-%dT%H:%M:%SZ", utc);
        assert_string_equal(clock_format(s * 1000000 + 999999, CLOCK_ISO, got), expected);
        strftime(expected, sizeof(expected), "%a, %d %b %Y %H:%M:%S +0000", utc);
        assert_string_equal(clock_format(s * 1000000, CLOCK_MAIL, got), expected);
    }
}

static void system_clocks_are_plausible(void **state)
{
    uint64_t a = clock_mono_ms();
    assert_true(a > 0 && clock_mono_ms() >= a);
    assert_true(clock_wall_us() > UINT64_C(1600000000) * 1000000);
}

/* Captures log output by redirecting stderr to a pipe. */
struct capture {
    int saved_fd, read_fd;
    char text[5000];
};

static void capture_begin(struct capture *c)
{
    int fds[2];
    assert_int_equal(pipe(fds), 0);
    fflush(stderr);
    c->saved_fd = dup(STDERR_FILENO);
    assert_true(c->saved_fd >= 0);
    assert_true(dup2(fds[1], STDERR_FILENO) >= 0);
    close(fds[1]);
    c->read_fd = fds[0];
}

/* Restores stderr and returns the captured output unchanged. */
static const char *capture_raw(struct capture *c)
{
    assert_true(dup2(c->saved_fd, STDERR_FILENO) >= 0);
    close(c->saved_fd);
    ssize_t n = read(c->read_fd, c->text, sizeof(c->text) - 1);
    assert_true(n >= 0);
    c->text[n] = '\0';
    close(c->read_fd);
    return c->text;
}

/* Ends the capture, checks the leading timestamp, and returns the output that follows it. */
static const char *capture_end(struct capture *c)
{
    static const char pattern[] = "time=dddd-dd-ddTdd:dd:dd.dddZ ";
    const char *text = capture_raw(c);
    for (size_t i = 0; pattern[i] != '\0'; i++)
        assert_true(pattern[i] == 'd' ? text[i] >= '0' && text[i] <= '9' : text[i] == pattern[i]);
    return text + sizeof(pattern) - 1;
}

static void log_line_has_key_value_format(void **state)
{
    struct capture c;
    capture_begin(&c);
    log_event(LOG_LEVEL_INFO, "state", "service", "api", "port", LOG_NUM(-8080), "note", NULL, NULL);
    assert_string_equal(capture_end(&c), "level=info event=state service=api port=-8080 note=-\n");
}

static void log_values_are_quoted(void **state)
{
    struct capture c;
    capture_begin(&c);
    log_event(LOG_LEVEL_WARN, "x", "a", "two words", "b", "", "c", "q\"b\\", "d", "x\nlevel=error", "e",
              "gr\xc3\xbc\xc3\x9f", "f", "\xff\xc2\x9b\x1b[31m", NULL);
    assert_string_equal(capture_end(&c),
                        "level=warn event=x a=\"two words\" b=\"\" c=\"q\\\"b\\\\\" d=\"x\\x0alevel=error\" "
                        "e=\"gr\xc3\xbc\xc3\x9f\" f=\"\\xff\\xc2\\x9b\\x1b[31m\"\n");
}

static void long_log_lines_are_truncated(void **state)
{
    static const char fill[] = {'y', ' ', '\n'};
    for (size_t f = 0; f < sizeof(fill); f++) {
        for (size_t len = 1; len < 2100; len += f == 0 ? 1 : 97) {
            char big[2200];
            memset(big, fill[f], len);
            big[len] = '\0';
            struct capture c;
            capture_begin(&c);
            log_event(LOG_LEVEL_ERROR, "big", "v", big, "after", "z", NULL);
            const char *line = capture_end(&c);
            size_t n = strlen(line);
            assert_true(n > 0 && n <= 2048);
            assert_ptr_equal(strchr(line, '\n'), line + n - 1);
            bool is_complete = strcmp(line + n - 9, " after=z\n") == 0;
            assert_true(is_complete || strcmp(line + n - 15, " truncated=yes\n") == 0);
            assert_true(is_complete || n > 1900);
        }
    }
}

static void json_log_lines_are_valid_at_every_length(void **state)
{
    char big[2200] = "";
    log_set_format(LOG_FORMAT_JSON);
    for (size_t len = 0; len < 2100; big[len++] = 'y') {
        struct capture c;
        capture_begin(&c);
        log_event(LOG_LEVEL_INFO, "x", "odd", "\"\\\n\xff\xc2\x9b", "v", big, "none", NULL, "last", "\x1b", NULL);
        json_t *line = json_loads(capture_raw(&c), JSON_REJECT_DUPLICATES, NULL);
        assert_non_null(line);
        assert_string_equal(json_string_value(json_object_get(line, "odd")), "\"\\\n\xef\xbf\xbd\xc2\x9b");
        if (json_object_get(line, "truncated") == NULL)
            assert_string_equal(json_string_value(json_object_get(line, "last")), "\x1b");
        else
            assert_true(len > 1800);
        json_decref(line);
    }
    log_set_format(LOG_FORMAT_TEXT);
}

static void journald_lines_have_priority_prefix(void **state)
{
    char stream[64];
    struct capture c;
    struct stat st;
    capture_begin(&c);
    assert_int_equal(fstat(STDERR_FILENO, &st), 0);
    snprintf(stream, sizeof(stream), "%llu:%llu", (unsigned long long)st.st_dev, (unsigned long long)st.st_ino);
    setenv("JOURNAL_STREAM", stream, 1);
    log_open_stderr();
    log_event(LOG_LEVEL_WARN, "x", NULL);
    log_event(LOG_LEVEL_INFO, "y", NULL);
    assert_string_equal(capture_raw(&c), "<4>level=warn event=x\n<6>level=info event=y\n");
    capture_begin(&c);
    log_open_stderr(); /* stderr no longer matches JOURNAL_STREAM, so the plain format is used. */
    log_event(LOG_LEVEL_INFO, "z", NULL);
    assert_string_equal(capture_end(&c), "level=info event=z\n");
    unsetenv("JOURNAL_STREAM");
}

static void log_drops_lines_instead_of_blocking(void **state)
{
    static char text[2 << 20];
    char value[1000];
    struct capture c;
    memset(value, 'v', sizeof(value) - 1);
    value[sizeof(value) - 1] = '\0';
    capture_begin(&c);
    for (int i = 0; i < 1000; i++)
        log_event(LOG_LEVEL_INFO, "much", "v", value, NULL);
    uint64_t dropped = log_counts().dropped;
    size_t len = 0;
    for (bool is_done = false; !is_done;) {
        is_done = log_flush();
        ssize_t n = read(c.read_fd, text + len, sizeof(text) - len - 1);
        if (n > 0)
            len += (size_t)n;
    }
    log_event(LOG_LEVEL_INFO, "a", NULL);
    assert_string_equal(capture_end(&c), "level=info event=a\n");
    unsigned written = 0;
    for (const char *at = strstr(text, "event=much"); at != NULL; at = strstr(at + 1, "event=much"))
        written++;
    assert_in_range(written, 250, 999);
    assert_int_equal(written + dropped, 1000);
    snprintf(value, sizeof(value), "level=warn event=log_resumed dropped_lines=%u\n", 1000 - written);
    assert_string_equal(text + len - strlen(value), value);
}

static void each_client_has_its_own_log_budget(void **state)
{
    struct capture c;
    capture_begin(&c);
    unsigned admitted = 0;
    for (int i = 0; i < 100000; i++)
        admitted += log_admit("token", "greedy");
    assert_non_null(strstr(capture_end(&c), "event=log_limited token=greedy "));
    assert_in_range(admitted, 5000, 50000);
    assert_int_equal(log_counts().suppressed, 100000 - admitted);
    assert_true(log_admit("token", "other"));
    assert_true(log_admit("service", "greedy"));
}

static void log_level_filters_events(void **state)
{
    struct capture c;
    log_set_level(LOG_LEVEL_WARN);
    capture_begin(&c);
    log_event(LOG_LEVEL_INFO, "quiet", NULL);
    log_event(LOG_LEVEL_WARN, "loud", NULL);
    assert_string_equal(capture_end(&c), "level=warn event=loud\n");
    assert_int_equal(log_get_level(), LOG_LEVEL_WARN);
    log_set_level(LOG_LEVEL_INFO);
}

static void times_of_rfc_3339_are_parsed(void **state)
{
    static const struct {
        const char *text;
        uint64_t ms;
    } rows[] = {
        {"1970-01-01T00:00:01.25Z", 1250},
        {"2024-12-31T23:59:58Z", 1735689598000},
        {"2025-01-01T05:29:58+05:30", 1735689598000},
        {"2024-12-31T20:29:58-03:30", 1735689598000},
        {"2024-12-31T23:59:58", 0},
        {"2024-12-31T23:59:58+", 0},
        {"2024-12-31T23:59:58+05", 0},
        {"2024-00-31T23:59:58Z", 0},
        {"2024-13-31T23:59:58Z", 0},
        {"2024-12-00T23:59:58Z", 0},
        {"2024-12--1T23:59:58Z", 0},
        {"2024-12-32T23:59:58Z", 0},
        {"2024-04-31T23:59:58Z", 0},
        {"2024-02-29T00:00:00Z", 1709164800000},
        {"2025-02-29T00:00:00Z", 0},
        {"2024-12-31T24:00:00Z", 0},
        {"2024-12-31T-1:00:00Z", 0},
        {"1969-12-31T23:59:58Z", 0},
        {"", 0},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        assert_int_equal((uint64_t)(clock_parse_iso(rows[i].text) * 1000), rows[i].ms);
}

static void sizes_are_parsed_up_to_64_bits(void **state)
{
    uint64_t bytes;
    assert_int_equal(size_parse("64k", &bytes), 0);
    assert_int_equal(bytes, 65536);
    assert_int_equal(size_parse("17179869183G", &bytes), 0);
    assert_int_equal(size_parse("17179869184G", &bytes), ERR_BADARG);
    assert_int_equal(size_parse("99999999999999999999", &bytes), ERR_BADARG);
    assert_int_equal(size_parse("k", &bytes), ERR_BADARG);
    assert_int_equal(size_parse("1kb", &bytes), ERR_BADARG);
}

static void only_capital_letters_are_lowered(void **state)
{
    char text[] = "@AMZ[`az{09\xc4";
    for (char *at = text; *at != '\0'; at++)
        *at = ascii_to_lower(*at);
    assert_string_equal(text, "@amz[`az{09\xc4");
}

static void prefixes_are_removed(void **state)
{
    assert_string_equal(ascii_after_prefix("tcp://db", "tcp://"), "db");
    assert_string_equal(ascii_after_prefix("tcp://", "tcp://"), "");
    assert_null(ascii_after_prefix("tcp:/", "tcp://"));
    assert_null(ascii_after_prefix("TCP://db", "tcp://"));
}

static void copies_are_terminated(void **state)
{
    char out[8] = "xxxxxxx";
    cstr_from_bytes(out, "abcdef", 3);
    assert_string_equal(out, "abc");
    CSTR_COPY_UNTIL(out, "web.lab:80", ":.");
    assert_string_equal(out, "web");
}

static void null_is_empty_but_differs_from_an_empty_string(void **state)
{
    const char *const names[] = {"db", "web"};
    char db[] = "db";
    assert_true(cstr_is_empty(NULL));
    assert_true(cstr_is_empty(""));
    assert_false(cstr_is_empty(db));
    assert_string_equal(cstr_or_empty(NULL), "");
    assert_string_equal(cstr_or_empty(db), "db");
    assert_true(cstr_equal(NULL, NULL));
    assert_false(cstr_equal(NULL, ""));
    assert_false(cstr_equal("", NULL));
    assert_true(cstr_equal(db, names[0]));
    assert_false(cstr_equal(db, names[1]));
    assert_true(cstr_compare_items(&names[0], &names[1]) < 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(valid_durations_are_parsed),
        cmocka_unit_test(invalid_durations_are_rejected),
        cmocka_unit_test(durations_use_shortest_exact_form),
        cmocka_unit_test(human_readable_durations_are_rounded),
        cmocka_unit_test(error_text_is_sanitized_and_bounded),
        cmocka_unit_test(errors_show_what_a_reader_would_miss),
        cmocka_unit_test(an_error_is_cut_between_characters),
        cmocka_unit_test(pasted_white_space_is_trimmed),
        cmocka_unit_test(an_error_has_a_position_until_it_is_replaced),
        cmocka_unit_test(a_long_path_leaves_room_for_the_line_and_the_reason),
        cmocka_unit_test(lease_clock_ignores_time_jumps),
        cmocka_unit_test(dates_match_the_c_library),
        cmocka_unit_test(system_clocks_are_plausible),
        cmocka_unit_test(log_line_has_key_value_format),
        cmocka_unit_test(log_values_are_quoted),
        cmocka_unit_test(long_log_lines_are_truncated),
        cmocka_unit_test(journald_lines_have_priority_prefix),
        cmocka_unit_test(log_drops_lines_instead_of_blocking),
        cmocka_unit_test(each_client_has_its_own_log_budget),
        cmocka_unit_test(log_level_filters_events),
        cmocka_unit_test(json_log_lines_are_valid_at_every_length),
        cmocka_unit_test(times_of_rfc_3339_are_parsed),
        cmocka_unit_test(sizes_are_parsed_up_to_64_bits),
        cmocka_unit_test(only_capital_letters_are_lowered),
        cmocka_unit_test(prefixes_are_removed),
        cmocka_unit_test(copies_are_terminated),
        cmocka_unit_test(null_is_empty_but_differs_from_an_empty_string),
    };
    return cmocka_run_group_tests_name("text", tests, NULL, NULL);
}
