/* Encodes replies in RESP2 or RESP3. The functions append to a buffer, whose `failed` flag the caller checks once at
 * the end. In RESP2, a map becomes a flat array, a push becomes an array, a boolean becomes 1 or 0, and null becomes
 * the null bulk string. Objects are written through api/resp/resp_backend.h. */
#ifndef API_RESP_RESP_WRITE_H
#define API_RESP_RESP_WRITE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"

struct resp_writer {
    struct buf *out;
    bool is_resp3;
};

void resp_simple(struct resp_writer *w, const char *text); /* writes "+text"; `text` must not contain CR or LF */
/* Writes "-PREFIX text". Control characters and invalid UTF-8 become '?', because the text may quote client input and
 * client libraries decode it. */
void resp_error(struct resp_writer *w, const char *prefix, const char *text);
void resp_int(struct resp_writer *w, uint64_t n);
void resp_bool(struct resp_writer *w, bool value);
void resp_bulk(struct resp_writer *w, const char *data, size_t len);
void resp_text(struct resp_writer *w, const char *text); /* writes a bulk string, or null if `text` is NULL */
void resp_null(struct resp_writer *w);
void resp_array(struct resp_writer *w, size_t n); /* writes the header; n values must follow */
void resp_push(struct resp_writer *w, size_t n);  /* like resp_array, but an out-of-band push in RESP3 */

#define RESP_NUMBER_LINE_MAX 23 /* a type byte, 20 digits and CRLF */
/* Formats a line such as ":42\r\n", without a NUL, and returns its length. */
size_t resp_number_line(char type, uint64_t n, char out[RESP_NUMBER_LINE_MAX]);

#endif
