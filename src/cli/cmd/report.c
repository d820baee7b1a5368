/* rollcall report: sets the status of an instance's TTL check. */
#include <stdio.h>

#include "cli/cmd/table.h"

int cli_cmd_report(struct cli *cli, struct args *a)
{
    struct reply r;
    int status = cli_check_operands(cli, a, 3, 4);
    if (status != CLI_OK)
        return status;
    const char *const argv[] = {"REPORT", a->operands[0], a->operands[1], a->operands[2],
                                a->n_operands > 3 ? a->operands[3] : ""};
    status = cli_request(cli, argv, a->n_operands > 3 ? 5 : 4, REPLY_TEXT, &r);
    if (status != CLI_OK)
        return status;
    printf(cli->is_json ? "{\"reported\":true}\n" : "reported\n");
    reply_fini(&r);
    return CLI_OK;
}
