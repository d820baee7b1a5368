/* Table-driven command line parsing. Each command has an option table, to which the global options are added.
 *
 *     args_init(&a, argc, argv, options);
 *     while ((o = args_next(&a)) != NULL) ...   // o->key identifies the option, a.value is its value
 *     if (a.failed) return EXIT_USAGE;          // the error has been printed to stderr
 *     a.operands, a.n_operands                  // the non-option arguments
 *
 * Accepts `--name value`, `--name=value` and `-x value`. `--` ends the options. */
#ifndef CLIENT_CMDLINE_ARGS_H
#define CLIENT_CMDLINE_ARGS_H

#include <stdbool.h>

struct arg_row {
    int key;           /* positive option identifier; 0 terminates the table */
    char letter;       /* short option, or 0 */
    const char *name;  /* long option, without the leading dashes */
    const char *value; /* placeholder for the value in the help text, or NULL for a flag */
    const char *help;
};

struct args {
    int argc;
    char **argv;
    const struct arg_row *options; /* the command's own options, or NULL */
    const char *usage;             /* synopsis for the message about an unknown option, or NULL */
    int at;
    bool stops_at_operand; /* stop parsing at the first non-option argument */
    char *value;           /* value of the option that args_next returned; points into argv */
    char **operands;       /* non-option arguments, moved to the front of argv */
    int n_operands;
    int dashes; /* number of operands before `--`, or -1 if there was no `--` */
    bool failed;
};

/* Keys of the global options, which every command accepts. */
enum args_key {
    ARGS_SERVER = 1000,
    ARGS_JSON,
    ARGS_PASSWORD_FILE,
    ARGS_TLS,
    ARGS_TLS_CA,
    ARGS_TIMEOUT,
    ARGS_HELP,
    ARGS_VERSION
};
extern const struct arg_row args_global[];

/* Prepares to parse `argv`, which excludes the program name and is reordered in place. */
void args_init(struct args *a, int argc, char **argv, const struct arg_row *options);
/* Returns the next option, or NULL at the end. On error, prints a message, sets a->failed and returns NULL. */
const struct arg_row *args_next(struct args *a);

#endif
