/* The token file and the authorization function. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/array.h"
#include "model/access/access.h"
#include "model/access/usage.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/registry_fixture.h"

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
    static const char file[] = "# comment\n\nops 3f0e7a6c write=*\r\n  ci\t12345678 read=* write=web,API_*  # more\n"
                               "ops rootroot admin";
    const struct access_sources from = {.path = "f", .text = file, .len = strlen(file), .anonymous = "read=web"};
    assert_int_equal(access_tokens_new(&from, &t, NULL), 0);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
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
        {"a 12345678 reads=*\n",
         "f:1: expected read=SERVICES, write=SERVICES, admin, storage_quota=SIZE or rate_quota"},
        {"a 12345678 read=* rate_quota=0\n", "f:1: expected a number of bytes from 1 to 1024g"},
        {"a 12345678 read=* storage_quota=1025g\n", "f:1: expected a number of bytes"},
        {"a 12345678 read=* storage_quota=1mb\n", "f:1: expected a number of bytes"},
        {"a 12345678 storage_quota=1m\n", "f:1: expected NAME TOKEN RIGHTS"},
        {"build pipeline 12345678 read=*\n", "f:1: expected read=SERVICES"},
        {"a 12345678 read=a*b\n", "f:1: expected a service name, or a prefix followed by '*': \"a*b\""},
        {"a 12345678 read=a,write=b\n", "f:1: expected a service name, or"},
        {"a 12345678 read=\n", "f:1: expected a service name, or"},
        {"a 12345678 read=*\nb 12345678 read=*\n", "f:2: duplicate token, already used by: \"a\""},
        {"a write=web read=web\n", "f:1: a token must have 8 to 255"},
        {"a 12345678 read=web,\n", "f:1: expected a service name, or"},
        {"a 12345678 read=w?b\n", "f:1: expected a service name, or"},
        {"a 12345678 read=* # x\nb abcdefgh admin\nc abcdefgh admin", "f:3: duplicate token, already used by: \"b\""},
        {"# nothing\n", "f: the token file contains no tokens"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct access_tokens *t;
        struct err e = {.text = ""};
        assert_int_equal(parse(rows[i].text, &t, &e), ERR_BADARG);
        if (strncmp(e.text, rows[i].error, strlen(rows[i].error)) != 0 || strstr(e.text, "1234567") != NULL)
            fail_msg("%s: %s", rows[i].text, e.text);
    }
}

static void error_without_a_word_quotes_nothing(void **state)
{
    struct access_tokens *t;
    struct err e;
    assert_int_equal(parse("a 12345678", &t, &e), ERR_BADARG);
    assert_string_equal(e.text, "f:1: expected NAME TOKEN RIGHTS");
}

/* Returns `len` letters, which are valid until the next call. */
static const char *letters(size_t len)
{
    static char text[300];
    memset(text, 'a', len);
    text[len] = '\0';
    return text;
}

static void names_secrets_and_patterns_have_a_maximum_length(void **state)
{
    static const struct {
        const char *before, *after;
        size_t max;
    } rows[] = {
        {"", " 12345678 admin", TOKEN_NAME_MAX},
        {"a ", " admin", 255},
        {"a 12345678 read=", "", SERVICE_NAME_MAX},
        {"a 12345678 read=", "*", SERVICE_NAME_MAX},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        char line[400];
        struct access_tokens *t;
        snprintf(line, sizeof(line), "%s%s%s", rows[i].before, letters(rows[i].max), rows[i].after);
        assert_int_equal(parse(line, &t, NULL), 0);
        access_tokens_free(t);
        snprintf(line, sizeof(line), "%s%s%s", rows[i].before, letters(rows[i].max + 1), rows[i].after);
        assert_int_equal(parse(line, &t, NULL), ERR_BADARG);
        assert_null(t);
    }
}

static void only_the_pattern_for_all_services_matches_an_overlong_name(void **state)
{
    struct access_client c = {.is_http = false};
    struct access_tokens *t;
    assert_int_equal(parse("a 12345678 read=* write=a*", &t, NULL), 0);
    access_login(&c, t, "12345678");
    assert_true(access_allows(&c, RIGHT_WRITE, "a"));
    assert_true(access_allows(&c, RIGHT_WRITE, letters(SERVICE_NAME_MAX)));
    assert_false(access_allows(&c, RIGHT_WRITE, letters(SERVICE_NAME_MAX + 1)));
    assert_true(access_allows(&c, RIGHT_READ, letters(SERVICE_NAME_MAX + 1)));
    access_tokens_free(t);
}

static void errors_in_any_source_are_reported_despite_valid_others(void **state)
{
    static const struct {
        struct access_sources from;
        const char *error;
    } rows[] = {
        {{"f", "a 12345678 admin", 16, "secret", "reed=*"}, "[access] anonymous:1: expected read=SERVICES"},
        {{"f", "a - admin", 9, "secret", "read=*"},
         "f:1: \"-\" is not a token; set the rights of clients without one in [access] anonymous"},
        {{"f", "# none", 6, "secret", "read=*"}, "f: the token file contains no tokens"},
        {{"f", "a 12345678 admin\0#", 18, "secret", NULL},
         "f: the token file contains a NUL byte; save the file as UTF-8"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct access_tokens *t;
        struct err e = {.text = ""};
        assert_int_equal(access_tokens_new(&rows[i].from, &t, &e), ERR_BADARG);
        if (strncmp(e.text, rows[i].error, strlen(rows[i].error)) != 0)
            fail_msg("row %zu: %s", i, e.text);
    }
}

static void set_from_all_sources_leaks_nothing(void **state)
{
    static const char file[] = "ops rootroot admin\nci 12345678 read=* write=web,db\n";
    const struct access_sources from = {"f", file, strlen(file), "secret", "read=web"};
    long n_live = heap_live();
    struct access_tokens *t;
    assert_int_equal(access_tokens_new(&from, &t, NULL), 0);
    access_tokens_free(t);
    assert_int_equal(heap_live(), n_live);
}

static void tokens_with_one_name_have_the_largest_quotas(void **state)
{
    struct access_tokens *t;
    struct quota q;
    assert_int_equal(parse("a aaaaaaaa write=a storage_quota=1024g rate_quota=1\n"
                           "a bbbbbbbb write=a storage_quota=1m rate_quota=2K\n"
                           "b cccccccc write=b\n"
                           "ops dddddddd admin storage_quota=1",
                           &t, NULL),
                     0);
    assert_true(access_quota(t, "a", &q));
    assert_int_equal(q.storage_bytes, QUOTA_MAX);
    assert_int_equal(q.bytes_per_s, 2048);
    assert_true(access_quota(t, "b", &q));
    assert_int_equal(q.storage_bytes, 96 * 1024 * 1024);
    assert_true(access_quota(t, "unknown", &q));
    assert_int_equal(q.bytes_per_s, 100 * 1024);
    assert_false(access_quota(t, "ops", &q));
    assert_false(access_quota(NULL, "anonymous", &q));
    access_tokens_free(t);
}

static void write_rights_are_found_by_client_and_by_name(void **state)
{
    struct access_client c = {.is_http = false};
    struct access_tokens *t;
    assert_int_equal(
        parse("a aaaaaaaa write=web\na bbbbbbbb read=* write=db\nb cccccccc read=*\nc dddddddd admin", &t, NULL), 0);
    static const struct {
        const char *secret;
        bool may_write;
    } rows[] = {{"aaaaaaaa", true}, {"bbbbbbbb", true}, {"cccccccc", false}, {"dddddddd", true}, {"unknown", false}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        access_login(&c, t, rows[i].secret);
        assert_int_equal(access_may_write_some(&c), rows[i].may_write);
    }
    assert_true(access_may_still_write(t, &(struct registrant){.name = "a"}, "web"));
    assert_true(access_may_still_write(t, &(struct registrant){.name = "a"}, "db"));
    assert_true(access_may_still_write(t, &(struct registrant){.name = "c"}, "db"));
    assert_false(access_may_still_write(t, &(struct registrant){.name = "a"}, "mail"));
    assert_false(access_may_still_write(t, &(struct registrant){.name = "b"}, "web"));
    assert_false(access_may_still_write(t, &(struct registrant){.name = "revoked"}, "web"));
    assert_true(access_may_still_write(NULL, &(struct registrant){.name = "anonymous"}, "web"));
    access_tokens_free(t);
}

static void request(const struct access_tokens *t, const char *secret, unsigned host, uint64_t mono_ms)
{
    struct access_client c = {.is_http = false};
    snprintf(c.address, sizeof(c.address), "fd00::%u", host);
    access_login(&c, t, secret);
    access_note_request(&c, mono_ms);
}

/* Lists the first three addresses that have used a token name, with the time of their last requests. */
static const char *uses_of(const struct access_tokens *t, const char *name)
{
    static char text[256];
    const struct token_usage *u = access_usage(t, name);
    if (u == NULL)
        return "untracked";
    char *end = text;
    unsigned n = 0;
    *end = '\0';
    LIST_FOR_EACH (const struct token_use, use, &u->uses, link)
        if (n++ < 3)
            end += snprintf(end, 80, "%s=%u ", use->address, (unsigned)use->last_ms);
    return text;
}

/* Returns a merged set with these configured tokens, which it frees. */
static struct access_tokens *merged(struct access_tokens *configured)
{
    struct registry_fixture f;
    registry_fixture_init(&f);
    struct access_tokens *t = access_tokens_merge(configured, f.registry, FALLBACK_NOTHING);
    registry_fixture_fini(&f);
    access_tokens_free(configured);
    return t;
}

static void usage_belongs_to_the_name_and_survives_a_reload(void **state)
{
    static const char file[] = "a aaaaaaaa admin\na bbbbbbbb admin\nb cccccccc admin";
    const struct access_sources from = {"f", file, strlen(file), NULL, "read=*"};
    struct access_tokens *old, *t;
    long n_live = heap_live();
    assert_int_equal(access_tokens_new(&from, &old, NULL), 0);
    old = merged(old);
    request(old, "aaaaaaaa", 1, 10);
    request(old, "aaaaaaaa", 2, 20);
    request(old, "bbbbbbbb", 1, 30);
    request(old, "cccccccc", 3, 40);
    request(old, NULL, 4, 50);
    request(old, "unknown", 5, 60);
    assert_string_equal(uses_of(old, "b"), "fd00::3=40 ");
    assert_string_equal(uses_of(old, "anonymous"), "untracked");

    assert_int_equal(parse("a dddddddd admin\nc cccccccc admin", &t, NULL), 0);
    access_tokens_configure(old, t, FALLBACK_NOTHING);
    access_tokens_free(t);
    t = old;
    access_tokens_free_ended(t);
    assert_string_equal(uses_of(t, "a"), "fd00::2=20 fd00::1=30 ");
    assert_string_equal(uses_of(t, "b"), "untracked");
    assert_string_equal(uses_of(t, "c"), "");
    assert_string_equal(uses_of(NULL, "a"), "untracked");
    access_tokens_free(t);
    assert_int_equal(heap_live(), n_live);
}

static void new_address_replaces_the_longest_idle_one_at_the_limit(void **state)
{
    struct access_tokens *t;
    assert_int_equal(parse("a aaaaaaaa admin", &t, NULL), 0);
    t = merged(t);
    for (unsigned host = 1; host <= USAGE_ADDRESSES_MAX; host++)
        request(t, "aaaaaaaa", host, host);
    assert_string_equal(uses_of(t, "a"), "fd00::1=1 fd00::2=2 fd00::3=3 ");
    request(t, "aaaaaaaa", 1, 9000);
    request(t, "aaaaaaaa", 0, 9001);
    assert_string_equal(uses_of(t, "a"), "fd00::3=3 fd00::4=4 fd00::5=5 ");
    request(t, "aaaaaaaa", 2, 9002);
    assert_string_equal(uses_of(t, "a"), "fd00::4=4 fd00::5=5 fd00::6=6 ");
    access_tokens_free(t);
}

static void address_is_forgotten_after_a_week_if_another_uses_the_token(void **state)
{
    struct access_tokens *t;
    assert_int_equal(parse("a aaaaaaaa admin\nb bbbbbbbb admin", &t, NULL), 0);
    t = merged(t);
    request(t, "aaaaaaaa", 1, 10);
    request(t, "bbbbbbbb", 1, 10);
    request(t, "aaaaaaaa", 2, 604800000);
    assert_string_equal(uses_of(t, "a"), "fd00::1=10 fd00::2=604800000 ");
    request(t, "aaaaaaaa", 2, 604800020);
    assert_string_equal(uses_of(t, "a"), "fd00::2=604800020 ");
    assert_string_equal(uses_of(t, "b"), "fd00::1=10 ");
    access_tokens_free(t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(tokens_grant_their_rights),
        cmocka_unit_test(tokens_with_one_name_have_the_largest_quotas),
        cmocka_unit_test(errors_name_the_line_but_no_secret),
        cmocka_unit_test(error_without_a_word_quotes_nothing),
        cmocka_unit_test(names_secrets_and_patterns_have_a_maximum_length),
        cmocka_unit_test(only_the_pattern_for_all_services_matches_an_overlong_name),
        cmocka_unit_test(errors_in_any_source_are_reported_despite_valid_others),
        cmocka_unit_test(set_from_all_sources_leaks_nothing),
        cmocka_unit_test(write_rights_are_found_by_client_and_by_name),
        cmocka_unit_test(usage_belongs_to_the_name_and_survives_a_reload),
        cmocka_unit_test(new_address_replaces_the_longest_idle_one_at_the_limit),
        cmocka_unit_test(address_is_forgotten_after_a_week_if_another_uses_the_token),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
