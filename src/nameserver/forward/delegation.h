/* Reads DNS referrals, and lets the forwarder query the name servers of delegated zones. `at` is the offset of a
 * response's first record. */
#ifndef NAMESERVER_FORWARD_DELEGATION_H
#define NAMESERVER_FORWARD_DELEGATION_H

#include "nameserver/forward/state.h"

/* Returns true and fills `out` if the response is a referral for `name`. */
bool forward_referral_read(struct forward_referral *out, const struct dns_name *name, const uint8_t *packet, size_t len,
                           size_t at);
/* Adds the response's addresses for `name` to the zone's servers, as far as they fit. Returns true if it has added any,
 * or if the zone was already full. */
bool forward_zone_add_addresses(struct forward_zone *zone, const struct dns_name *name, const uint8_t *packet,
                                size_t len, size_t at);
/* Returns a delegated server's response without the records outside its zone, in `packet` or f->scratch. Sets `*len` to
 * 0 if the response is malformed, or is a referral that does not lead downwards. */
uint8_t *forward_zone_filter(struct forward *f, const struct forward_inflight *inflight, uint8_t *packet, size_t *len);
/* Returns the route to the zone's servers, valid until the next call, or NULL if none is available. Assigns idle
 * upstream slots to servers that have none, and omits a server if no slot is idle. */
const struct forward_route *forward_zone_route(struct forward *f, const struct forward_zone *zone);

#endif
