/* Checks that the man page and the shell completion cover every command and option in the command table. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "cli/cli.h"
#include "tests/lib/c/source_file.h"

static void assert_contains(const struct buf *text, const char *label, const char *needle)
{
    if (strstr((const char *)text->data, needle) == NULL)
        fail_msg("%s lacks \"%s\"", label, needle);
}

static void assert_has_options(const struct arg_row *rows, const struct buf *text, const char *label,
                               const char *prefix)
{
    for (; rows != NULL && rows->key != 0; rows++) {
        char needle[64];
        snprintf(needle, sizeof(needle), "%s%s", prefix, rows->name);
        assert_contains(text, label, needle);
    }
}

static void manual_covers_every_command_and_option(void **state)
{
    struct buf man;
    buf_init(&man, 0);
    source_file_read("man/rollcall.1", &man);
    (void)buf_cstr(&man);
    for (const struct cli_command *v = cli_commands; v->name != NULL; v++) {
        char needle[64];
        snprintf(needle, sizeof(needle), "\n.It Cm %s", v->name);
        if (strcmp(v->name, "run") == 0)
            snprintf(needle, sizeof(needle), "\n.Cm run Fl -service");
        assert_contains(&man, "rollcall.1", needle);
        assert_has_options(v->options, &man, "rollcall.1", "-");
    }
    assert_has_options(args_global, &man, "rollcall.1", "-");
    buf_fini(&man);
}

/* Every command that takes options must have its own `case` branch in the completion script. */
static void completion_covers_every_command_and_option(void **state)
{
    struct buf text;
    buf_init(&text, 0);
    source_file_read("contrib/completions/rollcall", &text);
    (void)buf_cstr(&text);
    char command_names[256] = "'";
    for (const struct cli_command *v = cli_commands; v->name != NULL; v++) {
        strcat(strcat(command_names, v->name), v[1].name != NULL ? " " : "");
        assert_has_options(v->options, &text, "the completion", "--");
        char needle[64];
        snprintf(needle, sizeof(needle), "\n    %s) echo \"", v->name);
        if (v->options != NULL)
            assert_contains(&text, "the completion", needle);
    }
    assert_contains(&text, "the completion", command_names);
    strcat(command_names, "'");
    assert_contains(&text, "the completion", command_names);
    assert_has_options(args_global, &text, "the completion", "--");
    buf_fini(&text);
}

static void every_command_has_help(void **state)
{
    for (const struct cli_command *v = cli_commands; v->name != NULL; v++) {
        assert_true(strlen(v->summary) > 10 && v->summary[strlen(v->summary) - 1] != '.');
        assert_true(v->details == NULL || v->details[strlen(v->details) - 1] == '\n');
        assert_true(v->run != NULL || (v->details == NULL && v->options == NULL));
        for (const struct arg_row *row = v->options; row != NULL && row->key != 0; row++) {
            assert_true(strlen(row->help) > 5);
            for (const struct arg_row *other = args_global; other->key != 0; other++) {
                assert_string_not_equal(row->name, other->name);
                assert_true(row->letter == 0 || row->letter != other->letter);
            }
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(manual_covers_every_command_and_option),
        cmocka_unit_test(completion_covers_every_command_and_option),
        cmocka_unit_test(every_command_has_help),
    };
    return cmocka_run_group_tests_name("cli documents", tests, NULL, NULL);
}
