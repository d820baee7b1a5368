/* Reads the addresses of a host name from the response to an A or AAAA query. A name server is not believed about this
 * server's names. */
#ifndef NAMESERVER_HOSTNAMES_RESPONSE_H
#define NAMESERVER_HOSTNAMES_RESPONSE_H

#include "dns/upstream.h"
#include "nameserver/hostnames/cache.h"

struct response_source {
    const struct forward_route *route; /* Where the query was sent. */
    const struct dns_name *domains;    /* This server's domains, in lower case. */
    size_t n_domains;
};

/* Returns true if the source may supply records for a lower-case name. Inside this server's domains, only a remote
 * cluster may, and only for its own names. */
bool response_source_is_trusted(const struct response_source *source, const struct dns_name *name);
/* Follows the CNAME records from the question, in any order and whatever the RCODE. Adds the addresses at their end to
 * `out`, or sets out->local_name if they lead to a name for which the source is not trusted. Lowers out->ttl_s to that
 * of the records used. Returns false if the response is malformed or has too many CNAME records in a row. */
bool response_read(const struct response_source *source, const uint8_t *packet, size_t len, struct host_answer *out);

#endif
