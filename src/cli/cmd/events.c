/* rollcall events: prints alerts, recoveries and the changes that clients made, one per line. */
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/buf.h"
#include "base/duration.h"
#include "cli/cmd/table.h"
#include "cli/input/service.h"
#include "cli/overrides.h"
#include "client/cmdline/screen.h"
#include "cli/events/stream.h"

enum { KEY_COUNT = 1, KEY_FOLLOW, KEY_ALERTS };

const struct arg_row events_options[] = {
    {KEY_COUNT, 'n', "count", "N", "print only the N most recent events (default: 100)"},
    {KEY_FOLLOW, 'f', "follow", NULL, "keep running and print new events as they occur"},
    {KEY_ALERTS, 0, "alerts", NULL, "print only alerts and recoveries"},
    {0, 0, NULL, NULL, NULL},
};

/* Writes the service, the instance or the setting's name, and the reason, as far as the event has them. Then adds the
 * audit fields of a client's change, and the duration of a resolved alert. */
static void write_details(const struct reply *event, struct buf *out)
{
    static const char *const audit_fields[] = {"address", "state", "token", "client", "interface"};
    const char *service = reply_field_text(event, "service", "");
    const char *id = reply_field_text(event, "id", "");
    const char *reason = reply_field_text(event, "reason", "");
    int64_t duration_ms = reply_field_number(event, "duration_ms", -1);
    char duration[DURATION_TEXT_MAX];

    screen_text(out, service);
    if (service[0] != '\0' && id[0] != '\0')
        buf_putc(out, ' ');
    screen_text(out, id);
    screen_text(out, reply_field_text(event, "name", ""));
    if (reason[0] != '\0') {
        buf_puts(out, "  ");
        screen_text(out, reason);
    }

    bool is_audit = strcmp(reply_field_text(event, "severity", ""), "audit") == 0;
    for (size_t i = 0; is_audit && i < ARRAY_LEN(audit_fields); i++) {
        const char *value = reply_field_text(event, audit_fields[i], NULL);
        if (value == NULL)
            continue;
        buf_printf(out, "  %s=", audit_fields[i]);
        screen_text(out, value);
    }

    if (duration_ms >= 0)
        buf_printf(out, "  after %s", duration_format_approx((uint64_t)duration_ms, duration));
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
    const char *count;
};

/* Fetches and prints the recent events, and sets stream->from to the number of the newest one, if any, so that --follow
 * continues after it. Returns an exit status. */
static int print_recent(struct cli *cli, const struct events_request *request, struct stream *stream)
{
    const char *argv[4] = {request->command};
    size_t n = 1;
    struct reply list;
    if (request->service != NULL)
        argv[n++] = request->service;
    argv[n++] = "COUNT";
    argv[n++] = request->count;
    int status = cli_request(cli, argv, n, REPLY_LIST, &list);
    if (status != CLI_OK)
        return status;

    reply_trim_padding(&list);
    for (size_t i = 0; i < list.n && status == CLI_OK; i++)
        status = cli_print_reply(cli, &list.items[i], write_text);
    if (list.n > 0) {
        long long newest = reply_field_number(&list.items[list.n - 1], "number", 0);
        snprintf(stream->from, sizeof(stream->from), "%lld", newest);
    }
    reply_fini(&list);
    return status;
}

int cli_cmd_events(struct cli *cli, struct args *a)
{
    struct events_request request = {.command = "AUDIT", .count = "100"};
    bool should_follow = false;
    const struct arg_row *option;
    while ((option = cli_next_option(cli, a)) != NULL)
        if (option->key == KEY_FOLLOW)
            should_follow = true;
        else if (option->key == KEY_ALERTS)
            request.command = "EVENTS";
        else
            request.count = a->value;

    int status = cli_check_operands(cli, a, 0, 1);
    if (status == CLI_OK && a->n_operands > 0)
        status = service_operand_shorten(cli, a->operands[0]);
    if (status != CLI_OK)
        return status;
    if (a->n_operands > 0)
        request.service = a->operands[0];

    const char *watched = request.service != NULL ? request.service : "*";
    struct stream stream = {
        .cli = cli, .argv = {"WATCH", watched, request.command}, .argc = 3, .write_text = write_text};
    status = print_recent(cli, &request, &stream);
    if (status != CLI_OK || !should_follow)
        return status;
    return stream_run(&stream);
}
