/* rollcall renew: renews the lease of an instance. */
#include <stdio.h>

#include "cli/cmd/table.h"
#include "cli/input/instance.h"

int cli_cmd_renew(struct cli *cli, struct args *a)
{
    struct reply r;
    struct instance_operand instance;
    int status = cli_check_operands(cli, a, 1, INSTANCE_OPERANDS_MAX);
    if (status == CLI_OK)
        status = instance_find(cli, a->operands, a->n_operands, &instance);
    if (status != CLI_OK)
        return status;

    const char *const argv[] = {"RENEW", instance.service, instance.id};
    status = instance_request(cli, &instance, argv, 3, REPLY_NUMBER, &r);
    if (status != CLI_OK)
        return status;

    if (cli->is_json)
        printf("{\"lease_s\":%lld}\n", (long long)r.number);
    else if (r.number > 0)
        printf("renewed, lease %llds\n", (long long)r.number);
    else
        printf("the instance is permanent and has no lease to renew\n");
    reply_fini(&r);
    return CLI_OK;
}
