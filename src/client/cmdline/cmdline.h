/* What `rollcall` and `rollcall-agent` share as command-line programs: global options, help, exit statuses and error
 * messages. Functions that return int return an exit status and print any error to stderr. */
#ifndef CLIENT_CMDLINE_CMDLINE_H
#define CLIENT_CMDLINE_CMDLINE_H

#include "client/cmdline/args.h"
#include "client/settings.h"

#define CLI_TIMEOUT_MS 5000 /* default for --timeout */

enum cli_status {
    CLI_OK = 0,
    CLI_REFUSED = 1,     /* the server rejected the request, or the command failed locally */
    CLI_USAGE = 2,       /* invalid command line */
    CLI_UNREACHABLE = 3, /* the server is unreachable or does not speak the rollcall protocol */
    CLI_TOO_FEW = 4,     /* export found fewer instances than --min-instances requires */
};

struct cli_command;

struct cli {
    struct client_options client; /* complete once cli_next_option has reached the end of a command's options */
    struct client_settings settings;
    void (*print_overview)(void); /* the help while `command` is NULL */
    bool is_json;
    bool retries;                      /* cli_request repeats a request for about 11 s while the server asks for that */
    const struct cli_command *command; /* the running command; NULL until its name has been parsed */
    struct list *idle;                 /* the connections that cli/connection.h keeps, or NULL */
};

/* A subcommand of `rollcall`. `run` receives the unparsed arguments that follow the command name. */
struct cli_command {
    const char *name;
    const char *usage;             /* synopsis of the arguments */
    const char *summary;           /* one line of help, starting in lower case, without a period */
    const char *details;           /* newline-terminated text for `help COMMAND`, or NULL */
    const char *example;           /* arguments of a typical use */
    const char *heading;           /* the task of this and the following commands in the overview, or NULL */
    const struct arg_row *options; /* terminated by a row with key 0; may be NULL */
    const char *common_options;    /* space-separated names that the help lists first; NULL means all */
    const char *internal_options;  /* space-separated names that only the man page lists, or NULL */
    bool is_about_node;            /* It concerns the first server that responds, even if that is stale. */
    /* NULL for an external command: the program rollcall-NAME, beside `rollcall`, gets all other arguments and prints
     * its own help. Libraries that only such a command needs then do not slow down the others. */
    int (*run)(struct cli *cli, struct args *a);
};

/* Sets the defaults and reads the environment. `cli` must not move afterwards. */
void cli_init(struct cli *cli);
void cli_fini(struct cli *cli);

/* Returns the command's next own option, with its value in a->value, or NULL at the end or after an error, which is
 * printed and sets a->failed. Stores global options in `cli` on the way. --help and --version print and exit. */
const struct arg_row *cli_next_option(struct cli *cli, struct args *a);
/* Parses any remaining global options and checks the number of operands. Returns CLI_OK, or prints an error and returns
 * CLI_USAGE. */
int cli_check_operands(struct cli *cli, struct args *a, int min, int max);
/* Prints "rollcall COMMAND: message" and the command's usage to stderr. Returns CLI_USAGE. */
int cli_usage(const struct cli *cli, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Prints "rollcall: message" to stderr and returns `status`. */
int cli_fail(int status, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Prints an error from client_open or client_call and returns the corresponding exit status. */
int cli_fail_err(const struct err *e);

/* Writes the buffer to stdout and frees it. Returns CLI_OK, or CLI_REFUSED if the write fails. */
int cli_print(struct buf *out);

/* Prints the help for one command to stdout: its usage, description, options and example, and the global options. */
void cli_print_command(const struct cli_command *cmd);
void cli_print_global_options(void);

#endif
