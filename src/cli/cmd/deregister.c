/* rollcall deregister: removes an instance. It also succeeds if the instance is not registered. */
#include <stdio.h>

#include "cli/cmd/table.h"

enum { KEY_HOLD = 1 };

const struct arg_row deregister_options[] = {
    {KEY_HOLD, 0, "hold", "DURATION", "block re-registration of this instance ID for DURATION"},
    {0, 0, NULL, NULL, NULL},
};

int cli_cmd_deregister(struct cli *cli, struct args *a)
{
    const char *hold = NULL;
    struct reply r;
    while (cli_next_option(cli, a) != NULL)
        hold = a->value;
    int status = cli_check_operands(cli, a, 2, 2);
    if (status != CLI_OK)
        return status;
    const char *const argv[] = {"DEREGISTER", a->operands[0], a->operands[1], "HOLD", hold};
    status = cli_request(cli, argv, hold != NULL ? 5 : 3, REPLY_NUMBER, &r);
    if (status != CLI_OK)
        return status;
    bool is_removed = r.number != 0;
    if (cli->is_json)
        printf("{\"removed\":%s}\n", is_removed ? "true" : "false");
    else if (is_removed)
        printf("deregistered\n");
    else
        printf("instance %s of service %s was not registered\n", a->operands[1], a->operands[0]);
    reply_fini(&r);
    return CLI_OK;
}
