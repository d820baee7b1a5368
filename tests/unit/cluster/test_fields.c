/* Tests the `name value` lines of etcd values. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "cluster/fields.h"
#include "cluster/store/record.h"

struct sample {
    const char *text;
    uint64_t number;
};

static const struct record_field rows[] = {{"text", offsetof(struct sample, text), false},
                                           {"number", offsetof(struct sample, number), true}};

static int parse(const char *value, struct sample *out)
{
    static char scratch[FIELDS_SHORT_MAX];
    *out = (struct sample){0};
    return fields_parse_short(rows, 2, value, strlen(value), scratch, out);
}

static void numbers_have_64_bits(void **state)
{
    struct sample s;
    struct buf text = {0};
    assert_int_equal(parse("number 18446744073709551615", &s), 0);
    assert_int_equal(s.number, UINT64_MAX);
    fields_format(rows, 2, &s, &text);
    assert_string_equal(buf_cstr(&text), "number 18446744073709551615\n");
    buf_fini(&text);
    assert_int_equal(parse("number 90", &s), 0);
    assert_int_equal(s.number, 90);
}

static void invalid_numbers_are_rejected(void **state)
{
    static const char *const values[] = {
        "number ", "number /", "number :", "number 1 ", "number -1", "number", "number 18446744073709551616"};
    struct sample s;
    for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++)
        assert_int_equal(parse(values[i], &s), ERR_FORMAT);
}

static void fields_may_have_any_order_and_end_at_an_empty_line(void **state)
{
    struct sample s;
    assert_int_equal(parse("number 1\nother x\ntext a b\n\nnumber 2", &s), 0);
    assert_int_equal(s.number, 1);
    assert_string_equal(s.text, "a b");
}

static void short_values_have_a_limit(void **state)
{
    char value[FIELDS_SHORT_MAX + 1] = "text ";
    struct sample s;
    memset(value + strlen(value), 'x', FIELDS_SHORT_MAX - 1 - strlen(value));
    assert_int_equal(parse(value, &s), 0);
    strcat(value, "x");
    assert_int_equal(parse(value, &s), ERR_FORMAT);
    assert_int_equal(fields_parse_short(rows, 2, NULL, 0, value, &s), 0);
}

static void paths_are_folded_valid_names(void **state)
{
    char longest[RECORD_PATH_MAX + 1] = "";
    memset(longest, 'x', RECORD_PATH_MAX - 1);
    longest[SERVICE_NAME_MAX] = '/';
    assert_true(record_path_is_valid(longest));
    assert_false(record_path_is_valid(strcat(longest, "x")));
    static const char *const invalid[] = {"web", "Web/x", "web/X", "user_db/x", "w b/x", "web/x y", "web/", "web/x/y"};
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++)
        assert_false(record_path_is_valid(invalid[i]));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(numbers_have_64_bits),
        cmocka_unit_test(invalid_numbers_are_rejected),
        cmocka_unit_test(fields_may_have_any_order_and_end_at_an_empty_line),
        cmocka_unit_test(short_values_have_a_limit),
        cmocka_unit_test(paths_are_folded_valid_names),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
