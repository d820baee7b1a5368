/* A growable byte buffer with an optional size limit. An append that would exceed the limit sets `failed` and leaves
 * the contents unchanged, so the caller can append several times and check once at the end. A buffer without a limit
 * never fails by itself, but its owner may set `failed` to mark the contents as unusable. It allocates memory and is
 * therefore not used on the DNS query path. */
#ifndef BASE_BUF_H
#define BASE_BUF_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

struct buf {
    uint8_t *data; /* owned; NULL while cap is 0 */
    size_t len, cap;
    size_t limit; /* Maximum length in bytes, or 0 for unlimited. */
    bool failed;  /* An append exceeded the limit. Later appends are ignored. */
};

/* Initializes an empty buffer of at most `limit` bytes, or without a limit if that is 0. Does not allocate.
 * A zeroed struct is such a buffer without a limit, and needs no call. */
void buf_init(struct buf *b, size_t limit);
/* Frees the contents. The buffer is then empty and can be used again, with the same limit. */
void buf_fini(struct buf *b);
/* Clears the contents and the error flag, but keeps the memory. */
void buf_reset(struct buf *b);
/* Appends `len` bytes. */
void buf_append(struct buf *b, const void *data, size_t len);
/* Appends a string without its NUL. */
void buf_puts(struct buf *b, const char *s);
/* Appends `separator` unless the buffer is empty. Returns `b`, for the next item of a list. */
struct buf *buf_separate(struct buf *b, const char *separator);
/* Appends one byte. */
void buf_putc(struct buf *b, char c);
/* Appends formatted text without a NUL. */
void buf_printf(struct buf *b, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Removes the first `n` bytes (n <= len) and moves the rest to the front. */
void buf_consume(struct buf *b, size_t n);
/* Returns space for `n` more bytes at data + len, or NULL if the buffer has failed. The caller must add the number of
 * bytes that it writes to `len`. */
uint8_t *buf_reserve(struct buf *b, size_t n);
/* Returns the contents as a NUL-terminated string, valid until the next append. The NUL is not counted in `len`. */
const char *buf_cstr(struct buf *b);
/* Appends a string, in which each byte that is not valid UTF-8 becomes U+FFFD. */
void buf_put_utf8(struct buf *b, const char *s);
/* Appends `s` as a quoted JSON string. Invalid UTF-8 is replaced by U+FFFD. */
void buf_json_string(struct buf *b, const char *s, size_t len);
/* Like buf_json_string, but writes each byte 0xNN that is not UTF-8 as the escape \uefNN. The private-use characters
 * with those code points are never escaped, so a reader of the JSON text can recover `s`. */
void buf_json_bytes(struct buf *b, const char *s);

#endif
