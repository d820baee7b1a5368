/* Checks that the man page matches the option tables, and that the installed configuration is short and true. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/cstr.h"
#include "platform/config/option.h"
#include "daemon/schema.h"
#include "tests/lib/c/source_file.h"
#include "tests/unit/platform/config/config_fixture.h"

static void the_manual_is_current(void **state)
{
    struct buf page, expected;
    buf_init(&page, 0);
    buf_init(&expected, 0);
    source_file_read("man/rollcalld.conf.5", &page);
    buf_puts(&expected, ".\\\" options begin\n");
    config_write_man(&daemon_schema, &expected);
    buf_puts(&expected, ".\\\" options end\n");
    if (strstr(buf_cstr(&page), buf_cstr(&expected)) == NULL)
        fail_msg("man/rollcalld.conf.5 is out of date: run `make documents`");
    buf_fini(&page);
    buf_fini(&expected);
}

static void the_manual_lists_every_option(void **state)
{
    struct buf man = {0};
    config_write_man(&daemon_schema, &man);
    for (size_t i = 0; i < daemon_schema.n_sections; i++) {
        const struct config_section *s = daemon_schema.sections[i];
        for (const struct option *row = s->rows; row < s->rows + s->n_rows; row++) {
            if (row->type == &option_removed)
                continue;
            char line[64];
            snprintf(line, sizeof(line), row->type != NULL ? "\n.It Ic %s No = Ar " : "%s", row->key);
            assert_non_null(strstr(buf_cstr(&man), line));
        }
    }
    buf_fini(&man);
}

static void the_sample_fits_on_two_screens(void **state)
{
    struct buf sample = {0};
    source_file_read("contrib/rollcalld.conf", &sample);
    size_t n_lines = 0;
    for (const char *at = buf_cstr(&sample); *at != '\0'; at++)
        n_lines += *at == '\n';
    assert_in_range(n_lines, 1, 2 * 24);
    buf_fini(&sample);
}

/* Loads the sample without the comment signs of its "#key = value" and "#[section]" lines. */
static struct config *accept_uncommented_sample(void)
{
    struct buf sample = {0}, uncommented = {0};
    source_file_read("contrib/rollcalld.conf", &sample);
    for (const char *line = buf_cstr(&sample); *line != '\0';) {
        const char *next = strchr(line, '\n') + 1;
        if (line[0] == '#' && line[1] != ' ' && line[1] != '\n')
            line++;
        buf_append(&uncommented, line, (size_t)(next - line));
        line = next;
    }

    struct config *c = config_accept(buf_cstr(&uncommented));
    buf_fini(&sample);
    buf_fini(&uncommented);
    return c;
}

static void the_sample_shows_actual_defaults(void **state)
{
    struct config *shown = accept_uncommented_sample();
    for (size_t i = 0; i < daemon_schema.n_sections; i++) {
        const struct config_section *s = daemon_schema.sections[i];
        const struct ini_section *section = s->sample_name == NULL ? ini_find_section(shown->ini, s) : NULL;
        for (const struct option *row = s->rows; section != NULL && row < s->rows + s->n_rows; row++) {
            const char *value = ini_value(section, row->key);
            if (value != NULL && !cstr_is_empty(row->value))
                assert_string_equal(value, row->value);
        }
    }
    config_free(shown);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_manual_is_current),
        cmocka_unit_test(the_manual_lists_every_option),
        cmocka_unit_test(the_sample_fits_on_two_screens),
        cmocka_unit_test(the_sample_shows_actual_defaults),
    };
    return cmocka_run_group_tests_name("config documents", tests, NULL, NULL);
}
