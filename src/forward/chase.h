/* Completes a response that no single source can give, by following CNAMEs and referrals. */
#ifndef FORWARD_CHASE_H
#define FORWARD_CHASE_H

#include "forward/state.h"

/* Reconciles a response with the local domains. May change its RCODE. Returns true if a chase must complete it. */
bool forward_chase_inspect(const struct forward *f, const struct forward_query *q, uint8_t *packet, size_t len);
/* Removes the additional records, except OPT, if any has a local name. `at` ends the question. Returns the length. */
size_t forward_strip_additional(const struct forward *f, uint8_t *packet, size_t len, size_t at);
/* Starts a chase whose first step is the client's query. */
void forward_chase_begin(struct forward *f, struct forward_waiter *w, enum forward_fallback fallback);
/* Passes a response from `route` to any waiter. Returns the client's response and updates `*len`, or returns NULL if
 * forward_chase_next must follow. Starts no query and preserves f->scratch, which other waiters may still need. */
uint8_t *forward_chase_result(struct forward *f, struct forward_waiter *w, const struct forward_route *route,
                              uint8_t *packet, size_t *len);
/* Continue a chase or failover, and handle the timer of a chase. Both return the client's response, or NULL to wait. */
uint8_t *forward_chase_next(struct forward *f, struct forward_waiter *w, size_t *len, uint64_t now_ms);
uint8_t *forward_chase_timeout(struct forward *f, struct forward_waiter *w, size_t *len, uint64_t now_ms);

#endif
