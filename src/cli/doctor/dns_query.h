/* Sends one DNS query to one name server over UDP or TCP, with a timeout. */
#ifndef CLI_DOCTOR_DNS_QUERY_H
#define CLI_DOCTOR_DNS_QUERY_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "dns/message.h"

struct dns_query {
    const char *address, *port; /* numeric IP address and port of the name server */
    const char *name;
    uint16_t type, class;
    bool is_tcp;
    uint16_t size; /* pad the query to this many bytes (RFC 7830); 0 disables padding */
    uint32_t timeout_ms;
};

struct dns_response {
    char status[MESSAGE_RCODE_MAX]; /* RCODE name, such as "NXDOMAIN" */
    size_t len;                     /* message length in bytes */
    int ede;                        /* code of the first Extended DNS Error, or -1 */
    struct buf reason;              /* Extended DNS Errors, formatted by message_status */
    struct ldns_struct_pkt *packet; /* the parsed message; owned */
};

/* Sends the query, retransmitting every second over UDP. On success, release `out` with dns_response_fini. Returns 0,
 * ERR_MORE on timeout, ERR_IO for a network error, or ERR_BADARG for an invalid name, address or response. */
int dns_query(const struct dns_query *q, struct dns_response *out, struct err *e) MUST_CHECK;
void dns_response_fini(struct dns_response *r);
/* Returns the first RDATA field of the first matching record in the answer section, in presentation format. The caller
 * frees it. Returns NULL if there is no such record or ldns fails. */
char *dns_response_find(const struct dns_response *r, uint16_t type, uint16_t class);
/* Appends the addresses of the A and AAAA records in all sections, one per line. */
void dns_response_addresses(const struct dns_response *r, struct buf *out);

/* The RDATA fields of an SRV record (RFC 2782), as indexes for ldns_rr_rdf. */
enum srv_field { SRV_PRIORITY, SRV_WEIGHT, SRV_PORT, SRV_TARGET, SRV_FIELDS };
struct ldns_struct_rr;
bool dns_record_is_srv(const struct ldns_struct_rr *rr); /* Returns true for an SRV record with all its fields. */

#endif
