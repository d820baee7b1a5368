#include "base/text/quote.h"

#include <string.h>

#include "base/text/ascii.h"

static const char escaped[] = "\"\\\n\r\t", letters[] = "\"\\nrt";

void quote_write(struct buf *out, const char *text)
{
    const char *at = text;
    while (*at > ' ' && *at <= '~')
        at++;
    if (*at == '\0' && *text != '"') {
        buf_puts(out, text);
        return;
    }

    buf_putc(out, '"');
    for (at = text; *at != '\0'; at++) {
        const char *special = strchr(escaped, *at);
        if (special != NULL)
            buf_printf(out, "\\%c", letters[special - escaped]);
        else if (*at >= ' ' && *at <= '~')
            buf_putc(out, *at);
        else
            buf_printf(out, "\\x%02x", (unsigned char)*at);
    }
    buf_putc(out, '"');
}

size_t quote_span(const char *text)
{
    size_t len = 0;
    if (*text == '"') {
        for (len = 1; text[len] != '\0' && text[len] != '"'; len++) {
            bool starts_escape = text[len] == '\\' && text[len + 1] != '\0';
            if (starts_escape)
                len++;
        }
    }
    return len + strcspn(text + len, " \t");
}

/* Decodes the text after a backslash into *out. Returns the length of that text, or 0 if it is not a valid escape. */
static size_t read_escape(const char *text, char *out)
{
    if (*text == '\0')
        return 0;
    if (*text == 'x') {
        int byte = ascii_hex_byte(text + 1);
        if (byte < 0)
            return 0;
        *out = (char)byte;
        return strlen("xHH");
    }
    const char *letter = strchr(letters, *text);
    if (letter == NULL)
        return 0;
    *out = escaped[letter - letters];
    return 1;
}

int quote_read(const char *text, char *out)
{
    size_t span = quote_span(text);
    if (*text != '"') {
        memmove(out, text, span);
        out[span] = '\0';
        return (int)span;
    }

    const char *end = text + span;
    const char *at = text + 1;
    int len = 0;
    for (; at < end && *at != '"'; at++) {
        if (*at == '\\') {
            size_t escape_len = read_escape(at + 1, &out[len]);
            if (escape_len == 0)
                return ERR_FORMAT;
            at += escape_len;
        } else {
            out[len] = *at;
        }
        len++;
    }
    out[len] = '\0';

    bool ends_with_quote = at + 1 == end;
    if (!ends_with_quote)
        return ERR_FORMAT;
    return len;
}
