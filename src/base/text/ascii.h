/* Character classes, prefixes and hexadecimal digits. Unlike those of <ctype.h>, the classes do not depend on the
 * locale and accept any char. */
#ifndef BASE_TEXT_ASCII_H
#define BASE_TEXT_ASCII_H

#include <stdbool.h>
#include <string.h>

static inline bool ascii_is_digit(int c) /* 0-9 */
{
    return c >= '0' && c <= '9';
}

static inline bool ascii_is_letter(int c) /* a-z or A-Z */
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

static inline bool ascii_is_alnum(int c) /* 0-9, a-z or A-Z */
{
    return ascii_is_digit(c) || ascii_is_letter(c);
}

static inline char ascii_to_lower(char c) /* Changes only A-Z. */
{
    if (c >= 'A' && c <= 'Z')
        return (char)(c - 'A' + 'a');
    return c;
}

/* Returns whether `text` starts with `prefix`. The comparison is case-sensitive. */
static inline bool ascii_has_prefix(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Returns the text after `prefix`, or NULL if it does not start with it. */
static inline const char *ascii_after_prefix(const char *text, const char *prefix)
{
    if (!ascii_has_prefix(text, prefix))
        return NULL;
    return text + strlen(prefix);
}

/* Returns the value of a hexadecimal digit, or -1 for any other character. */
static inline int ascii_hex_value(int c)
{
    if (ascii_is_digit(c))
        return c - '0';
    if (c >= 'a' && c <= 'f')
        return c - 'a' + 10;
    if (c >= 'A' && c <= 'F')
        return c - 'A' + 10;
    return -1;
}

/* Returns the value of two hexadecimal digits, or -1. Reads text[1] only if text[0] is a digit. */
static inline int ascii_hex_byte(const char *text)
{
    int high = ascii_hex_value(text[0]);
    if (high < 0)
        return -1;
    int low = ascii_hex_value(text[1]);
    if (low < 0)
        return -1;
    return high * 16 + low;
}

/* Writes `len` bytes as lowercase hexadecimal digits and a NUL. `out` must hold 2 * len + 1 bytes. */
static inline void ascii_to_hex(const void *data, size_t len, char *out)
{
    static const char digits[] = "0123456789abcdef";
    const unsigned char *bytes = data;
    for (size_t i = 0; i < len; i++) {
        out[2 * i] = digits[bytes[i] >> 4];
        out[2 * i + 1] = digits[bytes[i] & 0xf];
    }
    out[2 * len] = '\0';
}

#endif
