/* Suggests what the user meant by an unknown command: a mistyped or abbreviated word, or the word that consul, docker,
 * kubectl, systemctl or redis-cli has for the same thing. */
#ifndef CLI_INPUT_SUGGEST_H
#define CLI_INPUT_SUGGEST_H

#include <stddef.h>

/* Returns what to type instead, such as "ls" or "drain --off", or NULL. */
const char *suggest_command(const char *word);
/* Returns the one of `n` names that `word` abbreviates or misspells, or NULL. */
const char *suggest_among(const char *word, char *const *names, size_t n);

#endif
