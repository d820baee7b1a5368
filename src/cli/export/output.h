/* A file that is replaced as a whole or not at all, and only by another text.
 *
 *     output_begin(&o, path, &e)      // a new file beside it; `path` NULL: for standard output
 *     output_write(&o, data, len)     // failures are kept for the end
 *     output_commit(&o, &stamp, &outcome, &e)   or   output_drop(&o)
 *
 * A reader finds the old text or the new one. Mode and owner stay, a symbolic link stays one, and the time of change
 * moves only with the text. */
#ifndef CLI_EXPORT_OUTPUT_H
#define CLI_EXPORT_OUTPUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "base/err.h"

struct output {
    FILE *file;      /* the new text; NULL: not begun */
    char *path;      /* what it will replace, links followed; owned; NULL: standard output */
    char *temporary; /* its name until then; owned */
    int failure;     /* errno of the first write that failed */
};

/* A place in the text for a number that grows with each text: `width` digits at `at`, blank so far. The rest decides
 * whether the text is another one. */
struct output_stamp {
    size_t at;
    int width;
    uint32_t value; /* at least this */
};

/* ERR_BADARG: the path is no place for a file; ERR_UNAVAILABLE: it cannot be made there; ERR_NOMEM. */
int output_begin(struct output *o, const char *path, struct err *e) MUST_CHECK;
void output_write(struct output *o, const void *data, size_t len);
/* The text is on the disk when this returns. *changed: the file has another text than before; always, on standard
 * output. ERR_UNAVAILABLE: it could not be written, the old file is as it was. `stamp` NULL: there is none. */
int output_commit(struct output *o, const struct output_stamp *stamp, bool *changed, struct err *e) MUST_CHECK;
void output_drop(struct output *o);

#endif
