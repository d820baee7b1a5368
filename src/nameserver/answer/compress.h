/* Compresses the domain names in the RDATA of a DNS response (RFC 1035 section 4.1.4). These functions read only names
 * that the server has written or validated. Offsets are relative to the packet. Internal to answer/. */
#ifndef NAMESERVER_ANSWER_COMPRESS_H
#define NAMESERVER_ANSWER_COMPRESS_H

#include "nameserver/answer/response.h"

/* Appends `rr`, a record in template format, and compresses its RDATA if RFC 3597 section 4 allows it. Does not update
 * the record counts. Returns false, and appends nothing, if the record does not fit. */
bool compress_put_record(struct response *resp, const uint8_t *rr);
/* Returns the offset of the label that lies `skip` uncompressed bytes into the name at offset `at`. */
size_t compress_skip(const uint8_t *packet, size_t at, size_t skip);
/* Copies the name at offset `at` to `out`, uncompressed. */
void compress_expand(const uint8_t *packet, size_t at, struct dns_name *out);

#endif
