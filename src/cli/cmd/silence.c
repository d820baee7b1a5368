/* rollcall silence: silences the alerts of a service for a given time, or lists the active silences. */
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/duration.h"
#include "cli/cmd/table.h"
#include "cli/input/service.h"
#include "cli/server_tour.h"
#include "client/cmdline/screen.h"

#define SILENCE_ARGC 4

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

/* A standalone server replies "OK, but not saved ..." if its store fails. */
static bool is_qualified_ok(const struct reply *r)
{
    return r->type == REPLY_TEXT && strcmp(r->text, "OK") != 0;
}

/* Gets how long the server's present silence with this name or pattern will last, or 0. Fails as client_call does. */
static int fetch_remaining_ms(struct client *c, const char *service, uint64_t *out, struct err *e)
{
    struct reply silences;
    int rc = client_call(c, (const char *const[]){"SILENCE"}, 1, &silences, e);
    if (rc != 0)
        return rc;
    *out = 0;
    for (size_t i = 0; silences.type == REPLY_LIST && i < silences.n; i++)
        if (label_equal(reply_field_text(&silences.items[i], "service", ""), service))
            *out = (uint64_t)reply_field_number(&silences.items[i], "remaining_ms", 0);
    reply_fini(&silences);
    return 0;
}

/* Someone else may count on the longer silence. Whoever ends one knows that already. */
static void warn_if_shortened(const char *service, const char *duration, uint64_t former_ms)
{
    char text[DURATION_TEXT_MAX];
    uint64_t duration_ms;
    if (duration_parse(duration, &duration_ms) != 0 || duration_ms == 0 || duration_ms >= former_ms)
        return;
    cli_fail(CLI_OK, "warning: this replaces a longer silence of %s, which had %s left", service,
             duration_format_approx(screen_whole_seconds_ms((int64_t)former_ms), text));
}

/* Sends the request to one server. Returns false, with a line in `failures`, if the next one should be tried. Otherwise
 * prints any error or warning, and sets the exit status. */
static bool change_at(struct client *c, const char *const argv[SILENCE_ARGC], struct buf *failures, int *status)
{
    struct buf server = {0};
    struct reply r;
    struct err e;
    uint64_t former_ms;
    if (fetch_remaining_ms(c, argv[1], &former_ms, &e) != 0) {
        buf_printf(failures, "%s\n", e.text);
        return false;
    }

    client_write_server(c, c->server_index, &server);
    int rc = client_call(c, argv, SILENCE_ARGC, &r, &e);
    if (rc != 0) {
        buf_printf(failures, "%s; the change may apply there\n", e.text);
        buf_fini(&server);
        return false;
    }

    bool is_unsaved = reply_is_unavailable(&r);
    if (is_unsaved) {
        buf_printf(failures, "rollcalld at %s: %s\n", buf_cstr(&server), r.text);
        *status = CLI_REFUSED;
    } else if (is_qualified_ok(&r)) {
        *status =
            cli_fail(CLI_OK, "warning: the server replied: %s; repeat the command when its store works again", r.text);
    } else {
        *status = cli_check(argv[0], REPLY_TEXT, &r);
    }
    if (*status == CLI_OK)
        warn_if_shortened(argv[1], argv[2], former_ms);
    reply_fini(&r);
    buf_fini(&server);
    return !is_unsaved;
}

static void print_failures(struct buf *failures)
{
    buf_cstr(failures); /* terminates the data */
    for (char *rest = (char *)failures->data; *rest != '\0';)
        cli_fail(CLI_REFUSED, "%s", strsep(&rest, "\n"));
    cli_fail(CLI_REFUSED, "no server has confirmed the change; repeat the command when one works again");
}

/* Tries the servers until one saves the change. Each of the others applies it to itself, so that in an etcd outage it
 * still reaches the one that sends the alerts. */
static int change(struct cli *cli, const char *const argv[SILENCE_ARGC])
{
    struct server_tour servers;
    struct buf failures = {0};
    struct err e = {.code = 0};
    int status = CLI_UNREACHABLE;
    bool is_settled = false;

    server_tour_init(&servers, &cli->client);
    while (!is_settled && server_tour_next(&servers, &e))
        is_settled = change_at(&servers.client, argv, &failures, &status);
    client_close(&servers.client);

    if (e.code != 0)
        status = cli_fail_err(&e);
    else if (status != CLI_OK && failures.len > 0)
        print_failures(&failures);
    buf_fini(&failures);
    return status;
}

int cli_cmd_silence(struct cli *cli, struct args *a)
{
    const char *note = "";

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

    status = change(cli, (const char *const[SILENCE_ARGC]){"SILENCE", a->operands[0], a->operands[1], note});
    if (status == CLI_OK)
        warn_if_unregistered(cli, a->operands[0]);
    return status;
}
