/* Decodes the percent-encoding of URLs (RFC 3986 section 2.1) and of gRPC's messages. */
#ifndef BASE_TEXT_PERCENT_H
#define BASE_TEXT_PERCENT_H

#include <stdbool.h>
#include <stddef.h>

/* Writes as much of the decoded text as fits into `size` bytes, including a final NUL. `out` may be `text`. Returns the
 * length, which exceeds that of the string if the text has %00. A '%' without two hexadecimal digits stays as it is,
 * and sets *is_malformed, unless that is NULL. */
size_t percent_decode(const char *text, char *out, size_t size, bool *is_malformed);

#endif
