/* Parses a DNS query in one pass: its question, its EDNS options, and the normalized forms of its name. */
#ifndef DNS_QUERY_H
#define DNS_QUERY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/minmax.h"
#include "dns/cookie.h"
#include "dns/proto.h"

/* Flags that may add EDNS options to the response. */
enum query_extra {
    QUERY_KEEPALIVE = 1 << 0, /* The query has a TCP keepalive option (RFC 7828). */
    QUERY_STALE = 1 << 1,     /* Set by the server, not the parser: the answer may be stale. */
    QUERY_COOKIE = 1 << 2,    /* The query has a cookie option (RFC 7873). */
    QUERY_SUBNET = 1 << 3,    /* The query has a client subnet option (RFC 7871). */
    QUERY_NSID = 1 << 4,      /* The query requests the name server identifier (RFC 5001). */
    QUERY_WILDCARD = 1 << 5,  /* Set by the server: a wildcard has answered for an unknown service. */
    QUERY_UNTRUSTED = 1 << 6, /* Set by the server: the client subnet must not select a region. */
    QUERY_NARROWED = 1 << 7,  /* Set by the server: load balancing has omitted addresses. */
};

/* Offsets in the client subnet option (RFC 7871 section 6): family, source prefix, scope prefix, address. */
#define SUBNET_SOURCE_AT  2
#define SUBNET_SCOPE_AT   3
#define SUBNET_ADDRESS_AT 4
#define SUBNET_MAX        (SUBNET_ADDRESS_AT + 16)

struct parsed_query {
    uint16_t flags; /* Header flags. */
    uint16_t type, class;
    /* Offset of the end of the question section. It is 0 if the question is malformed, or if a valid query has no
     * question because it only requests a cookie. */
    uint16_t end;
    uint16_t tsig_at, tsig_len; /* Offset and length of a well-formed TSIG record, or 0 if absent. */
    uint16_t udp_size;          /* EDNS UDP payload size, or 0 without an OPT record. */
    uint8_t edns_version;
    bool is_malformed; /* The response must be FORMERR. */
    bool has_opt, is_do;
    uint8_t extras; /* Bit mask of enum query_extra. */
    uint8_t name_len;
    /* QNAME in both normalized forms (see dns/name.h), zero-padded to a multiple of HASH_BLOCK. */
    uint8_t exact[DNS_NAME_MAX + 1], loose[DNS_NAME_MAX + 1];
    /* The cookie option. Valid only if QUERY_COOKIE is set. */
    uint8_t cookie_len;
    uint8_t cookie[COOKIE_LEN]; /* Holds only the client cookie unless cookie_len is COOKIE_LEN. */
    /* The client subnet option, valid if QUERY_SUBNET is set. Its scope is overwritten with that of the response. */
    uint8_t subnet_len; /* Greater than SUBNET_MAX if the option was too long. */
    uint8_t subnet[SUBNET_MAX];
};

#define TSIG_FIXED       16 /* TSIG RDATA bytes after the algorithm name, with empty MAC and Other Data. */
#define QUERY_BADKEY_MAX (2 * DNS_NAME_MAX + DNS_RR_FIXED + TSIG_FIXED)

/* Returns the maximum size in bytes of a UDP response to this query. */
static inline size_t query_udp_limit(const struct parsed_query *q)
{
    size_t limit = MAX(q->udp_size, DNS_UDP_MIN);
    return MIN(limit, DNS_UDP_MAX);
}

/* Parses `packet`, which holds at least a DNS header, in a buffer of `cap` >= len bytes. Errors set q->is_malformed.
 * The names are valid only if q->end is not 0. */
void query_parse(struct parsed_query *q, const uint8_t *packet, size_t len, size_t cap);
/* Returns whether the client subnet option is valid according to RFC 7871 section 6. */
bool query_subnet_is_valid(const struct parsed_query *q);
/* Rebuilds the query in `packet`, whose question section must be intact: resets the record counts and restores the OPT
 * record with the client cookie, subnet and NSID. Returns its length. */
size_t query_rebuild(const struct parsed_query *q, uint8_t *packet, size_t cap);
/* Writes the unsigned TSIG record with error BADKEY that rejects the signed query in `packet`. Returns its length. */
size_t query_badkey_record(const struct parsed_query *q, const uint8_t *packet, uint8_t record[QUERY_BADKEY_MAX]);
/* Stores both normalized forms of a wire-format name in `q`; used to follow a CNAME chain. `cap` >= len is the number
 * of readable bytes at `name`. */
void query_fold(struct parsed_query *q, const uint8_t *name, size_t len, size_t cap);

#endif
