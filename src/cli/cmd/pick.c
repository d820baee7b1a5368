/* rollcall pick: prints the address and port of one instance, for scripts: `curl http://$(rollcall pick web)/`. */

#include "base/buf.h"
#include "cli/cmd/table.h"
#include "cli/input/service.h"
#include "cli/json.h"
#include "client/cmdline/screen.h"

enum { KEY_TAG = 1, KEY_PORT };

const struct arg_row pick_options[] = {
    {KEY_TAG, 0, "tag", "TAG", "select only from instances with this tag"},
    {KEY_PORT, 0, "port", "NAME", "print this named port instead of the main port"},
    {0, 0, NULL, NULL, NULL},
};

/* Returns whether the list has the form of a reply to PICK: the address, the port and the instance ID. */
static bool is_pick(const struct reply *r)
{
    if (r->n < 3)
        return false;
    return r->items[0].type == REPLY_TEXT && r->items[1].type == REPLY_NUMBER && r->items[2].type == REPLY_TEXT;
}

static void write_pick(const struct cli *cli, const struct reply *r, struct buf *out)
{
    const char *address = r->items[0].text;
    if (cli->is_json) {
        struct json j = json_line(out);
        json_text(&j, "address", address);
        json_int(&j, "port", r->items[1].number);
        json_text(&j, "id", r->items[2].text);
        json_line_end(&j);
        return;
    }
    screen_endpoint(out, address, r->items[1].number);
    buf_putc(out, '\n');
}

int cli_cmd_pick(struct cli *cli, struct args *a)
{
    const char *argv[8] = {"PICK"};
    size_t n = 2;
    const struct arg_row *row;
    struct service_operand service;
    struct reply r;
    struct buf out = {0};

    while ((row = cli_next_option(cli, a)) != NULL) {
        if (n == 6) /* The last two are for the tag in a DNS name. */
            return cli_usage(cli, "unexpected --%s: give --tag and --port at most once each", row->name);
        argv[n++] = row->key == KEY_TAG ? "TAG" : "PORT";
        argv[n++] = a->value;
    }

    int status = cli_check_operands(cli, a, 1, 1);
    if (status == CLI_OK)
        status = service_operand_parse(cli, a->operands[0], &service);
    if (status != CLI_OK)
        return status;

    argv[1] = service.name;
    if (service.label[0] != '\0') {
        argv[n++] = "TAG";
        argv[n++] = service.label;
    }

    status = cli_request(cli, argv, n, REPLY_LIST, &r);
    if (status != CLI_OK)
        return status;
    if (!is_pick(&r))
        return cli_unexpected_reply(&r);

    write_pick(cli, &r, &out);
    status = cli_print(&out);
    reply_fini(&r);
    return status;
}
