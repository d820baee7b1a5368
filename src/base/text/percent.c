#include "base/text/percent.h"

#include "base/text/ascii.h"

size_t percent_decode(const char *text, char *out, size_t size, bool *is_malformed)
{
    size_t len = 0;
    while (*text != '\0' && len + 1 < size) {
        char c = *text++;
        int byte = c == '%' ? ascii_hex_byte(text) : -1;
        if (byte >= 0) {
            c = (char)byte;
            text += 2;
        } else if (c == '%' && is_malformed != NULL) {
            *is_malformed = true;
        }
        out[len++] = c;
    }
    out[len] = '\0';
    return len;
}
