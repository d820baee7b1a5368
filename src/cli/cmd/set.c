/* rollcall set: overrides the weight or priority of an instance. The server validates the options. */
#include <stdio.h>

#include "cli/cmd/table.h"

const struct arg_row set_options[] = {
    {1, 0, "weight", "N", "relative load balancing weight, 1 to 65535"},
    {2, 0, "priority", "N", "priority, 0 to 65535, lowest first"},
    {3, 0, "reset", NULL, "return to the registered values"},
    {0, 0, NULL, NULL, NULL},
};

int cli_cmd_set(struct cli *cli, struct args *a)
{
    const char *argv[7] = {"OVERRIDE"};
    size_t n = 3;
    struct reply r;
    for (const struct arg_row *row; (row = cli_next_option(cli, a)) != NULL;) {
        if (n > 5)
            return cli_usage(cli, "too many options");
        argv[n++] = row->name; /* The options have the names of the protocol's keywords. */
        if (row->value != NULL)
            argv[n++] = a->value;
    }
    if (cli_check_operands(cli, a, 2, 2) != CLI_OK)
        return CLI_USAGE;
    argv[1] = a->operands[0];
    argv[2] = a->operands[1];
    int status = cli_request(cli, argv, n, REPLY_NUMBER, &r);
    if (status == CLI_OK)
        printf(cli->is_json ? "{\"override\":\"%s\"}\n" : "override %s\n", n > 4 ? "set" : "reset");
    return status;
}
