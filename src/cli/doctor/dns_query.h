/* One question to one name server, by UDP or TCP, within a time limit. */
#ifndef CLI_DOCTOR_DNS_QUERY_H
#define CLI_DOCTOR_DNS_QUERY_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "dns/message.h"

struct dns_query {
    const char *address, *port; /* numbers */
    const char *name;
    uint16_t type, class;
    bool is_tcp;
    uint16_t size; /* the question is padded to so many bytes (RFC 7830); 0: it is not */
    uint32_t timeout_ms;
};

struct dns_response {
    char status[MESSAGE_RCODE_MAX]; /* "NXDOMAIN" */
    size_t len;                     /* of the packet */
    struct buf reason;              /* Extended DNS Errors, as message_status writes them */
    struct ldns_struct_pkt *packet; /* owned */
};

/* Asks; by UDP once a second. `out` is to be freed if it returns 0. ERR_MORE: no answer in
 * time; ERR_IO: none can come, and why; ERR_BADARG: the name or the address is none, or the answer is no message;
 * ERR_NOMEM. */
int dns_query(const struct dns_query *q, struct dns_response *out, struct err *e) MUST_CHECK;
void dns_response_fini(struct dns_response *r);
/* Returns the first RDATA field of the first matching record in the answer section, in presentation format. The caller
 * frees it. Returns NULL if there is no such record or memory runs out. */
char *dns_response_find(const struct dns_response *r, uint16_t type, uint16_t class);
/* Appends the address of each A and AAAA record, in whatever section, and a line's end. */
void dns_response_addresses(const struct dns_response *r, struct buf *out);

#endif
