/* rollcall, the command line client. Looks up the command and passes it the remaining arguments. */
#include "config.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cli/cli.h"
#include "cli/cmd/table.h"

/* Replaces the process with the program of an external command, and stores its path in argv[0]. The search path is not
 * used, so that the program has the same version as this one. Returns only after an error, which is printed. */
static int exec_external(const struct cli_command *cmd, char **argv)
{
    char self[PATH_MAX], path[PATH_MAX + NAME_MAX];
    if (realpath("/proc/self/exe", self) == NULL)
        return cli_fail(CLI_REFUSED, "cannot find rollcall-%s: /proc/self/exe: %s", cmd->name, strerror(errno));
    *strrchr(self, '/') = '\0';
    snprintf(path, sizeof(path), "%s/rollcall-%s", self, cmd->name);
    argv[0] = path;

    signal(SIGPIPE, SIG_DFL); /* systemd ignores it, and the pipelines of a script would then print errors. */
    execv(path, argv);
    return cli_fail(CLI_REFUSED, "cannot run %s: %s; `rollcall %s` needs this program in the directory of rollcall",
                    path, strerror(errno), cmd->name);
}

/* Prints the main job as three examples, and then the commands by task. The shell completion reads this text, and
 * takes an indented word for a command. */
static void print_overview(void)
{
    printf("rollcall register web 10.0.0.5 8080 --ttl 1h  # add an instance for an hour\n"
           "rollcall ls web                               # list the instances of web\n"
           "sudo rollcall resolver enable                 # resolve web.service.local here\n"
           "\n"
           "usage: rollcall [-s ADDRESS] [--json] COMMAND ...\n");
    for (const struct cli_command *cmd = cli_commands; cmd->name != NULL; cmd++) {
        if (cmd->heading != NULL)
            printf("\n%s:\n", cmd->heading);
        printf("  %-11s  %s\n", cmd->name, cmd->summary);
    }
    cli_print_global_options();
    printf("\nRun `rollcall help COMMAND` for details of a command.\n"
           "Exit status: 0 success, 1 request failed, 2 usage error, 3 server unreachable.\n");
}

/* Implements `rollcall help [COMMAND]`; a->at is the index of "help". Returns CLI_USAGE for an unknown command. */
static int help(struct args *a)
{
    const char *name = a->at + 1 < a->argc ? a->argv[a->at + 1] : NULL;
    if (name == NULL || strcmp(name, "help") == 0) {
        print_overview();
        return CLI_OK;
    }
    const struct cli_command *cmd = cli_find_command(name);
    if (cmd == NULL)
        return CLI_USAGE;
    char option[] = "--help";
    if (cmd->run == NULL)
        return exec_external(cmd, (char *[]){NULL, option, NULL});
    cli_print_command(cmd);
    return CLI_OK;
}

/* Parses the global options before the command name, and runs the command with the remaining arguments. Returns the
 * exit status. */
static int run(struct cli *cli, int argc, char **argv)
{
    struct args a;
    args_init(&a, argc - 1, argv + 1, NULL);
    a.stops_at_operand = true;
    while (cli_next_option(cli, &a) != NULL)
        continue;
    if (a.failed)
        return CLI_USAGE;

    if (a.at == a.argc)
        return cli_fail(CLI_USAGE, "missing command; run `rollcall help` to list the commands");
    if (strcmp(a.argv[a.at], "help") == 0)
        return help(&a);
    if (strcmp(a.argv[a.at], "internal") == 0)
        return cli_cmd_internal(a.argc - a.at - 1, a.argv + a.at + 1);

    cli->command = cli_find_command(a.argv[a.at]);
    if (cli->command == NULL)
        return CLI_USAGE;

    if (cli->command->run == NULL) {
        /* The global options move up over the command's name, which leaves argv[1] free for the program's. */
        memmove(argv + 2, argv + 1, (size_t)a.at * sizeof(*argv));
        return exec_external(cli->command, argv + 1);
    }

    cli->client.accepts_stale = cli->command->is_about_node;
    struct args rest;
    args_init(&rest, a.argc - a.at - 1, a.argv + a.at + 1, cli->command->options);
    rest.usage = cli->command->usage;
    return cli->command->run(cli, &rest);
}

int main(int argc, char **argv)
{
    struct cli cli;
    cli_init(&cli);
    cli.print_overview = print_overview;
    int status = run(&cli, argc, argv);
    connections_close(&cli);
    cli_fini(&cli);
    bool is_flushed = fflush(stdout) == 0;
    if (!is_flushed && status == CLI_OK)
        status = cli_fail(CLI_REFUSED, "cannot write the output");
    return status;
}
