/* rollcall deregister: removes an instance. It also succeeds if the instance is not registered. */
#include <stdio.h>

#include "cli/cmd/table.h"
#include "cli/input/instance.h"
#include "spec/spec.h"

enum { KEY_HOLD = 1 };

const struct arg_row deregister_options[] = {
    {KEY_HOLD, 0, "hold", "DURATION", "block re-registration of this instance ID for DURATION"},
    {0, 0, NULL, NULL, NULL},
};

static int print_result(const struct cli *cli, const struct instance_operand *instance, bool is_removed)
{
    if (cli->is_json)
        printf("{\"removed\":%s}\n", is_removed ? "true" : "false");
    else if (is_removed)
        printf("deregistered\n");
    else if (instance->has_id)
        printf("instance %s of service %s was not registered\n", instance->id, instance->service);
    else
        printf("no matching instance was registered at %s\n", instance->address);
    if (!is_removed && !cli->is_json)
        fputs("rollcall: run `rollcall ls SERVICE` to list the instances\n", stderr);
    return CLI_OK;
}

/* Returns true if the server remembers an unregistered instance, because it has expired or crashed. */
static bool has_vanished(const struct cli *cli, const struct instance_operand *instance)
{
    struct reply explanation;
    cli_fetch_optional(cli, "EXPLAIN", instance->service, &explanation);
    const struct reply *rows = reply_field_list(&explanation, "instances");
    bool is_listed = false;
    for (size_t i = 0; i < rows->n && !is_listed; i++)
        is_listed = label_equal(reply_field_text(&rows->items[i], "id", ""), instance->id);
    reply_fini(&explanation);
    return is_listed;
}

/* Sends DEREGISTER, with a block for the duration `hold` unless that is NULL. */
static int deregister(struct cli *cli, const struct instance_operand *instance, const char *hold, bool *is_removed)
{
    struct reply r;
    const char *const argv[] = {"DEREGISTER", instance->service, instance->id, "HOLD", hold};
    int status = cli_request(cli, argv, hold != NULL ? 5 : 3, REPLY_NUMBER, &r);
    if (status != CLI_OK)
        return status;
    *is_removed = r.number != 0;
    reply_fini(&r);
    return CLI_OK;
}

/* Ends the alerts of a vanished instance. All nodes derive alerts from changes of the registry, so this registers a
 * placeholder and deregisters it. Its check never passes, and its address is reserved (RFC 5737, section 3). */
static int retire(struct cli *cli, const struct instance_operand *instance, bool *is_removed)
{
    struct reply r;
    const char *const argv[] = {"REGISTER", instance->service, "192.0.2.0", "0", "ID", instance->id, "CHECK", "ttl 1h"};
    int status = cli_request(cli, argv, sizeof(argv) / sizeof(argv[0]), REPLY_LIST, &r);
    if (status != CLI_OK)
        return status;
    reply_fini(&r);
    return deregister(cli, instance, NULL, is_removed);
}

int cli_cmd_deregister(struct cli *cli, struct args *a)
{
    const char *hold = NULL;
    struct instance_operand instance;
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
    bool is_removed = false;
    status = deregister(cli, &instance, hold, &is_removed);
    if (status != CLI_OK)
        return status;
    bool can_retire = !is_removed && hold == NULL; /* A block would reject the placeholder. */
    if (can_retire && has_vanished(cli, &instance))
        status = retire(cli, &instance, &is_removed);
    if (status != CLI_OK)
        return status;
    return print_result(cli, &instance, is_removed);
}
