/* rollcall drain: removes an instance from DNS responses. With --wait, waits until cached responses have expired. */
#include <stdio.h>
#include <time.h>

#include "base/io/clock.h"
#include "cli/cmd/table.h"
#include "spec/spec.h"

enum { KEY_OFF = 1, KEY_WAIT, KEY_HOST, KEY_REASON };

const struct arg_row drain_options[] = {
    {KEY_OFF, 0, "off", NULL, "stop draining and return the instance to service"},
    {KEY_WAIT, 'w', "wait", NULL, "wait until cached DNS responses have expired and the instance is safe to stop"},
    {KEY_HOST, 0, "host", "ADDRESS", "drain all instances on a host, including those that register later"},
    {KEY_REASON, 0, "reason", "TEXT", "reason for draining the host"},
    {0, 0, NULL, NULL, NULL},
};

static void sleep_until(uint64_t deadline_ms)
{
    for (uint64_t now; (now = clock_mono_ms()) < deadline_ms;) {
        uint64_t left = deadline_ms - now;
        struct timespec t = {.tv_sec = (time_t)(left / 1000), .tv_nsec = (long)(left % 1000) * 1000000};
        (void)nanosleep(&t, NULL);
    }
}

int cli_cmd_drain(struct cli *cli, struct args *a)
{
    bool is_off = false, should_wait = false;
    const struct arg_row *row;
    const char *host = NULL, *reason = NULL;
    struct reply r;
    while ((row = cli_next_option(cli, a)) != NULL) {
        is_off |= row->key == KEY_OFF;
        should_wait |= row->key == KEY_WAIT;
        if (row->key == KEY_HOST && host != NULL)
            return cli_usage(cli, "--host is given twice");
        host = row->key == KEY_HOST ? a->value : host;
        reason = row->key == KEY_REASON ? a->value : reason;
    }
    int status = cli_check_operands(cli, a, host != NULL ? 0 : 2, host != NULL ? 0 : 2);
    if (status != CLI_OK)
        return status;
    if (is_off && should_wait)
        return cli_usage(cli, "--off and --wait cannot be combined");
    if (reason != NULL && (host == NULL || is_off))
        return cli_usage(cli, "--reason requires --host and cannot be combined with --off");
    const char *const *argv = host != NULL ? (const char *[]){"HOST", host, is_off ? "OFF" : "DRAIN", reason}
                                           : (const char *[]){"DRAIN", a->operands[0], a->operands[1], "OFF"};
    status = cli_request(cli, argv, 3 + (host != NULL ? reason != NULL : is_off), REPLY_NUMBER, &r);
    if (status != CLI_OK)
        return status;
    if (host != NULL && r.number == 0)
        (void)cli_fail(CLI_OK, "warning: host %s %s", host, is_off ? "was not drained" : "has no instances");
    if (host != NULL && !is_off && host_name_is_valid(host))
        (void)cli_fail(CLI_OK,
                       "warning: a name does not cover instances registered by IP address; also drain the address");
    uint64_t safe_ms = clock_mono_ms() + (uint64_t)(r.number > 0 ? r.number : 0) * 1000;
    if (cli->is_json)
        printf("{\"safe_s\":%lld}\n", is_off ? 0 : (long long)r.number);
    else if (is_off)
        printf("no longer draining; %s instance is served if it is healthy\n", host != NULL ? "each" : "the");
    else
        printf("draining, safe to stop in %llds\n", (long long)r.number);
    reply_fini(&r);
    fflush(stdout);
    if (!should_wait)
        return CLI_OK;
    sleep_until(safe_ms);
    if (!cli->is_json)
        printf("safe to stop\n");
    return CLI_OK;
}
