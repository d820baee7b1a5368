/* Parses and validates a zone file of static records into RRsets, using ldns. Control plane only. */
#ifndef DNS_ZONE_H
#define DNS_ZONE_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "dns/name.h"

struct zone_rdata {
    uint16_t len;
    const uint8_t *wire; /* Uncompressed RDATA. Embedded names keep their case. */
};

struct zone_rrset {
    struct dns_name owner; /* In its original case; apply dns_name_fold_exact before comparing. */
    uint16_t type;
    uint32_t ttl; /* The smallest TTL of the records in the RRset. */
    size_t line;  /* Line number of the RRset's first record. */
    size_t n;
    struct zone_rdata *rdata;
};

struct zone {
    struct dns_name apex; /* In lower case. */
    size_t n;
    struct zone_rrset *rrsets; /* One per owner and type, in unspecified order. */
};

/* Parses the zone `apex`, which is also the initial $ORIGIN, and merges duplicate records. `default_ttl` (seconds)
 * applies if the file sets none. The caller frees *out with zone_free.
 *
 * Returns ERR_NOMEM, or ERR_FORMAT with "FILE:LINE: message" for: syntax errors, out-of-zone names, a CNAME with other
 * data, CNAME loops or chains of more than 8 links, a second SOA, classes other
 * than IN, TTLs above 2^31-1, $INCLUDE, DNSSEC types, and RRsets too large for a TCP message. */
int zone_parse(const char *text, size_t len, const char *file_name, const struct dns_name *apex, uint32_t default_ttl,
               struct zone **out, struct err *e) MUST_CHECK;
void zone_free(struct zone *z); /* Accepts NULL. */
/* Returns ERR_FORMAT if CNAMEs across the zones form a loop or a chain of more than 8 links. zones[i] is NULL for a
 * domain without a zone file. file_names[i] identifies zones[i] in error messages. */
int zone_check_cname_chains(const struct zone *const *zones, const char *const *file_names, size_t n,
                            struct err *e) MUST_CHECK;
/* Returns the RRset with this lower-case owner and type, or NULL. The zone owns the result. */
const struct zone_rrset *zone_find(const struct zone *z, const struct dns_name *owner_exact, uint16_t type);

#endif
