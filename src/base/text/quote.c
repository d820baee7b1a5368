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
        else
            buf_printf(out, *at >= ' ' && *at <= '~' ? "%c" : "\\x%02x", (unsigned char)*at);
    }
    buf_putc(out, '"');
}

size_t quote_span(const char *text)
{
    size_t len = 0;
    if (*text == '"')
        for (len = 1; text[len] != '\0' && text[len] != '"'; len++)
            len += text[len] == '\\' && text[len + 1] != '\0';
    return len + strcspn(text + len, " \t");
}

int quote_read(const char *text, char *out)
{
    bool is_quoted = *text == '"';
    const char *at = text + is_quoted, *end = text + quote_span(text), *letter;
    int len = 0;
    for (; at < end && !(is_quoted && *at == '"'); at++) {
        if (!is_quoted || *at != '\\') {
            out[len++] = *at;
        } else if (*++at == 'x' && ascii_hex_value(at[1]) >= 0 && ascii_hex_value(at[2]) >= 0) {
            out[len++] = (char)(ascii_hex_value(at[1]) * 16 + ascii_hex_value(at[2]));
            at += 2;
        } else if (*at != '\0' && (letter = strchr(letters, *at)) != NULL) {
            out[len++] = escaped[letter - letters];
        } else {
            return ERR_FORMAT;
        }
    }
    out[len] = '\0';
    return at + is_quoted == end ? len : ERR_FORMAT;
}
