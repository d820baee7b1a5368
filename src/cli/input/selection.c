#include "cli/input/selection.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cli/input/service.h"
#include "client/own_address.h"
#include "model/spec/spec.h"
#include "platform/net/socket_address.h"

/* ── the command line ── */

static int set_only(struct cli *cli, struct cli_selection *s, const char *service)
{
    struct err e;
    if (stored_service_name_check(service, &e) != 0)
        return cli_usage(cli, "--only: %s", e.text);
    if (s->only != NULL)
        return cli_usage(cli, "--only is given twice; run one command for each service");
    s->only = service;
    return CLI_OK;
}

int selection_read_option(struct cli *cli, const struct arg_row *option, const char *value, struct cli_selection *s)
{
    if (option->key == SELECTION_SELF) {
        s->is_self = true;
        return CLI_OK;
    }
    if (option->key == SELECTION_ONLY)
        return set_only(cli, s, value);

    const char **member = &s->host;
    if (option->key != SELECTION_HOST)
        member = option->key == SELECTION_TAG ? &s->tag : &s->region;
    if (*member != NULL)
        return cli_usage(cli, "--%s is given twice", option->name);
    *member = option->key == SELECTION_HOST ? endpoint_host(value, &s->host_buffer) : value;
    return CLI_OK;
}

int selection_check(struct cli *cli, struct args *a, struct cli_selection *s)
{
    if (s->is_self && s->host != NULL)
        return cli_usage(cli, "--self and --host cannot be combined");
    if (s->is_self)
        s->host = "self"; /* for messages */
    if ((s->host != NULL) + (s->tag != NULL) + (s->region != NULL) > 1)
        return cli_usage(cli, "give only one of --tag, --region, --host and --self");
    if (s->only != NULL && s->host == NULL)
        return cli_usage(cli, "--only requires --self or --host");
    if (s->tag != NULL && a->n_operands == 0)
        return cli_usage(cli, "--tag requires a service");

    if (s->host != NULL)
        return cli_check_operands(cli, a, 0, 0);
    if (selection_is_group(s))
        return cli_check_operands(cli, a, 0, 1);
    return cli_check_operands(cli, a, 1, INSTANCE_OPERANDS_MAX);
}

/* ── lookups ── */

/* A pattern would be a mistake that drains more than was meant, because the protocol takes "*" for all services. */
static int find_service(struct cli *cli, char *operand, struct cli_selection *s)
{
    struct err e;
    int status = service_operand_shorten(cli, operand);
    if (status == CLI_OK && stored_service_name_check(operand, &e) != 0)
        return cli_usage(cli, "%s", e.text);
    s->service = operand;
    return status;
}

int selection_find(struct cli *cli, struct args *a, bool is_release, struct cli_selection *s)
{
    if (selection_is_group(s))
        return a->n_operands > 0 ? find_service(cli, a->operands[0], s) : CLI_OK;
    if (s->host == NULL) {
        s->service = s->instance.service;
        return instance_find(cli, a->operands, a->n_operands, &s->instance);
    }
    s->service = s->only;
    return s->is_self ? CLI_OK : host_operand_find(cli, s->host, is_release, &s->found);
}

int selection_locate(struct cli *cli, struct cli_selection *s)
{
    struct client c;
    int status = cli_open(cli, &c);
    if (status != CLI_OK)
        return status;
    char server[CLIENT_ADDRESS_MAX], own[CLIENT_ADDRESS_MAX];
    client_server_address(&c, server);
    client_local_address(&c, own);
    client_close(&c);

    s->is_server_here = own_address_is_local(server);
    if (s->is_self) {
        s->found.keys.n = 1;
        snprintf(s->found.keys.items[0], sizeof(s->found.keys.items[0]), "@%s", own);
    }
    return CLI_OK;
}

/* ── listings ── */

size_t selection_name_group(const struct cli_selection *s, const char *argv[GROUP_ARGC])
{
    argv[0] = "GROUP";
    argv[1] = s->service != NULL ? s->service : "*";
    argv[2] = s->tag != NULL ? "TAG" : "REGION";
    argv[3] = s->tag != NULL ? s->tag : s->region;
    return GROUP_ARGC;
}

static bool lacks_groups(const struct reply *r)
{
    return r->type == REPLY_ERROR && strstr(r->text, "unknown command") != NULL;
}

int selection_check_group_reply(enum reply_type type, struct reply *r)
{
    if (!lacks_groups(r))
        return cli_check("GROUP", type, r);
    reply_fini(r);
    return cli_fail(CLI_REFUSED, "this server has an older release, which cannot steer tags or regions; upgrade it");
}

static int visit_listing(struct cli *cli, const char *const *argv, size_t n,
                         void (*each)(void *arg, struct reply *instance), void *arg)
{
    struct pager list;
    cli_list(cli, argv, n, &list);
    if (lacks_groups(&list.first)) {
        struct reply error = reply_take(&list.first);
        connection_finish(cli, &list);
        return selection_check_group_reply(REPLY_LIST, &error);
    }
    for (struct reply *instance; (instance = pager_next(&list)) != NULL;)
        each(arg, instance);
    return cli_end_list(cli, argv[0], &list);
}

int selection_each(struct cli *cli, const struct cli_selection *s, void (*each)(void *arg, struct reply *instance),
                   void *arg)
{
    const char *argv[GROUP_ARGC];
    if (selection_is_group(s))
        return visit_listing(cli, argv, selection_name_group(s, argv), each, arg);

    int status = CLI_OK;
    for (size_t k = 0; k < s->found.keys.n && status == CLI_OK; k++)
        status = visit_listing(cli, (const char *const[]){"HOST", s->found.keys.items[k]}, 2, each, arg);
    return status;
}

static void append(void *list, struct reply *instance)
{
    reply_append(list, instance);
}

static int compare_services(const void *a, const void *b)
{
    return strcmp(reply_field_text(a, "service", ""), reply_field_text(b, "service", ""));
}

int selection_list(struct cli *cli, const struct cli_selection *s, struct reply *out)
{
    *out = (struct reply){.type = REPLY_LIST};
    int status = selection_each(cli, s, append, out);
    if (out->n > 1)
        qsort(out->items, out->n, sizeof(*out->items), compare_services);
    return status;
}

bool selection_is_on_this_host(const struct cli_selection *s, const struct reply *instance)
{
    struct address address;
    const char *text = reply_field_text(instance, "address", "");
    if (address_parse(text, &address, NULL) != 0)
        return false;
    if (host_is_loopback(text)) /* Every host has that address, but a file is on the server's. */
        return reply_field_text(instance, "file", NULL) != NULL &&
               host_is_loopback(strrchr(s->found.keys.items[0], '@') + 1);

    const struct ip_endpoint at = ip_endpoint_of(!address.has_v4, address.has_v4 ? address.v4 : address.v6, 1);
    return (address.has_v4 || address.has_v6) && socket_address_is_own(&at);
}
