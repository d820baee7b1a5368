/* rollcall report: sets the status of an instance's TTL check. */
#include <stdio.h>

#include "cli/cmd/table.h"

const struct arg_row report_options[] = {
    {1, 0, "check", "CHECK", "position (from 1), tag or ID of the check (default: the ttl checks for health)"},
    {0, 0, NULL, NULL, NULL},
};

int cli_cmd_report(struct cli *cli, struct args *a)
{
    struct reply r;
    const char *check = NULL;
    while (cli_next_option(cli, a) != NULL)
        check = a->value;
    int status = cli_check_operands(cli, a, 3, 4);
    if (status != CLI_OK)
        return status;
    const char *argv[7] = {"REPORT"};
    size_t n = 1;
    for (int i = 0; i < a->n_operands; i++)
        argv[n++] = a->operands[i];
    if (check != NULL) {
        if (a->n_operands == 3)
            argv[n++] = ""; /* an empty note */
        argv[n++] = "CHECK";
        argv[n++] = check;
    }
    status = cli_request(cli, argv, n, REPLY_TEXT, &r);
    if (status != CLI_OK)
        return status;
    printf(cli->is_json ? "{\"reported\":true}\n" : "reported\n");
    reply_fini(&r);
    return CLI_OK;
}
