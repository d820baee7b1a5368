/* Accepts only the canonical reverse name of an address. Leading zeros and partial addresses are rejected. */
#include "dns/reverse.h"

static const uint8_t v4_suffix[] = "\7in-addr\4arpa", v6_suffix[] = "\3ip6\4arpa"; /* The NUL is the root label. */

#define V6_DIGITS 32

/* Parses a label of 1 to 3 decimal digits. Returns its size including the length byte, or 0 if it is invalid. */
static size_t read_octet(const uint8_t *label, uint8_t *out)
{
    unsigned n = 0, len = label[0];
    if (len < 1 || len > 3 || (len > 1 && label[1] == '0'))
        return 0;
    for (unsigned i = 1; i <= len; i++) {
        if (label[i] < '0' || label[i] > '9')
            return 0;
        n = n * 10 + (label[i] - '0');
    }
    *out = (uint8_t)n;
    return n <= UINT8_MAX ? len + 1 : 0;
}

static bool read_digit(const uint8_t *label, uint8_t *out)
{
    static const char digits[] = "0123456789abcdef";
    const char *at = label[0] == 1 ? memchr(digits, label[1], sizeof(digits) - 1) : NULL;
    *out = at != NULL ? (uint8_t)(at - digits) : 0;
    return at != NULL;
}

size_t reverse_parse(const uint8_t *name, size_t len, uint8_t address[REVERSE_ADDRESS_MAX])
{
    if (len == 2 * V6_DIGITS + sizeof(v6_suffix) && memcmp(name + 2 * V6_DIGITS, v6_suffix, sizeof(v6_suffix)) == 0) {
        for (size_t i = 0; i < V6_DIGITS; i += 2) {
            uint8_t low, high;
            if (!read_digit(name + 2 * i, &low) || !read_digit(name + 2 * i + 2, &high))
                return 0;
            address[15 - i / 2] = (uint8_t)(high << 4 | low);
        }
        return 16;
    }
    size_t at = 0;
    for (int i = 3; i >= 0 && at + sizeof(v4_suffix) < len; i--) {
        size_t n = read_octet(name + at, &address[i]);
        if (n == 0)
            return 0;
        at += n;
        if (i == 0 && len - at == sizeof(v4_suffix) && memcmp(name + at, v4_suffix, sizeof(v4_suffix)) == 0)
            return 4;
    }
    return 0;
}
