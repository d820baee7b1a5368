/* rollcall flush: removes the responses that the server has cached from its upstreams. */
#include <stdio.h>

#include "cli/cmd/table.h"

int cli_cmd_flush(struct cli *cli, struct args *a)
{
    struct reply r;
    int status = cli_check_operands(cli, a, 0, 1);
    if (status != CLI_OK)
        return status;

    const char *name = ".";
    if (a->n_operands > 0)
        name = a->operands[0];
    const char *const argv[] = {"FLUSH", name};
    cli_connect_as_operator(cli);
    status = cli_request(cli, argv, 2, REPLY_NUMBER, &r);
    if (status != CLI_OK)
        return status;

    if (cli->is_json)
        printf("{\"removed\":%lld}\n", (long long)r.number);
    else
        printf("removed %lld cached response%s\n", (long long)r.number, r.number == 1 ? "" : "s");
    reply_fini(&r);
    return CLI_OK;
}
