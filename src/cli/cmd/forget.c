/* rollcall forget: tells the cluster that a node is gone on purpose. */
#include <stdio.h>

#include "cli/cmd/table.h"

int cli_cmd_forget(struct cli *cli, struct args *a)
{
    struct reply r;
    int status = cli_check_operands(cli, a, 1, 1);
    if (status != CLI_OK)
        return status;

    const char *const argv[] = {"FORGET", a->operands[0]};
    cli_connect_as_operator(cli);
    status = cli_request(cli, argv, 2, REPLY_NUMBER, &r);
    if (status != CLI_OK)
        return status;

    bool is_live = r.number != 0;
    if (cli->is_json)
        printf("{\"live\":%s}\n", is_live ? "true" : "false");
    else if (is_live)
        printf("node %s will be forgotten when it stops; restart it to cancel this\n", a->operands[0]);
    else
        printf("forgot node %s\n", a->operands[0]);
    reply_fini(&r);
    return CLI_OK;
}
