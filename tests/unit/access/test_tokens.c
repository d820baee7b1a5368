/* The token file and the authorization function. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "access/access.h"

#define COUNT(a) (sizeof(a) / sizeof((a)[0]))

static int parse(const char *text, struct access_tokens **out, struct err *e)
{
    return access_tokens_new(&(struct access_sources){.path = "f", .text = text, .len = strlen(text)}, out, e);
}

static void tokens_grant_their_rights(void **state)
{
    static const struct {
        const char *secret, *service;
        enum access_right right;
        bool is_allowed;
    } rows[] = {
        {"12345679", NULL, RIGHT_ANY, false},
        {"1234567", NULL, RIGHT_ANY, false},
        {"123456789", NULL, RIGHT_ANY, false},
        {"12345678", "Web", RIGHT_WRITE, true},
        {"12345678", "api-v2", RIGHT_WRITE, true},
        {"12345678", "webs", RIGHT_WRITE, false},
        {"12345678", "webs", RIGHT_READ, true},
        {"12345678", "api-v*", RIGHT_WRITE, true},
        {"12345678", "api*", RIGHT_WRITE, false},
        {"12345678", "web*", RIGHT_WRITE, false},
        {"12345678", NULL, RIGHT_WRITE, false},
        {"3f0e7a6c", NULL, RIGHT_WRITE, true},
        {"3f0e7a6c", NULL, RIGHT_ADMIN, false},
        {"rootroot", NULL, RIGHT_ADMIN, true},
        {"rootroot", "web", 0, false},
        {NULL, "web", RIGHT_READ, true},
        {NULL, "web", RIGHT_WRITE, false},
        {NULL, "db", RIGHT_READ, false},
    };
    struct access_client c = {.is_http = false};
    struct access_tokens *t;
    assert_int_equal(parse("# comment\n\nops 3f0e7a6c write=*\r\n  ci\t12345678 read=* write=web,API_*  # more\n"
                           "ops rootroot admin\nall - read=web",
                           &t, NULL),
                     0);
    for (size_t i = 0; i < COUNT(rows); i++) {
        access_login(&c, t, rows[i].secret);
        if (access_allows(&c, rows[i].right, rows[i].service) != rows[i].is_allowed)
            fail_msg("row %zu", i);
    }
    access_tokens_free(t);
}

static void errors_name_the_line_but_no_secret(void **state)
{
    static const struct {
        const char *text, *error;
    } rows[] = {
        {"a 12345678\n", "f:1: expected NAME TOKEN"},
        {"12345678\n", "f:1: expected NAME TOKEN"},
        {"\na 1234567 read=*\n", "f:2: a token must have 8 to 255"},
        {"a read=web write=web\n", "f:1: a token must have 8 to 255"},
        {"a 12345678 reads=*\n", "f:1: expected read=SERVICES, write=SERVICES or admin"},
        {"build pipeline 12345678 read=*\n", "f:1: expected read=SERVICES"},
        {"a 12345678 read=a*b\n", "f:1: expected a service name, or a prefix followed by '*': \"a*b\""},
        {"a 12345678 read=a,write=b\n", "f:1: expected a service name, or"},
        {"a 12345678 read=\n", "f:1: expected a service name, or"},
        {"a 12345678 read=*\nb 12345678 read=*\n", "f:2: duplicate token, already used by: \"a\""},
        {"# nothing\n", "f: the token file contains no tokens"},
    };
    for (size_t i = 0; i < COUNT(rows); i++) {
        struct access_tokens *t;
        struct err e = {.text = ""};
        assert_int_equal(parse(rows[i].text, &t, &e), ERR_BADARG);
        if (strncmp(e.text, rows[i].error, strlen(rows[i].error)) != 0 || strstr(e.text, "1234567") != NULL)
            fail_msg("%s: %s", rows[i].text, e.text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(tokens_grant_their_rights),
        cmocka_unit_test(errors_name_the_line_but_no_secret),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
