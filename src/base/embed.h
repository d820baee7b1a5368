/* Declares the struct for a data file, such as a part of the web page, whose contents are compiled into a program.
 * src/base/embed generates an array of them, terminated by a NULL name. */
#ifndef BASE_EMBED_H
#define BASE_EMBED_H

#include <stddef.h>

struct embedded_file {
    const char *name;          /* without the directory */
    const char *etag;          /* a checksum of the contents, in double quotes */
    const unsigned char *data; /* not NUL-terminated */
    size_t len;
};

#endif
