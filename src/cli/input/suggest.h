/* Suggests what the user meant by an unknown command or option: a mistyped or abbreviated word, or the word that
 * consul, docker, kubectl, systemctl or redis-cli has for the same thing. */
#ifndef CLI_INPUT_SUGGEST_H
#define CLI_INPUT_SUGGEST_H

#include "cli/args.h"

/* Returns what to type instead, such as "ls" or "drain --off", or NULL. */
const char *suggest_command(const char *word);
/* Returns the long name of a global option or of one in `options`, or NULL. `word` has no dashes in front and may end
 * with "=VALUE". `options` may be NULL. */
const char *suggest_option(const char *word, const struct arg_row *options);

#endif
