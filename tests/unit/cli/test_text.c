/* Tests the client's output (tables, colors and JSON) and its command-line parsing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>
#include <string.h>

#include "client/cmdline/args.h"
#include "cli/input/endpoint.h"
#include "cli/json.h"
#include "cli/register/registration.h"
#include "client/cmdline/screen.h"

/* ── Terminal output ── */

static void assert_table(size_t n_columns, bool has_color, const char *const *cells, const char *expected)
{
    struct screen_table t;
    struct buf out;
    screen_table_init(&t, n_columns, has_color);
    buf_init(&out, 0);
    for (; *cells != NULL; cells++)
        screen_cell(&t, *cells);
    screen_table_write(&t, &out);
    assert_string_equal(buf_cstr(&out), expected);
    buf_fini(&out);
    screen_table_fini(&t);
}

static void columns_are_as_wide_as_their_widest_cell(void **state)
{
    assert_table(3, false,
                 (const char *const[]){"ID", "STATE", "TAGS", "a", "passing", "", "long-one", "x", "v2", NULL},
                 "ID        STATE    TAGS\n"
                 "a         passing\n"
                 "long-one  x        v2\n");
    assert_table(2, false, (const char *const[]){NULL}, "");
    assert_table(2, false, (const char *const[]){"", "b", "\xc3\xa4", "b", "", "", NULL}, "   b\n\xc3\xa4  b\n\n");
}

static void colors_do_not_affect_column_width(void **state)
{
    assert_table(2, true, (const char *const[]){"passing", "x", "critical", "y", NULL},
                 "\x1b[32mpassing\x1b[0m   x\n\x1b[31mcritical\x1b[0m  y\n");
    assert_string_equal(screen_color("nonsense"), "");
}

static void control_characters_are_sanitized(void **state)
{
    struct buf out;
    buf_init(&out, 0);
    screen_text(&out, "a\x1b[31m\r\n\tb\x7f \xc2\x9b"
                      "c \xff\xc3 \xc3\xa4");
    assert_string_equal(buf_cstr(&out), "a?[31m???b? ?c ?? \xc3\xa4");
    buf_fini(&out);
}

static void assert_endpoint(const char *address, const char *expected)
{
    struct buf out;
    buf_init(&out, 0);
    screen_endpoint(&out, address, 80);
    assert_string_equal(buf_cstr(&out), expected);
    buf_fini(&out);
}

static void each_address_has_its_port(void **state)
{
    assert_endpoint("10.0.0.5", "10.0.0.5:80");
    assert_endpoint("2001:db8::1", "[2001:db8::1]:80");
    assert_endpoint("10.0.0.5,2001:db8::1", "10.0.0.5:80,[2001:db8::1]:80");
    assert_endpoint("", ":80");
}

/* ── JSON output ── */

struct text {
    const char *at;
};

static int text_read(void *arg, void *to, size_t cap, struct err *e)
{
    struct text *t = arg;
    size_t n = strlen(t->at);
    memcpy(to, t->at, n);
    t->at += n;
    return (int)n;
}

static void assert_json(const char *resp, const char *expected)
{
    struct text text = {resp};
    struct reply_source s;
    struct reply r;
    struct buf out;
    reply_source_init(&s, text_read, &text);
    assert_int_equal(reply_read(&s, &r, NULL), 0);
    buf_init(&out, 0);
    struct json j = json_begin(&out, false);
    json_value(&j, &r);
    assert_string_equal(buf_cstr(&out), expected);
    buf_fini(&out);
    reply_fini(&r);
}

static void long_host_name_is_printed_in_full(void **state)
{
#define LONG_NAME "orders-primary.cluster-c9akciq32xyz.eu-central-1.rds.amazonaws.example"
    struct buf out;
    buf_init(&out, 0);
    screen_endpoint(&out, LONG_NAME, 5432);
    assert_string_equal(buf_cstr(&out), LONG_NAME ":5432");
    buf_fini(&out);
}

static void replies_keep_their_types(void **state)
{
    assert_json("%0\r\n", "{}");
    assert_json("*0\r\n", "[]");
    assert_json("%3\r\n+id\r\n+a\"b\r\n+left\r\n_\r\n+n\r\n:-1\r\n", "{\"id\":\"a\\\"b\",\"left\":null,\"n\":-1}");
    assert_json("%2\r\n+served\r\n#t\r\n+draining\r\n#f\r\n", "{\"served\":true,\"draining\":false}");
    assert_json("%2\r\n+tags\r\n*2\r\n+a\r\n+b\r\n+meta\r\n%1\r\n+k\r\n+v\r\n",
                "{\"tags\":[\"a\",\"b\"],\"meta\":{\"k\":\"v\"}}");
    assert_json("%1\r\n+checks\r\n*2\r\n%1\r\n+status\r\n+passing\r\n%0\r\n",
                "{\"checks\":[{\"status\":\"passing\"},{}]}");
    assert_json("%1\r\n+meta\r\n*1\r\n*2\r\n+a\r\n:1\r\n", "{\"meta\":[[\"a\",1]]}"); /* A name implies no type. */
}

/* ── Command-line parsing ── */

enum { KEY_KEEP = 1, KEY_ID };

static const struct arg_row rows[] = {
    {KEY_KEEP, 'k', "keep", NULL, "x"},
    {KEY_ID, 'i', "id", "ID", "x"},
    {0, 0, NULL, NULL, NULL},
};

/* Parses `line` and compares a summary with `expected`. The summary has "k" or "i=VALUE" for each option, then ":" and
 * the positional arguments. */
static void assert_args(const char *const *line, bool stops_at_word, const char *expected)
{
    char copies[16][32], *argv[16], got[256] = "";
    int argc = 0;
    for (; line[argc] != NULL; argc++)
        argv[argc] = strcpy(copies[argc], line[argc]);
    struct args a;
    const struct arg_row *row;
    args_init(&a, argc, argv, rows);
    a.stops_at_operand = stops_at_word;
    while ((row = args_next(&a)) != NULL) {
        strcat(got, row->key == KEY_KEEP ? "k " : row->key == KEY_ID ? "i=" : row->key == ARGS_JSON ? "json " : "? ");
        strcat(got, row->key == KEY_ID ? a.value : "");
        strcat(got, row->key == KEY_ID ? " " : "");
    }
    strcat(got, a.failed ? "failed" : ":");
    for (int i = 0; i < a.n_operands && !a.failed; i++)
        strcat(strcat(got, " "), a.operands[i]);
    assert_string_equal(got, expected);
}

static void options_and_arguments_can_be_mixed(void **state)
{
    assert_args((const char *const[]){"web", "--keep", "a", "--id", "x", "80", NULL}, false, "k i=x : web a 80");
    assert_args((const char *const[]){"--id=x", "-k", "-i", "y", "-iz", "--json", NULL}, false, "i=x k i=y i=z json :");
    assert_args((const char *const[]){"--id=", "-", NULL}, false, "i= : -");
    assert_args((const char *const[]){"-k", "--", "--keep", "-x", NULL}, false, "k : --keep -x");
    assert_args((const char *const[]){"-k", "web", "--keep", NULL}, true, "k :");
    assert_args((const char *const[]){"-k", "--", "web", "--keep", "--", NULL}, true, "k : web --keep --");
    assert_args((const char *const[]){NULL}, false, ":");
}

static void posixly_correct_has_no_effect(void **state)
{
    assert_int_equal(setenv("POSIXLY_CORRECT", "1", 1), 0);
    assert_args((const char *const[]){"web", "--id", "-1", "-i", "--", "-k", NULL}, false, "i=-1 i=-- k : web");
    assert_int_equal(unsetenv("POSIXLY_CORRECT"), 0);
}

static void invalid_options_are_rejected(void **state)
{
    assert_args((const char *const[]){"--kep", NULL}, false, "failed");
    assert_args((const char *const[]){"--id", NULL}, false, "failed");
    assert_args((const char *const[]){"-i", NULL}, false, "failed");
    assert_args((const char *const[]){"--keep=1", NULL}, false, "failed");
    assert_args((const char *const[]){"-kk", NULL}, false, "failed");
    assert_args((const char *const[]){"-x", NULL}, false, "failed");
    assert_args((const char *const[]){"--kee", NULL}, false, "failed");
    assert_args((const char *const[]){"--i=x", NULL}, false, "failed");
    assert_args((const char *const[]){"-1", NULL}, false, "failed");
    assert_args((const char *const[]){"-:", NULL}, false, "failed");
}

static void options_build_register_command(void **state)
{
    struct cli cli = {.command = cli_commands};
    struct registration r = {.service = "web", .address = "10.0.0.1", .port = "80"};
    char meta[] = "k=v=w", port[] = "metrics=9100/udp", bad[] = "nothing", empty[] = "=v", tag[] = "v2";
    const struct arg_row meta_row = {REGISTRATION_KEY(ATTRIBUTE_META), 0, "meta", "KEY=VALUE", ""},
                         port_row = {REGISTRATION_KEY(ATTRIBUTE_PORT), 0, "named-port", "NAME=N", ""},
                         tag_row = {REGISTRATION_KEY(ATTRIBUTE_TAG), 0, "tag", "TAG", ""},
                         bound_row = {REGISTRATION_KEY(ATTRIBUTE_BOUND), 0, "bound", NULL, ""};
    assert_int_equal(registration_option(&cli, &r, &tag_row, tag), CLI_OK);
    assert_int_equal(registration_option(&cli, &r, &meta_row, meta), CLI_OK);
    assert_int_equal(registration_option(&cli, &r, &port_row, port), CLI_OK);
    assert_int_equal(registration_option(&cli, &r, &bound_row, NULL), CLI_OK);
    assert_int_equal(registration_option(&cli, &r, &meta_row, bad), CLI_USAGE);
    assert_int_equal(registration_option(&cli, &r, &meta_row, empty), CLI_USAGE);
    const char *words[CLIENT_ARGS_MAX + 4];
    const char *const expected[] = {"REGISTER", "web", "10.0.0.1", "80",      "TAG",      "v2",   "META",
                                    "k",        "v=w", "PORT",     "metrics", "9100/udp", "BOUND"};
    assert_int_equal(registration_argv(&r, NULL, words), 13);
    for (size_t i = 0; i < 13; i++)
        assert_string_equal(words[i], expected[i]);
}

static void endpoints_have_one_numeric_port(void **state)
{
    static const char *const valid[][3] = {
        {"db.", "db", ""},
        {":65535", "", "65535"},
        {"[::1]:80", "::1", "80"},
        {"10.0.0.1:80,[::1]:80", "10.0.0.1,::1", "80"},
    };
    static const char *const invalid[] = {"db:", "db:http", "db:100000", "[::1", "[::1]80", "10.0.0.1:80,[::1]:81"};
    struct endpoint_operand endpoint;
    for (size_t i = 0; i < sizeof(valid) / sizeof(valid[0]); i++) {
        assert_true(endpoint_parse(valid[i][0], &endpoint));
        assert_string_equal(endpoint.address, valid[i][1]);
        assert_string_equal(endpoint.port, valid[i][2]);
    }
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++)
        assert_false(endpoint_parse(invalid[i], &endpoint));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(endpoints_have_one_numeric_port),   cmocka_unit_test(columns_are_as_wide_as_their_widest_cell),
        cmocka_unit_test(colors_do_not_affect_column_width), cmocka_unit_test(control_characters_are_sanitized),
        cmocka_unit_test(each_address_has_its_port),         cmocka_unit_test(replies_keep_their_types),
        cmocka_unit_test(long_host_name_is_printed_in_full), cmocka_unit_test(options_and_arguments_can_be_mixed),
        cmocka_unit_test(posixly_correct_has_no_effect),     cmocka_unit_test(invalid_options_are_rejected),
        cmocka_unit_test(options_build_register_command),
    };
    return cmocka_run_group_tests_name("cli text", tests, NULL, NULL);
}
