#include "base/text/number.h"

#include "base/text/ascii.h"

static size_t count_digits(const char *text)
{
    size_t n = 0;
    while (ascii_is_digit(text[n]))
        n++;
    return n;
}

bool number_parse_bytes(const void *text, size_t len, uint64_t min, uint64_t max, uint64_t *out)
{
    const char *digits = text;
    uint64_t n = 0;
    for (size_t i = 0; i < len; i++) {
        if (!ascii_is_digit(digits[i]))
            return false;
        if (__builtin_mul_overflow(n, 10, &n) || __builtin_add_overflow(n, digits[i] - '0', &n))
            return false;
    }
    if (len == 0 || n < min || n > max)
        return false;
    *out = n;
    return true;
}

bool number_parse(const char *text, uint64_t min, uint64_t max, uint64_t *out)
{
    return number_parse_bytes(text, strlen(text), min, max, out);
}

bool number_parse_u16(const char *text, uint16_t min, uint16_t *out)
{
    uint64_t n;
    if (strlen(text) > strlen("65535") || !number_parse(text, min, UINT16_MAX, &n))
        return false;
    *out = (uint16_t)n;
    return true;
}

uint64_t number_or(const char *text, uint64_t max, uint64_t fallback)
{
    uint64_t n = fallback;
    if (text != NULL)
        number_parse(text, 0, max, &n);
    return n;
}

bool number_scan(const char **at, uint64_t max, uint64_t *out)
{
    size_t len = count_digits(*at);
    if (!number_parse_bytes(*at, len, 0, max, out))
        return false;
    *at += len;
    return true;
}

uint64_t number_at_start(const char *text)
{
    uint64_t n = ascii_is_digit(*text) ? UINT64_MAX : 0;
    number_scan(&text, UINT64_MAX, &n);
    return n;
}

bool number_is_digits(const char *text)
{
    return text[0] != '\0' && text[count_digits(text)] == '\0';
}
