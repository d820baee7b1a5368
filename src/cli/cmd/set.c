/* rollcall set: overrides the weight or priority of an instance, the answer mode of a service, or the share of a tag.
 * The server validates the values. */
#include <stdio.h>

#include "base/text/cstr.h"
#include "cli/cmd/table.h"
#include "cli/input/selection.h"
#include "cli/input/service.h"
#include "cli/list/steering.h"

enum { KEY_WEIGHT = 1, KEY_PRIORITY, KEY_ANSWER, KEY_TAG, KEY_SHARE, KEY_REASON, KEY_RESET, KEY_END };

/* The options have the names of the protocol's keywords. */
const struct arg_row set_options[] = {
    {KEY_WEIGHT, 0, "weight", "N", "relative load balancing weight, 1 to 65535"},
    {KEY_PRIORITY, 0, "priority", "N", "priority, 0 to 65535, lowest first"},
    {KEY_ANSWER, 0, "answer", "MODE", "addresses in the service's responses: auto, balanced, all or one"},
    {KEY_TAG, 0, "tag", "TAG", "with --share or --reset, the service's instances that have this tag"},
    {KEY_SHARE, 0, "share", "PERCENT", "the part of the service's traffic that the tag gets, such as 10%"},
    {KEY_REASON, 0, "reason", "TEXT", "reason for the share, which listings show"},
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

/* Prints the outcome, such as "override set". Asks the server whether the service's responses are now balanced, and if
 * so, says which name has all addresses. `result` is the reply to OVERRIDE, which only the JSON output shows. */
static void print_result(const struct cli *cli, const char *service, const char *outcome, int64_t result)
{
    struct reply explanation;
    cli_fetch_optional(cli, "EXPLAIN", service, &explanation);
    bool is_balanced = reply_field_is_true(&explanation, "balanced");
    bool has_share = reply_field_is_true(&explanation, "has_share");
    if (cli->is_json) {
        print_json(result, is_balanced);
    } else {
        puts(outcome);
        if (is_balanced && has_share)
            puts("Balanced responses omit addresses. Proxies, gRPC and other clients that need them all must use SRV "
                 "records or `rollcall export`, which keep the share.");
        else if (is_balanced)
            printf("Balanced responses omit addresses. Proxies, gRPC and other clients that need them all must use "
                   "all.%s\n",
                   reply_field_text(&explanation, "name", service));
    }
    reply_fini(&explanation);
}

/* ── shares ── */

/* Prints what each side gets now. The first instance of a tag may be yet to come, or the tag may be mistyped. */
static int print_share(struct cli *cli, const char *service)
{
    struct steering_lines lines = {.max = 1};
    struct buf out = {0};
    struct pager overrides;
    cli_list(cli, (const char *const[]){"OVERRIDE", service}, 2, &overrides);
    for (const struct reply *item; (item = pager_next(&overrides)) != NULL;) {
        const struct reply *effects = reply_field_list(item, "effects");
        if (reply_field(item, "share") == NULL)
            continue;
        steering_add(&lines, item);
        if (effects->n == 0 || share_effect_from_reply(&effects->items[0]).n_tagged == 0)
            cli_fail(CLI_OK, "warning: no instance with this tag is served yet");
    }
    connection_finish(cli, &overrides);

    steering_end(&lines, &out);
    if (cli->is_json)
        buf_reset(&out);
    return cli_print(&out);
}

static int set_share(struct cli *cli, struct args *a, const char *const values[KEY_END], bool is_reset)
{
    bool has_other = values[KEY_WEIGHT] != NULL || values[KEY_PRIORITY] != NULL || values[KEY_ANSWER] != NULL;
    bool has_action = is_reset ? values[KEY_SHARE] == NULL && values[KEY_REASON] == NULL : values[KEY_SHARE] != NULL;
    if (values[KEY_TAG] == NULL || a->n_operands != 1 || has_other || !has_action)
        return cli_usage(cli, "for a share, give a service, --tag, and either --share and any --reason, or --reset");
    struct cli_selection tag = {.tag = values[KEY_TAG]};
    int status = selection_find(cli, a, false, &tag);
    if (status != CLI_OK)
        return status;

    const char *argv[GROUP_ARGC + 4];
    size_t n = selection_name_group(&tag, argv);
    argv[n++] = is_reset ? "RESET" : "SHARE";
    if (!is_reset)
        argv[n++] = values[KEY_SHARE];
    if (values[KEY_REASON] != NULL) {
        argv[n++] = "REASON";
        argv[n++] = values[KEY_REASON];
    }

    struct reply r;
    status = cli_request_unchecked(cli, argv, n, &r);
    if (status == CLI_OK)
        status = selection_check_group_reply(REPLY_NUMBER, &r);
    if (status == CLI_OK && !is_reset)
        status = print_share(cli, tag.service);
    if (status == CLI_OK)
        print_result(cli, tag.service, is_reset ? "share reset" : "share set", r.number);
    return status;
}

/* Ends the service's share, whatever its tag, and sets *has_ended. The service may be gone by now. A server of the
 * previous release has no shares. */
static int reset_any_share(struct cli *cli, const char *service, bool *has_ended)
{
    struct reply r;
    int status =
        cli_request_unchecked(cli, (const char *const[]){"GROUP", service, "TAG", "*", "RESET", "FORCE"}, 6, &r);
    if (status == CLI_OK && reply_is_unavailable(&r))
        return cli_check("GROUP", REPLY_NUMBER, &r);
    *has_ended = status == CLI_OK && r.type == REPLY_NUMBER && r.number != 0;
    reply_fini(&r);
    return status;
}

/* ── overrides ── */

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
    if (values[KEY_TAG] != NULL || values[KEY_SHARE] != NULL || values[KEY_REASON] != NULL)
        return set_share(cli, a, values, is_reset);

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

    bool has_ended_share = false;
    if (is_reset && !target.has_id)
        status = reset_any_share(cli, target.service, &has_ended_share);
    if (has_ended_share && !cli->is_json)
        puts("share reset");

    struct reply r = {.number = 0};
    bool is_gone = has_ended_share && !service_is_registered(cli, target.service);
    if (status == CLI_OK && !is_gone)
        status = instance_request(cli, &target, argv, n, REPLY_NUMBER, &r);
    if (status == CLI_OK)
        print_result(cli, target.service, is_reset ? "override reset" : "override set", r.number || has_ended_share);
    return status;
}
