/* Reads the shared settings that `rollcall config apply` and `diff` send to the server, and replaces the paths of
 * secret files with the secrets. */
#ifndef CLI_CONFIG_CONFIG_FILE_H
#define CLI_CONFIG_CONFIG_FILE_H

#include "base/buf.h"

/* Appends the file, where "-" is standard input, to `out`. In a [notify] section, replaces the path in password_file
 * and secret_file with the secret (platform/config/shared.h). A relative path starts at the file's directory. Comments
 * other than the version line become empty lines, so the server's line numbers are those of the file. Returns 0, or an
 * error with a message. */
int config_file_read(const char *path, struct buf *out, struct err *e) MUST_CHECK;

#endif
