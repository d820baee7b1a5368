/* Suggests the right option when a user misspells one, or types the word that another tool has for it. Such words are
 * never accepted. The suggestions for commands use the same rows. */
#ifndef CLIENT_CMDLINE_SYNONYMS_H
#define CLIENT_CMDLINE_SYNONYMS_H

#include "client/cmdline/args.h"

struct synonyms {
    const char *meaning;
    const char *words[16]; /* terminated by NULL */
};

bool synonyms_include(const struct synonyms *row, const char *word); /* ignores case */

/* Returns the long name of a global option or of one in `options`, or NULL. `word` has no dashes in front and may end
 * with "=VALUE". `options` may be NULL. */
const char *suggest_option(const char *word, const struct arg_row *options);

#endif
