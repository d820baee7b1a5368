/* Converts between IP addresses and their reverse DNS names. Only the canonical name of an address is accepted. Leading
 * zeros and partial addresses are rejected. */
#include "config.h" /* _GNU_SOURCE */

#include "dns/reverse.h"

#include <fnmatch.h>
#include <stdio.h>

/* The NUL is the root label. */
static const uint8_t v4_suffix[] = "\7in-addr\4arpa";
static const uint8_t v6_suffix[] = "\3ip6\4arpa";

#define V6_DIGITS       32
#define DIGIT_LABEL_LEN 2 /* A length byte and a digit. */

bool reverse_is_zone(const char *domain)
{
    return fnmatch("*in-addr.arpa", domain, FNM_CASEFOLD) == 0 || fnmatch("*ip6.arpa", domain, FNM_CASEFOLD) == 0;
}

/* Parses a label of 1 to 3 decimal digits. Returns its size including the length byte, or 0 if it is invalid. */
static size_t read_octet(const uint8_t *label, uint8_t *out)
{
    unsigned len = label[0];
    if (len < 1 || len > 3)
        return 0;
    if (len > 1 && label[1] == '0')
        return 0;
    unsigned n = 0;
    for (unsigned i = 1; i <= len; i++) {
        if (label[i] < '0' || label[i] > '9')
            return 0;
        n = n * 10 + (label[i] - '0');
    }
    *out = (uint8_t)n;
    return n <= UINT8_MAX ? len + 1 : 0;
}

/* Returns the value of a label that is one lower-case hexadecimal digit, or -1 for any other label. */
static int digit_value(const uint8_t *label)
{
    static const char digits[] = "0123456789abcdef";
    if (label[0] != 1)
        return -1;
    const char *digit = memchr(digits, label[1], sizeof(digits) - 1);
    if (digit == NULL)
        return -1;
    return (int)(digit - digits);
}

/* Parses V6_DIGITS labels, the least significant first. Returns the length of the address, or 0. */
static size_t parse_v6(const uint8_t *name, uint8_t address[REVERSE_ADDRESS_MAX])
{
    for (int i = 15; i >= 0; i--) {
        int low = digit_value(name);
        int high = digit_value(name + DIGIT_LABEL_LEN);
        if (low < 0 || high < 0)
            return 0;
        address[i] = (uint8_t)(high << 4 | low);
        name += 2 * DIGIT_LABEL_LEN;
    }
    return 16;
}

/* Parses four octets, the least significant first, and the suffix. Returns the length of the address, or 0. */
static size_t parse_v4(const uint8_t *name, size_t len, uint8_t address[REVERSE_ADDRESS_MAX])
{
    size_t at = 0;
    for (int i = 3; i >= 0; i--) {
        if (at + sizeof(v4_suffix) >= len)
            return 0;
        size_t label_size = read_octet(name + at, &address[i]);
        if (label_size == 0)
            return 0;
        at += label_size;
    }
    bool has_suffix = len - at == sizeof(v4_suffix) && memcmp(name + at, v4_suffix, sizeof(v4_suffix)) == 0;
    return has_suffix ? 4 : 0;
}

size_t reverse_parse(const uint8_t *name, size_t len, uint8_t address[REVERSE_ADDRESS_MAX])
{
    const size_t digits_len = V6_DIGITS * DIGIT_LABEL_LEN;
    if (len == digits_len + sizeof(v6_suffix) && memcmp(name + digits_len, v6_suffix, sizeof(v6_suffix)) == 0)
        return parse_v6(name, address);
    return parse_v4(name, len, address);
}

char *reverse_format(const uint8_t *address, size_t len, char out[REVERSE_TEXT_MAX])
{
    char *end = out;
    for (size_t i = len; i-- > 0;)
        if (len == 4)
            end += sprintf(end, "%u.", address[i]);
        else
            end += sprintf(end, "%x.%x.", address[i] & 15, address[i] >> 4);
    strcpy(end, len == 4 ? "in-addr.arpa" : "ip6.arpa");
    return out;
}
