/* Converts names, types and RDATA from presentation format to wire format. The functions return 0, or ERR_FORMAT with a
 * message in `e` that does not yet include the file and line. */
#ifndef DNS_ZONE_RDATA_H
#define DNS_ZONE_RDATA_H

#include "base/buf.h"
#include "dns/name.h"
#include "dns/zone_text.h"

/* Parses a name: `@`, absolute with a final dot, or relative to `origin`. `out` may be `origin`. A stray character is
 * an error. */
int zone_name_parse(const struct zone_word *w, const struct dns_name *origin, struct dns_name *out,
                    struct err *e) MUST_CHECK;
/* Parses a type mnemonic or TYPEnnn (RFC 3597 section 5). */
int zone_type_parse(const struct zone_word *w, uint16_t *type, struct err *e) MUST_CHECK;
/* Parses the rest of a logical line into the empty buffer `out`. The result is well formed and at most 65535 bytes.
 * Returns ERR_NOMEM, without a message, if ldns or regcomp lacks memory. */
int zone_rdata_parse(uint16_t type, const char *text, const struct dns_name *origin, struct buf *out,
                     struct err *e) MUST_CHECK;

#endif
