/* rollcall events: prints alerts, recoveries and the changes that clients made, one per line. */
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/duration.h"
#include "cli/cmd/table.h"
#include "cli/json.h"
#include "cli/screen.h"
#include "cli/stream.h"
#include "spec/spec.h"

enum { KEY_COUNT = 1, KEY_FOLLOW, KEY_ALERTS };

const struct arg_row events_options[] = {
    {KEY_COUNT, 'n', "count", "N", "print only the N most recent events (default: 100)"},
    {KEY_FOLLOW, 'f', "follow", NULL, "keep running and print new events as they occur"},
    {KEY_ALERTS, 0, "alerts", NULL, "print only alerts and recoveries"},
    {0, 0, NULL, NULL, NULL},
};

/* Formats one event, for example:
 *     2026-12-19 12:00:01  warning   critical  web a  http://:80/: connection refused
 *     2026-12-19 12:02:13  info      passing   web a  after 2m12s */
static void write_text(const struct reply *e, struct buf *out)
{
    char text[DURATION_TEXT_MAX];
    const char *service = reply_field_text(e, "service", ""), *id = reply_field_text(e, "id", ""),
               *reason = reply_field_text(e, "reason", "");
    const char *event = reply_field_text(e, "event", "?"), *color = screen_has_color() ? screen_color(event) : "";
    int64_t duration_ms = reply_field_number(e, "duration_ms", -1);
    screen_time(out, reply_field_number(e, "time_us", 0), true);
    buf_printf(out, "  %-8s  %s%-12s%s  ", reply_field_text(e, "severity", "?"), color, event,
               color[0] != '\0' ? SCREEN_RESET : "");
    screen_text(out, service);
    buf_puts(out, service[0] != '\0' && id[0] != '\0' ? " " : "");
    screen_text(out, id);
    buf_puts(out, reason[0] != '\0' ? "  " : "");
    screen_text(out, reason);
    static const char *const audit_fields[] = {"address", "state", "token", "client", "interface", NULL};
    size_t first = service_name_is_internal(service) ? 2 : 0; /* An override has neither an address nor a state. */
    for (const char *const *name = audit_fields + first; *name != NULL && reply_field_text(e, *name, NULL) != NULL;
         name++) {
        buf_printf(out, "  %s=", *name);
        screen_text(out, reply_field_text(e, *name, ""));
    }
    if (duration_ms >= 0)
        buf_printf(out, "  after %s", duration_format_approx((uint64_t)duration_ms, text));
    buf_putc(out, '\n');
}

static int print(const struct cli *cli, const struct reply *events, size_t n)
{
    struct buf out;
    buf_init(&out, 0);
    for (size_t i = 0; i < n; i++) {
        if (cli->is_json)
            json_fields(&out, &events[i]);
        else
            write_text(&events[i], &out);
        buf_puts(&out, cli->is_json ? "\n" : "");
    }
    return cli_print(&out);
}

/* Prints a WATCH frame, which has the form ["event", sequence number, fields]. */
static int print_frame(const struct cli *cli, const struct reply *f)
{
    return f->type == REPLY_LIST && f->n >= 3 ? print(cli, &f->items[2], 1) : CLI_OK;
}

int cli_cmd_events(struct cli *cli, struct args *a)
{
    const struct arg_row *o;
    const char *count = "100", *command = "AUDIT";
    bool should_follow = false;
    struct reply r;
    while ((o = cli_next_option(cli, a)) != NULL) {
        should_follow = should_follow || o->key == KEY_FOLLOW;
        command = o->key == KEY_ALERTS ? "EVENTS" : command;
        count = o->key == KEY_COUNT ? a->value : count;
    }
    int status = cli_check_operands(cli, a, 0, 1);
    if (status != CLI_OK)
        return status;
    const char *service = a->n_operands > 0 ? a->operands[0] : NULL;
    const char *const argv[] = {command, service != NULL ? service : "COUNT", service != NULL ? "COUNT" : count, count};
    status = cli_request(cli, argv, service != NULL ? 4 : 3, REPLY_LIST, &r);
    if (status != CLI_OK)
        return status;
    struct stream s = {
        .cli = cli, .argv = {"WATCH", service != NULL ? service : "*", command}, .argc = 3, .on_frame = print_frame};
    size_t n = r.n;
    while (n > 0 && r.items[n - 1].type == REPLY_NULL) /* Events left the history while the server sent the list. */
        n--;
    if (n > 0)
        snprintf(s.from, sizeof(s.from), "%lld", (long long)reply_field_number(&r.items[n - 1], "number", 0));
    status = print(cli, r.items, n);
    reply_fini(&r);
    return status == CLI_OK && should_follow ? stream_run(&s) : status;
}
