/* Decides whether only trusted users can have determined the contents of a file, or where a path leads. */
#ifndef BASE_IO_TRUST_H
#define BASE_IO_TRUST_H

#include <limits.h>
#include <sys/stat.h>

#include "base/err.h"

/* Returns 0 if `path` leads to the file that `opened` describes, and if that file and every directory and symbolic link
 * on the way belong to root or to this process's user, and neither their group nor others can write them. A sticky
 * directory, such as /tmp, may be writable unless it holds the file itself. Otherwise returns ERR_BADARG. */
int trust_verify(const char *path, const struct stat *opened, struct err *e) MUST_CHECK;

enum trusted_links {
    TRUST_OWN_LINKS,         /* those of root, of this process's user, and of the user who has run it with sudo */
    TRUST_UNPROTECTED_LINKS, /* in a directory such as /tmp, only those of its owner and of this process's user */
};
/* Resolves the symbolic links in `path`, which need not exist. Returns 0, or ERR_BADARG if one is not trusted. */
int trust_resolve(const char *path, enum trusted_links trusted, char out[PATH_MAX], struct err *e) MUST_CHECK;

#endif
