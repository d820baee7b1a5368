/* Holds the list of a zone file's records between parsing and their grouping into RRsets. zone.c fills it, and
 * zone_set.c validates it and builds the RRsets. */
#ifndef DNS_ZONE_RECORD_H
#define DNS_ZONE_RECORD_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "dns/name.h"
#include "dns/zone.h"

struct zone_record {
    struct dns_name owner; /* In its original case. */
    uint16_t type;
    uint16_t len; /* RDATA length. */
    uint32_t ttl_s;
    size_t wire_at;       /* Offset of the RDATA in zone_records.wire. */
    const uint8_t *rdata; /* Points into zone_records.wire; set by zone_records_build. */
    const char *file;     /* From zone_records_add_file. */
    size_t line;
    size_t order; /* Position among the records of all files; set by zone_records_add. */
};

struct zone_records {
    struct zone_record *items; /* owned */
    size_t n, cap;
    struct buf wire;              /* Concatenated RDATA of all records. */
    struct zone_file_name *files; /* owned */
};

/* Initializes an empty list. */
void zone_records_init(struct zone_records *r);
/* Frees the list's records, RDATA and file names. */
void zone_records_fini(struct zone_records *r);
/* Returns a copy of a file name that lives as long as the list. */
const char *zone_records_add_file(struct zone_records *r, const char *name);
/* Appends a copy of the record and its RDATA. */
void zone_records_add(struct zone_records *r, const struct zone_record *record, const void *rdata);
/* Merges duplicates, checks the CNAME and SOA rules, and builds the zone, which takes over r->wire. `apex` is in lower
 * case. Returns 0 or ERR_FORMAT. */
int zone_records_build(struct zone_records *r, const struct dns_name *apex, struct zone **out,
                       struct err *e) MUST_CHECK;

/* Sets `e` to "file_name:line: message" and returns ERR_FORMAT. Only the end of a long file name is shown. */
int zone_error(struct err *e, const char *file_name, size_t line, const char *fmt, ...) PRINTF_LIKE(4, 5);

#endif
