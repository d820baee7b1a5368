/* UTF-8 validation (RFC 3629), for untrusted text that is displayed or written as JSON. */
#ifndef BASE_TEXT_UTF8_H
#define BASE_TEXT_UTF8_H

#include <stddef.h>
#include <stdint.h>

/* Returns the length (1 to 4 bytes) of the first character of `s`, or 0 if it is invalid or longer than `len`. Overlong
 * encodings, surrogates and values above U+10FFFF are invalid. */
size_t utf8_char_len(const uint8_t *s, size_t len);

#endif
