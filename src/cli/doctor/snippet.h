/* Configuration snippets that point a host's resolver at rollcalld: the files in contrib/resolver, and generated advice
 * in the same format.
 *
 * A snippet starts with "# File: PATH", "# Then: COMMAND" or both. An optional "# With: ..." line between them names
 * required server settings; the doctor omits it, because it checks those itself. The strings service.local, 127.0.0.1
 * (with an optional port) and /etc/rollcall/rollcalld.conf are placeholders for the actual values. A line that starts
 * with "#search" stands for the host's search domains, if it has any. */
#ifndef CLI_DOCTOR_SNIPPET_H
#define CLI_DOCTOR_SNIPPET_H

#include "base/buf.h"

struct snippet_server {
    char address[64], port[8];
};

struct snippet_values {
    const char *domain;
    const char *search; /* the host's search list, separated by spaces; may be empty */
    const struct snippet_server *servers;
    size_t n_servers;   /* at least 1 */
    const char *config; /* path of the server's configuration file */
};

/* Appends the snippet with this file name, without extension (for example "unbound"). Returns false if unknown. */
bool snippet_find(const char *name, struct buf *out);
/* Appends the names of all snippets, separated by commas. */
void snippet_names(struct buf *out);
/* Appends `text`, replacing its placeholders with the values in `v`. An address placeholder gets the first server and,
 * outside comments, also the others, except those on a port that the format cannot express. */
void snippet_fill(const char *text, const struct snippet_values *v, struct buf *out);

struct snippet {
    const char *file, *command; /* from the "File:" and "Then:" lines; NULL if absent */
    const char *lines;          /* the text after the header lines; may be empty */
};
/* Splits a snippet in place into its header values and body. `out` points into `text`. */
void snippet_split(char *text, struct snippet *out);

#endif
