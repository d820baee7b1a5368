/* Special-use zones (RFC 6761, 6762, 6303 and 7686), which are answered locally instead of by public resolvers. */
#ifndef NAMESERVER_FORWARD_SPECIAL_H
#define NAMESERVER_FORWARD_SPECIAL_H

#include "nameserver/forward/wire.h"

enum special_zone_kind {
    SPECIAL_LOOPBACK, /* The apex and all names below it resolve to the loopback address. */
    SPECIAL_NXDOMAIN, /* The apex and all names below it are NXDOMAIN. */
    SPECIAL_PARENT,   /* Only the apex exists. NXDOMAIN there would hide served domains below it (RFC 8020). */
    SPECIAL_EMPTY,    /* An empty reverse zone, with records only at the apex. */
};

struct forward_special_zone {
    enum special_zone_kind kind;
    const char *domain; /* In wire format. The string's NUL is the root label. */
};

/* Returns the special-use zone of the query name, or NULL. Sets `*apex_at` to the offset of the zone apex within the
 * name, which is 0 for the apex itself. */
const struct forward_special_zone *forward_special_find(const struct forward_query *q, size_t *apex_at);
/* Writes the response for a result of forward_special_find to `out` (DNS_UDP_MIN bytes). Returns its length. */
size_t forward_special_respond(const struct forward_query *q, const struct forward_special_zone *zone, size_t apex_at,
                               uint8_t *out);

#endif
