/* Generates the secret of a new access token, and reads and writes the files in which `rollcall token create` saves it.
 * Each function prints any error and returns an exit status. */
#ifndef CLI_TOKEN_FILE_H
#define CLI_TOKEN_FILE_H

#include "cli/cli.h"

#define SECRET_LEN 32 /* hexadecimal digits, which hold 128 bits */

int secret_generate(char out[SECRET_LEN + 1]);
/* Reads the secret from the file of --output. Sets `out` to "" if the file is missing or empty. */
int secret_read(const char *path, char out[SECRET_LEN + 1]);
/* Writes a secret to a missing or empty file, which only its owner can then read. */
int secret_write(const char *path, const char *secret);
/* Validates a line for a server's token file as the server would, and appends it. Creates the file if necessary. */
int token_file_append(const struct cli *cli, const char *path, const char *name, const char *secret,
                      const char *rights);

#endif
