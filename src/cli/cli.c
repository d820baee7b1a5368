/* Helpers shared by the CLI commands; see cli.h. */
#include "config.h"

#include "cli/cli.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/duration.h"
#include "base/io/backoff.h"
#include "cli/input/suggest.h"
#include "cli/screen.h"

#define TIMEOUT_MAX_MS 3600000

/* ── error messages ── */

int cli_fail(int status, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    fputs("rollcall: ", stderr);
    vfprintf(stderr, fmt, args);
    fputc('\n', stderr);
    va_end(args);
    return status;
}

int cli_usage(const struct cli *cli, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    fprintf(stderr, "rollcall %s: ", cli->command->name);
    vfprintf(stderr, fmt, args);
    fprintf(stderr, " (usage: rollcall %s %s)\n", cli->command->name, cli->command->usage);
    va_end(args);
    return CLI_USAGE;
}

int cli_fail_err(const struct err *e)
{
    if (e->code == ERR_BADARG)
        return cli_fail(CLI_USAGE, "%s", e->text);
    if (e->code == ERR_NOAUTH || e->code == ERR_UNAVAILABLE)
        return cli_fail(CLI_REFUSED, "%s", e->text);
    return cli_fail(CLI_UNREACHABLE, "%s", e->text);
}

const struct cli_command *cli_find_command(const char *name)
{
    for (const struct cli_command *cmd = cli_commands; cmd->name != NULL; cmd++)
        if (strcmp(cmd->name, name) == 0)
            return cmd;
    const char *suggestion = suggest_command(name);
    if (suggestion != NULL)
        (void)cli_fail(CLI_USAGE, "unknown command \"%s\"; did you mean \"%s\"?", name, suggestion);
    else
        (void)cli_fail(CLI_USAGE, "unknown command \"%s\"; run `rollcall help` to list the commands", name);
    return NULL;
}

/* ── global options ── */

/* Applies the value of --timeout. Prints an error and returns false if it is invalid. */
static bool timeout_set(struct cli *cli, const char *value)
{
    uint64_t ms;
    int rc = duration_parse(value, &ms);
    if (rc != 0 || ms == 0 || ms > TIMEOUT_MAX_MS) {
        (void)cli_fail(CLI_USAGE, "invalid --timeout \"%s\": expected a duration such as 500ms or 5s, at most 1h",
                       value);
        return false;
    }
    cli->client.timeout_ms = (uint32_t)ms;
    return true;
}

static _Noreturn void exit_after_output(void)
{
    if (fflush(stdout) != 0)
        exit(CLI_REFUSED);
    exit(CLI_OK);
}

static _Noreturn void print_help_and_exit(const struct cli *cli)
{
    if (cli->command != NULL)
        cli_print_command(cli->command);
    else
        cli_print_overview();
    exit_after_output();
}

const struct arg_row *cli_next_option(struct cli *cli, struct args *a)
{
    const struct arg_row *row;
    while ((row = args_next(a)) != NULL) {
        switch (row->key) {
        case ARGS_SERVER:
            cli->overrides.server = a->value;
            cli->overrides.server_origin = "--server";
            break;
        case ARGS_JSON:
            cli->is_json = true;
            break;
        case ARGS_PASSWORD_FILE:
            cli->overrides.token_file = a->value;
            break;
        case ARGS_TLS:
            cli->overrides.has_tls = true;
            break;
        case ARGS_TLS_CA:
            cli->overrides.tls_ca = a->value;
            break;
        case ARGS_TIMEOUT:
            a->failed = !timeout_set(cli, a->value);
            break;
        case ARGS_HELP:
            print_help_and_exit(cli);
        case ARGS_VERSION:
            printf("rollcall %s\n", PACKAGE_VERSION);
            exit_after_output();
        default:
            return row;
        }
    }
    if (!a->failed && cli->command != NULL)
        a->failed = cli_configure(cli) != CLI_OK;
    return NULL;
}

/* Returns the rest of a usage string from its required word number `index` (from 0), or "" if there is no such word.
 * Bracketed parts are optional and skipped. */
static const char *required_word(const char *usage, int index)
{
    int depth = 0;
    int n_words = 0;
    for (const char *at = usage; *at != '\0'; at++) {
        if (*at == '[')
            depth++;
        else if (*at == ']')
            depth--;
        bool starts_word = at == usage || at[-1] == ' ';
        if (depth > 0 || !starts_word)
            continue;
        if (n_words == index)
            return at;
        n_words++;
    }
    return "";
}

/* Describes a missing operand for an error message. */
static const char *operand_description(const char *usage, int index)
{
    static const struct {
        const char *prefix, *description;
    } operands[] = {{"SERVICE", "service name"}, {"ID", "instance ID"},        {"ADDRESS", "address"}, {"PORT", "port"},
                    {"FILE", "file name"},       {"passing|", "health status"}};
    const char *word = required_word(usage, index);
    for (size_t i = 0; i < sizeof(operands) / sizeof(operands[0]); i++)
        if (strncmp(word, operands[i].prefix, strlen(operands[i].prefix)) == 0)
            return operands[i].description;
    return "argument";
}

int cli_check_operands(struct cli *cli, struct args *a, int min, int max)
{
    while (cli_next_option(cli, a) != NULL)
        continue;
    if (a->failed)
        return CLI_USAGE;
    if (a->n_operands < min)
        return cli_usage(cli, "missing %s", operand_description(cli->command->usage, a->n_operands));
    if (a->n_operands > max)
        return cli_usage(cli, "unexpected argument \"%s\"", a->operands[max]);
    return CLI_OK;
}

/* ── requests ── */

/* Returns CLI_OK unless the reply to the command `request` is an error. An error is printed with any hint and freed,
 * and the result is CLI_REFUSED. */
static int check_reply(const char *request, struct reply *r)
{
    if (r->type != REPLY_ERROR)
        return CLI_OK;
    int status = cli_fail(CLI_REFUSED, "%s failed: %s", request, r->text);
    if (reply_is_error(r, "NOAUTH"))
        fputs("rollcall: specify a credential with --token-file, --password-file, ROLLCALL_TOKEN_FILE, or "
              "token_file in client.conf\n",
              stderr);
    else if (reply_is_error(r, "NOLEASE no service"))
        fputs("rollcall: run `rollcall ls` to list the services\n", stderr);
    else if (reply_is_error(r, "NOLEASE"))
        fputs("rollcall: run `rollcall ls SERVICE` to list the registered instance IDs\n", stderr);
    else if (reply_is_error(r, "BADARG unknown INFO section \"cluster\";"))
        fputs("rollcall: this server is standalone; `rollcall cluster init` makes it the first of a cluster\n", stderr);
    else if (reply_is_error(r, "BADARG unknown INFO section"))
        fputs("rollcall: for the status of a service, run `rollcall ls SERVICE`\n", stderr);
    reply_fini(r);
    return status;
}

int cli_call(struct client *c, const char *const *argv, size_t n, struct reply *out)
{
    struct err e = {.code = 0};
    if (client_call(c, argv, n, out, &e) != 0)
        return cli_fail_err(&e);
    return check_reply(argv[0], out);
}

int cli_expect(struct reply *r, enum reply_type type, size_t n)
{
    bool is_too_short = r->type == REPLY_LIST && r->n < n;
    if (r->type == type && !is_too_short)
        return CLI_OK;
    return cli_unexpected_reply(r);
}

int cli_unexpected_reply(struct reply *r)
{
    reply_fini(r);
    return cli_fail(CLI_UNREACHABLE, "unexpected reply format; check that the client and server versions match");
}

/* Connects and sends a request. After an I/O error or an UNAVAILABLE reply, repeats it at the next server, with at most
 * one attempt per configured server. Returns 0 with a reply, which may be an error reply, or an error of the client. */
static int call_with_failover(struct client *c, const char *const *argv, size_t n, struct reply *out, struct err *e)
{
    for (size_t servers_left = client_server_count(c);; servers_left--) {
        int rc = client_open(c, e);
        if (rc != 0)
            return rc;
        rc = client_call(c, argv, n, out, e);
        if (servers_left == 1)
            return rc;
        if (rc == ERR_IO)
            continue; /* client_call has moved to the next server. */
        if (rc != 0 || !reply_is_unavailable(out))
            return rc;
        reply_fini(out);
        client_failover(c);
    }
}

/* Like call_with_failover. With cli->retries, it starts over after a pause while the last server is unavailable. */
static int call_with_retries(struct cli *cli, struct client *c, const char *const *argv, size_t n, struct reply *out,
                             struct err *e)
{
    struct backoff backoff = backoff_new();
    for (;;) {
        int rc = call_with_failover(c, argv, n, out, e);
        bool is_refused = rc == 0 && reply_is_unavailable(out);
        if (!is_refused || !cli->retries || backoff_is_exhausted(&backoff))
            return rc;
        reply_fini(out);
        client_failover(c);
        backoff_sleep(&backoff);
    }
}

int cli_request(struct cli *cli, const char *const *argv, size_t n, enum reply_type type, struct reply *out)
{
    struct client c;
    struct err e = {.code = 0};
    client_init(&c, &cli->client);
    int rc = call_with_retries(cli, &c, argv, n, out, &e);
    client_close(&c);
    if (rc != 0)
        return cli_fail_err(&e);
    int status = check_reply(argv[0], out);
    if (status != CLI_OK)
        return status;
    return cli_expect(out, type, 0);
}

void cli_fetch_optional(const struct cli *cli, const char *command, const char *service, struct reply *out)
{
    const char *const argv[] = {command, service};
    struct client c;
    struct err e;
    client_init(&c, &cli->client);
    int rc = client_open(&c, &e);
    if (rc == 0)
        rc = client_call(&c, argv, service != NULL ? 2 : 1, out, &e);
    if (rc != 0)
        *out = (struct reply){.type = REPLY_NULL};
    client_close(&c);
}

/* ── output ── */

int cli_print(struct buf *out)
{
    bool is_written = screen_print(out);
    buf_fini(out);
    if (!is_written)
        return cli_fail(CLI_REFUSED, "cannot write the output");
    return CLI_OK;
}
