/* rollcall ls lists the services, the instances and checks of one service, the instances that a drain would take, or
 * the overrides. */
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/buf.h"
#include "base/text/cstr.h"
#include "cli/cmd/table.h"
#include "cli/input/selection.h"
#include "cli/input/service.h"
#include "cli/json.h"
#include "cli/list/owners.h"
#include "cli/list/steering.h"
#include "cli/list/tables.h"
#include "client/cmdline/screen.h"
#include "model/spec/spec.h"

enum { KEY_CHECKS = SELECTION_KEY_END, KEY_OVERRIDES };

const struct arg_row ls_options[] = {
    {KEY_CHECKS, 0, "checks", NULL, "list all health checks of the service, also those that pass"},
    {SELECTION_TAG, 0, "tag", "TAG", "list the service's instances that were registered with this tag"},
    {SELECTION_REGION, 0, "region", "REGION", "list the instances in this region, or only those of the service"},
    {SELECTION_HOST, 0, "host", "HOST", "list the instances of all services on a host"},
    {SELECTION_SELF, 0, "self", NULL, "list the instances that this host registers with its token"},
    {SELECTION_ONLY, 0, "only", "SERVICE", "with --self or --host, list only the instances of this service"},
    {KEY_OVERRIDES, 0, "overrides", NULL, "list the overrides, the shares and all drains"},
    {0, 0, NULL, NULL, NULL},
};

/* What `rollcall ls` lists, and the request for it. */
struct ls_request {
    enum { LS_SERVICES, LS_INSTANCES, LS_SELECTION, LS_OVERRIDES } kind;
    const char *operand;                /* or NULL */
    char pattern[SERVICE_NAME_MAX + 1]; /* for LS_SERVICES: folded, or "" */
    struct service_operand service;     /* for LS_INSTANCES */
    bool has_all_checks;                /* for LS_INSTANCES */
    struct cli_selection selection;     /* for LS_SELECTION, which has no `argv` */
    const char *argv[3];
    size_t argc;
};

/* ── the command line ── */

static int parse_pattern(struct cli *cli, const char *operand, struct ls_request *out)
{
    struct err e;
    if (service_pattern_check(operand, &e) != 0)
        return cli_usage(cli, "%s", e.text);
    label_fold(operand, out->pattern);
    return CLI_OK;
}

/* Builds the request for an operand, which is a pattern, a service, one of its DNS names, or else a host. */
static int parse_operand(struct cli *cli, const char *operand, struct ls_request *out)
{
    out->operand = operand;
    if (strchr(operand, '*') != NULL)
        return parse_pattern(cli, operand, out);
    int status = service_operand_parse(cli, operand, &out->service);
    if (status != CLI_OK)
        return status;

    bool may_be_host = !out->service.is_dns_name && strpbrk(operand, ".:") != NULL;
    if (may_be_host && !service_is_registered(cli, operand) && !service_operand_split(cli, operand, &out->service)) {
        out->kind = LS_SELECTION;
        out->selection.host = endpoint_host(operand, &out->selection.host_buffer);
        return host_operand_find(cli, out->selection.host, false, &out->selection.found);
    }
    out->kind = LS_INSTANCES;
    out->argc = client_list_request(out->service.name, out->argv);
    return CLI_OK;
}

static int parse_selection(struct cli *cli, struct args *a, struct cli_selection *out)
{
    int status = selection_check(cli, a, out);
    if (status == CLI_OK)
        status = selection_find(cli, a, false, out);
    if (status == CLI_OK && out->is_self)
        status = selection_locate(cli, out);
    if (status == CLI_OK && selection_is_instance(out))
        status = instance_resolve_id(cli, &out->instance);
    return status;
}

/* Determines from the command line what to list, and builds the request. Prints any error and returns an exit
 * status. */
static int parse_request(struct cli *cli, struct args *a, struct ls_request *out)
{
    bool wants_overrides = false, has_selection = false;
    *out = (struct ls_request){.kind = LS_SERVICES, .argv = {"LIST"}, .argc = 1};
    for (const struct arg_row *option; (option = cli_next_option(cli, a)) != NULL;)
        if (option->key == KEY_CHECKS)
            out->has_all_checks = true;
        else if (option->key == KEY_OVERRIDES)
            wants_overrides = true;
        else if (selection_read_option(cli, option, a->value, &out->selection) == CLI_OK)
            has_selection = true;
        else
            return CLI_USAGE;
    if (out->has_all_checks + wants_overrides + has_selection > 1)
        return cli_usage(cli, "give only one of --checks, --overrides and a selection such as --host");

    if (wants_overrides) {
        *out = (struct ls_request){.kind = LS_OVERRIDES, .argv = {"OVERRIDE"}, .argc = 1};
        return cli_check_operands(cli, a, 0, 0);
    }
    if (has_selection || (a->n_operands > 1 && !out->has_all_checks)) {
        out->kind = LS_SELECTION;
        return parse_selection(cli, a, &out->selection);
    }

    int status = cli_check_operands(cli, a, 0, 1);
    if (status == CLI_OK && a->n_operands > 0)
        status = parse_operand(cli, a->operands[0], out);
    if (status == CLI_OK && out->has_all_checks && out->kind == LS_SERVICES)
        return cli_usage(cli, "--checks needs a service");
    return status;
}

/* ── selections ── */

struct selected {
    const struct cli_selection *selection;
    struct packed_list *out;
};

static void add_selected(void *arg, struct reply *instance)
{
    const struct selected *s = arg;
    const char *only = s->selection->only;
    if (only == NULL || label_equal(reply_field_text(instance, "service", ""), only))
        packed_add(s->out, instance);
}

static int add_by_id(struct cli *cli, const char *service, const char *id, struct packed_list *out)
{
    struct pager found;
    cli_find(cli, service, id, "", false, &found);
    for (const struct reply *instance; (instance = pager_next(&found)) != NULL;)
        if (label_equal(reply_field_text(instance, "id", ""), id))
            packed_add(out, instance);
    return cli_end_list(cli, "FIND", &found);
}

/* Adds the instances of --only that are at an address of this host. */
static int add_on_this_host(struct cli *cli, const struct cli_selection *selection, struct packed_list *out)
{
    struct reply local = {.type = REPLY_LIST};
    struct pager all;
    cli_list_service(cli, selection->only, false, &all);
    for (struct reply *instance; (instance = pager_next(&all)) != NULL;)
        if (selection_is_on_this_host(selection, instance))
            reply_append(&local, instance);
    int status = cli_end_list(cli, "LIST", &all);

    for (size_t i = 0; i < local.n && status == CLI_OK; i++) /* Only FIND adds the name of the service. */
        status = add_by_id(cli, selection->only, reply_field_text(&local.items[i], "id", ""), out);
    reply_fini(&local);
    return status;
}

static int fetch_selection(struct cli *cli, const struct cli_selection *selection, struct packed_list *out)
{
    if (selection_is_instance(selection))
        return add_by_id(cli, selection->service, selection->instance.id, out);
    int status = selection_each(cli, selection, add_selected, &(struct selected){selection, out});
    if (status == CLI_OK && selection->is_self && selection->only != NULL)
        status = add_on_this_host(cli, selection, out);
    packed_sort(out);
    packed_drop_repeats(out);
    return status;
}

/* ── other lists ── */

static bool has_label(const struct reply *instance, const char *label)
{
    return label_equal(reply_field_text(instance, "id", ""), label) || cli_lists_label(instance, "tags", label);
}

static bool matches(const struct ls_request *request, const char *service)
{
    char folded[SERVICE_NAME_MAX + 1];
    CSTR_COPY(folded, service);
    return request->pattern[0] == '\0' || fnmatch(request->pattern, label_fold(folded, folded), 0) == 0;
}

static void add_wanted(const struct ls_request *request, struct pager *list, struct packed_list *out)
{
    const char *label = request->service.label;
    for (const struct reply *item; (item = pager_next(list)) != NULL;)
        if ((label[0] == '\0' || has_label(item, label)) && matches(request, reply_field_text(item, "name", "")))
            packed_add(out, item);
}

/* Returns false if the list has begun, but broken off. The caller ends `list`. */
static bool receive(const struct cli *cli, const struct ls_request *request, struct pager *list,
                    struct packed_list *out)
{
    *out = (struct packed_list){0};
    cli_list(cli, request->argv, request->argc, list);
    bool has_begun = list->error.code == 0;
    add_wanted(request, list, out);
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

    /* As in the HTTP API, the services whose last instance has failed are listed too, and the drains of instances. */
    if (request->kind != LS_INSTANCES) {
        cli_list(cli, (const char *const[]){request->kind == LS_SERVICES ? "EXPLAIN" : "DRAINS"}, 1, &list);
        add_wanted(request, &list, out);
        connection_finish(cli, &list);
    }
    packed_sort(out);
    return CLI_OK;
}

/* ── output ── */

/* Appends the drains and shares that may concern the listed services. */
static void write_steering(const struct cli *cli, const struct ls_request *request, struct buf *out)
{
    static const char *const commands[] = {"OVERRIDE", "DRAINS"};
    struct steering_lines lines = {.max = LIST_STEERING_MAX};
    for (size_t k = 0; k < ARRAY_LEN(commands); k++) {
        struct pager list;
        cli_list(cli, &commands[k], 1, &list);
        for (const struct reply *item; lines.n <= lines.max && (item = pager_next(&list)) != NULL;) {
            const char *service = reply_field_text(item, "service", NULL);
            if (service == NULL || matches(request, service))
                steering_add(&lines, item);
        }
        connection_finish(cli, &list);
    }
    if (lines.n > 0)
        buf_putc(out, '\n');
    steering_end(&lines, out);
}

static void explain_empty_selection(const struct cli_selection *selection)
{
    bool is_unknown_host = selection->host != NULL && !selection->is_self && !selection->found.is_known;
    if (is_unknown_host)
        fprintf(stderr, "%s matches no instance, agent or node that this token can see\n", selection->host);
    else
        fprintf(stderr, "no instance matches\n");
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
    if (list->n == 0 && request->operand != NULL && request->kind != LS_SERVICES) {
        fprintf(stderr, "no instances of %s; see `rollcall explain %s`\n", request->operand, request->operand);
        return;
    }

    switch (request->kind) {
    case LS_SERVICES:
        if (list->n == 0)
            fprintf(stderr, request->operand != NULL ? "no service matches\n" : "no services\n");
        else
            list_write_services(list, out);
        write_steering(cli, request, out);
        break;
    case LS_INSTANCES:
        list_write_instances(cli, request->service.name, list, is_cluster, request->has_all_checks, out);
        break;
    case LS_SELECTION:
        if (list->n == 0)
            explain_empty_selection(&request->selection);
        else
            list_write_selection(list, out);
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
    if (status == CLI_OK && request.kind == LS_SELECTION)
        status = fetch_selection(cli, &request.selection, &list);
    else if (status == CLI_OK)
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
