/* Manages the forwarder's in-flight upstream queries, and the client queries (waiters) that wait for them. */
#ifndef NAMESERVER_FORWARD_INFLIGHT_H
#define NAMESERVER_FORWARD_INFLIGHT_H

#include "nameserver/forward/state.h"

/* Ends an in-flight query and passes the response to its waiters. Each one replies to its client, or continues with its
 * next cluster or CNAME target. Also evaluates a forwarding loop probe, or sends one if a failure suggests a loop. */
void forward_complete(struct forward *f, struct forward_inflight *inflight, uint8_t *packet, size_t len,
                      uint64_t now_ms);
/* Ends a failed query with a stale cached response, or else with SERVFAIL and the EDE code `ede`. Also records the
 * failure in the cache. */
void forward_fail(struct forward *f, struct forward_inflight *inflight, int ede, uint64_t now_ms);
/* Allocates a waiter, which is the state of one client query, and charges it to `shares`. If the client already holds
 * as many waiters as remain free, another waiter must give way. Returns NULL if none does. */
struct forward_waiter *forward_waiter_new(struct forward *f, const struct forward_shares *shares, uint64_t now_ms);
/* Returns a waiter to the pool and to its client's quota, and stops its chase timer. Sends no response. */
void forward_waiter_free(struct forward *f, struct forward_waiter *w);
/* Returns the identical in-flight query, or NULL. Ignores those from before the latest flush. */
struct forward_inflight *forward_inflight_find(const struct forward *f, const struct forward_query *q);
/* Adds the waiter to the identical in-flight query if there is one, and otherwise to a new one. */
void forward_waiter_join(struct forward *f, struct forward_waiter *w, const struct forward_query *query,
                         const struct forward_route *route, uint64_t now_ms);
/* Detaches the waiter from its in-flight query, if any. If no other waiter remains, the query ends, unless it is a
 * background query. With `should_cache` it becomes one if the limit allows, so that its response is still cached. */
void forward_waiter_leave(struct forward *f, struct forward_waiter *w, bool should_cache);
/* Adds this server's NSID to a response if the result has at most `limit` bytes. Returns the new length. */
size_t forward_add_nsid(const struct forward *f, uint8_t *packet, size_t len, size_t limit);
/* Adapts a response to one waiter: size limit, options, name case, flags and ID. Returns `packet` or f->copy. */
uint8_t *forward_waiter_adapt(struct forward *f, const struct forward_waiter *w, uint8_t *packet, size_t *len);
/* Marks a remote cluster's NOERROR or NXDOMAIN response as authoritative, since the name is in a local domain. Also
 * rotates its records if the route has a remote_domain. Does nothing for other routes, or if `route` is NULL. */
void forward_adapt_remote(struct forward *f, const struct forward_route *route, uint8_t *packet, size_t len);
/* Prepares `q` in f->copy as a query for local data from the waiter's client. */
struct forward_local forward_local_query(struct forward *f, const struct forward_waiter *w,
                                         const struct forward_query *q);
/* Starts a background query, for which no client waits. Does nothing if `route` is NULL, an identical query is in
 * flight or FORWARD_BACKGROUND_MAX is reached. */
void forward_start_background(struct forward *f, const struct forward_query *query, const struct forward_route *route,
                              uint64_t now_ms);

#endif
