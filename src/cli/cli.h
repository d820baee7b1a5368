/* Helpers shared by the CLI commands: global options, server requests, exit codes and error messages. Functions that
 * return int return an exit status and print any error to stderr. */
#ifndef CLI_CLI_H
#define CLI_CLI_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/err.h"
#include "cli/args.h"
#include "client/client.h"
#include "client/reply.h"
#include "platform/config/client.h"

#define CLI_TIMEOUT_MS 5000 /* default for --timeout */

enum cli_status {
    CLI_OK = 0,
    CLI_REFUSED = 1,     /* the server rejected the request, or the command failed locally */
    CLI_USAGE = 2,       /* invalid command line */
    CLI_UNREACHABLE = 3, /* the server is unreachable or does not speak the rollcall protocol */
    CLI_TOO_FEW = 4,     /* export found fewer instances than --min-instances requires */
};

struct cli_command;

/* The connection settings of the command line and the environment, which override client.conf. NULL means unset. */
struct cli_overrides {
    const char *server, *token_file, *tls_ca;
    const char *server_origin; /* the option or variable that gave `server` */
    bool has_tls;
};

/* What cli_configure has taken from client.conf. The strings of cli.client may point here. */
struct cli_settings {
    char server[CONFIG_LINE_MAX], token_file[PATH_BYTES + 1], tls_ca[PATH_BYTES + 1];
    char server_file[ERR_TEXT_MAX], tls_note[ERR_TEXT_MAX], token_note[ERR_TEXT_MAX];
    char error[ERR_TEXT_MAX]; /* why cli_reconfigure has failed; printed once */
    struct client_schema schema;
    struct config *config; /* owns the strings in cli.section_values; NULL until the files have been read */
};

struct cli {
    struct client_options client; /* complete once cli_next_option has reached the end of a command's options */
    struct cli_overrides overrides;
    struct cli_settings settings;
    bool uses_client_conf; /* set by cli_init */
    /* For the agent: the definition of [agent] in client.conf, and the struct that receives a copy of its values. */
    const struct config_section *section;
    void *section_values;
    bool is_json;
    bool retries;                      /* cli_request repeats a request for about 11 s while the server asks for that */
    const struct cli_command *command; /* the running command; NULL until its name has been parsed */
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
    /* NULL for an external command: the program rollcall-NAME, beside `rollcall`, gets all other arguments and prints
     * its own help. Libraries that only such a command needs then do not slow down the others. */
    int (*run)(struct cli *cli, struct args *a);
};

extern const struct cli_command cli_commands[]; /* terminated by an entry with a NULL name */

/* Sets the defaults and reads the environment. `cli` must not move afterwards. */
void cli_init(struct cli *cli);
void cli_fini(struct cli *cli);
/* Completes cli->client from cli->overrides and client.conf. cli_next_option calls it after a command's last option.
 * Returns CLI_OK, or prints an error and returns CLI_USAGE. */
int cli_configure(struct cli *cli);
/* Reads [client] again, so that a long-running command follows a corrected file or a new list of servers. The strings
 * of cli->client change in place, and a copy of that struct must be renewed. An invalid file changes nothing. */
void cli_reconfigure(struct cli *cli);
/* Returns what has selected the servers: a file, "--server", "ROLLCALL_SERVER" or "default". */
const char *cli_server_origin(const struct cli *cli);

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

/* Connects, sends one request and disconnects. After an I/O error or an UNAVAILABLE reply, tries the other servers. On
 * CLI_OK, `out` has the given type, and the caller must free it. Any other status has been printed. */
int cli_request(struct cli *cli, const char *const *argv, size_t n, enum reply_type type, struct reply *out);
/* Sends `command`, with `service` unless that is NULL, on a new connection, for details that the caller can do without.
 * Prints no error: `out` is REPLY_NULL if the request fails, and may be an error reply. The caller frees it. */
void cli_fetch_optional(const struct cli *cli, const char *command, const char *service, struct reply *out);
/* Sends a request on an open connection. Returns CLI_OK with the reply, which the caller frees. Otherwise prints the
 * error and returns its exit status, which is CLI_REFUSED for an error reply. */
int cli_call(struct client *c, const char *const *argv, size_t n, struct reply *out);
/* Returns CLI_OK if the reply has the given type and, for a list, at least `n` items. Otherwise frees the reply, prints
 * a protocol error and returns CLI_UNREACHABLE. */
int cli_expect(struct reply *r, enum reply_type type, size_t n);
/* Frees a reply whose form is wrong, prints an error and returns the exit status. */
int cli_unexpected_reply(struct reply *r);

/* Writes the buffer to stdout and frees it. Returns CLI_OK, or CLI_REFUSED if the write fails. */
int cli_print(struct buf *out);

/* Prints the commands by task, the global options and the exit statuses to stdout. */
void cli_print_overview(void);
/* Prints the help for one command to stdout: its usage, description, options and example, and the global options. */
void cli_print_command(const struct cli_command *cmd);
/* Looks up a command. For an unknown name, prints an error with a suggestion and returns NULL. */
const struct cli_command *cli_find_command(const char *name);

#endif
