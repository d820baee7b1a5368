/* Instance addresses, which are IP addresses or a host name, and the address sets that host names resolve to. */
#ifndef SPEC_ADDRESS_H
#define SPEC_ADDRESS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

#define HOST_NAME_LEN_MAX  253 /* Excluding the final dot (RFC 1035 section 2.3.4). */
#define HOST_ADDRESSES_MAX 8   /* Per address family. Further addresses are dropped. */
#define HOST_WEIGHT_UNIT   840 /* Divisible by every number of addresses, so that they share a weight exactly. */

/* Validates a host name. Labels consist of letters and digits, with '-' and '_' allowed inside. The last label must not
 * be numeric, so that a mistyped IP address is not accepted as a name (RFC 1123 section 2.1). */
bool host_name_is_valid(const char *name);

/* Returns whether connecting to this IP address or host name, such as "::1" or "localhost", stays on the host. */
bool host_is_loopback(const char *host);

struct address {
    bool has_v4, has_v6;
    uint8_t v4[4], v6[16];
    const char *host; /* Points to the parsed string if it is a host name, otherwise NULL. */
};

/* Parses an IPv4 address, an IPv6 address, a comma-separated pair of both, or a host name. Returns 0 or ERR_BADARG. */
int address_parse(const char *text, struct address *out, struct err *e) MUST_CHECK;

/* A sorted set of addresses. Zero it before use, so that two sets can be compared with memcmp. */
struct host_addresses {
    uint8_t n_v4, n_v6;
    uint8_t v4[HOST_ADDRESSES_MAX][4];
    uint8_t v6[HOST_ADDRESSES_MAX][16];
};

/* Adds an address if it is usable for unicast. A full set keeps the lowest addresses, which keeps it stable. */
void host_addresses_add(struct host_addresses *a, bool is_v6, const uint8_t *address);

#define IP_ADDRESS_TEXT_MAX 46 /* INET6_ADDRSTRLEN */
/* Formats the i-th address, counting IPv4 addresses first. Returns `out`, or NULL if `i` is out of range. */
char *host_addresses_text(const struct host_addresses *a, unsigned i, char out[IP_ADDRESS_TEXT_MAX]);

static inline bool host_addresses_has_any(const struct host_addresses *a) /* True if there is an IP address. */
{
    return a->n_v4 + a->n_v6 > 0;
}

#endif
