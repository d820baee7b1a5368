/* Decides whether only trusted users can have determined the contents of a file. */
#ifndef AGENT_IO_TRUST_H
#define AGENT_IO_TRUST_H

#include <sys/stat.h>

#include "base/err.h"

/* Returns 0 if `path` leads to the file that `opened` describes, and if that file and every directory and symbolic link
 * on the way belong to root or to this process's user, and neither their group nor others can write them. A sticky
 * directory, such as /tmp, may be writable unless it holds the file itself. Otherwise returns ERR_BADARG. */
int trust_verify(const char *path, const struct stat *opened, struct err *e) MUST_CHECK;

#endif
