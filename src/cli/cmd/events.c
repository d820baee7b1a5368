/* rollcall events: prints the history of failures, recoveries and changes, one per line. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/buf.h"
#include "base/duration.h"
#include "base/io/clock.h"
#include "base/io/period.h"
#include "base/minmax.h"
#include "cli/cmd/table.h"
#include "cli/input/service.h"
#include "cli/overrides.h"
#include "client/cmdline/screen.h"
#include "cli/events/stream.h"

#define LATE_US   1000000 /* An alert that comes this long after its failure also says when that began. */
#define TIME_SIZE 24      /* for a number of microseconds */

enum { KEY_COUNT = 1, KEY_SINCE, KEY_UNTIL, KEY_FOLLOW, KEY_ALERTS };

const struct arg_row events_options[] = {
    {KEY_COUNT, 'n', "count", "N", "print only the N most recent events (default: 100, or all with --since)"},
    {KEY_SINCE, 0, "since", "TIME", "start at this time, such as 1d, yesterday, 18:00 or \"2026-12-19 18:00\""},
    {KEY_UNTIL, 0, "until", "TIME", "end at this time"},
    {KEY_FOLLOW, 'f', "follow", NULL, "keep running and print new events as they occur"},
    {KEY_ALERTS, 0, "alerts", NULL, "print only alerts and their recoveries"},
    {0, 0, NULL, NULL, NULL},
};

/* Appends for how long a failure has lasted, or since when it lasts. */
static void write_timing(const struct reply *event, struct buf *out)
{
    char duration[DURATION_TEXT_MAX];
    int64_t duration_ms = reply_field_number(event, "duration_ms", -1);
    int64_t time_us = reply_field_number(event, "time_us", 0);
    int64_t since_us = reply_field_number(event, "since_us", time_us);
    if (duration_ms >= 0) {
        buf_printf(out, "  after %s", duration_format_approx((uint64_t)duration_ms, duration));
    } else if (time_us - since_us >= LATE_US) {
        buf_puts(out, "  since ");
        screen_time(out, since_us, true);
    }
}

/* Writes the service, the instance or the setting's name, the reason, the details of a change and its author, as far as
 * the event has them. */
static void write_details(const struct reply *event, struct buf *out)
{
    static const char *const fields[] = {"address",  "state", "check_tags", "rights",   "version",
                                         "sections", "token", "client",     "interface"};
    const char *service = reply_field_text(event, "service", "");
    const char *id = reply_field_text(event, "id", "");
    const char *reason = reply_field_text(event, "reason", "");

    screen_text(out, service);
    if (service[0] != '\0' && id[0] != '\0')
        buf_putc(out, ' ');
    screen_text(out, id);
    screen_text(out, reply_field_text(event, "name", ""));
    if (reason[0] != '\0') {
        buf_puts(out, "  ");
        screen_text(out, reason);
    }
    write_timing(event, out);
    stream_print_fields(event, fields, ARRAY_LEN(fields), out);
}

/* Formats one event, for example:
 *     2026-12-19 12:00:01  warning   critical  web a  http://:80/: connection refused
 *     2026-12-19 12:02:13  info      passing   web a  after 2m12s */
static void write_text(const struct reply *event, struct buf *out)
{
    const char *name = reply_field_text(event, "event", "?");
    const char *color = screen_has_color() ? screen_color(name) : "";
    const char *reset = color[0] != '\0' ? SCREEN_RESET : "";
    screen_time(out, reply_field_number(event, "time_us", 0), true);
    buf_printf(out, "  %-8s  %s%-12s%s  ", reply_field_text(event, "severity", "?"), color, name, reset);
    if (override_is_event(name))
        override_print_event(event, out);
    else
        write_details(event, out);
    buf_putc(out, '\n');
}

struct events_request {
    const char *command; /* AUDIT, or EVENTS for alerts only */
    const char *service; /* NULL for all */
    const char *count;   /* NULL for the server's default */
    struct period period;
};

static int fetch_events(struct cli *cli, const struct events_request *request, struct reply *out)
{
    char since[TIME_SIZE], until[TIME_SIZE];
    const char *argv[8] = {request->command};
    size_t n = 1;
    if (request->service != NULL)
        argv[n++] = request->service;
    if (request->count != NULL) {
        argv[n++] = "COUNT";
        argv[n++] = request->count;
    }

    /* The server may be in another time zone, so it gets absolute times. Their length tells them from durations. */
    if (request->period.since_us != 0) {
        snprintf(since, sizeof(since), "%016" PRIu64, request->period.since_us);
        argv[n++] = "SINCE";
        argv[n++] = since;
    }
    if (request->period.until_us != UINT64_MAX) {
        snprintf(until, sizeof(until), "%016" PRIu64, request->period.until_us);
        argv[n++] = "UNTIL";
        argv[n++] = until;
    }

    int status = cli_request(cli, argv, n, REPLY_LIST, out);
    if (status == CLI_OK)
        reply_trim_padding(out);
    return status;
}

static int64_t newest_number(const struct reply *list)
{
    return list->n > 0 ? reply_field_number(&list->items[list->n - 1], "number", 0) : 0;
}

/* Finds the number of the newest event, even if the request does not select that. */
static int find_newest(struct cli *cli, const struct events_request *request, int64_t *newest)
{
    const struct events_request latest = {request->command, request->service, "1", PERIOD_ALWAYS};
    struct reply list;
    int status = fetch_events(cli, &latest, &list);
    if (status != CLI_OK)
        return status;
    *newest = newest_number(&list);
    reply_fini(&list);
    return CLI_OK;
}

static void warn_of_gap(const struct reply *gap)
{
    struct buf time = {0};
    screen_time(&time, reply_field_number(gap, "time_us", 0), true);
    cli_fail(CLI_OK, "warning: the history is complete only from %s; the server's log has earlier events",
             buf_cstr(&time));
    buf_fini(&time);
}

/* Fetches and prints the selected events, and raises *newest to the number of the last one. Returns an exit status. */
static int print_selected(struct cli *cli, const struct events_request *request, int64_t *newest)
{
    struct reply list;
    int status = fetch_events(cli, request, &list);
    if (status != CLI_OK)
        return status;

    bool has_gap = list.n > 0 && strcmp(reply_field_text(&list.items[0], "event", ""), "history_incomplete") == 0;
    for (size_t i = has_gap ? 1 : 0; i < list.n && status == CLI_OK; i++)
        status = cli_print_reply(cli, &list.items[i], write_text);
    if (has_gap) /* It comes last, where a long list leaves it on the screen. */
        warn_of_gap(&list.items[0]);
    *newest = MAX(*newest, newest_number(&list));
    reply_fini(&list);
    return status;
}

static int follow(struct cli *cli, const struct events_request *request)
{
    int64_t newest = 0;
    int status = find_newest(cli, request, &newest);
    if (status == CLI_OK)
        status = print_selected(cli, request, &newest);
    if (status != CLI_OK)
        return status;

    const char *watched = request->service != NULL ? request->service : "*";
    struct stream stream = {.cli = cli,
                            .argv = {"WATCH", watched, request->command},
                            .argc = 3,
                            .is_history = true,
                            .write_text = write_text};
    snprintf(stream.from, sizeof(stream.from), "%" PRId64, newest);
    return stream_run(&stream);
}

int cli_cmd_events(struct cli *cli, struct args *a)
{
    struct events_request request = {.command = "AUDIT"};
    const char *since = NULL, *until = NULL;
    bool should_follow = false;
    const struct arg_row *option;
    while ((option = cli_next_option(cli, a)) != NULL)
        if (option->key == KEY_FOLLOW)
            should_follow = true;
        else if (option->key == KEY_ALERTS)
            request.command = "EVENTS";
        else if (option->key == KEY_SINCE)
            since = a->value;
        else if (option->key == KEY_UNTIL)
            until = a->value;
        else
            request.count = a->value;

    struct err e;
    int status = cli_check_operands(cli, a, 0, 1);
    if (status != CLI_OK)
        return status;
    if (period_parse(since, until, clock_wall_us(), &request.period, &e) != 0)
        return cli_usage(cli, "%s", e.text);
    if (should_follow && until != NULL)
        return cli_usage(cli, "--follow cannot be combined with --until");

    if (a->n_operands > 0) {
        status = service_operand_shorten(cli, a->operands[0]);
        if (status != CLI_OK)
            return status;
        request.service = a->operands[0];
    }
    if (should_follow)
        return follow(cli, &request);
    return print_selected(cli, &request, &(int64_t){0});
}
