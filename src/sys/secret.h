/* Files with passwords, tokens and keys. */
#ifndef SYS_SECRET_H
#define SYS_SECRET_H

#include <stdbool.h>
#include <stddef.h>

#include "base/err.h"

/* A whole file of at most `max` bytes, NUL-terminated, malloced. `what` is the option that names it, for errors. With
 * `is_private` one that is open to everybody is refused. ERR_IO, ERR_BADARG, ERR_NOMEM. */
int secret_load(const char *path, const char *what, size_t max, bool is_private, char **out, size_t *len,
                struct err *e) MUST_CHECK;
/* Reads a password, which is the first line of a private file; free it with secret_free. Does nothing if `path` is
 * NULL. Returns the errors of secret_load, or ERR_BADARG if the line is empty or too long. */
int password_load(const char *path, char **out, struct err *e) MUST_CHECK;
/* Wipes and frees; NULL is allowed. */
void secret_free(void *text);

#endif
