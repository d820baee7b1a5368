/* Saves and loads what the forwarder remembers of the host's name servers (struct defaults_memory), as text:
 *
 *     version 1
 *     switched                 one line for each flag that is set
 *     nameserver 192.0.2.1     the saved servers
 *     older 192.0.2.3
 *     peer 192.0.2.2
 */
#ifndef NAMESERVER_FORWARD_IO_DEFAULTS_FILE_H
#define NAMESERVER_FORWARD_IO_DEFAULTS_FILE_H

#include "base/err.h"
#include "nameserver/forward/defaults.h"

/* Reads the file. `out` is zero if it is missing or empty, and after an error. Returns 0, ERR_IO with errno set, or
 * ERR_BADARG if the format has another version. */
int defaults_file_read(const char *path, struct defaults_memory *out) MUST_CHECK;
/* Replaces the file atomically. Returns 0, or ERR_IO with errno set. */
int defaults_file_write(const char *path, const struct defaults_memory *memory) MUST_CHECK;

#endif
