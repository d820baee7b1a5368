/* Per-type rules for the records in zone files. */
#ifndef DNS_ZONE_TYPE_H
#define DNS_ZONE_TYPE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct zone_type {
    uint16_t type;
    const char *example; /* Sample RDATA for error messages, or NULL for an unsupported type. */
    const char *error;   /* Error message if the type is not allowed in zone files, otherwise NULL. */
};

/* Returns the rules for a type, or NULL if it has none and its RDATA is treated as opaque. */
const struct zone_type *zone_type_find(uint16_t type);
/* Returns whether this is a reserved, query or meta type, which cannot appear in a zone (RFC 6895 section 3.1). */
bool zone_type_is_meta(uint16_t type);
/* Returns whether wire-format RDATA is well formed for its type. Always true for opaque types. */
bool zone_rdata_is_valid(uint16_t type, const uint8_t *wire, size_t len);

#endif
