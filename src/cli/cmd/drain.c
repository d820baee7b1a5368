/* rollcall drain: removes an instance from DNS responses. With --wait, waits until cached responses have expired. */
#include <stdio.h>
#include <time.h>

#include "base/io/clock.h"
#include "cli/cmd/table.h"

enum { KEY_OFF = 1, KEY_WAIT };

const struct arg_row drain_options[] = {
    {KEY_OFF, 0, "off", NULL, "stop draining and return the instance to service"},
    {KEY_WAIT, 'w', "wait", NULL, "wait until cached DNS responses have expired and the instance is safe to stop"},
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
    struct reply r;
    while ((row = cli_next_option(cli, a)) != NULL) {
        is_off |= row->key == KEY_OFF;
        should_wait |= row->key == KEY_WAIT;
    }
    int status = cli_check_operands(cli, a, 2, 2);
    if (status != CLI_OK)
        return status;
    if (is_off && should_wait)
        return cli_usage(cli, "--off and --wait cannot be combined");
    const char *const argv[] = {"DRAIN", a->operands[0], a->operands[1], "OFF"};
    status = cli_request(cli, argv, is_off ? 4 : 3, REPLY_NUMBER, &r);
    if (status != CLI_OK)
        return status;
    uint64_t safe_ms = clock_mono_ms() + (uint64_t)(r.number > 0 ? r.number : 0) * 1000;
    if (cli->is_json)
        printf("{\"safe_in\":%lld}\n", (long long)r.number);
    else if (is_off)
        printf("no longer draining; the instance is served if it is healthy\n");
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
