/* Tests the HTTP components that do not need a registry: request targets, tokens, filters, JSON output and the waiters
 * of blocking queries. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "api/http/consul/filter.h"
#include "api/http/consul/regex.h"
#include "api/http/manual.h"
#include "api/http/target.h"
#include "api/http/waiters.h"
#include "base/array.h"
#include "tests/lib/c/source_file.h"

/* ── request targets ── */

static void targets_are_split_then_decoded(void **state)
{
    char text[] = "/v1/health/service/a%2Fb%20c?passing&tag=x%26y+z&&a=b=c";
    struct http_target t;
    const char *args[HTTP_ARGS_MAX];
    assert_int_equal(http_target_parse(text, &t), 0);
    assert_int_equal(t.n_params, 3);
    assert_string_equal(t.params[0].name, "passing");
    assert_string_equal(t.params[0].value, "");
    assert_string_equal(t.params[1].value, "x&y z");
    assert_string_equal(t.params[2].value, "b=c");
    assert_false(http_target_matches(&t, "/v1/health/service"));
    assert_false(http_target_matches(&t, "/v1/health/:a"
                                         "/x"));
    assert_true(http_target_matches(&t, "/v1/health/service/:service"));
    assert_int_equal(http_target_args(&t, "/v1/health/service/:service", args), 0);
    assert_string_equal(args[0], "a/b c");
}

static void only_last_argument_may_contain_slashes(void **state)
{
    char text[] = "/a/one/b/two/three";
    struct http_target t;
    const char *args[HTTP_ARGS_MAX];
    assert_int_equal(http_target_parse(text, &t), 0);
    assert_true(http_target_matches(&t, "/a/:x/b/:y"));
    assert_false(http_target_matches(&t, "/a/:x/b"));
    assert_int_equal(http_target_args(&t, "/a/:x/b/:y", args), 0);
    assert_string_equal(args[0], "one");
    assert_string_equal(args[1], "two/three");
    char inner[] = "/a/one/b";
    assert_int_equal(http_target_parse(inner, &t), 0);
    assert_int_equal(http_target_args(&t, "/a/:x/b", args), 0);
    assert_string_equal(args[0], "one");
}

static void invalid_targets_are_rejected(void **state)
{
    static const char *const bad[] = {"", "x", "*", "/x?a=%", "/x?a=%0", "/x?%zz", "/x?a=%00"};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        char text[32];
        struct http_target t;
        snprintf(text, sizeof(text), "%s", bad[i]);
        assert_int_equal(http_target_parse(text, &t), ERR_BADARG);
    }
    char many[200] = "/x?";
    struct http_target t;
    for (int i = 0; i <= HTTP_PARAMS_MAX; i++)
        strcat(many, "a=1&");
    assert_int_equal(http_target_parse(many, &t), ERR_LIMIT);
    char path[] = "/x/%00";
    const char *args[HTTP_ARGS_MAX];
    assert_int_equal(http_target_parse(path, &t), 0);
    assert_int_equal(http_target_args(&t, "/x/:y", args), ERR_BADARG);
}

/* ── filters ── */

static int check_filter(const char *text)
{
    struct http_filter *f;
    struct err e;
    int rc = http_filter_parse(text, http_health_selectors, &f, &e);
    http_filter_free(f);
    return rc;
}

static void write_element(struct json *j)
{
    json_open(j, NULL, '{');
    json_open(j, "Service", '{');
    json_bool(j, "EnableTagOverride", true);
    json_text(j, "ID", "web");
    json_uint(j, "Port", 80);
    json_open(j, "Tags", '[');
    json_text(j, NULL, "v1");
    json_text(j, NULL, "a b");
    json_close(j, ']');
    json_open(j, "Meta", '{');
    json_text_named(j, "x.y", "1");
    json_text_named(j, "latin1", "caf\xe9");
    json_close(j, '}');
    json_close(j, '}');
    json_open(j, "Checks", '[');
    json_close(j, ']');
    json_close(j, '}');
}

static bool matches(const char *text)
{
    struct http_filter *f;
    struct err e;
    size_t cost = 0;
    assert_int_equal(http_filter_parse(text, http_health_selectors, &f, &e), 0);
    if (f == NULL)
        return true;
    write_element(http_filter_begin(f));
    bool is_match = http_filter_matches(f, &cost);
    http_filter_free(f);
    return is_match;
}

static void filters_are_parsed_and_evaluated(void **state)
{
    static const char *const matching[] = {"",
                                           "Service.ID == web",
                                           "Service.ID==\"web\"",
                                           "Service.Port == 80",
                                           "\"v1\" in Service.Tags",
                                           "v1 in Service.Tags",
                                           "Service.Tags contains `a b`",
                                           "Service.Meta[\"x.y\"] == 1",
                                           "Checks is empty",
                                           "Service.Tags is not empty",
                                           "Service.ID != api and Service.EnableTagOverride == true",
                                           "not Service.ID == api",
                                           "Service.ID == api or (Service.Port == 80 and v2 not in Service.Tags)",
                                           "\"x.y\" in Service.Meta",
                                           "Service.ID contains \"we\"",
                                           "Node.Meta is empty",
                                           "Service.Meta.latin1 == caf\xef\xbf\xbd",
                                           "Service.Tags not contains v9"};
    static const char *const non_matching[] = {
        "Service.ID == we",        "v2 in Service.Tags",  "Service.ID == web and Service.Port == 81",
        "not (Service.ID == web)", "Checks is not empty", "Service.Kind == web"};
    static const char *const invalid[] = {"Node.ID",
                                          "Node.ID ==",
                                          "(Node.ID == b",
                                          "Node.ID == b c",
                                          "Node.ID == b and",
                                          "\"x\" == Node.ID",
                                          "Checks is full",
                                          "\"a",
                                          "not",
                                          "Node.ID = b",
                                          "Nothing is empty",
                                          "Node.ID == \"\\",
                                          "Node.ID == \"\\x0",
                                          "Node.Meta[\"a\" == b",
                                          "Node.ID not == b"};
    for (size_t i = 0; i < ARRAY_LEN(matching); i++)
        if (!matches(matching[i]))
            fail_msg("%s", matching[i]);
    for (size_t i = 0; i < ARRAY_LEN(non_matching); i++)
        if (matches(non_matching[i]))
            fail_msg("%s", non_matching[i]);
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++)
        if (check_filter(invalid[i]) != ERR_BADARG)
            fail_msg("%s", invalid[i]);
}

static void deep_and_long_filters_are_rejected(void **state)
{
    char text[4000] = "", long_one[1100] = "Checks is empty";
    for (int i = 0; i < 400; i++)
        strcat(text, i % 2 == 0 ? "(" : "not ");
    assert_int_equal(check_filter(text), ERR_BADARG);
    while (strlen(long_one) <= 1024) {
        assert_int_equal(check_filter(long_one), 0);
        strcat(long_one, " or Checks is empty");
    }
    assert_int_equal(check_filter(long_one), ERR_BADARG);
}

static void regular_expressions_are_bounded(void **state)
{
    static const char *const too_large[] = {"a{65}", "(((){999}){999}){999}", "((a{9}){9}){9}",
                                            "a{99999999999999999999}"};
    char text[4096] = "";
    struct regex re;
    for (size_t i = 0; i < ARRAY_LEN(too_large); i++)
        assert_false(regex_compile(&re, too_large[i]));
    assert_false(regex_compile(&re, memset(text, '(', sizeof(text) - 1)));
    assert_true(regex_compile(&re, "^((a*)*|a+)*b")); /* A backtracking matcher would never finish. */
    assert_false(regex_search(&re, memset(text, 'a', sizeof(text) - 1)));
}

/* ── JSON ── */

static void json_compact_and_pretty(void **state)
{
    static const char *const expected[] = {
        "{\"a\":[1,\"x\\\"\"],\"b\":{},\"k\\n\":null,\"c\":true}",
        "{\n    \"a\": [\n        1,\n        \"x\\\"\"\n    ],\n    \"b\": {},\n    \"k\\n\": "
        "null,\n    \"c\": true\n}"};
    for (int is_pretty = 0; is_pretty < 2; is_pretty++) {
        struct buf out;
        buf_init(&out, 0);
        struct json j = json_begin(&out, is_pretty);
        json_open(&j, NULL, '{');
        json_open(&j, "a", '[');
        json_int(&j, NULL, 1);
        json_text(&j, NULL, "x\"");
        json_close(&j, ']');
        json_open(&j, "b", '{');
        json_close(&j, '}');
        json_text_named(&j, "k\n", NULL);
        json_bool(&j, "c", true);
        json_close(&j, '}');
        assert_string_equal(buf_cstr(&out), expected[is_pretty]);
        buf_fini(&out);
    }
}

/* ── blocking queries ── */

static void change_wakes_only_matching_waiters(void **state)
{
    struct http_waiters w;
    struct http_waiter web, api, catalog, all;
    struct http_waiter *const each[] = {&web, &api, &catalog, &all};
    const struct http_wait waits[] = {
        {TOPIC_SERVICE, "web", 5000}, {TOPIC_SERVICE, "api", 2000}, {TOPIC_CATALOG, "", 9000}, {TOPIC_ALL, "", 9000}};
    http_waiters_init(&w, 1, 1000);
    for (size_t i = 0; i < ARRAY_LEN(each); i++) {
        http_waiter_init(each[i]);
        http_waiters_add(&w, each[i], &waits[i]);
    }
    assert_null(http_waiters_next(&w, 1000));
    http_waiters_changed(&w, "web", false);
    assert_int_equal(http_waiters_next_ms(&w), 0);
    assert_ptr_equal(http_waiters_next(&w, 1000), &web);
    assert_ptr_equal(http_waiters_next(&w, 1000), &all);
    assert_false(web.is_timed_out || all.is_timed_out);
    assert_null(http_waiters_next(&w, 1000));
    assert_ptr_equal(http_waiters_next(&w, 2010), &api);
    assert_true(api.is_timed_out);
    http_waiters_changed(&w, "nobody", true);
    http_waiters_remove(&w, &catalog); /* Remove a waiter that was woken but not yet dequeued. */
    assert_null(http_waiters_next(&w, 2010));
    http_waiters_remove(&w, &catalog);
    assert_int_equal(w.n, 0);
    http_waiters_fini(&w);
}

/* ── man page ── */

static void man_page_lists_every_route(void **state)
{
    struct buf page, expected;
    buf_init(&page, 0);
    buf_init(&expected, 0);
    source_file_read("man/rollcall-http.7", &page);
    buf_puts(&expected, ".\\\" paths begin\n");
    http_write_man(&expected);
    buf_puts(&expected, ".\\\" paths end\n");
    if (strstr(buf_cstr(&page), buf_cstr(&expected)) == NULL)
        fail_msg("man/rollcall-http.7 is out of date: run `make documents`");
    buf_fini(&page);
    buf_fini(&expected);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(targets_are_split_then_decoded),  cmocka_unit_test(only_last_argument_may_contain_slashes),
        cmocka_unit_test(invalid_targets_are_rejected),    cmocka_unit_test(filters_are_parsed_and_evaluated),
        cmocka_unit_test(regular_expressions_are_bounded), cmocka_unit_test(deep_and_long_filters_are_rejected),
        cmocka_unit_test(json_compact_and_pretty),         cmocka_unit_test(change_wakes_only_matching_waiters),
        cmocka_unit_test(man_page_lists_every_route),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
