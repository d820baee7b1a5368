/* Declares the operations of `rollcall token` that create an access token and clean up after a revoked one. Each prints
 * any error and returns an exit status. */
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
/* Like token_handle_remains, for the tokens and shared settings that it may have written. They are only listed.
 * `was_admin` says that the token had the right admin before it was revoked. */
int token_list_grants(struct cli *cli, const struct token_args *args, bool was_admin, struct json *j);
/* Lists what a new secret for the token would leave behind. If leases depend on the current one, names them too, and
 * asks like token_confirm. */
int token_confirm_replacement(struct cli *cli, const struct token_args *args);
/* Names the leases that depend on the token. If there are any, asks like token_confirm, but only at a terminal. */
int token_confirm_revocation(struct cli *cli, const struct token_args *args);
bool token_is_valid_admin(const struct reply *token); /* `token` is an item of TOKEN LIST. */
/* Asks on stderr whether to continue, and reads the answer from stdin. Returns CLI_OK for a yes, or with --yes. */
int token_confirm(const struct token_args *args);

#endif
