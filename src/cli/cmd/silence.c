/* rollcall silence: silences the alerts of a service for a given time, or lists the active silences. */
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/duration.h"
#include "cli/cmd/table.h"
#include "cli/json.h"
#include "cli/screen.h"

enum { KEY_NOTE = 1 };

const struct arg_row silence_options[] = {
    {KEY_NOTE, 0, "note", "TEXT", "reason for silencing the alerts, shown in the list of silences"},
    {0, 0, NULL, NULL, NULL},
};

static void write_table(const struct reply *list, struct buf *out)
{
    struct screen_table t;
    char left[DURATION_TEXT_MAX];
    screen_table_init(&t, 3, false);
    screen_cell(&t, "SERVICE");
    screen_cell(&t, "REMAINING");
    screen_cell(&t, "NOTE");
    for (size_t i = 0; i < list->n; i++) {
        int64_t remaining_ms = reply_field_number(&list->items[i], "remaining_ms", 0);
        screen_cell(&t, reply_field_text(&list->items[i], "service", "?"));
        screen_cell(&t, duration_format_approx(screen_whole_seconds_ms(remaining_ms), left));
        screen_cell(&t, reply_field_text(&list->items[i], "note", ""));
    }
    screen_table_write(&t, out);
    out->failed |= t.failed;
    screen_table_fini(&t);
}

static int list(const struct cli *cli, const struct reply *silences)
{
    struct buf out;
    buf_init(&out, 0);
    if (cli->is_json)
        json_list(&out, silences);
    else if (silences->n == 0)
        fprintf(stderr, "no active silences\n");
    else
        write_table(silences, &out);
    return cli_print(&out);
}

/* A misspelled name would silence nothing. Only warn, because the service may register later. Patterns are skipped. */
static void warn_if_unregistered(struct cli *cli, const char *service)
{
    const char *argv[3];
    struct reply r;
    if (strpbrk(service, "*?[") != NULL ||
        cli_request(cli, argv, client_list_request(service, argv), REPLY_LIST, &r) != CLI_OK)
        return;
    if (r.n == 0)
        fprintf(stderr, "warning: service %s has no registered instances\n", service);
    reply_fini(&r);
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
    if (a->n_operands == 1)
        return cli_usage(cli, "missing duration");
    const char *const argv[] = {"SILENCE", a->n_operands > 0 ? a->operands[0] : NULL,
                                a->n_operands > 0 ? a->operands[1] : NULL, note};
    status = cli_request(cli, argv, a->n_operands > 0 ? 4 : 1, a->n_operands > 0 ? REPLY_TEXT : REPLY_LIST, &r);
    if (status != CLI_OK)
        return status;
    if (a->n_operands == 0)
        status = list(cli, &r);
    else
        warn_if_unregistered(cli, a->operands[0]);
    reply_fini(&r);
    return status;
}
