/* Parses reverse DNS names under in-addr.arpa (RFC 1035 section 3.5) and ip6.arpa (RFC 3596 section 2.5). */
#ifndef DNS_REVERSE_H
#define DNS_REVERSE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define REVERSE_ADDRESS_MAX 16

/* A quick test for possible reverse names: returns whether a lower-case wire-format name ends in "arpa". */
static inline bool reverse_is_arpa(const uint8_t *name, size_t len)
{
    return len >= sizeof("\4arpa") && memcmp(name + len - sizeof("\4arpa"), "\4arpa", 5) == 0;
}
/* Converts a lower-case wire-format reverse name to an address. Returns its length (4 or 16), or 0 for other names. */
size_t reverse_parse(const uint8_t *name, size_t len, uint8_t address[REVERSE_ADDRESS_MAX]);

#endif
