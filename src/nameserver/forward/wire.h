/* Wire format of the forwarder: builds upstream queries, matches responses, and writes locally generated responses.
 *
 * An upstream query has the client's question, its RD, AD and CD flags and, if the client used EDNS, an OPT record with
 * its DO bit. The rest of the client's OPT record is hop-by-hop and is dropped (RFC 6891 section 6.1.1).
 *
 * Names are kept in lower case, so that case variants are coalesced. Otherwise each variant would be another upstream
 * query and another chance to spoof a response. Each client's letter case is restored in its response. */
#ifndef NAMESERVER_FORWARD_WIRE_H
#define NAMESERVER_FORWARD_WIRE_H

#include "dns/header.h"
#include "dns/query.h"
#include "dns/search_suffix.h"
#include "dns/records.h"

#define FORWARD_QUERY_MAX (DNS_HEADER_LEN + DNS_NAME_MAX + DNS_QUESTION_FIXED + DNS_OPT_LEN)

#define FORWARD_OPT_FLAGS_AT 7 /* Offset of the flags, which include DO, in an OPT record. */
#define FORWARD_EDE_LEN      6 /* Size of an EDE option without text: option code, length and info code. */
#define FORWARD_NO_EDE       (-1)

struct forward_query {
    uint16_t len, end; /* `end` is the offset after the question; it is below `len` if an OPT follows. */
    bool is_tcp;       /* The client used TCP, so the query is forwarded over TCP. */
    bool is_live;      /* Selects the cache entry of a live route. A new query has it clear. */
    bool is_backup;    /* With is_live: that entry is only a backup; see forward_keeps_backups. */
    bool is_test;      /* The name is sent in the spelling of dns/test_spelling.h, as the client has sent it. */
    uint8_t bytes[FORWARD_QUERY_MAX]; /* The query in wire format, with ID 0. */
};

static inline const uint8_t *forward_query_name(const struct forward_query *q)
{
    return q->bytes + DNS_HEADER_LEN;
}
static inline bool forward_query_has_opt(const struct forward_query *q)
{
    return q->len > q->end;
}
static inline uint8_t forward_query_name_len(const struct forward_query *q)
{
    return (uint8_t)(q->end - DNS_HEADER_LEN - DNS_QUESTION_FIXED);
}
static inline uint16_t forward_query_type(const struct forward_query *q)
{
    return wire_get16(q->bytes + q->end - DNS_QUESTION_FIXED);
}
struct dns_name forward_query_copy_name(const struct forward_query *q);
/* Builds the upstream query from the client's `packet` and its parsed form `q`. */
void forward_query_make(struct forward_query *out, const struct parsed_query *q, const uint8_t *packet, bool is_tcp);
/* Copies the query, clears RD and replaces the last `suffix_len` bytes of the name with `to`. Returns false if the
 * name becomes too long. */
bool forward_query_rename(const struct forward_query *q, size_t suffix_len, const struct dns_name *to,
                          struct forward_query *out);
/* Adds an OPT record unless the query has one. */
void forward_query_add_opt(struct forward_query *q);
/* Removes the OPT record, if any. */
void forward_query_remove_opt(struct forward_query *q);
bool forward_query_equal(const struct forward_query *a, const struct forward_query *b);
/* Copies the query to `out` and randomises the letter case of its name from `seed`. A seed of 0 keeps lower case,
 * except for a test. */
void forward_query_mix_case(const struct forward_query *q, uint64_t seed, uint8_t out[FORWARD_QUERY_MAX]);

/* The letter case of a client's query name, which forward_case_save extracts from the client's packet. */
struct forward_case {
    uint64_t upper[DNS_NAME_MAX / 64 + 1]; /* One bit per byte of the name, set for an upper-case letter. */
};
/* Returns which letters of the query name are in upper case in the client's `packet`. */
struct forward_case forward_case_save(const struct forward_query *q, const uint8_t *packet);
/* Restores the client's case in the question of a response, and thus in all names that are compressed against it. */
void forward_case_restore(const struct forward_case *saved, const struct forward_query *q, uint8_t *packet);

static inline bool forward_is_truncated(const uint8_t *packet)
{
    return dns_has_flag(packet, DNS_TC);
}
static inline bool forward_is_conclusive(const uint8_t *packet) /* True if the response says whether the name exists. */
{
    return dns_rcode(packet) == DNS_NOERROR || dns_rcode(packet) == DNS_NXDOMAIN;
}
static inline bool forward_is_server_error(uint16_t rcode) /* True if another server might do better. */
{
    return rcode == DNS_FORMERR || rcode == DNS_SERVFAIL || rcode == DNS_NOTIMP || rcode == DNS_REFUSED;
}
/* Returns true for an empty response from a server that is neither authoritative nor recursive. glibc and Go then ask
 * their next name server. The OPT record that the query asks for does not count. */
static inline bool forward_is_lame(const struct forward_query *q, const uint8_t *packet)
{
    bool has_no_flags = (dns_flags(packet) & (DNS_AA | DNS_TC | DNS_RA | DNS_RCODE_MASK)) == 0;
    return has_no_flags && dns_answer_count(packet) == 0 && dns_additional_count(packet) <= forward_query_has_opt(q);
}
static inline bool forward_is_address(uint16_t type, uint16_t rdata_len) /* True for a valid A or AAAA record. */
{
    return (type == DNS_A && rdata_len == 4) || (type == DNS_AAAA && rdata_len == 16);
}
static inline void forward_set_recursion_flags(uint8_t *packet, uint16_t flags) /* Replaces RD and RA. */
{
    dns_clear_flags(packet, DNS_RD | DNS_RA);
    dns_set_flags(packet, flags);
}
/* Compares two names of `len` bytes, ignoring case. */
bool forward_name_equal(const uint8_t *a, const uint8_t *b, size_t len);
/* Returns the size of the OPT record that ends the response, or 0 if there is none. */
size_t forward_opt_len(const uint8_t *packet, size_t len);
/* Removes the OPT record that ends the response, if there is one, and returns the new length. */
size_t forward_remove_opt(uint8_t *packet, size_t len);
/* Returns true if `packet` is a response to the question of `q`. Unless `seed` is 0, the name must have
 * exactly the randomised case that was sent. */
bool forward_match_response(const struct forward_query *q, uint64_t seed, const uint8_t *packet, size_t len);
/* Returns true for an error response without a question, as servers send if they deny access or do not support EDNS. */
bool forward_is_bare_error(const uint8_t *packet, size_t len);
/* Returns true if the answer section has data: its last record is not a CNAME, or the query type is CNAME. Returns
 * false if the section is empty or malformed. */
bool forward_has_records(const uint8_t *packet, size_t len);
#define FORWARD_ANY_EDE (-1)
/* Returns the info code of the response's first Extended DNS Error that matches `wanted`, or FORWARD_NO_EDE. */
int forward_ede(const uint8_t *packet, size_t len, int wanted);
/* Appends an EDNS option to the response's trailing OPT record and returns the new length. Leaves the response
 * unchanged if there is no such record or the option does not fit. */
size_t forward_add_option(uint8_t *packet, size_t len, size_t cap, const uint8_t *option, size_t option_len);
/* Removes cookies and any malformed option from the response's trailing OPT record, and returns the new length. */
size_t forward_remove_cookie(uint8_t *packet, size_t len);
/* Appends a cookie option, for which there is room beyond `limit`, and returns the new length. A client that expects a
 * cookie rejects a response without one, so this adds the OPT record if the upstream has omitted it. */
size_t forward_add_cookie(uint8_t *packet, size_t len, size_t limit, const uint8_t option[COOKIE_OPTION_LEN]);
/* Limits the TTLs of an untrusted response, whose question ends at `question_end`, to a day. That of an SOA in the
 * authority section, which is how long a denial is cached, is limited to its MINIMUM and to an hour. A TTL with the top
 * bit set becomes 0 (RFC 2181 section 8). Stops at a malformed record. */
void forward_cap_ttls(uint8_t *packet, size_t len, size_t question_end);
void forward_clear_ttls(uint8_t *packet, size_t len, size_t question_end); /* The same, but all become 0. */

/* ── generated responses: `out` must hold DNS_UDP_MIN bytes, and the result is the length ── */

struct forward_status {
    uint16_t rcode, flags;
    int ede; /* Extended DNS Error code, or FORWARD_NO_EDE. */
};
/* Writes a response without records to `out` and returns its length. FORMERR also omits the OPT record. */
size_t forward_write_status(const struct forward_query *q, const struct forward_status *status, uint8_t *out);

/* Writes a response with `rcode` and no records to `out`, and returns its length. `ede` is an Extended DNS Error code
 * or FORWARD_NO_EDE. */
size_t forward_write_error(const struct forward_query *q, uint16_t rcode, int ede, uint8_t *out);
/* Writes NXDOMAIN to `out` and returns its length, if the query is for a service's name followed by a search domain.
 * Otherwise returns 0, as it does if the route to the name, whose domain has `route_len` bytes, begins before that
 * search domain. */
size_t forward_deny_search_suffix(const struct forward_query *q, const struct private_domains *domains,
                                  size_t route_len, uint8_t *out);
/* Writes an empty response with TC, which makes the client retry over TCP, to `out`. Returns its length. */
size_t forward_write_truncated(const struct forward_query *q, uint8_t *out);

/* Writes the header and the question of a response to `out`, with QR, RA and `flags`, which includes the RCODE. Returns
 * a writer for the records. The caller adds them and their count, and then calls forward_response_end. */
struct wire_writer forward_response_begin(const struct forward_query *q, uint16_t flags, uint8_t *out);
/* Completes a response from forward_response_begin and returns its length. If the query has an OPT record, appends one,
 * with the Extended DNS Error `ede` unless that is FORWARD_NO_EDE. */
size_t forward_response_end(const struct forward_query *q, int ede, uint8_t *out, struct wire_writer *w);
/* Writes the part of a record that precedes its RDATA. The owner is a pointer to offset `owner_at`. */
void forward_write_record_head(struct wire_writer *w, size_t owner_at, uint16_t type, uint32_t ttl_s, size_t rdata_len);

#endif
