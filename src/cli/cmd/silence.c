/* rollcall silence: silences the alerts of a service for a given time, or lists the active silences. */
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/duration.h"
#include "cli/cmd/table.h"
#include "cli/input/service.h"
#include "client/cmdline/screen.h"

enum { KEY_NOTE = 1 };

const struct arg_row silence_options[] = {
    {KEY_NOTE, 0, "note", "TEXT", "reason for silencing the alerts, shown in the list of silences"},
    {0, 0, NULL, NULL, NULL},
};

static void write_table(const struct reply *silences, struct buf *out)
{
    static const char *const headers[] = {"SERVICE", "REMAINING", "AUTHOR", "NOTE", NULL};
    struct screen_table t;
    char remaining[DURATION_TEXT_MAX];
    screen_table_begin(&t, headers, false);
    for (size_t i = 0; i < silences->n; i++) {
        const struct reply *silence = &silences->items[i];
        int64_t remaining_ms = reply_field_number(silence, "remaining_ms", 0);
        screen_cell(&t, reply_field_text(silence, "service", "?"));
        screen_cell(&t, duration_format_approx(screen_whole_seconds_ms(remaining_ms), remaining));
        bool is_unsaved = !reply_field_is_true(silence, "saved");
        screen_cell(&t, is_unsaved ? "(not saved)" : reply_field_text(silence, "author", ""));
        screen_cell(&t, reply_field_text(silence, "note", ""));
    }
    screen_table_end(&t, out);
}

/* Asks the server for the service's instances, and warns if there are none, because a misspelled name would silence
 * nothing. This is no error, as the service may register later. Skips a pattern. */
static void warn_if_unregistered(struct cli *cli, const char *service)
{
    struct pager instances;
    bool is_pattern = strpbrk(service, "*?[") != NULL;
    if (is_pattern)
        return;
    cli_list_service(cli, service, false, &instances);
    bool is_empty = pager_next(&instances) == NULL;
    if (cli_end_list(cli, "LIST", &instances) == CLI_OK && is_empty)
        fprintf(stderr, "warning: service %s has no registered instances\n", service);
}

int cli_cmd_silence(struct cli *cli, struct args *a)
{
    const char *note = "";
    struct reply r;

    while (cli_next_option(cli, a) != NULL)
        note = a->value;
    int status = cli_check_operands(cli, a, 0, 2);
    if (status != CLI_OK)
        return status;

    if (a->n_operands == 0)
        return cli_print_list(cli, (const char *const[]){"SILENCE"}, 1, "no active silences", write_table);
    if (a->n_operands == 1)
        return cli_usage(cli, "missing duration");

    status = service_operand_shorten(cli, a->operands[0]);
    if (status != CLI_OK)
        return status;

    const char *const argv[] = {"SILENCE", a->operands[0], a->operands[1], note};
    status = cli_request(cli, argv, 4, REPLY_TEXT, &r);
    if (status != CLI_OK)
        return status;

    if (strcmp(r.text, "OK") != 0)
        cli_fail(CLI_OK, "warning: the server replied: %s; repeat the command when its store works again", r.text);
    reply_fini(&r);
    warn_if_unregistered(cli, a->operands[0]);
    return CLI_OK;
}
