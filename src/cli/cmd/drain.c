/* rollcall drain: removes an instance from DNS responses. With --wait, waits until cached responses have expired. */
#include <poll.h>
#include <stdio.h>

#include "base/io/clock.h"
#include "base/minmax.h"
#include "cli/cmd/table.h"
#include "cli/input/endpoint.h"
#include "cli/input/instance.h"
#include "model/spec/spec.h"
#include "client/machine.h"

enum { KEY_OFF = 1, KEY_WAIT, KEY_HOST, KEY_SELF, KEY_REASON };

const struct arg_row drain_options[] = {
    {KEY_OFF, 0, "off", NULL, "stop draining and return the instance to service"},
    {KEY_WAIT, 'w', "wait", NULL, "wait until cached DNS responses have expired and the instance is safe to stop"},
    {KEY_HOST, 0, "host", "ADDRESS", "drain all instances on a host, including those that register later"},
    {KEY_SELF, 0, "self", NULL, "drain this host's own instances, with the token that registers them"},
    {KEY_REASON, 0, "reason", "TEXT", "reason for draining the host"},
    {0, 0, NULL, NULL, NULL},
};

struct drain_request {
    const char *host; /* NULL to drain the instance that the operands name */
    struct endpoint_operand host_buffer;
    const char *reason;
    bool is_off, should_wait, is_self;
};

/* Fills in `request`, and checks the operands and the combination of options. Returns CLI_OK, or CLI_USAGE after
 * printing an error. */
static int parse_options(struct cli *cli, struct args *a, struct drain_request *request)
{
    const struct arg_row *option;
    while ((option = cli_next_option(cli, a)) != NULL)
        if (option->key == KEY_OFF)
            request->is_off = true;
        else if (option->key == KEY_WAIT)
            request->should_wait = true;
        else if (option->key == KEY_REASON)
            request->reason = a->value;
        else if (option->key == KEY_SELF)
            request->is_self = true;
        else if (request->host == NULL)
            request->host = endpoint_host(a->value, &request->host_buffer);
        else
            return cli_usage(cli, "--host is given twice");
    if (request->is_self && request->host != NULL)
        return cli_usage(cli, "--self and --host cannot be combined");
    if (request->is_self)
        request->host = "self"; /* for messages */
    int status;
    if (request->host != NULL)
        status = cli_check_operands(cli, a, 0, 0);
    else
        status = cli_check_operands(cli, a, 1, INSTANCE_OPERANDS_MAX);
    if (status != CLI_OK)
        return status;
    if (request->host_buffer.port[0] != '\0')
        cli_fail(CLI_OK, "warning: --host ignores the port, and applies to every instance on %s", request->host);
    if (request->is_off && request->should_wait)
        return cli_usage(cli, "--off and --wait cannot be combined");
    bool drains_host = request->host != NULL && !request->is_off;
    if (request->reason != NULL && !drains_host)
        return cli_usage(cli, "--reason requires --host or --self, and cannot be combined with --off");
    return CLI_OK;
}

static int drain_instance(struct cli *cli, const struct args *a, bool is_off, struct reply *out)
{
    struct instance_operand instance;
    int status = instance_find(cli, a->operands, a->n_operands, &instance);
    if (status != CLI_OK)
        return status;
    const char *const argv[] = {"DRAIN", instance.service, instance.id, "OFF"};
    return instance_request(cli, &instance, argv, is_off ? 4 : 3, REPLY_NUMBER, out);
}

/* Starts or ends the drain of a host, and stores the server's number in `out`. Warns if that is 0, which means that the
 * host has no instances or was not drained, and when draining by host name. Returns an exit status. */
static int drain_host(struct cli *cli, const struct drain_request *request, struct reply *out)
{
    const char *const argv[] = {"HOST", request->host, request->is_off ? "OFF" : "DRAIN", request->reason};
    int status = cli_request(cli, argv, request->reason != NULL ? 4 : 3, REPLY_NUMBER, out);
    if (status != CLI_OK)
        return status;
    if (out->number == 0)
        cli_fail(CLI_OK, "warning: host %s %s", request->host,
                 request->is_off ? "was not drained" : "has no instances");
    if (!request->is_off && host_name_is_valid(request->host))
        cli_fail(CLI_OK, "warning: a name does not cover instances registered by IP address; also drain the address");
    return CLI_OK;
}

/* Like drain_host, for what this host has registered with its token. The request names the connection's address. */
static int drain_self(struct cli *cli, const struct drain_request *request, struct reply *out)
{
    char host[1 + CLIENT_ADDRESS_MAX] = "@";
    char machine[MACHINE_TEXT_SIZE];
    const char *argv[6] = {"HOST", host, request->is_off ? "OFF" : "DRAIN", request->reason};
    size_t argc = request->reason != NULL ? 4 : 3;
    struct client c;
    int status = cli_open(cli, &c);
    if (status != CLI_OK)
        return status;
    client_local_address(&c, host + 1);
    machine_identify(machine);
    if (!request->is_off && machine[0] != '\0' && client_may_use(&c, FEATURE_MACHINE)) {
        argv[argc++] = "MACHINE";
        argv[argc++] = machine;
    }
    client_close(&c);
    status = cli_request(cli, argv, argc, REPLY_NUMBER, out);
    if (status == CLI_OK && out->number == 0)
        cli_fail(CLI_OK, "warning: this host %s with this token",
                 request->is_off ? "was not drained" : "has no instances");
    return status;
}

/* Prints the outcome of the command. `result` is the server's reply. After --off for a host, it is nonzero if the host
 * was drained. Otherwise it is the number of seconds until cached DNS responses have expired. */
static void print_result(const struct cli *cli, const struct drain_request *request, long long result)
{
    bool ends_host_drain = request->is_off && request->host != NULL;
    if (cli->is_json && ends_host_drain)
        printf("{\"removed\":%s}\n", result != 0 ? "true" : "false");
    else if (cli->is_json)
        printf("{\"safe_s\":%lld}\n", result);
    else if (request->is_off)
        printf("no longer draining; %s instance is served if it is healthy\n", request->host != NULL ? "each" : "the");
    else
        printf("draining, safe to stop in %llds\n", result);
    fflush(stdout);
}

int cli_cmd_drain(struct cli *cli, struct args *a)
{
    struct drain_request request = {.host = NULL};
    struct reply r;
    int status = parse_options(cli, a, &request);
    if (status != CLI_OK)
        return status;
    if (request.is_self)
        status = drain_self(cli, &request, &r);
    else if (request.host != NULL)
        status = drain_host(cli, &request, &r);
    else
        status = drain_instance(cli, a, request.is_off, &r);
    if (status != CLI_OK)
        return status;
    uint64_t safe_ms = clock_mono_ms() + (uint64_t)MAX(r.number, 0) * 1000;
    print_result(cli, &request, r.number);
    reply_fini(&r);
    if (!request.should_wait)
        return CLI_OK;
    while (clock_mono_ms() < safe_ms)
        (void)poll(NULL, 0, clock_left_ms(safe_ms));
    if (!cli->is_json)
        printf("safe to stop\n");
    return CLI_OK;
}
