/* Checks that the command table is complete, and that the man page covers every command and option in it. */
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

static bool has_option(const struct cli_command *cmd, const char *name)
{
    for (const struct arg_row *row = cmd->options; row->key != 0; row++)
        if (strcmp(row->name, name) == 0)
            return true;
    return false;
}

static void assert_options_exist(const struct cli_command *cmd, const char *list)
{
    char name[64];
    int len;
    for (; list != NULL && sscanf(list, "%63s%n", name, &len) == 1; list += len)
        if (!has_option(cmd, name))
            fail_msg("%s has no option --%s", cmd->name, name);
}

static void every_command_has_help(void **state)
{
    for (const struct cli_command *v = cli_commands; v->name != NULL; v++) {
        assert_true(strlen(v->summary) > 10 && v->summary[strlen(v->summary) - 1] != '.');
        assert_true(v->details == NULL || v->details[strlen(v->details) - 1] == '\n');
        assert_true(v->run != NULL || (v->details == NULL && v->options == NULL));
        assert_true(v->run == NULL || v->example != NULL);
        assert_options_exist(v, v->common_options);
        assert_options_exist(v, v->internal_options);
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
        cmocka_unit_test(every_command_has_help),
    };
    return cmocka_run_group_tests_name("cli documents", tests, NULL, NULL);
}
