/* The words of a REGISTER, from the options that register and run share. */
#ifndef CLI_REGISTRATION_H
#define CLI_REGISTRATION_H

#include <stddef.h>

#include "cli/args.h"
#include "cli/cli.h"
#include "registry/attribute.h"

#define REGISTRATION_KEY(id) ((id) + 1)                           /* key 0 ends a table */
#define REGISTRATION_KEYS    REGISTRATION_KEY(N_REGISTER_OPTIONS) /* the first key for a command's own options */

#define REGISTRATION_ROW(keyword, name, usage, option, placeholder, help, ...)                                         \
    {REGISTRATION_KEY(ATTRIBUTE_##keyword), 0, option, placeholder, help},
/* The last rows of a command's option table, including the terminator. */
#define REGISTRATION_ROWS                                                                                              \
    REGISTER_OPTIONS(REGISTRATION_ROW, REGISTRATION_ROW)                                                               \
    {                                                                                                                  \
        0                                                                                                              \
    }

struct registration {
    const char *service, *address, *port;
    size_t n_options;
    const char *options[CLIENT_WORDS_MAX]; /* from ID on; pointers into argv */
};

/* Takes an option of the rows above; splits NAME=VALUE in place. CLI_OK or CLI_USAGE, which is said. */
int registration_option(const struct cli *cli, struct registration *r, const struct arg_row *row, char *value);
/* REGISTER service address port options; returns how many. `words` has room for CLIENT_WORDS_MAX + 4. */
size_t registration_words(const struct registration *r, const char **words);

#endif
