/* rollcall explain: shows why a name does or does not resolve. */
#include "base/buf.h"
#include "cli/cmd/table.h"
#include "cli/json.h"
#include "cli/screen.h"

static void write_line(const char *indent, const char *text, struct buf *out)
{
    buf_puts(out, indent);
    screen_text(out, text);
    buf_putc(out, '\n');
}

static void write_sentences(const struct reply *sentences, struct buf *out)
{
    for (size_t i = 0; i < sentences->n; i++)
        write_line("", reply_text(&sentences->items[i], "?"), out);
}

static void write_text(const struct reply *explanation, struct buf *out)
{
    const struct reply *instances = reply_field_list(explanation, "instances");
    write_sentences(reply_field_list(explanation, "explanation"), out);
    write_sentences(reply_field_list(explanation, "warnings"), out);
    for (size_t i = 0; i < instances->n; i++)
        write_line("  ", reply_field_text(&instances->items[i], "text", "?"), out);
}

int cli_cmd_explain(struct cli *cli, struct args *a)
{
    struct reply explanation;
    struct buf out;
    int status = cli_check_operands(cli, a, 1, 1);
    if (status != CLI_OK)
        return status;
    status = cli_request(cli, (const char *[]){"EXPLAIN", a->operands[0]}, 2, REPLY_LIST, &explanation);
    if (status != CLI_OK)
        return status;
    buf_init(&out, 0);
    if (cli->is_json)
        json_value_line(&out, &explanation);
    else
        write_text(&explanation, &out);
    reply_fini(&explanation);
    return cli_print(&out);
}
