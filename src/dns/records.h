/* Reads the names and records of an untrusted DNS message, without allocating memory.
 *
 *     struct dns_records r = {.packet = packet, .len = len, .at = end_of_question};
 *     while (dns_records_next(&r))
 *         use(&r.owner, r.type, dns_records_rdata(&r), r.rdata_len);
 */
#ifndef DNS_RECORDS_H
#define DNS_RECORDS_H

#include "dns/name.h"

/* Decompresses the name at offset `at` (RFC 1035 section 4.1.4). Returns the offset after it, or 0 if it is invalid. */
size_t dns_read_name(const uint8_t *packet, size_t len, size_t at, struct dns_name *name);

enum dns_section { DNS_SECTION_ANSWER, DNS_SECTION_AUTHORITY, DNS_SECTION_ADDITIONAL };

struct dns_records { /* A cursor. Initialise `packet`, `len` and `at`, and zero the rest. */
    const uint8_t *packet;
    size_t len;
    size_t at;  /* Offset of the next record. */
    uint32_t n; /* Number of records read. The remaining members describe the latest one. */
    enum dns_section section;
    uint16_t type;
    uint16_t rdata_len;    /* The RDATA ends at `at`. */
    struct dns_name owner; /* In lower case. */
};

/* Reads the next record. Returns false after the last one, or at a malformed one. */
bool dns_records_next(struct dns_records *r);
static inline const uint8_t *dns_records_rdata(const struct dns_records *r)
{
    return r->packet + r->at - r->rdata_len;
}
/* Reads the target of the latest record, a CNAME or NS, in lower case. Returns false if it is malformed. */
bool dns_records_target(const struct dns_records *r, struct dns_name *target);
/* Returns true if the server of `zone` may send the latest record (RFC 5452 section 6): it is OPT, or its owner is in
 * that zone. */
bool dns_records_is_in(const struct dns_records *r, const struct dns_name *zone);

#endif
