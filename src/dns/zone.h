/* Parses and validates a zone file of static records into RRsets, using ldns. Control plane only. */
#ifndef DNS_ZONE_H
#define DNS_ZONE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "dns/name.h"
#include "dns/proto.h"

struct zone_rdata {
    uint16_t len;
    const uint8_t *wire; /* Uncompressed RDATA. Embedded names keep their case. */
};

struct zone_rrset {
    struct dns_name owner; /* In its original case; apply dns_name_fold_exact before comparing. */
    uint16_t type;
    uint32_t ttl; /* The smallest TTL of the records in the RRset. */
    size_t n;
    struct zone_rdata *rdata;
};

struct zone {
    struct dns_name apex; /* In lower case. */
    size_t n;
    struct zone_rrset *rrsets; /* One per owner and type, sorted by the owner's length, the owner and the type. */
    size_t n_skipped;          /* Records whose owner is outside the zone. */
    struct err first_skipped;  /* Describes the first of them as "FILE:LINE: message". */
    uint32_t default_ttl;
    struct buf filled_files; /* The paths, each with its NUL, of the files that have given records. */
    struct buf blank_files;  /* Likewise, of those that have only white space, and so not even a comment. */
    struct buf files;        /* Every read of the parser with its result, for zone_is_current. */
};

#define ZONE_TEXT_MAX  (64u << 20) /* Bytes in all files of a zone. */
#define ZONE_TYPES_MAX 64 /* Record types of one name. At the apex, SOA and NS count even if they are absent. */

struct zone_source {
    const char *text;
    size_t len;
    const char *file_name; /* For error messages, and the base of relative paths in $INCLUDE. */
    /* Appends an included file to `text`. Returns ERR_NOTFOUND if the file does not exist. NULL forbids $INCLUDE. */
    int (*read)(const char *path, struct buf *text, struct err *e);
};

/* Parses the zone `apex`, which is also the initial $ORIGIN, and merges duplicate records. `default_ttl` (seconds)
 * applies if the file sets none. The caller frees *out with zone_free.
 *
 * Records outside the zone are skipped, as BIND does.
 *
 * Returns ERR_FORMAT with "FILE:LINE: message" for: syntax errors, a file for another zone, a CNAME with other data, a
 * second SOA or DNAME, classes other than IN, unreadable included files, RRsets too large for a TCP message, and
 * names with more than ZONE_TYPES_MAX types. */
int zone_parse(const struct zone_source *source, const struct dns_name *apex, uint32_t default_ttl, struct zone **out,
               struct err *e) MUST_CHECK;
/* Returns true if zone_parse would return this zone again. It reads and compares all files, because their sizes and
 * times prove nothing. */
bool zone_is_current(const struct zone *z, const struct zone_source *source, const struct dns_name *apex,
                     uint32_t default_ttl);
/* Returns the path of a file that is blank in `next`, but has given records to `current`, or NULL. */
const char *zone_find_emptied_file(const struct zone *current, const struct zone *next);
bool zone_has_same_records(const struct zone *a, const struct zone *b); /* Either may be NULL. */
void zone_free(struct zone *z);                                         /* Accepts NULL. */
/* Returns the RRset with this lower-case owner and type, or NULL. The zone owns the result. */
const struct zone_rrset *zone_find(const struct zone *z, const struct dns_name *owner_exact, uint16_t type);

/* Returns true for the types that decide where a name leads. They hide a registered name altogether. Any other RRset
 * replaces only its own type. */
static inline bool zone_type_hides_service(uint16_t type)
{
    return type == DNS_A || type == DNS_AAAA || type == DNS_CNAME || type == DNS_NS || type == DNS_DNAME;
}

#endif
