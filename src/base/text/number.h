/* Parses unsigned decimal numbers strictly, and checks their range. Unlike strtoul, these functions accept no white
 * space or sign, and do not use errno or the locale. Leading zeros are allowed. A function that returns false leaves
 * its arguments unchanged. */
#ifndef BASE_TEXT_NUMBER_H
#define BASE_TEXT_NUMBER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Returns whether all of `text` is a number from `min` to `max`. */
bool number_parse(const char *text, uint64_t min, uint64_t max, uint64_t *out);
/* Like number_parse, for `len` bytes that need no NUL. */
bool number_parse_bytes(const void *text, size_t len, uint64_t min, uint64_t max, uint64_t *out);
/* Like number_parse, for a number of at most five digits up to 65535, such as a port. */
bool number_parse_u16(const char *text, uint16_t min, uint16_t *out);
/* Returns the number that `text` consists of, or `fallback` if it is NULL, no number or above `max`. */
uint64_t number_or(const char *text, uint64_t max, uint64_t fallback);

/* Reads the digits at *at and advances past them. Returns false if there are none or their value exceeds `max`. */
bool number_scan(const char **at, uint64_t max, uint64_t *out);
/* Returns the value of the digits that `text` starts with: 0 if there are none, and UINT64_MAX if they overflow. */
uint64_t number_at_start(const char *text);
/* Returns whether `text` is one or more digits, whatever their value. */
bool number_is_digits(const char *text);

#endif
