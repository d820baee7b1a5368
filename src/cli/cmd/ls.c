/* rollcall ls lists the services, or the instances and checks of one service. */
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "cli/cmd/table.h"
#include "cli/input/endpoint.h"
#include "cli/input/service.h"
#include "cli/json.h"
#include "cli/list/owners.h"
#include "cli/list/tables.h"
#include "client/cmdline/screen.h"
#include "model/spec/spec.h"

enum { KEY_CHECKS = 1, KEY_HOST, KEY_OVERRIDES };

const struct arg_row ls_options[] = {
    {KEY_CHECKS, 0, "checks", NULL, "list all health checks of the service, also those that pass"},
    {KEY_HOST, 0, "host", "ADDRESS", "list the instances of all services on a host"},
    {KEY_OVERRIDES, 0, "overrides", NULL, "list the overrides and the drained hosts"},
    {0, 0, NULL, NULL, NULL},
};

/* What `rollcall ls` lists, and the request for it. */
struct ls_request {
    enum { LS_SERVICES, LS_INSTANCES, LS_HOST, LS_OVERRIDES } kind;
    const char *operand;            /* or NULL */
    struct service_operand service; /* for LS_INSTANCES */
    bool has_all_checks;            /* for LS_INSTANCES */
    struct endpoint_operand host_buffer;
    const char *argv[3];
    size_t argc;
};

static void request_host(struct ls_request *request, const char *text)
{
    request->kind = LS_HOST;
    request->argv[0] = "HOST";
    request->argv[1] = endpoint_host(text, &request->host_buffer);
    request->argc = 2;
}

/* Builds the request for an operand, which is a service, one of its DNS names, or else an address. */
static int parse_operand(struct cli *cli, const char *operand, struct ls_request *out)
{
    int status = service_operand_parse(cli, operand, &out->service);
    if (status != CLI_OK)
        return status;
    out->operand = operand;
    bool may_be_address = !out->service.is_dns_name && strpbrk(operand, ".:") != NULL;
    if (may_be_address && !service_is_registered(cli, operand)) {
        request_host(out, operand);
    } else {
        out->kind = LS_INSTANCES;
        out->argc = client_list_request(out->service.name, out->argv);
    }
    return CLI_OK;
}

/* Determines from the command line what to list, and builds the request. Prints any error and returns an exit
 * status. */
static int parse_request(struct cli *cli, struct args *a, struct ls_request *out)
{
    const struct arg_row *option = cli_next_option(cli, a);
    *out = (struct ls_request){.kind = LS_SERVICES, .argv = {"LIST"}, .argc = 1};
    if (option != NULL) {
        if (option->key == KEY_CHECKS)
            out->has_all_checks = true;
        else if (option->key == KEY_HOST)
            request_host(out, a->value);
        else
            *out = (struct ls_request){.kind = LS_OVERRIDES, .argv = {"OVERRIDE"}, .argc = 1};
        if (cli_next_option(cli, a) != NULL)
            return cli_usage(cli, "give only one of --checks, --host and --overrides");
    }

    int status = cli_check_operands(cli, a, 0, out->kind == LS_SERVICES ? 1 : 0);
    if (status != CLI_OK)
        return status;
    if (a->n_operands > 0)
        return parse_operand(cli, a->operands[0], out);
    return out->has_all_checks ? cli_usage(cli, "--checks needs a service") : CLI_OK;
}

static bool has_label(const struct reply *instance, const char *label)
{
    return label_equal(reply_field_text(instance, "id", ""), label) || cli_lists_label(instance, "tags", label);
}

/* Returns false if the list has begun, but broken off. The caller ends `list`. */
static bool receive(const struct cli *cli, const struct ls_request *request, struct pager *list,
                    struct packed_list *out)
{
    const char *label = request->service.label;
    *out = (struct packed_list){0};
    cli_list(cli, request->argv, request->argc, list);
    bool has_begun = list->error.code == 0;
    for (const struct reply *item; (item = pager_next(list)) != NULL;)
        if (label[0] == '\0' || has_label(item, label))
            packed_add(out, item);
    return !has_begun || list->error.code == 0;
}

/* Stores the requested items in `out`, sorted. */
static int fetch(const struct cli *cli, const struct ls_request *request, struct packed_list *out)
{
    struct pager list;
    if (!receive(cli, request, &list, out)) { /* The connection has moved to the next server. */
        connection_finish(cli, &list);
        packed_fini(out);
        receive(cli, request, &list, out);
    }
    int status = cli_end_list(cli, request->argv[0], &list);
    if (status != CLI_OK)
        return status;

    if (request->kind == LS_SERVICES) { /* As in the HTTP API, those whose last instance has failed are listed too. */
        cli_list(cli, (const char *const[]){"EXPLAIN"}, 1, &list);
        packed_add_all(out, &list);
        connection_finish(cli, &list);
    }
    packed_sort(out);
    return CLI_OK;
}

static void write_json(const struct packed_list *list, struct buf *out)
{
    buf_putc(out, '[');
    for (size_t i = 0; i < list->n; i++) {
        json_list_item(out, i, packed_get(list, i));
        screen_spill(out);
    }
    buf_puts(out, "]\n");
}

/* Appends the table for the kind of request. For an empty list of services or instances, prints a note to stderr
 * instead. The table of instances makes further requests to the server. */
static void write_text(const struct cli *cli, const struct ls_request *request, const struct packed_list *list,
                       bool is_cluster, struct buf *out)
{
    if (list->n == 0 && request->operand != NULL) {
        fprintf(stderr, "no instances of %s; see `rollcall explain %s`\n", request->operand, request->operand);
        return;
    }

    switch (request->kind) {
    case LS_SERVICES:
        if (list->n == 0)
            fprintf(stderr, "no services\n");
        else
            list_write_services(list, out);
        break;
    case LS_INSTANCES:
        list_write_instances(cli, request->service.name, list, is_cluster, request->has_all_checks, out);
        break;
    case LS_HOST:
        list_write_host(list, out);
        break;
    case LS_OVERRIDES:
        list_write_overrides(list, out);
        break;
    }
}

int cli_cmd_ls(struct cli *cli, struct args *a)
{
    struct ls_request request;
    struct packed_list list = {0};
    struct buf out = {0};

    connections_keep(cli);
    int status = parse_request(cli, a, &request);
    if (status == CLI_OK)
        status = fetch(cli, &request, &list);
    bool is_cluster = status == CLI_OK && request.kind == LS_INSTANCES && list.n > 0 &&
                      owners_fetch(cli, request.service.name, &list);

    if (status == CLI_OK && cli->is_json)
        write_json(&list, &out);
    else if (status == CLI_OK)
        write_text(cli, &request, &list, is_cluster, &out);
    packed_fini(&list);
    return status == CLI_OK ? cli_print(&out) : status;
}
