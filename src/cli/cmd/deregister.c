/* rollcall deregister: removes an instance. It also succeeds if the instance is not registered. */
#include <stdio.h>
#include <string.h>

#include "cli/cmd/table.h"
#include "cli/input/instance.h"

enum { KEY_HOLD = 1 };

const struct arg_row deregister_options[] = {
    {KEY_HOLD, 0, "hold", "DURATION", "block re-registration of this instance ID for DURATION"},
    {0, 0, NULL, NULL, NULL},
};

/* Ends the alert of an instance that is already gone. Returns false if it has none, or if the server cannot do that. */
static bool dismiss_alert(const struct cli *cli, const struct instance_operand *instance)
{
    struct reply r;
    struct err e;
    const char *subject = instance->has_id ? instance->id : instance->address;
    const char *const argv[] = {"ALERTS", "DISMISS", instance->service, subject};
    if (strcmp(subject, "*") == 0)
        return false;
    (void)cli_ask(&cli->client, argv, 4, &r, &e);
    bool is_dismissed = r.type == REPLY_NUMBER && r.number != 0;
    reply_fini(&r);
    return is_dismissed;
}

static int print_result(const struct cli *cli, const struct instance_operand *instance, bool is_removed)
{
    bool is_dismissed = !is_removed && dismiss_alert(cli, instance);
    if (cli->is_json)
        printf("{\"removed\":%s}\n", is_removed ? "true" : "false");
    else if (is_removed)
        printf("deregistered\n");
    else if (is_dismissed)
        printf("the instance was already gone; its alert has ended\n");
    else if (instance->has_id)
        printf("instance %s of service %s was not registered\n", instance->id, instance->service);
    else
        printf("no matching instance was registered at %s\n", instance->address);
    if (!is_removed && !is_dismissed && !cli->is_json)
        fputs("rollcall: run `rollcall ls SERVICE` to list the instances\n", stderr);
    return CLI_OK;
}

int cli_cmd_deregister(struct cli *cli, struct args *a)
{
    const char *hold = NULL;
    struct instance_operand instance;
    struct reply r;

    while (cli_next_option(cli, a) != NULL)
        hold = a->value;
    int status = cli_check_operands(cli, a, 1, INSTANCE_OPERANDS_MAX);
    if (status == CLI_OK)
        status = instance_search(cli, a->operands, a->n_operands, &instance);
    if (status != CLI_OK)
        return status;

    bool is_address_unused = !instance.has_id && instance.address != NULL;
    if (is_address_unused && hold == NULL)
        return print_result(cli, &instance, false);
    if (!instance.has_id)
        return instance_fail_missing(cli, &instance);

    const char *const argv[] = {"DEREGISTER", instance.service, instance.id, "HOLD", hold};
    status = instance_request(cli, &instance, argv, hold != NULL ? 5 : 3, REPLY_NUMBER, &r);
    if (status != CLI_OK)
        return status;

    bool is_removed = r.number != 0;
    if (hold != NULL && !is_removed)
        cli_fail(CLI_OK, "warning: --hold has no effect, because the instance was not registered");
    status = print_result(cli, &instance, is_removed);
    reply_fini(&r);
    return status;
}
