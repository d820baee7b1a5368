/* rollcall explain: shows why a name does or does not resolve. */
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "cli/cmd/table.h"
#include "cli/input/instance.h"
#include "cli/list/owners.h"
#include "client/cmdline/screen.h"
#include "model/spec/spec.h"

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

/* Returns true for an IP address or for anything with a port. */
static bool is_endpoint(const char *text)
{
    return strchr(text, ':') != NULL || address_is_ip(text);
}

/* Asks for the explanation of a name, or of the name of the instance that the operands identify. */
static int request(struct cli *cli, const struct args *a, struct reply *out)
{
    struct instance_operand instance = {.has_id = false};
    char instance_name[sizeof(instance.id) + sizeof(instance.service)];
    const char *name = a->operands[0];
    int status = CLI_OK;
    if (a->n_operands > 1 || is_endpoint(name))
        status = instance_find(cli, a->operands, a->n_operands, &instance);
    else if (instance_id_check(name, NULL) == 0)
        status = instance_search(cli, a->operands, 1, &instance);
    if (status == CLI_OK && a->n_operands > 1)
        status = instance_resolve_container(cli, &instance);
    if (status != CLI_OK)
        return status;
    if (instance.has_id) {
        snprintf(instance_name, sizeof(instance_name), "%s.%s", instance.id, instance.service);
        name = instance_name;
    }
    status = cli_request(cli, (const char *[]){"EXPLAIN", name}, 2, REPLY_LIST, out);
    if (status == CLI_OK)
        owners_explain(cli, name, out);
    return status;
}

int cli_cmd_explain(struct cli *cli, struct args *a)
{
    struct reply explanation;
    connections_keep(cli);
    int status = cli_check_operands(cli, a, 1, INSTANCE_OPERANDS_MAX);
    if (status != CLI_OK)
        return status;
    status = request(cli, a, &explanation);
    if (status != CLI_OK)
        return status;
    status = cli_print_reply(cli, &explanation, write_text);
    reply_fini(&explanation);
    return status;
}
