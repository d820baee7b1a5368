/* Finds the closest match for a mistyped word. It computes the optimal string alignment distance, keeping three rows of
 * the matrix. Swapping two adjacent letters is a common typing error and counts as one edit. The input is untrusted, so
 * its length is limited to NEAREST_WORD_MAX. */
#include "base/text/nearest.h"

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "base/minmax.h"
#include "base/text/ascii.h"

static size_t min3(size_t a, size_t b, size_t c)
{
    size_t ab = MIN(a, b);
    return MIN(ab, c);
}

size_t nearest_distance(const char *a, const char *b)
{
    size_t len_a = strnlen(a, NEAREST_WORD_MAX + 1), len_b = strnlen(b, NEAREST_WORD_MAX + 1);
    if (len_a > NEAREST_WORD_MAX || len_b > NEAREST_WORD_MAX)
        return SIZE_MAX;

    size_t rows[3][NEAREST_WORD_MAX + 1]; /* rows[i % 3][j] is the distance between a[0..i) and b[0..j). */
    for (size_t j = 0; j <= len_b; j++)
        rows[0][j] = j;

    for (size_t i = 1; i <= len_a; i++) {
        size_t *row = rows[i % 3], *above = rows[(i + 2) % 3], *two_above = rows[(i + 1) % 3];
        row[0] = i;
        for (size_t j = 1; j <= len_b; j++) {
            char x = ascii_to_lower(a[i - 1]), y = ascii_to_lower(b[j - 1]);
            row[j] = min3(above[j] + 1, row[j - 1] + 1, above[j - 1] + (x != y));
            if (i == 1 || j == 1)
                continue;
            bool is_swapped = x == ascii_to_lower(b[j - 2]) && y == ascii_to_lower(a[i - 2]);
            if (is_swapped)
                row[j] = MIN(row[j], two_above[j - 2] + 1);
        }
    }

    return rows[len_a % 3][len_b];
}

void nearest_init(struct nearest *n, const char *input)
{
    *n = (struct nearest){.input = input, .best = NULL, .distance = SIZE_MAX};
}

void nearest_offer(struct nearest *n, const char *word)
{
    size_t distance = nearest_distance(n->input, word);
    size_t allowed = strlen(word) / 3;
    if (distance <= MAX(allowed, 1) && distance < n->distance) {
        n->best = word;
        n->distance = distance;
    }
}

const char *nearest_best(const struct nearest *n)
{
    return n->best;
}
