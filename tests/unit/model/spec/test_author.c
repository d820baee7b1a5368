/* The author of an instance: its forms, its privilege, and its storage. */
#include "model/spec/author.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/array.h"
#include "model/spec/spec_text.h"

static const struct {
    const char *author, *token;
    enum probe_reach reach;
} authors[] = {
    {NULL, NULL, REACH_NETWORK},          {"remote:-", NULL, REACH_NETWORK}, {"remote:admin", "admin", REACH_NETWORK},
    {"local:app", "app", REACH_LOOPBACK}, {"admin", NULL, REACH_SERVERS},
};

static struct instance_spec *build(struct spec_input in)
{
    struct instance_spec *spec;
    in.address = "10.0.0.1";
    in.port = "80";
    assert_int_equal(spec_new(&in, &spec_default_limits, &spec, NULL), 0);
    return spec;
}

static void privilege_follows_the_author_and_is_least_without_one(void **state)
{
    for (size_t i = 0; i < ARRAY_LEN(authors); i++) {
        struct instance_spec *spec = build((struct spec_input){.author = authors[i].author});
        assert_int_equal(author_reach(spec_author(spec)), authors[i].reach);
        if (authors[i].token == NULL)
            assert_null(spec_token(spec));
        else
            assert_string_equal(spec_token(spec), authors[i].token);
        spec_unref(spec);
    }
}

static void malformed_authors_are_rejected(void **state)
{
    static const char *const invalid[] = {"", "Admin", "admin:ops", "local:", "remote:", "local", "local:a\nb"};
    char longest[AUTHOR_SIZE + 1] = "local:";
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++)
        assert_int_equal(author_check(invalid[i], NULL), ERR_BADARG);
    memset(longest + strlen("local:"), 'a', AUTHOR_SIZE - sizeof("local:"));
    assert_int_equal(author_check(longest, NULL), 0);
    assert_int_equal(author_check(strcat(longest, "a"), NULL), ERR_BADARG);
}

static void another_author_makes_another_registration(void **state)
{
    for (size_t i = 0; i < ARRAY_LEN(authors); i++) {
        for (size_t k = 0; k < ARRAY_LEN(authors); k++) {
            struct instance_spec *a = build((struct spec_input){.author = authors[i].author});
            struct instance_spec *b = build((struct spec_input){.author = authors[k].author});
            assert_int_equal(spec_equal(a, b), i == k);
            assert_true(spec_equal_except_lease(a, b));
            spec_unref(a);
            spec_unref(b);
        }
    }
}

static void author_survives_the_stored_form(void **state)
{
    for (size_t i = 0; i < ARRAY_LEN(authors); i++) {
        struct instance_spec *spec = build((struct spec_input){.author = authors[i].author, .region = "eu"});
        struct spec_input in = {.author = AUTHOR_ADMIN}; /* left over from the previous record */
        struct spec_text lists = {0};
        struct buf text;
        buf_init(&text, 0);
        spec_text_write(spec, &text);
        buf_putc(&text, '\0');
        assert_int_equal(spec_text_read(&lists, (char *)text.data, &in, NULL), 0);
        struct instance_spec *loaded = build(in);
        assert_true(spec_equal(spec, loaded));
        spec_unref(spec);
        spec_unref(loaded);
        spec_text_fini(&lists);
        buf_fini(&text);
    }
}

static void admin_takes_no_memory(void **state)
{
    struct instance_spec *spec = build((struct spec_input){.author = AUTHOR_ADMIN});
    assert_null(spec->more);
    spec_unref(spec);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(privilege_follows_the_author_and_is_least_without_one),
        cmocka_unit_test(malformed_authors_are_rejected),
        cmocka_unit_test(another_author_makes_another_registration),
        cmocka_unit_test(author_survives_the_stored_form),
        cmocka_unit_test(admin_takes_no_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
