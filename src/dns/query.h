/* The question of a query packet, read once: what is asked, how large an answer may be, and the name folded both ways.
 */
#ifndef DNS_QUERY_H
#define DNS_QUERY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dns/cookie.h"
#include "dns/proto.h"

enum question_extra {                              /* options that the answer's OPT may get beside what its name says */
                      QUESTION_KEEPALIVE = 1 << 0, /* the client sent RFC 7828 */
                      QUESTION_STALE = 1 << 1,     /* not of the packet: what is answered may be out of date */
                      QUESTION_COOKIE = 1 << 2,    /* the client sent RFC 7873 */
                      QUESTION_SUBNET = 1 << 3,    /* the client sent RFC 7871 */
};

/* RFC 7871 section 6: family, source prefix length, scope prefix length, address. */
#define SUBNET_SOURCE_AT  2
#define SUBNET_SCOPE_AT   3
#define SUBNET_ADDRESS_AT 4
#define SUBNET_MAX        (SUBNET_ADDRESS_AT + 16)

struct question {
    uint16_t flags; /* of the query's header */
    uint16_t type, class;
    /* Offset behind the question; 0: there is none that could be read, or none at all in a query that is not malformed:
     * it asks for a cookie. */
    uint16_t end;
    uint16_t tsig_at, tsig_len; /* its record, checked in form; 0: none */
    uint16_t udp_size;          /* as the client's OPT says; 0 without one */
    uint8_t edns_version;
    bool is_malformed; /* FORMERR */
    bool has_opt, is_do;
    uint8_t extras; /* enum question_extra */
    uint8_t name_len;
    uint8_t exact[DNS_NAME_MAX + 1], loose[DNS_NAME_MAX + 1]; /* with zeros up to a multiple of HASH_BLOCK */
    /* With QUESTION_COOKIE. */
    uint8_t cookie_len;
    uint8_t cookie[COOKIE_LEN]; /* of any other length only the client's part */
    /* With QUESTION_SUBNET: the option, whose scope becomes that of the answer. */
    uint8_t subnet_len; /* more than SUBNET_MAX: too much */
    uint8_t subnet[SUBNET_MAX];
};

/* Bytes of an answer over UDP at most. */
static inline size_t question_udp_limit(const struct question *q)
{
    size_t limit = q->udp_size > DNS_UDP_MIN ? q->udp_size : DNS_UDP_MIN;
    return limit < DNS_UDP_MAX ? limit : DNS_UDP_MAX;
}

/* `packet` has at least a header, in a buffer of `cap` >= len bytes. Everything in `q` but names and cookie is set; the
 * names only if q->end is not 0. */
void question_read(struct question *q, const uint8_t *packet, size_t len, size_t cap);
/* Is the subnet that the client sent one, as section 6 of its RFC has it? */
bool question_subnet_is_sound(const struct question *q);
/* Writes the query again behind the question, which is still there: an OPT with the cookie and the subnet. Returns its
 * length, at most ANSWER_AGAIN_MAX. */
size_t question_write(const struct question *q, uint8_t *packet, size_t cap);
/* Folds a name of `len` bytes in wire form into q's arrays: for the links of a CNAME chain. It stands in a buffer of
 * which `cap` >= len bytes are left. */
void question_fold(struct question *q, const uint8_t *name, size_t len, size_t cap);

#endif
