/* Formats DNS messages in the style of dig. Not for use on the query path. */
#ifndef DNS_MESSAGE_H
#define DNS_MESSAGE_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/writer.h"

/* Converts a case-insensitive type name, such as "AAAA" or "TYPE65", to its number. Returns 0 if it is unknown. */
uint16_t message_type(const char *name);
/* Buffer size for an RCODE name such as "NXDOMAIN". */
#define MESSAGE_RCODE_MAX 16
/* Appends the header, EDNS data and sections of a response to `out`. Writes its Extended DNS Errors (RFC 8914) to
 * `reason`, which must be empty. Returns ERR_BADARG for a malformed message, or ERR_NOMEM if ldns fails. */
int message_text(const uint8_t *wire, size_t len, struct buf *out, struct buf *reason,
                 char rcode[MESSAGE_RCODE_MAX]) MUST_CHECK;
/* Writes the JSON members "name", "type", "rcode", "answer_count" and "answer", the data of the first 16 answer
 * records. Uncommon types and malformed data are written in hex (RFC 3597). The message must have a complete header.
 * The name and type are empty if it has no question. */
void message_summary(const uint8_t *wire, size_t len, struct writer *w);

struct ldns_struct_pkt;
/* Writes `reason` and `rcode` as message_text does, for a message that ldns has already parsed. Returns the
 * code of the first Extended DNS Error, or -1. */
int message_status(const struct ldns_struct_pkt *p, struct buf *reason, char rcode[MESSAGE_RCODE_MAX]);

#endif
