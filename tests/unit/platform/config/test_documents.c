/* Checks that the committed sample configuration and man page match the option tables, and that the sample shows the
 * real defaults. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "platform/config/option.h"
#include "daemon/schema.h"
#include "tests/lib/c/source_file.h"
#include "tests/unit/platform/config/config_fixture.h"

static void the_sample_is_current(void **state)
{
    struct buf committed, expected;
    buf_init(&committed, 0);
    buf_init(&expected, 0);
    source_file_read("contrib/rollcalld.conf", &committed);
    config_write_sample(&daemon_schema, &expected);
    if (strcmp(buf_cstr(&committed), buf_cstr(&expected)) != 0)
        fail_msg("contrib/rollcalld.conf is out of date: run `make documents`");
    buf_fini(&committed);
    buf_fini(&expected);
}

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

static void sample_and_manual_list_every_option(void **state)
{
    struct buf sample, man;
    buf_init(&sample, 0);
    buf_init(&man, 0);
    config_write_sample(&daemon_schema, &sample);
    config_write_man(&daemon_schema, &man);
    for (size_t i = 0; i < daemon_schema.n_sections; i++) {
        const struct config_section *s = daemon_schema.sections[i];
        for (const struct option *row = s->rows; row < s->rows + s->n_rows; row++) {
            if (row->type == &option_removed) {
                assert_null(strstr(buf_cstr(&sample), row->key));
                continue;
            }
            char line[64];
            snprintf(line, sizeof(line), row->type != NULL ? "\n#%s = " : " %s", row->key);
            assert_non_null(strstr(buf_cstr(&sample), line));
            snprintf(line, sizeof(line), row->type != NULL ? "\n.It Ic %s No = Ar " : "%s", row->key);
            assert_non_null(strstr(buf_cstr(&man), line));
        }
    }
    buf_fini(&sample);
    buf_fini(&man);
}

/* Uncomments every "#key = value" and "#[section]" line. Stops at [notify NAME], whose valid key combinations depend on
 * the notifier type. */
static void uncomment(struct buf *sample, struct buf *out)
{
    const char *at = buf_cstr(sample), *end = strstr(at, "#[notify ");
    assert_non_null(end);
    while (at < end) {
        const char *newline = memchr(at, '\n', (size_t)(end - at));
        if (at[0] == '#' && at[1] != ' ' && at[1] != '\n')
            at++;
        buf_append(out, at, (size_t)(newline + 1 - at));
        at = newline + 1;
    }
}

static void the_sample_loads_as_it_is_and_uncommented(void **state)
{
    struct buf sample, uncommented;
    buf_init(&sample, 0);
    buf_init(&uncommented, 0);
    config_write_sample(&daemon_schema, &sample);
    config_free(config_accept(buf_cstr(&sample)));
    uncomment(&sample, &uncommented);
    config_free(config_accept(buf_cstr(&uncommented)));
    buf_fini(&sample);
    buf_fini(&uncommented);
}

static void sample_shows_actual_defaults(void **state)
{
    struct buf sample, uncommented;
    buf_init(&sample, 0);
    buf_init(&uncommented, 0);
    config_write_sample(&daemon_schema, &sample);
    uncomment(&sample, &uncommented);
    struct config *shown = config_accept(buf_cstr(&uncommented));
    for (size_t i = 0; i < daemon_schema.n_sections; i++) {
        const struct config_section *s = daemon_schema.sections[i];
        for (const struct option *row = s->rows; row < s->rows + s->n_rows; row++) {
            bool is_default = row->type != NULL && row->value != NULL && row->value[0] != '\0';
            if (!is_default || s->sample_name != NULL)
                continue;
            const char *value = ini_value(ini_find_section(shown->ini, s), row->key);
            if (value != NULL && strcmp(value, row->value) != 0)
                fail_msg("[%s] %s", row->section, row->key);
        }
    }
    config_free(shown);
    buf_fini(&sample);
    buf_fini(&uncommented);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_sample_is_current),
        cmocka_unit_test(the_manual_is_current),
        cmocka_unit_test(sample_and_manual_list_every_option),
        cmocka_unit_test(the_sample_loads_as_it_is_and_uncommented),
        cmocka_unit_test(sample_shows_actual_defaults),
    };
    return cmocka_run_group_tests_name("config documents", tests, NULL, NULL);
}
