/* Reads the names and records of an untrusted response, without allocating memory. */
#ifndef FORWARD_RECORDS_H
#define FORWARD_RECORDS_H

#include "dns/name.h"

/* Decompresses the name at offset `at` (RFC 1035 section 4.1.4). Returns the offset after it, or 0 if it is invalid. */
size_t forward_read_name(const uint8_t *packet, size_t len, size_t at, struct dns_name *name);

enum forward_section { SECTION_ANSWER, SECTION_AUTHORITY, SECTION_ADDITIONAL };

struct forward_records { /* A cursor. Initialise `packet`, `len` and `at`, and zero the rest. */
    const uint8_t *packet;
    size_t len, at; /* `at` is the offset of the next record. */
    uint32_t n;     /* Number of records read. The remaining members describe the latest one. */
    enum forward_section section;
    uint16_t type, rdata_len; /* The RDATA ends at `at`. */
    struct dns_name owner;    /* In lower case. */
};

/* Reads the next record. Returns false after the last one, or at a malformed one. */
bool forward_records_next(struct forward_records *r);
/* Reads the target of the latest record, a CNAME or NS, in lower case. Returns false if it is malformed. */
bool forward_records_target(const struct forward_records *r, struct dns_name *target);
/* Returns true if the server of `zone` may send the latest record (RFC 5452 section 6). */
bool forward_records_is_in(const struct forward_records *r, const struct dns_name *zone);

#endif
