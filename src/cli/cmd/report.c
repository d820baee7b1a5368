/* rollcall report: sets the status of an instance's TTL check. */
#include <stdio.h>
#include <strings.h>

#include "base/array.h"
#include "cli/cmd/table.h"
#include "cli/input/instance.h"

const struct arg_row report_options[] = {
    {1, 0, "check", "CHECK", "position (from 1), tag or ID of the check (default: the ttl checks for health)"},
    {0, 0, NULL, NULL, NULL},
};

static bool is_status(const char *word)
{
    return strcasecmp(word, "passing") == 0 || strcasecmp(word, "warning") == 0 || strcasecmp(word, "critical") == 0;
}

/* Returns the position of the health status, which follows the operands that name the instance. SERVICE ID STATUS has
 * precedence, because an ID or a note may look like a status. */
static int status_position(const struct args *a)
{
    static const int positions[] = {2, 1, INSTANCE_OPERANDS_MAX};
    for (size_t i = 0; i < ARRAY_LEN(positions); i++)
        if (positions[i] < a->n_operands && is_status(a->operands[positions[i]]))
            return positions[i];
    return positions[0];
}

int cli_cmd_report(struct cli *cli, struct args *a)
{
    struct instance_operand instance;
    struct reply r;
    const char *check = NULL;

    while (cli_next_option(cli, a) != NULL)
        check = a->value;
    int at = status_position(a);
    int status = cli_check_operands(cli, a, at + 1, at + 2);
    if (status == CLI_OK)
        status = instance_find(cli, a->operands, at, &instance);
    if (status != CLI_OK)
        return status;

    bool has_note = at + 1 < a->n_operands;
    const char *note = has_note ? a->operands[at + 1] : "";
    const char *const argv[] = {"REPORT", instance.service, instance.id, a->operands[at], note, "CHECK", check};
    size_t n = has_note ? 5 : 4;
    if (check != NULL)
        n = 7;

    status = instance_request(cli, &instance, argv, n, REPLY_TEXT, &r);
    if (status != CLI_OK)
        return status;

    printf(cli->is_json ? "{\"reported\":true}\n" : "reported\n");
    reply_fini(&r);
    return CLI_OK;
}
