/* Reverse DNS names under in-addr.arpa (RFC 1035 section 3.5) and ip6.arpa (RFC 3596 section 2.5). */
#ifndef DNS_REVERSE_H
#define DNS_REVERSE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define REVERSE_ADDRESS_MAX 16
#define REVERSE_TEXT_MAX    (REVERSE_ADDRESS_MAX * 4 + sizeof("ip6.arpa"))

/* A quick test for possible reverse names: returns whether a lower-case wire-format name ends in "arpa". */
static inline bool reverse_is_arpa(const uint8_t *name, size_t len)
{
    return len >= sizeof("\4arpa") && memcmp(name + len - sizeof("\4arpa"), "\4arpa", 5) == 0;
}
/* Returns whether a domain, as text without a final dot, is in one of the two reverse trees. home.arpa is not. */
bool reverse_is_zone(const char *domain);
/* Converts a lower-case wire-format reverse name to an address. Returns its length (4 or 16), or 0 for other names. */
size_t reverse_parse(const uint8_t *name, size_t len, uint8_t address[REVERSE_ADDRESS_MAX]);
/* Formats the reverse name of an address of 4 or 16 bytes, without a final dot. Returns `out`. */
char *reverse_format(const uint8_t *address, size_t len, char out[REVERSE_TEXT_MAX]);

#endif
