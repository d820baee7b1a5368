/* rollcall watch: prints the current instances and then every change, one per line, until interrupted. */
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "cli/cmd/table.h"
#include "cli/json.h"
#include "cli/screen.h"
#include "cli/stream.h"

#define FRAME_FIELDS 10

enum { KEY_FROM = 1 };

const struct arg_row watch_options[] = {
    {KEY_FROM, 0, "from", "REVISION", "skip the initial snapshot and print only the changes after REVISION"},
    {0, 0, NULL, NULL, NULL},
};

/* Positions of the fields in a WATCH frame. */
enum { AT_TYPE, AT_REVISION, AT_KIND, AT_SERVICE, AT_ID, AT_OLD, AT_NEW, AT_ADDRESS, AT_PORT, AT_TIME, AT_CHECK_TAGS };

static bool has_check_tags(const struct reply *f)
{
    return f->n > AT_CHECK_TAGS && f->items[AT_CHECK_TAGS].type == REPLY_LIST;
}

static void write_json(const struct reply *f, struct buf *out)
{
    static const char *const names[FRAME_FIELDS] = {
        NULL, "revision", "kind", "service", "id", "old", "new", "address", "port", "time_us",
    };
    struct json j = json_line(out);
    for (size_t i = AT_REVISION; i < FRAME_FIELDS; i++) {
        json_name(&j, names[i]);
        json_value(&j, &f->items[i]);
    }
    if (has_check_tags(f)) {
        json_name(&j, "check_tags");
        json_value(&j, &f->items[AT_CHECK_TAGS]);
    }
    json_line_end(&j);
}

static void write_state(const char *state, bool has_color, struct buf *out)
{
    const char *color = has_color ? screen_color(state) : "";
    buf_puts(out, color);
    screen_text(out, state);
    buf_puts(out, color[0] != '\0' ? SCREEN_RESET : "");
}

static void write_check_tags(const struct reply *tags, struct buf *out)
{
    buf_puts(out, tags->n > 0 ? "  tagged" : "  untagged");
    for (size_t i = 0; i < tags->n; i++) {
        buf_putc(out, ' ');
        screen_text(out, tags->items[i].type == REPLY_TEXT ? tags->items[i].text : "?");
    }
}

/* Formats a change as "12:00:01  registered  web 10-0-0-5-8080  10.0.0.5:8080  starting -> passing". */
static void write_text(const struct reply *f, struct buf *out)
{
    bool has_color = screen_has_color();
    const char *old = f->items[AT_OLD].text, *new = f->items[AT_NEW].text;
    screen_time(out, f->items[AT_TIME].number, false);
    buf_printf(out, "  %-12s  ", f->items[AT_KIND].text);
    screen_text(out, f->items[AT_SERVICE].text);
    buf_putc(out, ' ');
    screen_text(out, f->items[AT_ID].text);
    buf_puts(out, "  ");
    screen_endpoint(out, f->items[AT_ADDRESS].text, f->items[AT_PORT].number);
    buf_puts(out, "  ");
    if (strcmp(old, "none") != 0 && strcmp(old, new) != 0) {
        write_state(old, has_color, out);
        buf_puts(out, " -> ");
    }
    write_state(strcmp(new, "none") == 0 ? "removed" : new, has_color, out);
    if (has_check_tags(f))
        write_check_tags(&f->items[AT_CHECK_TAGS], out);
    buf_putc(out, '\n');
}

static bool is_change_frame(const struct reply *f)
{
    if (f->type != REPLY_LIST || f->n < FRAME_FIELDS)
        return false;
    for (size_t i = 0; i < FRAME_FIELDS; i++) {
        bool is_number = i == AT_REVISION || i == AT_PORT || i == AT_TIME;
        if (f->items[i].type != (is_number ? REPLY_NUMBER : REPLY_TEXT))
            return false;
    }
    return true;
}

static int print_frame(const struct cli *cli, const struct reply *f)
{
    struct buf out;
    if (!is_change_frame(f))
        return CLI_OK; /* ignore the "live" marker and unknown frame types */
    buf_init(&out, 0);
    if (cli->is_json)
        write_json(f, &out);
    else
        write_text(f, &out);
    return cli_print(&out);
}

int cli_cmd_watch(struct cli *cli, struct args *a)
{
    struct stream s = {.cli = cli, .argv = {"WATCH"}, .argc = 1, .on_frame = print_frame};
    while (cli_next_option(cli, a) != NULL)
        snprintf(s.from, sizeof(s.from), "%s", a->value);
    int status = cli_check_operands(cli, a, 0, 1);
    if (status != CLI_OK)
        return status;
    if (a->n_operands > 0)
        s.argv[s.argc++] = a->operands[0];
    return stream_run(&s);
}
