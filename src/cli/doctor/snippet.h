/* Files that make a host's resolver ask rollcalld: those of contrib/resolver, and short ones of the same form.
 *
 * They begin with "# File: PATH" and "# Then: COMMAND", or with one of these; between them "# With: ..." may say what
 * the server's configuration needs, which the doctor finds out by itself. They say service.local, 127.0.0.1, with or
 * without a port, and /etc/rollcall/rollcalld.conf where the domain, the server's address and its configuration belong.
 */
#ifndef CLI_DOCTOR_SNIPPET_H
#define CLI_DOCTOR_SNIPPET_H

#include "base/buf.h"

struct snippet_values {
    const char *domain, *address, *port;
    const char *config; /* the server's configuration file */
};

/* "unbound": the file's name before its dot. Appends the text; false: there is none. */
bool snippet_find(const char *name, struct buf *out);
/* "bind, coredns, ..." */
void snippet_names(struct buf *out);
/* Appends `text` with the values in their places. */
void snippet_fill(const char *text, const struct snippet_values *v, struct buf *out);

struct snippet {
    const char *file, *command; /* NULL: none */
    const char *lines;          /* the rest; "": none */
};
/* The parts of a text, which is cut for that. */
void snippet_split(char *text, struct snippet *out);

#endif
