/* Wire format of the forwarder: builds upstream queries, matches responses, and writes locally generated responses.
 *
 * An upstream query has the client's question, its RD, AD and CD flags and, if the client used EDNS, an OPT record with
 * its DO bit. The rest of the client's OPT record is hop-by-hop and is dropped (RFC 6891 section 6.1.1).
 *
 * Names are kept in lower case, so that case variants are coalesced. Otherwise each variant would be another upstream
 * query and another chance to spoof a response. Each client's letter case is restored in its response. */
#ifndef FORWARD_WIRE_H
#define FORWARD_WIRE_H

#include "dns/name.h"
#include "dns/query.h"
#include "dns/wire.h"

#define FORWARD_QUERY_MAX (DNS_HEADER_LEN + DNS_NAME_MAX + 4 + DNS_OPT_LEN)

struct forward_query {
    uint16_t len, end;                /* `end` is the offset after the question; it is below `len` if an OPT follows. */
    bool is_tcp;                      /* The client used TCP, so the query is forwarded over TCP. */
    uint8_t bytes[FORWARD_QUERY_MAX]; /* The query in wire format, with ID 0. */
};

static inline uint8_t forward_query_name_len(const struct forward_query *q)
{
    return (uint8_t)(q->end - DNS_HEADER_LEN - 4);
}
static inline uint16_t forward_query_type(const struct forward_query *q)
{
    return wire_get16(q->bytes + q->end - 4);
}
/* Builds the upstream query from the client's `packet` and its parsed form `q`. */
void forward_query_make(struct forward_query *out, const struct parsed_query *q, const uint8_t *packet, bool is_tcp);
/* Copies the query, clears RD and replaces the last `n` bytes of the name with `to`. Returns false if it is too
 * long. */
bool forward_query_rename(const struct forward_query *q, size_t n, const struct dns_name *to,
                          struct forward_query *out);
/* Adds an OPT record unless the query has one. */
void forward_query_add_opt(struct forward_query *q);
bool forward_query_equal(const struct forward_query *a, const struct forward_query *b);
/* Copies the query to `out` and randomises the letter case of its name from `seed`. A seed of 0 keeps lower case. */
void forward_query_mix_case(const struct forward_query *q, uint64_t seed, uint8_t out[FORWARD_QUERY_MAX]);

/* The letter case of a client's query name, which forward_case_save extracts from the client's packet. */
struct forward_case {
    uint64_t upper[DNS_NAME_MAX / 64 + 1]; /* One bit per byte of the name, set for an upper-case letter. */
};
struct forward_case forward_case_save(const struct forward_query *q, const uint8_t *packet);
/* Restores the client's case in the question of a response, and thus in all names that are compressed against it. */
void forward_case_restore(const struct forward_case *s, const struct forward_query *q, uint8_t *packet);

static inline bool forward_is_truncated(const uint8_t *packet)
{
    return (wire_get16(packet + 2) & DNS_TC) != 0;
}
static inline bool forward_is_address(uint16_t type, uint16_t rdata_len) /* True for a valid A or AAAA record. */
{
    return (type == DNS_A && rdata_len == 4) || (type == DNS_AAAA && rdata_len == 16);
}
static inline void forward_set_flags(uint8_t *packet, uint16_t flags) /* Replaces RD and RA. */
{
    wire_put16(packet + 2, (uint16_t)((wire_get16(packet + 2) & ~(DNS_RD | DNS_RA)) | flags));
}
/* Compares two names of `len` bytes, ignoring case. */
bool forward_name_equal(const uint8_t *a, const uint8_t *b, size_t len);
/* Returns the size of the OPT record that ends the response, or 0 if there is none. */
size_t forward_opt_len(const uint8_t *packet, size_t len);
/* Returns true and sets RA if `packet` is a response to the question of `q`. Unless `seed` is 0, the name must have
 * exactly the randomised case that was sent. */
bool forward_match_response(const struct forward_query *q, uint64_t seed, uint8_t *packet, size_t len);
/* Returns true for an error response without a question, as servers send if they deny access or do not support EDNS. */
bool forward_is_bare_error(const uint8_t *packet, size_t len);
/* Returns true if the answer section has records beyond a CNAME chain, or the CNAME that was queried. */
bool forward_has_records(const uint8_t *packet, size_t len);
#define FORWARD_ANY_EDE (-1)
/* Returns the info code of the response's first Extended DNS Error that matches `wanted`, or -1 if there is none. */
int forward_ede(const uint8_t *packet, size_t len, int wanted);
/* Appends an EDNS option to the response's trailing OPT record and returns the new length. Leaves the response
 * unchanged if there is no such record or the option does not fit. */
size_t forward_add_option(uint8_t *packet, size_t len, size_t cap, const uint8_t *option, size_t option_len);

/* forward_write_status writes a response without records and returns its length. `out` must hold DNS_UDP_MIN bytes. */
enum forward_status_flags { FORWARD_TRUNCATED = DNS_TC, FORWARD_AUTHORITATIVE = DNS_AA };
struct forward_status {
    uint16_t rcode, flags;
    int ede; /* Extended DNS Error code, or -1 for none. */
};
size_t forward_write_status(const struct forward_query *q, const struct forward_status *status, uint8_t *out);

enum local_zone_kind {
    LOCAL_LOOPBACK, /* The apex and all names below it resolve to the loopback address. */
    LOCAL_NXDOMAIN, /* The apex and all names below it are NXDOMAIN. */
    LOCAL_PARENT,   /* Only the apex exists. NXDOMAIN there would hide served domains below it (RFC 8020). */
    LOCAL_EMPTY,    /* An empty reverse zone, with records only at the apex. */
};

struct forward_local_zone {
    enum local_zone_kind kind;
    const char *domain; /* In wire format. The string's NUL is the root label. */
};

/* Returns the special-use zone (RFC 6761, 6762, 6303, 7686) of the query name, or NULL. Sets `*at` to the offset of the
 * zone apex within the name. These zones are answered locally instead of being sent to public resolvers. */
const struct forward_local_zone *forward_local_find(const struct forward_query *q, size_t *at);
/* Writes the response for a result of forward_local_find to `out` (DNS_UDP_MIN bytes). Returns its length. */
size_t forward_write_local(const struct forward_query *q, const struct forward_local_zone *zone, size_t at,
                           uint8_t *out);

#endif
