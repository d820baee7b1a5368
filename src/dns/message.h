/* A DNS message as people read it: in the words of dig. Not for the query path. */
#ifndef DNS_MESSAGE_H
#define DNS_MESSAGE_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"

/* "AAAA" in any case, or "TYPE65"; 0: there is no such type. */
uint16_t message_type(const char *name);
/* "NOERROR", "NXDOMAIN", ... of a response that message_text takes. */
#define MESSAGE_RCODE_MAX 16
/* Appends header, sections and what OPT says; to `reason`, which is empty, the text of Extended DNS Errors (RFC 8914):
 * why the answer is as it is. ERR_BADARG: this is no message. ERR_NOMEM. */
int message_text(const uint8_t *wire, size_t len, struct buf *out, struct buf *reason,
                 char rcode[MESSAGE_RCODE_MAX]) MUST_CHECK;

struct ldns_struct_pkt;
/* Writes `reason` and `rcode` as message_text does, for a message that ldns has already parsed. */
void message_status(const struct ldns_struct_pkt *p, struct buf *reason, char rcode[MESSAGE_RCODE_MAX]);

#endif
