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

#include "config/option.h"
#include "daemon/schema.h"
#include "tests/lib/c/source_file.h"
#include "tests/unit/config/config_try.h"

static void the_sample_is_current(void **state)
{
    struct buf there, wanted;
    buf_init(&there, 0);
    buf_init(&wanted, 0);
    source_file_read("contrib/rollcalld.conf", &there);
    config_write_sample(&daemon_schema, &wanted);
    if (strcmp(buf_cstr(&there), buf_cstr(&wanted)) != 0)
        fail_msg("contrib/rollcalld.conf is not what the table says: run `make documents`");
    buf_fini(&there);
    buf_fini(&wanted);
}

static void the_manual_is_current(void **state)
{
    struct buf page, wanted;
    buf_init(&page, 0);
    buf_init(&wanted, 0);
    source_file_read("man/rollcalld.conf.5", &page);
    buf_puts(&wanted, ".\\\" options begin\n");
    config_write_man(&daemon_schema, &wanted);
    buf_puts(&wanted, ".\\\" options end\n");
    if (strstr(buf_cstr(&page), buf_cstr(&wanted)) == NULL)
        fail_msg("man/rollcalld.conf.5 is not what the table says: run `make documents`");
    buf_fini(&page);
    buf_fini(&wanted);
}

static void both_name_every_option(void **state)
{
    struct buf sample, man;
    buf_init(&sample, 0);
    buf_init(&man, 0);
    config_write_sample(&daemon_schema, &sample);
    config_write_man(&daemon_schema, &man);
    for (size_t i = 0; i < daemon_schema.n_sections; i++) {
        const struct config_section *s = daemon_schema.sections[i];
        for (const struct option *row = s->rows; row < s->rows + s->n_rows; row++) {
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
    struct buf sample, plain;
    buf_init(&sample, 0);
    buf_init(&plain, 0);
    config_write_sample(&daemon_schema, &sample);
    config_free(config_good(buf_cstr(&sample)));
    uncomment(&sample, &plain);
    config_free(config_good(buf_cstr(&plain)));
    buf_fini(&sample);
    buf_fini(&plain);
}

static void what_the_sample_shows_as_default_is_the_default(void **state)
{
    struct buf sample, plain;
    buf_init(&sample, 0);
    buf_init(&plain, 0);
    config_write_sample(&daemon_schema, &sample);
    uncomment(&sample, &plain);
    struct config *shown = config_good(buf_cstr(&plain)), *empty = config_good("");
    for (size_t i = 0; i < daemon_schema.n_sections; i++) {
        const struct config_section *s = daemon_schema.sections[i];
        for (const struct option *row = s->rows; row < s->rows + s->n_rows; row++) {
            bool is_default = row->type != NULL && row->value != NULL && row->value[0] != '\0';
            if (is_default && s->sample_name == NULL &&
                !row->type->is_equal(row, config_values(shown, s)->items, config_values(empty, s)->items))
                fail_msg("[%s] %s", row->section, row->key);
        }
    }
    config_free(shown);
    config_free(empty);
    buf_fini(&sample);
    buf_fini(&plain);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_sample_is_current),
        cmocka_unit_test(the_manual_is_current),
        cmocka_unit_test(both_name_every_option),
        cmocka_unit_test(the_sample_loads_as_it_is_and_uncommented),
        cmocka_unit_test(what_the_sample_shows_as_default_is_the_default),
    };
    return cmocka_run_group_tests_name("config documents", tests, NULL, NULL);
}
