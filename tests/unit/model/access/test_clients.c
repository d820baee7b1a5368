/* What a client gets from a token set: its identity, its rights, what survives a reload, and its author. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/array.h"
#include "model/access/access.h"

#define ADMIN  "rootroot"
#define APP    "appappapp"
#define TOKENS "ops " ADMIN " admin\napp " APP " write=web\n"

/* Each argument may be NULL. */
static struct access_tokens *build(const char *file, const char *password, const char *anonymous)
{
    struct access_sources from = {.path = "f", .text = file, .password = password, .anonymous = anonymous};
    struct access_tokens *t;
    if (file != NULL)
        from.len = strlen(file);
    assert_int_equal(access_tokens_new(&from, &t, NULL), 0);
    return t;
}

static struct access_client login(const struct access_tokens *t, const char *secret)
{
    struct access_client c = {.address = "192.0.2.1"};
    access_login(&c, t, secret);
    return c;
}

static void each_kind_of_client_has_its_rights(void **state)
{
    static const enum access_right rights[] = {0,          RIGHT_NONE,  RIGHT_ANY,  RIGHT_CUSTOM,
                                               RIGHT_READ, RIGHT_WRITE, RIGHT_ADMIN};
    static const struct {
        const char *secret;
        const char *allowed; /* a y or an n for each of `rights`, on the service web */
    } rows[] = {
        {NULL, "nynnnnn"},       {"wrongwrong", "nynnnnn"}, {"otherother", "nyyynnn"},
        {"readread", "nyyyynn"}, {APP, "nyyyyyn"},          {ADMIN, "nyyyyyy"},
    };
    struct access_tokens *t = build(TOKENS "r readread read=web\no otherother write=db", NULL, NULL);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct access_client c = login(t, rows[i].secret);
        for (size_t k = 0; k < ARRAY_LEN(rights); k++)
            if (access_allows(&c, rights[k], "web") != (rows[i].allowed[k] == 'y'))
                fail_msg("row %zu, right %d", i, rights[k]);
    }
    access_tokens_free(t);
}

static void without_access_control_every_client_is_an_anonymous_admin(void **state)
{
    struct access_client c = login(NULL, "any secret");
    assert_true(access_allows(&c, RIGHT_ADMIN, NULL));
    assert_false(access_is_authenticated(&c));
    assert_string_equal(access_name(&c), "anonymous");
    access_tokens_free(NULL);
}

static void only_a_valid_secret_authenticates(void **state)
{
    static const struct {
        const char *secret, *name;
        bool is_authenticated, can_read;
    } rows[] = {
        {NULL, "anonymous", false, true}, {"", "anonymous", false, true},   {"wrongwrong", "anonymous", false, false},
        {APP, "app", true, true},         {"p", PASSWORD_NAME, true, true},
    };
    struct access_tokens *t = build(TOKENS, "p", "read=web");
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct access_client c = login(t, rows[i].secret);
        assert_string_equal(access_name(&c), rows[i].name);
        assert_int_equal(access_is_authenticated(&c), rows[i].is_authenticated);
        assert_int_equal(access_allows(&c, RIGHT_READ, "web"), rows[i].can_read);
    }
    access_tokens_free(t);
}

static void password_is_an_admin_token_that_takes_precedence(void **state)
{
    const char *const files[] = {NULL, TOKENS};
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        struct access_tokens *t = build(files[i], APP, NULL);
        struct access_client c = login(t, APP);
        assert_true(access_allows(&c, RIGHT_ADMIN, NULL));
        assert_string_equal(access_name(&c), PASSWORD_NAME);
        c = login(t, NULL);
        assert_false(access_allows(&c, RIGHT_ANY, NULL));
        access_tokens_free(t);
    }
}

static void anonymous_rights_apply_to_both_interfaces_with_or_without_a_password(void **state)
{
    static const struct {
        const char *password;
        bool is_http;
    } rows[] = {{NULL, false}, {NULL, true}, {"secret", false}, {"secret", true}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct access_tokens *t = build(TOKENS, rows[i].password, "read=*");
        struct access_client c = {.is_http = rows[i].is_http};
        access_login(&c, t, NULL);
        assert_true(access_allows(&c, RIGHT_READ, "web"));
        assert_false(access_allows(&c, RIGHT_WRITE, "web"));
        access_login(&c, t, APP);
        assert_true(access_allows(&c, RIGHT_WRITE, "web"));
        access_tokens_free(t);
    }
}

static void secrets_must_match_in_every_byte(void **state)
{
    static const char *const wrong[] = {"", "ab", "abcd", "xbc", "axc", "abx", "bac"};
    assert_true(access_secret_equals("abc", "abc"));
    assert_true(access_secret_equals("", ""));
    assert_false(access_secret_equals("", "a"));
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++)
        assert_false(access_secret_equals("abc", wrong[i]));
}

static void actor_names_the_token_the_address_and_the_interface(void **state)
{
    struct access_tokens *t = build(TOKENS, NULL, NULL);
    struct access_client c = login(t, APP);
    char text[ACTOR_TEXT_MAX];
    assert_string_equal(actor_format(&c.actor, text), "app 192.0.2.1 resp");
    struct actor fields = actor_parse(text);
    assert_string_equal(fields.token, "app");
    assert_string_equal(fields.client, "192.0.2.1");
    assert_string_equal(fields.interface, "resp");
    c.is_http = true;
    access_login(&c, t, NULL);
    assert_string_equal(actor_format(&c.actor, text), "anonymous 192.0.2.1 http");
    assert_string_equal(actor_parse("app").client, "");
    assert_string_equal(actor_parse(NULL).token, "");
    access_tokens_free(t);
}

static void reload_reports_whether_the_rights_are_unchanged(void **state)
{
    static const struct {
        const char *before, *after;
        bool is_unchanged;
        const char *name;
        const char *anonymous; /* rights after the reload, or NULL */
    } rows[] = {
        {"app " APP " read=a,b", "ops " ADMIN " admin\nrenamed " APP " read=A read=b", true, "renamed", NULL},
        {"app " APP " admin", "app " APP " admin", true, "app", NULL},
        {"app " APP " read=a", "app " APP " read=a", true, "app", NULL},
        {"app " APP " read=a", "app " APP " read=b", false, "app", NULL},
        {"app " APP " read=a,b", "app " APP " read=a,c", false, "app", NULL},
        {"app " APP " read=a,b", "app " APP " read=a", false, "app", NULL},
        {"app " APP " read=a", "app " APP " read=a,b", false, "app", NULL},
        {"app " APP " read=a", "app " APP " read=a*", false, "app", NULL},
        {"app " APP " read=a", "app " APP " write=a", false, "app", NULL},
        {"app " APP " read=a admin", "app " APP " read=a", false, "app", NULL},
        /* A revoked client gets the anonymous rights, even if they equal its old ones. */
        {"app " APP " read=a", "ops " ADMIN " admin", false, "anonymous", "read=a"},
        {"app " APP " read=a", "ops " ADMIN " admin", false, "anonymous", NULL},
        /* The secret was invalid, and is not remembered. */
        {"ops " ADMIN " admin", "app " APP " admin", false, "anonymous", "read=a"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct access_tokens *before = build(rows[i].before, NULL, NULL);
        struct access_tokens *after = build(rows[i].after, NULL, rows[i].anonymous);
        struct access_client c = login(before, APP);
        if (access_reload(&c, after) != rows[i].is_unchanged)
            fail_msg("row %zu", i);
        access_tokens_free(before);
        assert_string_equal(access_name(&c), rows[i].name);
        if (rows[i].anonymous != NULL)
            assert_true(access_allows(&c, RIGHT_READ, "a"));
        access_tokens_free(after);
    }
}

static void enabling_access_control_takes_the_rights_of_open_connections(void **state)
{
    struct access_tokens *t = build(TOKENS, NULL, NULL);
    struct access_client c = login(NULL, ADMIN);
    assert_true(access_reload(&c, NULL));
    assert_false(access_reload(&c, t));
    assert_false(access_allows(&c, RIGHT_ANY, NULL));
    access_tokens_free(t);
}

static void requested_author_can_only_lower_the_privilege(void **state)
{
    static const struct {
        const char *secret; /* NULL if access control is off */
        bool is_local;
        const char *given, *author;
    } rows[] = {
        {ADMIN, false, NULL, "admin"},
        {ADMIN, false, "local:x", "local:x"},
        {ADMIN, true, "remote:x", "remote:x"},
        {APP, true, NULL, "local:app"},
        {APP, true, "admin", "local:app"},
        {APP, true, "local:x", "local:app"},
        {APP, true, "remote:x", "remote:app"},
        {APP, false, NULL, "remote:app"},
        {APP, false, "admin", "remote:app"},
        {APP, false, "local:x", "remote:app"},
        {NULL, true, NULL, "admin"},
        {NULL, true, "local:x", "local:x"},
        {NULL, false, NULL, "remote:-"},
        {NULL, false, "admin", "remote:-"},
        {NULL, false, "local:x", "remote:-"},
        {NULL, false, "remote:x", "remote:x"},
        /* An invalid author is passed on, so that the registration fails. */
        {APP, true, "root", "root"},
        {NULL, false, "local:", "local:"},
    };
    struct access_tokens *t = build(TOKENS, NULL, NULL);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        char buffer[AUTHOR_SIZE];
        struct access_client c = {.is_local = rows[i].is_local};
        access_login(&c, rows[i].secret != NULL ? t : NULL, rows[i].secret);
        const char *author = access_author(&c, rows[i].given, buffer);
        if (strcmp(author, rows[i].author) != 0)
            fail_msg("row %zu: %s", i, author);
    }
    access_tokens_free(t);
}

static void instance_belongs_to_its_token_name_or_to_all_admins(void **state)
{
    static const struct {
        const char *author;
        bool is_by_app, is_by_ops;
    } rows[] = {
        {"local:app", true, false}, {"remote:app", true, false}, {"remote:other", false, false},
        {"admin", false, true},     {"remote:-", false, true},   {NULL, false, true},
    };
    struct access_tokens *t = build(TOKENS, NULL, NULL);
    struct access_client app = login(t, APP);
    struct access_client ops = login(t, ADMIN);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        const struct spec_input in = {.address = "10.0.0.1", .port = "80", .author = rows[i].author};
        struct instance_spec *spec;
        assert_int_equal(spec_new(&in, &spec_default_limits, &spec, NULL), 0);
        assert_int_equal(access_is_author(&app, spec), rows[i].is_by_app);
        assert_int_equal(access_is_author(&ops, spec), rows[i].is_by_ops);
        spec_unref(spec);
    }
    access_tokens_free(t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_kind_of_client_has_its_rights),
        cmocka_unit_test(without_access_control_every_client_is_an_anonymous_admin),
        cmocka_unit_test(only_a_valid_secret_authenticates),
        cmocka_unit_test(password_is_an_admin_token_that_takes_precedence),
        cmocka_unit_test(anonymous_rights_apply_to_both_interfaces_with_or_without_a_password),
        cmocka_unit_test(secrets_must_match_in_every_byte),
        cmocka_unit_test(actor_names_the_token_the_address_and_the_interface),
        cmocka_unit_test(reload_reports_whether_the_rights_are_unchanged),
        cmocka_unit_test(enabling_access_control_takes_the_rights_of_open_connections),
        cmocka_unit_test(requested_author_can_only_lower_the_privilege),
        cmocka_unit_test(instance_belongs_to_its_token_name_or_to_all_admins),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
