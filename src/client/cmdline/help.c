/* Prints the text that --help shows for a command and for the global options. The shell completion reads this text; see
 * contrib/completions/rollcall. */
#include <stdio.h>
#include <string.h>

#include "base/text/cstr.h"
#include "client/cmdline/cmdline.h"

static void print_option(const struct arg_row *row)
{
    char name[64];
    if (row->value != NULL)
        snprintf(name, sizeof(name), "--%s %s", row->name, row->value);
    else
        snprintf(name, sizeof(name), "--%s", row->name);
    if (row->letter != 0)
        printf("  -%c, %-26s  %s\n", row->letter, name, row->help);
    else
        printf("      %-26s  %s\n", name, row->help);
}

/* Returns true if `name` is one of the space-separated words of `list`, which may be NULL. */
static bool is_listed(const char *list, const char *name)
{
    while (!cstr_is_empty(list)) {
        size_t len = strcspn(list, " ");
        if (len == strlen(name) && strncmp(list, name, len) == 0)
            return true;
        list += len;
        list += strspn(list, " ");
    }
    return false;
}

/* Prints either the common or the other options of the command, under a heading if there are any. */
static void print_options(const struct cli_command *cmd, const char *heading, bool wants_common)
{
    bool is_first = true;
    for (const struct arg_row *row = cmd->options; row != NULL && row->key != 0; row++) {
        bool is_common = cmd->common_options == NULL || is_listed(cmd->common_options, row->name);
        if (is_common != wants_common || is_listed(cmd->internal_options, row->name))
            continue;
        if (is_first)
            printf("\n%s:\n", heading);
        is_first = false;
        print_option(row);
    }
}

void cli_print_global_options(void)
{
    printf("\nglobal options:\n");
    for (const struct arg_row *row = args_global; row->key != 0; row++)
        print_option(row);
}

void cli_print_command(const struct cli_command *cmd)
{
    printf("usage: rollcall %s %s\n\n%s: %s.\n", cmd->name, cmd->usage, cmd->name, cmd->summary);
    if (cmd->details != NULL)
        printf("%s", cmd->details);
    print_options(cmd, "options", true);
    printf("\nexample:\n  rollcall %s %s\n", cmd->name, cmd->example);
    print_options(cmd, "more options", false);
    cli_print_global_options();
    if (cmd->internal_options != NULL)
        printf("\nSee rollcall(1) for all options.\n");
}
