/* Answers a query in the DNS forwarder without asking an upstream server, for example from the cache. */
#ifndef NAMESERVER_FORWARD_SUBMIT_H
#define NAMESERVER_FORWARD_SUBMIT_H

#include "nameserver/forward/state.h"

/* Writes a response that needs no upstream query to `out`, with ID 0: a cached response or failure, a special-use name,
 * or REFUSED. Returns its length, or 0 if there is none. One that exceeds `limit` becomes TC. May start a background
 * query. If `route` is NULL, it is looked up when needed. */
size_t forward_respond_now(struct forward *f, const struct forward_query *q, const struct forward_route *route,
                           uint8_t *out, size_t limit, uint64_t now_ms);

#endif
