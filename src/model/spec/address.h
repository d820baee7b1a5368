/* Instance addresses, which are IP addresses or a host name, and the address sets that host names resolve to. */
#ifndef MODEL_SPEC_ADDRESS_H
#define MODEL_SPEC_ADDRESS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

#define HOST_NAME_LEN_MAX  253 /* Excluding the final dot (RFC 1035 section 2.3.4). */
#define HOST_ADDRESSES_MAX 8   /* Per address family. Further addresses are dropped. */
#define HOST_WEIGHT_UNIT   840 /* Divisible by every number up to that, so that the addresses share a weight exactly. */

/* Validates a host name. Labels consist of letters and digits, with '-' and '_' allowed inside. The last label must not
 * be numeric, so that a mistyped IP address is not accepted as a name (RFC 1123 section 2.1). */
bool host_name_is_valid(const char *name);

/* Returns whether connecting to this IP address or host name, such as "::1" or "localhost", stays on the host. */
bool host_is_loopback(const char *host);

/* Returns whether two IP addresses agree in their first `n_bits` bits. */
bool address_has_prefix(const uint8_t *address, const uint8_t *prefix, unsigned n_bits);
/* If an IP address is link-local, multicast or that of a cloud's metadata service, returns the prefix length of that
 * restricted network. Otherwise returns -1. */
int address_restricted_bits(bool is_v6, const uint8_t *address);

struct address {
    bool has_v4, has_v6;
    uint8_t v4[4], v6[16];
    const char *host; /* Points to the parsed string if it is a host name, otherwise NULL. */
};

/* Parses an IPv4 address, an IPv6 address, a comma-separated pair of both, or a host name. Returns 0 or ERR_BADARG. */
int address_parse(const char *text, struct address *out, struct err *e) MUST_CHECK;
bool address_is_ip(const char *text); /* Returns true if address_parse accepts the text, and not as a host name. */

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

/* The addresses that an instance's host name stands for. All instances with that name share one immutable, reference
 * counted set. Only the control thread may change the count. */
struct address_set {
    const uint8_t (*v4)[4];
    const uint8_t (*v6)[16];
    uint16_t n_v4, n_v6;
    uint32_t ttl_max_s; /* Limits the TTL of the address records; UINT32_MAX for no limit. */
    uint32_t refs;
    bool is_service; /* The addresses are those of a service's instances, not those of one host. */
};

/* Returns a copy of `from` with one reference. The copy has its own addresses, which are sorted and distinct. */
struct address_set *address_set_new(const struct address_set *from);
struct address_set *address_set_ref(struct address_set *set); /* Returns `set`, which may be NULL. */
void address_set_unref(struct address_set *set);              /* Accepts NULL. */
/* Compares two results of address_set_new. Either may be NULL. */
bool address_set_is_equal(const struct address_set *a, const struct address_set *b);
/* Formats the i-th address, counting IPv4 addresses first. Returns `out`, or NULL if `i` is out of range. */
char *address_set_text(const struct address_set *set, unsigned i, char out[IP_ADDRESS_TEXT_MAX]);
uint64_t address_set_hash(const struct address_set *set, uint64_t seed);

static inline unsigned address_set_count(const struct address_set *set)
{
    return (unsigned)set->n_v4 + set->n_v6;
}

/* Returns the number of IPv4 addresses, or of IPv6 addresses if there are none. They come first in address_set_text. */
static inline unsigned address_set_count_preferred(const struct address_set *set)
{
    return set->n_v4 > 0 ? set->n_v4 : set->n_v6;
}

/* Returns a set that borrows the addresses of `a`, and has no reference count. */
static inline struct address_set address_set_of(const struct host_addresses *a)
{
    return (struct address_set){.v4 = a->v4, .v6 = a->v6, .n_v4 = a->n_v4, .n_v6 = a->n_v6, .ttl_max_s = UINT32_MAX};
}

#endif
