/* A growable byte buffer. The buffer grows by doubling and always has one spare byte, so buf_cstr can add the
 * terminating NUL without allocating. */
#include "base/buf.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/must.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"

#define BUF_CAP_MIN 64
#define BUF_LEN_MAX (SIZE_MAX / 4) /* keeps the capacity from overflowing */

void buf_init(struct buf *b, size_t limit)
{
    *b = (struct buf){.limit = limit};
}

void buf_fini(struct buf *b)
{
    free(b->data);
    *b = (struct buf){.limit = b->limit};
}

void buf_reset(struct buf *b)
{
    b->len = 0;
    b->failed = false;
}

/* Ensures capacity for `need` bytes plus a terminating NUL. */
static void grow(struct buf *b, size_t need)
{
    if (need < b->cap)
        return;
    size_t cap = MAX(b->cap, BUF_CAP_MIN);
    while (cap <= need)
        cap *= 2;
    if (b->limit != 0)
        cap = MIN(cap, MAX(b->limit, need) + 1);
    b->data = xrealloc(b->data, cap);
    b->cap = cap;
}

/* The usual case, in which an append needs no other test. */
static bool has_room(const struct buf *b, size_t n)
{
    return n < b->cap - b->len && !b->failed && b->limit == 0;
}

uint8_t *buf_reserve(struct buf *b, size_t n)
{
    if (has_room(b, n))
        return b->data + b->len;
    if (b->limit != 0 && (b->len > b->limit || n > b->limit - b->len))
        b->failed = true;
    if (b->failed)
        return NULL;
    if (n > BUF_LEN_MAX - b->len)
        exit_out_of_memory();
    grow(b, b->len + n);
    return b->data + b->len;
}

void buf_append(struct buf *b, const void *data, size_t len)
{
    if (len == 0)
        return;
    uint8_t *to = buf_reserve(b, len);
    if (to == NULL)
        return;
    memcpy(to, data, len);
    b->len += len;
}

void buf_puts(struct buf *b, const char *s)
{
    buf_append(b, s, strlen(s));
}

struct buf *buf_separate(struct buf *b, const char *separator)
{
    if (b->len > 0)
        buf_puts(b, separator);
    return b;
}

void buf_putc(struct buf *b, char c)
{
    if (has_room(b, 1))
        b->data[b->len++] = (uint8_t)c;
    else
        buf_append(b, &c, 1);
}

void buf_printf(struct buf *b, const char *fmt, ...)
{
    va_list args, args_copy;
    va_start(args, fmt);
    va_copy(args_copy, args);
    char *end = NULL;
    size_t room = 0;
    if (b->data != NULL) {
        end = (char *)b->data + b->len;
        room = b->cap - b->len;
    }
    int n = vsnprintf(end, room, fmt, args);
    if (n < 0) /* Our formats fail only if libc cannot allocate. */
        exit_out_of_memory();

    if (buf_reserve(b, (size_t)n) != NULL) {
        if ((size_t)n >= room)
            vsnprintf((char *)b->data + b->len, (size_t)n + 1, fmt, args_copy);
        b->len += (size_t)n;
    }
    va_end(args_copy);
    va_end(args);
}

void buf_consume(struct buf *b, size_t n)
{
    must(n <= b->len);
    if (n == 0)
        return;
    memmove(b->data, b->data + n, b->len - n);
    b->len -= n;
}

const char *buf_cstr(struct buf *b)
{
    if (b->data == NULL)
        return "";
    b->data[b->len] = '\0';
    return (const char *)b->data;
}

void buf_put_utf8(struct buf *b, const char *s)
{
    size_t len = strlen(s), n_copied = 0;
    for (size_t at = 0; at < len;) {
        size_t n = utf8_char_len((const uint8_t *)s + at, len - at);
        if (n == 0) {
            buf_append(b, s + n_copied, at - n_copied);
            buf_puts(b, UTF8_REPLACEMENT);
            n = 1;
            n_copied = at + 1;
        }
        at += n;
    }
    buf_append(b, s + n_copied, len - n_copied);
}

/* Returns the JSON escape sequence for a valid character of `len` bytes (RFC 8259 section 7), or NULL if it needs none.
 * All control characters are escaped, because a terminal may obey them. */
static const char *json_escape(const uint8_t *c, size_t len, char out[8])
{
    switch (c[0]) {
    case '"':
        return "\\\"";
    case '\\':
        return "\\\\";
    case '\n':
        return "\\n";
    case '\r':
        return "\\r";
    case '\t':
        return "\\t";
    default:
        if (!utf8_is_control(c, len))
            return NULL;
        snprintf(out, 8, "\\u%04x", (uint16_t)utf8_code_point(c, len));
        return out;
    }
}

/* Returns the length of the leading run of ASCII that needs no escaping. This usually covers the whole string. */
static size_t json_plain_len(const uint8_t *p, size_t len)
{
    size_t n = 0;
    while (n < len && p[n] >= 0x20 && p[n] < 0x7f && p[n] != '"' && p[n] != '\\')
        n++;
    return n;
}

static void put_json_string(struct buf *b, const char *s, size_t len, bool keeps_bytes)
{
    const uint8_t *p = (const uint8_t *)s;
    char hex[8];
    buf_putc(b, '"');
    for (size_t i = 0, n; i < len; i += n) {
        n = json_plain_len(p + i, len - i);
        if (n > 0) {
            buf_append(b, p + i, n);
            continue;
        }

        n = utf8_char_len(p + i, len - i);
        if (n == 0) {
            if (keeps_bytes)
                buf_printf(b, "\\uef%02x", p[i]);
            else
                buf_puts(b, UTF8_REPLACEMENT);
            n = 1;
            continue;
        }

        const char *escaped = json_escape(p + i, n, hex);
        if (escaped != NULL)
            buf_puts(b, escaped);
        else
            buf_append(b, p + i, n);
    }
    buf_putc(b, '"');
}

void buf_json_string(struct buf *b, const char *s, size_t len)
{
    if (json_plain_len((const uint8_t *)s, len) < len) {
        put_json_string(b, s, len, false);
        return;
    }
    uint8_t *to = buf_reserve(b, len + 2);
    if (to == NULL)
        return;
    to[0] = to[len + 1] = '"';
    memcpy(to + 1, s, len);
    b->len += len + 2;
}

void buf_json_bytes(struct buf *b, const char *s)
{
    put_json_string(b, s, strlen(s), true);
}
