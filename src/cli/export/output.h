/* Replaces a file atomically, and only if its contents change.
 *
 *     output_begin(&o, path, false, &e)   // creates a temporary file; a NULL path selects standard output
 *     output_write(&o, data, len)         // errors are deferred to output_commit
 *     output_commit(&o, &serial, &changed, &e)   or   output_abort(&o)
 *
 * Readers see either the old or the new contents. The mode, the owner and symbolic links are preserved. An unchanged
 * file keeps its modification time. */
#ifndef CLI_EXPORT_OUTPUT_H
#define CLI_EXPORT_OUTPUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "base/err.h"

struct output {
    FILE *file;      /* the temporary file, or NULL if not open */
    char *path;      /* destination with symbolic links resolved; owned; NULL for standard output */
    char *temporary; /* path of the temporary file; owned */
    int write_errno; /* errno of the first write that failed */
    bool is_secret;
};

/* A field of `width` spaces at `offset` in the output, which receives an increasing serial number. It is ignored when
 * the old and new contents are compared. */
struct output_serial {
    size_t offset;
    int width;
    uint32_t value; /* minimum value; raised if necessary to exceed the old file's serial */
};

/* Creates the temporary file. A secret output always replaces the file, belongs to this user, and has mode 0600.
 * Returns 0, ERR_UNAVAILABLE, or ERR_BADARG if `path` is not a regular file or fails trust_resolve. */
int output_begin(struct output *o, const char *path, bool is_secret, struct err *e) MUST_CHECK;
/* Appends to the temporary file. After a failure, further writes are ignored, and output_commit reports the error. */
void output_write(struct output *o, const void *data, size_t len);
/* Syncs and installs the file, then releases `o`. *changed reports whether the contents differ, and is always true for
 * standard output. `serial` may be NULL. Returns 0, or ERR_UNAVAILABLE if the file could not be written. */
int output_commit(struct output *o, const struct output_serial *serial, bool *changed, struct err *e) MUST_CHECK;
/* Removes the temporary file and releases `o`, leaving the destination unchanged. */
void output_abort(struct output *o);

#endif
