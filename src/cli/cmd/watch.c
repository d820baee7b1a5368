/* rollcall watch: prints the current instances and then every change, one per line, until interrupted. */
#include <string.h>

#include "base/buf.h"
#include "base/text/cstr.h"
#include "cli/cmd/table.h"
#include "cli/input/service.h"
#include "cli/overrides.h"
#include "client/cmdline/screen.h"
#include "cli/events/stream.h"

enum { KEY_FROM = 1 };

const struct arg_row watch_options[] = {
    {KEY_FROM, 0, "from", "REVISION", "skip the initial snapshot and print only the changes after REVISION"},
    {0, 0, NULL, NULL, NULL},
};

static void write_state(const char *state, bool has_color, struct buf *out)
{
    const char *color = has_color ? screen_color(state) : "";
    buf_puts(out, color);
    screen_text(out, state);
    if (color[0] != '\0')
        buf_puts(out, SCREEN_RESET);
}

/* Appends "tagged" and the tags that the instance's checks currently give it, or "untagged" if there are none. */
static void write_check_tags(const struct reply *tags, struct buf *out)
{
    buf_puts(out, tags->n > 0 ? "  tagged" : "  untagged");
    for (size_t i = 0; i < tags->n; i++) {
        buf_putc(out, ' ');
        screen_text(out, reply_text(&tags->items[i], "?"));
    }
}

/* Formats a change as "12:00:01  registered  web 10-0-0-5-8080  10.0.0.5:8080  starting -> passing". The change of an
 * override or a host drain shows its target and values instead. */
static void write_text(const struct reply *change, struct buf *out)
{
    bool has_color = screen_has_color();
    const char *old = reply_field_text(change, "old", "none");
    const char *new = reply_field_text(change, "new", "none");
    const struct reply *check_tags = reply_field(change, "check_tags");

    screen_time(out, reply_field_number(change, "time_us", 0), false);
    buf_printf(out, "  %-12s  ", reply_field_text(change, "kind", "?"));
    if (override_is_event(reply_field_text(change, "kind", "?"))) {
        override_print_event(change, out);
        buf_putc(out, '\n');
        return;
    }

    screen_text(out, reply_field_text(change, "service", "?"));
    buf_putc(out, ' ');
    screen_text(out, reply_field_text(change, "id", "?"));
    buf_puts(out, "  ");
    screen_endpoint(out, reply_field_text(change, "address", "?"), reply_field_number(change, "port", 0));
    buf_puts(out, "  ");

    if (strcmp(old, "none") != 0 && strcmp(old, new) != 0) {
        write_state(old, has_color, out);
        buf_puts(out, " -> ");
    }
    write_state(strcmp(new, "none") == 0 ? "removed" : new, has_color, out);
    if (check_tags != NULL)
        write_check_tags(check_tags, out);
    buf_putc(out, '\n');
}

int cli_cmd_watch(struct cli *cli, struct args *a)
{
    struct stream s = {.cli = cli, .argv = {"WATCH"}, .argc = 1, .write_text = write_text};
    while (cli_next_option(cli, a) != NULL)
        CSTR_COPY(s.from, a->value);
    int status = cli_check_operands(cli, a, 0, 1);
    if (status == CLI_OK && a->n_operands > 0)
        status = service_operand_shorten(cli, a->operands[0]);
    if (status != CLI_OK)
        return status;
    if (a->n_operands > 0)
        s.argv[s.argc++] = a->operands[0];
    return stream_run(&s);
}
