/* Suggests a correction for a mistyped word by finding the closest of several candidates.
 *
 *     struct nearest n;
 *     nearest_init(&n, "tll");
 *     for (each row) nearest_offer(&n, row->key);
 *     if (nearest_best(&n) != NULL) ... "did you mean \"%s\"?" */
#ifndef BASE_TEXT_NEAREST_H
#define BASE_TEXT_NEAREST_H

#include <stddef.h>

#define NEAREST_WORD_MAX 63 /* Longer words never match. */

struct nearest {
    const char *input;
    const char *best;
    size_t distance;
};

/* The input and the candidate strings are not copied and must stay valid while `n` is in use. */
void nearest_init(struct nearest *n, const char *input);
/* Makes `word` the best candidate if it is close enough to the input, and closer than all earlier ones. */
void nearest_offer(struct nearest *n, const char *word);
/* Returns the closest candidate, or NULL if none is within max(1, candidate length / 3) edits of the input. */
const char *nearest_best(const struct nearest *n);

/* Returns the case-insensitive edit distance: insertions, deletions, substitutions and adjacent transpositions. Returns
 * SIZE_MAX if either word is longer than NEAREST_WORD_MAX. */
size_t nearest_distance(const char *a, const char *b);

#endif
