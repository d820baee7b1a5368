/* rollcall set: overrides the weight or priority of an instance, or the answer mode of a service. The server validates
 * the values. */
#include <stdio.h>

#include "cli/cmd/table.h"

enum { KEY_WEIGHT = 1, KEY_PRIORITY, KEY_ANSWER, KEY_RESET, KEY_END };

/* The options have the names of the protocol's keywords. */
const struct arg_row set_options[] = {
    {KEY_WEIGHT, 0, "weight", "N", "relative load balancing weight, 1 to 65535"},
    {KEY_PRIORITY, 0, "priority", "N", "priority, 0 to 65535, lowest first"},
    {KEY_ANSWER, 0, "answer", "MODE", "addresses in the service's responses: auto, balanced, all or one"},
    {KEY_RESET, 0, "reset", NULL, "return to the registered or configured values"},
    {0, 0, NULL, NULL, NULL},
};

/* Prints the fields of the HTTP API's response. `result` is the reply to OVERRIDE: 1 if an override was removed. */
static void print_json(int64_t result, bool is_balanced)
{
    printf("{\"removed\":%s", result != 0 ? "true" : "false");
    if (is_balanced)
        printf(",\"balanced\":true");
    printf("}\n");
}

/* Prints that the override was set or reset. Asks the server whether the service's responses are now balanced, and if
 * so, says which name has all addresses. `result` is the reply to OVERRIDE, which only the JSON output shows. */
static void print_result(const struct cli *cli, const char *service, bool is_reset, int64_t result)
{
    struct reply explanation;
    cli_fetch_optional(cli, "EXPLAIN", service, &explanation);
    bool is_balanced = reply_field_is_true(&explanation, "balanced");
    if (cli->is_json) {
        print_json(result, is_balanced);
    } else {
        printf("override %s\n", is_reset ? "reset" : "set");
        if (is_balanced)
            printf("Balanced responses omit addresses. Proxies, gRPC and other clients that need them all must use "
                   "all.%s\n",
                   reply_field_text(&explanation, "name", service));
    }
    reply_fini(&explanation);
}

int cli_cmd_set(struct cli *cli, struct args *a)
{
    const char *values[KEY_END] = {NULL};
    bool is_reset = false;
    for (const struct arg_row *row; (row = cli_next_option(cli, a)) != NULL;)
        if (row->key == KEY_RESET)
            is_reset = true;
        else if (values[row->key] != NULL)
            return cli_usage(cli, "--%s may be given only once", row->name);
        else
            values[row->key] = a->value;
    if (cli_check_operands(cli, a, 1, 2) != CLI_OK)
        return CLI_USAGE;
    bool has_id = a->n_operands == 2;
    if (!has_id && (values[KEY_WEIGHT] != NULL || values[KEY_PRIORITY] != NULL))
        return cli_usage(cli, "missing instance ID");
    bool has_answer = values[KEY_ANSWER] != NULL;
    if (!has_id && is_reset == has_answer)
        return cli_usage(cli, "without an instance ID, give either --answer or --reset");

    const char *argv[3 + 2 * KEY_END] = {"OVERRIDE", a->operands[0]};
    size_t n = 2;
    if (has_id)
        argv[n++] = a->operands[1];
    for (const struct arg_row *row = set_options; row->name != NULL; row++) {
        if (values[row->key] != NULL) {
            argv[n++] = row->name;
            argv[n++] = values[row->key];
        }
    }
    if (is_reset)
        argv[n++] = "RESET";
    struct reply r;
    int status = cli_request(cli, argv, n, REPLY_NUMBER, &r);
    if (status == CLI_OK)
        print_result(cli, a->operands[0], is_reset, r.number);
    return status;
}
