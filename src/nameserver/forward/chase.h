/* Follows CNAMEs and referrals across local data and upstream servers to complete a DNS response. A function that
 * returns the client's response also stores its length in `*len`. */
#ifndef NAMESERVER_FORWARD_CHASE_H
#define NAMESERVER_FORWARD_CHASE_H

#include "nameserver/forward/state.h"

/* Makes the waiter a chase, which follows CNAMEs and referrals, and sets its deadline. The first step is the client's
 * query, but nothing is sent yet. With FALLBACK_AVAILABLE, the upstream gets only a short time. */
void forward_chase_begin(struct forward *f, struct forward_waiter *w, enum forward_fallback fallback);
/* Passes a response from `route` to any waiter. Returns the client's response, or NULL if forward_chase_next must
 * follow. Starts no query and preserves f->scratch, which other waiters may still need. A response that ends at a CNAME
 * to another source turns an ordinary waiter into a chase, if its client may recurse. */
uint8_t *forward_chase_result(struct forward *f, struct forward_waiter *w, const struct forward_route *route,
                              uint8_t *packet, size_t *len);
/* Sends the next queries of a waiter that follows CNAMEs and referrals (a chase) or fails over to other clusters.
 * Returns the client's response and sets `*len` if local data and the cache complete it. Otherwise returns NULL: the
 * waiter has joined an in-flight query, and the timer of a chase is armed. */
uint8_t *forward_chase_next(struct forward *f, struct forward_waiter *w, size_t *len, uint64_t now_ms);
/* Called when the timer of a chase (a resolution that follows CNAMEs and referrals) fires. Treats the current query as
 * failed, but lets it finish in the background, and continues the chase. Returns the client's response and sets `*len`,
 * or returns NULL if the waiter must wait for another query. */
uint8_t *forward_chase_timeout(struct forward *f, struct forward_waiter *w, size_t *len, uint64_t now_ms);

#endif
