#include "config.h"

#include "client/cmdline/cmdline.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/duration.h"
#include "base/text/ascii.h"
#include "base/text/visible.h"
#include "client/cmdline/screen.h"

#define TIMEOUT_MAX_MS 3600000
#define MESSAGE_MAX    65536

void cli_init(struct cli *cli)
{
    *cli = (struct cli){.client = {.server = CLIENT_DEFAULT_SERVER, .timeout_ms = CLI_TIMEOUT_MS, .interrupt_fd = -1}};
    client_settings_init(&cli->settings);
}

void cli_fini(struct cli *cli)
{
    client_settings_fini(&cli->settings);
}

/* ── error messages ── */

PRINTF_LIKE(1, 0) static void print_visible(const char *fmt, va_list args)
{
    char text[MESSAGE_MAX], shown[MESSAGE_MAX];
    vsnprintf(text, sizeof(text), fmt, args);
    for (char *rest = text; rest != NULL;) { /* A message may have several lines. */
        visible_copy(shown, sizeof(shown), strsep(&rest, "\n"));
        fprintf(stderr, "%s%s", shown, rest != NULL ? "\n" : "");
    }
}

int cli_fail(int status, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    fputs("rollcall: ", stderr);
    print_visible(fmt, args);
    fputc('\n', stderr);
    va_end(args);
    return status;
}

int cli_usage(const struct cli *cli, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    fprintf(stderr, "rollcall %s: ", cli->command->name);
    print_visible(fmt, args);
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

/* ── global options ── */

/* Applies the value of --timeout. Prints an error and returns false if it is invalid. */
static bool timeout_set(struct cli *cli, const char *value)
{
    uint64_t ms;
    int rc = duration_parse(value, &ms);
    if (rc != 0 || ms == 0 || ms > TIMEOUT_MAX_MS) {
        cli_fail(CLI_USAGE, "invalid --timeout \"%s\": expected a duration such as 500ms or 5s, at most 1h", value);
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
        cli->print_overview();
    exit_after_output();
}

const struct arg_row *cli_next_option(struct cli *cli, struct args *a)
{
    const struct arg_row *row;
    while ((row = args_next(a)) != NULL) {
        switch (row->key) {
        case ARGS_SERVER:
            cli->settings.overrides.server = a->value;
            cli->settings.overrides.server_origin = "--server";
            break;
        case ARGS_JSON:
            cli->is_json = true;
            break;
        case ARGS_PASSWORD_FILE:
            cli->settings.overrides.token_file = a->value;
            break;
        case ARGS_TLS:
            cli->settings.overrides.has_tls = true;
            break;
        case ARGS_TLS_CA:
            cli->settings.overrides.tls_ca = a->value;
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

    struct err e;
    bool is_complete = !a->failed && cli->command != NULL;
    if (is_complete && client_settings_load(&cli->settings, &cli->client, &e) != 0) {
        cli_fail(CLI_USAGE, "%s", e.text);
        a->failed = true;
    }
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
    } operands[] = {
        {"SERVICE", "service name"}, {"ID", "instance ID"},         {"ADDRESS", "address"},       {"PORT", "port"},
        {"FILE", "file name"},       {"passing|", "health status"}, {"SELECTION", "service name"}};
    const char *word = required_word(usage, index);
    for (size_t i = 0; i < ARRAY_LEN(operands); i++)
        if (ascii_has_prefix(word, operands[i].prefix))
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

/* ── output ── */

int cli_print(struct buf *out)
{
    bool is_written = screen_print(out);
    buf_fini(out);
    if (!is_written)
        return cli_fail(CLI_REFUSED, "cannot write the output");
    return CLI_OK;
}
