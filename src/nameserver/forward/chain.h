/* Decides how much of a DNS response's CNAME chain can be trusted, given the local domains and the server that sent
 * it. */
#ifndef NAMESERVER_FORWARD_CHAIN_H
#define NAMESERVER_FORWARD_CHAIN_H

#include "nameserver/forward/state.h"

/* The trusted part of a response's CNAME chain. */
struct forward_chain {
    struct dns_name end; /* The last name that was reached; without CNAMEs, the query name. */
    uint16_t n_records;  /* Answer records that lead to `end`. */
    bool has_data;       /* The response has records of the queried type for `end`. */
    bool is_partial;     /* Another source is responsible for `end`. */
};

/* Follows the CNAMEs of a response from `route`, which is NULL for local data. `cut` is the zone of a delegated server,
 * and NULL for other sources. The response must have a valid question. */
struct forward_chain forward_chain_read(const struct forward *f, const struct forward_route *route,
                                        const struct dns_name *cut, const uint8_t *packet, size_t len);
/* Returns true if the response to a client's query has a CNAME whose target belongs to another source. */
bool forward_chain_is_partial(const struct forward *f, const struct forward_query *q, const uint8_t *packet,
                              size_t len);
/* Turns NXDOMAIN into NODATA if the query name is an ancestor of a local domain. Leaves the response unchanged if it
 * has answer records, or if it has a DNSSEC proof and the query has CD. */
void forward_protect_ancestor(const struct forward *f, const struct forward_query *q, uint8_t *packet);
/* Removes the records for this server's names from an upstream's response, in all sections. Returns `packet`, or
 * f->scratch if it has removed any, and updates `*len`. That becomes 0 if a record cannot be read, because a client
 * might read it differently. `packet` may be f->scratch. Overwrites f->copy. */
uint8_t *forward_filter_local(struct forward *f, const struct forward_inflight *inflight, uint8_t *packet, size_t *len);
/* Returns true if the query asks for the DS records at the apex of a local domain. */
bool forward_is_apex_ds(const struct forward *f, const struct forward_query *q);

#endif
