/* Describes the fields of each DNS record type, and validates the RDATA of the records in zone files. */
#ifndef DNS_ZONE_TYPE_H
#define DNS_ZONE_TYPE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"

/* Returns the type with this mnemonic, ignoring case, or 0. */
uint16_t zone_type_by_name(const char *name);
/* Returns sample RDATA for error messages, or "". */
const char *zone_type_example(uint16_t type);
/* Returns the format of an RDATA field as an ldns_rdf_type, which is LDNS_RDF_TYPE_NONE after the last field. */
unsigned zone_type_field(uint16_t type, size_t index);
/* Returns the number of fields that are not optional. */
size_t zone_type_min_fields(uint16_t type);
/* Returns whether this is a reserved, query or meta type, which cannot appear in a zone (RFC 6895 section 3.1). */
bool zone_type_is_meta(uint16_t type);
/* Returns NULL if wire-format RDATA is well formed for its type or the type is unknown, otherwise a static message. */
const char *zone_rdata_check(uint16_t type, const uint8_t *wire, size_t len);
/* Compares well-formed RDATA of equal length like memcmp, but ignores the case of names. */
int zone_rdata_compare(uint16_t type, const uint8_t *a, const uint8_t *b, size_t len);
/* Appends the type, a tab and well-formed RDATA in presentation format. Uncommon types get the generic form of
 * RFC 3597, which every server reads alike. */
void zone_rdata_format(uint16_t type, const uint8_t *wire, size_t len, struct buf *out);

#endif
