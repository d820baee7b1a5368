/* Text as editors save it. It is UTF-8, with or without a byte order mark. No other encoding is detected or converted,
 * but its bytes do no harm where nothing reads them, as in a comment. */
#ifndef BASE_TEXT_SAVED_H
#define BASE_TEXT_SAVED_H

#include <stdbool.h>

#include "base/err.h"

#define SAVED_MARK    "\xef\xbb\xbf"
#define SAVED_ADVICE  "save the file as UTF-8"
#define SAVED_HAS_NUL "it contains a NUL byte; " SAVED_ADVICE

/* Returns the length of the byte order marks that begin the text. Some tools add one to a file that has one. */
size_t saved_mark_len(const void *text, size_t len);

/* Returns whether the text has only those marks and white space. */
bool saved_is_blank(const char *text, size_t len);

/* Removes the mark, and makes each CR an LF if there is no LF. A comment would otherwise hide the rest of such a file.
 * Returns the new length. */
size_t saved_normalize(char *text, size_t len);

/* Reduces `len` bytes and their final NUL to the first line, without the white space around it, and zeroes the rest.
 * Returns false if there is a NUL among them, which then ends the line. */
bool saved_keep_first_line(char *text, size_t len);

/* Returns `rc`, the result of parsing `text`. If that is an error and the text has a NUL or is not UTF-8, ends the
 * message in `e` with SAVED_ADVICE. Leave comments out of `text`. */
int saved_blame_encoding(int rc, const char *text, size_t len, struct err *e);

/* Returns whether `name` would end with `extension`, but for capitals, white space or the ".txt" that editors add. Such
 * a file deserves a warning, unlike a hidden one or a backup. */
bool saved_is_misnamed(const char *name, const char *extension);

#endif
