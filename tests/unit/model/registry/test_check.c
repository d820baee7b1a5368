/* Tests the state machine of a health check (rise and fall), and the sanitizing of check output. */
#include "model/registry/check.h"

#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "base/array.h"

/* In `results`, p, w and c are passing, warning and critical probe results. Upper case marks a client's report, which
 * applies immediately. `statuses` has the expected status after each result. */
static void test_rise_and_fall(void **state)
{
    static const struct {
        struct check_spec spec;
        const char *results, *statuses;
    } rows[] = {
        {{.rise = 2, .fall = 3}, "pccpcccpcpp", "ppppppccccp"},
        {{.rise = 2, .fall = 3}, "cpcpp", "ccccp"},
        {{.rise = 1, .fall = 1}, "pcpcw", "pcpcw"},
        {{.rise = 2, .fall = 3}, "pwpw", "pwpw"}, /* Changes between passing and warning are immediate. */
        {{.rise = 2, .fall = 3}, "cpw", "ccw"},   /* Passing and warning both count for `rise`; the last one wins. */
        {{.rise = 2, .fall = 3}, "wccw", "wwww"}, /* Two failures are fewer than `fall`. */
        {{.rise = 2, .fall = 3},
         "pCp",
         "pcc"}, /* The report applies immediately; the next probe is subject to `rise`. */
        {{.rise = 3, .fall = 3}, "cPcc", "cppp"},
        {{.rise = 2, .fall = 2}, "pcpcpc", "pppppp"}, /* Failures must be consecutive. */
        {{.rise = 100, .fall = 100}, "cp", "cc"},
        {{.rise = 2, .fall = 4, .warn_after = 2}, "pccccpcc", "ppwwcccc"},
        {{.rise = 2, .fall = 3, .warn_after = 1, .is_consul = true}, "pcpp", "pwwp"},
    };
    static const char letters[] = "?pwc";
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct check_state c = {0};
        struct check_spec spec = rows[i].spec;
        for (size_t n = 0; rows[i].results[n] != '\0'; n++) {
            char r = rows[i].results[n];
            enum check_status before = c.status;
            enum check_status result = (enum check_status)(strchr(letters, r | 0x20) - letters);
            bool has_changed =
                check_step(&c, &spec, &(struct check_result){.status = result, .is_immediate = r < 'a'}, n);
            if (letters[c.status] != rows[i].statuses[n])
                fail_msg("row %zu, result %zu: %c, expected %c", i, n, letters[c.status], rows[i].statuses[n]);
            assert_int_equal(has_changed, c.status != before);
            if (has_changed)
                assert_int_equal(c.since_ms, n);
        }
    }
}

static void test_counter_saturates(void **state)
{
    struct check_state c = {0};
    struct check_spec spec = {.rise = 1, .fall = 1};
    for (int i = 0; i < 70000; i++)
        (void)check_step(&c, &spec, &(struct check_result){.status = CHECK_PASSING}, 0);
    assert_int_equal(c.rise, UINT16_MAX);
    assert_string_equal(check_status_name(c.status), "passing");
}

/* Returns whether the second of two timeouts restarts the time that failures must last. */
static bool restarts_failure(enum timeout_phase first, enum timeout_phase second)
{
    const struct check_spec spec = {.rise = 1, .fall = 3, .is_adaptive = true};
    struct check_state c = {.status = CHECK_PASSING};
    struct check_result result = {.status = CHECK_CRITICAL, .kind = FAILURE_TIMEOUT, .timeout = first};
    (void)check_step(&c, &spec, &result, 1000);
    result.timeout = second;
    (void)check_step(&c, &spec, &result, 2000);
    return c.failing_since_ms == 2000;
}

static void test_only_a_connection_shows_reachability(void **state)
{
    assert_true(restarts_failure(TIMEOUT_CONNECT, TIMEOUT_RESPONSE));
    assert_false(restarts_failure(TIMEOUT_CONNECT, TIMEOUT_NONE));
    assert_false(restarts_failure(TIMEOUT_CONNECT, TIMEOUT_CONNECT));
    assert_false(restarts_failure(TIMEOUT_RESPONSE, TIMEOUT_RESPONSE));
    assert_false(restarts_failure(TIMEOUT_NONE, TIMEOUT_RESPONSE));
}

static void test_detail_is_private_whatever_the_summary_says(void **state)
{
    char shown[CHECK_OUTPUT_MAX];
    struct check_output output;
    struct probe_result result = {.status = CHECK_CRITICAL, .summary = "status: 503", .detail = "secret\x1b"};
    output = check_output_of_probe(&result);
    assert_string_equal(output.text, "status: 503: secret?");
    assert_string_equal(check_output_public(output.text, output.public_len, shown), "status: 503");
    free(output.text);

    result = (struct probe_result){.status = CHECK_CRITICAL, .summary = "HTTP error: broken", .detail = ""};
    output = check_output_of_probe(&result);
    assert_string_equal(output.text, "HTTP error: broken");
    assert_string_equal(check_output_public(output.text, output.public_len, shown), "HTTP error: broken");
    free(output.text);
}

static void test_public_part_of_a_note(void **state)
{
    char shown[CHECK_OUTPUT_MAX];
    assert_string_equal(check_output_public(NULL, 0, shown), "");
    assert_string_equal(check_output_public("short", 100, shown), "short");
    assert_string_equal(check_output_public("a\xc3\xa4", 2, shown), "a?");
    assert_string_equal(check_output_public("HTTP 503: secret", 0, shown), "HTTP 503");
    assert_string_equal(check_output_public("gRPC status 14: secret", 0, shown), "gRPC status 14");
    assert_string_equal(check_output_public("HTTP 503", 0, shown), "HTTP 503");
    assert_string_equal(check_output_public("exit 2: db is down", 0, shown), "exit 2: db is down");
}

static void expect_output(const char *in, const char *expected)
{
    char *out;
    out = check_output_copy(in);
    if (expected == NULL)
        assert_null(out);
    else
        assert_string_equal(out, expected);
    free(out);
}

static void test_output_is_sanitized(void **state)
{
    expect_output(NULL, NULL);
    expect_output("", NULL);
    expect_output(" \n\n", NULL);
    expect_output("HTTP 200\n", "HTTP 200");
    expect_output("two\nlines\tand a tab", "two\nlines\tand a tab");
    expect_output("gr\xc3\xbc\xc3\x9f"
                  "e",
                  "gr\xc3\xbc\xc3\x9f"
                  "e");
    expect_output("bad\xff\x01\x7f\x1b[0m", "bad????[0m");
    expect_output("cut\xc3", "cut?");
}

/* Truncation must not split a two-byte UTF-8 character that straddles the limit. */
static void test_output_is_truncated(void **state)
{
    char in[CHECK_OUTPUT_MAX + 64], *out;
    memset(in, 'x', sizeof(in) - 1);
    in[sizeof(in) - 1] = '\0';
    out = check_output_copy(in);
    assert_int_equal(strlen(out), CHECK_OUTPUT_MAX - 1);
    free(out);
    memcpy(in + CHECK_OUTPUT_MAX - 2, "\xc3\xbc", 2);
    out = check_output_copy(in);
    assert_int_equal(strlen(out), CHECK_OUTPUT_MAX - 2);
    free(out);
}

static void test_silent_consul_ttl_is_critical_since_registration(void **state)
{
    for (int is_consul = 0; is_consul < 2; is_consul++) {
        struct check_spec spec = {.type = CHECK_TTL, .is_consul = is_consul != 0};
        struct check_state c = {.since_ms = 1};
        assert_true(check_step(&c, &spec, &(struct check_result){.status = CHECK_CRITICAL, .is_immediate = true}, 9));
        assert_int_equal(c.since_ms, is_consul ? 1 : 9);
    }
}

static void test_inconclusive_result_loses_a_tag_that_must_be_confirmed(void **state)
{
    const struct check_spec spec = {.type = CHECK_TTL, .has_tag = true};
    const struct check_result passing = {.status = CHECK_PASSING, .is_immediate = true};
    const struct check_result unsure = {
        .status = CHECK_WARNING, .is_immediate = true, .is_inconclusive = true, .spares_tag = true};
    struct check_state c = {.status = CHECK_NONE};
    assert_true(check_step(&c, &spec, &unsure, 0));
    assert_false(check_grants_tag(&c));
    c.must_confirm_tag = true;
    assert_true(check_step(&c, &spec, &passing, 0)); /* A success confirms the tag. */
    assert_true(check_step(&c, &spec, &unsure, 0));
    assert_true(check_grants_tag(&c));
    c.must_confirm_tag = true;
    assert_false(check_step(&c, &spec, &unsure, 0));
    assert_false(check_grants_tag(&c));
}

/* A target that alternates between the two kinds of timeout must not postpone its removal for ever. */
static void test_only_the_first_lost_handshakes_are_discounted(void **state)
{
    const struct check_spec spec = {.type = CHECK_HTTP, .is_adaptive = true};
    struct check_result r = {.status = CHECK_CRITICAL, .kind = FAILURE_TIMEOUT, .is_own_fault = true};
    struct check_state c = {.status = CHECK_PASSING};
    uint64_t now_s = 0;
    for (; now_s < 60; now_s++) {
        r.timeout = now_s % 2 == 0 ? TIMEOUT_CONNECT : TIMEOUT_RESPONSE;
        if (check_step(&c, &spec, &r, now_s * 1000))
            break;
    }
    assert_int_equal(now_s, 3 + GRADE_PATIENCE_MS / 1000);
}

static void assert_command(const struct check_report *report, const char *expected)
{
    struct report_command c;
    char text[128] = "";
    size_t n = report_command_init(&c, "web", "a", report);
    for (size_t i = 0; i < n; i++)
        strcat(strcat(text, i > 0 ? " " : ""), c.argv[i]);
    assert_string_equal(text, expected);
}

static void test_report_has_only_the_options_that_are_set(void **state)
{
    struct check_report report = {.status = CHECK_CRITICAL,
                                  .failure = FAILURE_TIMEOUT,
                                  .public_len = 2,
                                  .is_provisional = true,
                                  .failing_s = 12,
                                  .note = "slow",
                                  .check = "1"};
    assert_command(&report, "REPORT web a critical slow CHECK 1 FAILURE timeout FAILING 12 PUBLIC 2");
    assert_command(&(struct check_report){.status = CHECK_PASSING}, "REPORT web a passing");
    assert_int_equal(failure_kind_parse("TIMEOUT"), FAILURE_TIMEOUT);
    assert_int_equal(failure_kind_parse("error"), FAILURE_ERROR);
    assert_int_equal(failure_kind_parse("other"), FAILURE_NONE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_rise_and_fall),
        cmocka_unit_test(test_counter_saturates),
        cmocka_unit_test(test_only_a_connection_shows_reachability),
        cmocka_unit_test(test_detail_is_private_whatever_the_summary_says),
        cmocka_unit_test(test_public_part_of_a_note),
        cmocka_unit_test(test_output_is_sanitized),
        cmocka_unit_test(test_output_is_truncated),
        cmocka_unit_test(test_silent_consul_ttl_is_critical_since_registration),
        cmocka_unit_test(test_inconclusive_result_loses_a_tag_that_must_be_confirmed),
        cmocka_unit_test(test_only_the_first_lost_handshakes_are_discounted),
        cmocka_unit_test(test_report_has_only_the_options_that_are_set),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
