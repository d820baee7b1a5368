/* Validates and decodes UTF-8. The table lists the valid byte sequences of RFC 3629 section 4. The range of the second
 * byte excludes overlong encodings (lead bytes E0 and F0), surrogates (ED) and values above U+10FFFF (F4). */
#include "base/text/utf8.h"

#include <string.h>

#include "base/array.h"

static const struct utf8_row {
    uint8_t lead_min, lead_max;
    uint8_t second_min, second_max;
    uint8_t len;
} utf8_rows[] = {
    {0xc2, 0xdf, 0x80, 0xbf, 2}, {0xe0, 0xe0, 0xa0, 0xbf, 3}, {0xe1, 0xec, 0x80, 0xbf, 3}, {0xed, 0xed, 0x80, 0x9f, 3},
    {0xee, 0xef, 0x80, 0xbf, 3}, {0xf0, 0xf0, 0x90, 0xbf, 4}, {0xf1, 0xf3, 0x80, 0xbf, 4}, {0xf4, 0xf4, 0x80, 0x8f, 4},
};

size_t utf8_char_len(const uint8_t *s, size_t len)
{
    if (len == 0)
        return 0;
    if (s[0] < 0x80)
        return 1;
    for (size_t i = 0; i < ARRAY_LEN(utf8_rows); i++) {
        const struct utf8_row *r = &utf8_rows[i];
        if (s[0] < r->lead_min || s[0] > r->lead_max)
            continue;
        if (len < r->len || s[1] < r->second_min || s[1] > r->second_max)
            return 0;
        for (size_t k = 2; k < r->len; k++)
            if ((s[k] & 0xc0) != 0x80)
                return 0;
        return r->len;
    }
    return 0;
}

int utf8_fit(const char *text, size_t max)
{
    size_t len = strnlen(text, max);
    while (len > 0 && ((uint8_t)text[len] & 0xc0) == 0x80) /* a continuation byte */
        len--;
    return (int)len;
}

uint32_t utf8_code_point(const uint8_t *s, size_t len)
{
    if (len == 1)
        return s[0];
    uint32_t point = s[0] & (0x7fU >> len);
    for (size_t k = 1; k < len; k++)
        point = point << 6 | (s[k] & 0x3fU);
    return point;
}

bool utf8_is_control(const uint8_t *s, size_t len)
{
    static const struct {
        uint32_t first, last;
    } ranges[] = {{0, 0x1f}, {0x7f, 0x9f}, {0x61c, 0x61c}, {0x200e, 0x200f}, {0x2028, 0x202e}, {0x2066, 0x2069}};
    uint32_t point = utf8_code_point(s, len);
    for (size_t i = 0; i < ARRAY_LEN(ranges) && point >= ranges[i].first; i++)
        if (point <= ranges[i].last)
            return true;
    return false;
}

bool utf8_shorten_replacements(char *text)
{
    char *out = text;
    while (*text != '\0') {
        if (strncmp(text, UTF8_REPLACEMENT, strlen(UTF8_REPLACEMENT)) == 0) {
            *out++ = '?';
            text += strlen(UTF8_REPLACEMENT);
        } else {
            *out++ = *text++;
        }
    }
    *out = '\0';
    return out != text;
}
