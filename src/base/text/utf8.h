/* UTF-8 validation (RFC 3629), for untrusted text that is displayed or written as JSON. */
#ifndef BASE_TEXT_UTF8_H
#define BASE_TEXT_UTF8_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define UTF8_REPLACEMENT "\xef\xbf\xbd" /* U+FFFD */

/* Returns the length (1 to 4 bytes) of the first character of `s`, or 0 if it is invalid or longer than `len`. Overlong
 * encodings, surrogates and values above U+10FFFF are invalid. */
size_t utf8_char_len(const uint8_t *s, size_t len);
/* Returns how many bytes of the string fit into `max` without splitting a character, as a precision for "%.*s". */
int utf8_fit(const char *text, size_t max);
/* Returns the code point of a valid character of `len` bytes. */
uint32_t utf8_code_point(const uint8_t *s, size_t len);
/* Returns whether a valid character of `len` bytes can control a terminal, break a line or reorder the text around it:
 * C0 and C1 controls, DEL, line and paragraph separators, and the bidirectional controls of Unicode (UAX #9). */
bool utf8_is_control(const uint8_t *s, size_t len);
/* Turns each U+FFFD into '?', in place, which takes no more room than the byte that it has replaced. Returns whether
 * there was one. */
bool utf8_shorten_replacements(char *text);

#endif
