/* rollcall set: overrides the weight or priority of an instance, or the answer mode of a service. The server validates
 * the values. */
#include <stdio.h>

#include "base/text/cstr.h"
#include "cli/cmd/table.h"
#include "cli/input/instance.h"
#include "cli/input/service.h"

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

/* Finds the instance or the service that the command is about. A single operand can be either. */
static int find_target(struct cli *cli, struct args *a, const char *const values[KEY_END], bool is_reset,
                       struct instance_operand *out)
{
    if (a->n_operands > 1 || values[KEY_WEIGHT] != NULL || values[KEY_PRIORITY] != NULL)
        return instance_find(cli, a->operands, a->n_operands, out);
    bool has_answer = values[KEY_ANSWER] != NULL;
    if (is_reset == has_answer)
        return cli_usage(cli, "without an instance ID, give either --answer or --reset");
    if (has_answer) {
        int status = service_operand_shorten(cli, a->operands[0]);
        CSTR_COPY(out->service, a->operands[0]);
        return status;
    }
    int status = instance_search(cli, a->operands, 1, out);
    if (status != CLI_OK || out->has_id)
        return status;
    bool may_be_service = out->address == NULL || host_name_is_valid(out->address);
    return may_be_service ? CLI_OK : instance_fail_missing(cli, out);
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
    connections_keep(cli);
    struct instance_operand target = {.has_id = false};
    int status = cli_check_operands(cli, a, 1, INSTANCE_OPERANDS_MAX);
    if (status == CLI_OK)
        status = find_target(cli, a, values, is_reset, &target);
    if (status != CLI_OK)
        return status;

    const char *argv[3 + 2 * KEY_END] = {"OVERRIDE", target.service};
    size_t n = 2;
    if (target.has_id)
        argv[n++] = target.id;
    for (const struct arg_row *row = set_options; row->name != NULL; row++) {
        if (values[row->key] != NULL) {
            argv[n++] = row->name;
            argv[n++] = values[row->key];
        }
    }
    if (is_reset)
        argv[n++] = "RESET";

    struct reply r;
    status = instance_request(cli, &target, argv, n, REPLY_NUMBER, &r);
    if (status == CLI_OK)
        print_result(cli, target.service, is_reset, r.number);
    return status;
}
