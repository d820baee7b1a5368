/* Helps a local resolver to answer reverse (PTR) queries for the addresses of hosts. The default upstreams name an
 * address if they can. For a private address that they do not name, chase.c then asks the servers of the live
 * routes. */
#ifndef NAMESERVER_FORWARD_HOST_PTR_H
#define NAMESERVER_FORWARD_HOST_PTR_H

#include "nameserver/forward/state.h"

/* Returns true if there is a live route, and this response on the default route denies a private address a PTR record.
 * An error is no denial, because the site may have a name for the address. */
bool forward_ptr_is_missing(const struct forward *f, const struct forward_query *q, const uint8_t *packet, size_t len);
/* Returns true if the response begins with a PTR record whose target is in a live domain. A server can also return a
 * name from its own upstreams, which may differ from this host's. */
bool forward_ptr_is_host(const struct forward *f, const struct forward_query *q, const uint8_t *packet, size_t len);
/* Turns REFUSED into NXDOMAIN if `inflight` asks for the name of a host. If a client may not use forwarding, a
 * server's REFUSED means that no host has the address. */
void forward_ptr_convert_refusal(const struct forward *f, const struct forward_inflight *inflight, uint8_t *packet);

#endif
