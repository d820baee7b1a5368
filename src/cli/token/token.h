/* The operations of `rollcall token`. Each prints any error and returns an exit status. */
#ifndef CLI_TOKEN_TOKEN_H
#define CLI_TOKEN_TOKEN_H

#include "cli/cli.h"
#include "cli/json.h"

struct token_args {
    const char *name;
    const char *rights; /* words that are separated by spaces */
    const char *file;   /* the token file of --file, or NULL to ask the server */
    const char *output; /* the file of --output, or NULL to print the secret */
    bool is_confirmed, replaces, purges;
};

int token_create(struct cli *cli, const struct token_args *args);
/* Lists what the revoked token has left behind, on stderr and in the open array of `j`. With --purge, removes it. */
int token_handle_remains(struct cli *cli, const struct token_args *args, struct json *j);
/* Like token_handle_remains, for the tokens and shared settings that it has written. They are only listed. */
int token_list_grants(struct cli *cli, const struct token_args *args, struct json *j);
/* Names the instances whose leases depend on the token's current secret, if there are any, and asks like
 * token_confirm. */
int token_confirm_leases(struct cli *cli, const struct token_args *args);
/* Asks on stderr whether to continue, and reads the answer from stdin. Returns CLI_OK for a yes, or with --yes. */
int token_confirm(const struct token_args *args);

#endif
