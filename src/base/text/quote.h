/* Writes arbitrary bytes as one word of printable ASCII. A word is either bare and taken literally, or enclosed in
 * double quotes, where it may contain spaces and the escapes \" \\ \n \r \t and \xHH. */
#ifndef BASE_TEXT_QUOTE_H
#define BASE_TEXT_QUOTE_H

#include "base/buf.h"

/* Appends `text` as a word, in quotes only if it needs them. */
void quote_write(struct buf *out, const char *text);
/* Returns the length of the word at `text`, which ends at the first space or tab outside its quotes. */
size_t quote_span(const char *text);
/* Decodes the word at `text` into `out`, which needs quote_span(text) + 1 bytes, and appends a NUL. Returns the length,
 * or ERR_FORMAT for an unknown escape or if the word does not end with its closing quote. */
int quote_read(const char *text, char *out) MUST_CHECK;

#endif
