/* Sends a forwarded DNS query to the upstream servers, and retries it until one responds or its deadline passes. */
#ifndef NAMESERVER_FORWARD_RETRY_H
#define NAMESERVER_FORWARD_RETRY_H

#include "nameserver/forward/state.h"

/* Sends the query to the next upstream, and arms the timer for the next retry or the deadline. If no attempt can be
 * sent and none is open, the timer is due at once and fails the query. */
void forward_attempt_next(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms);
/* Sends the query to one upstream with a new random ID, and records the attempt. Returns false if the upstream is
 * unreachable, no socket is available, or the query has too many open attempts. The upstream counts as queried in any
 * case. */
bool forward_attempt_send(struct forward *f, struct forward_inflight *inflight, uint8_t server, uint64_t now_ms);
/* Ends the query with a usable response from `server`, and caches it. */
void forward_attempt_accept(struct forward *f, struct forward_inflight *inflight, uint8_t server, uint8_t *packet,
                            size_t len, uint64_t now_ms);
/* Closes all open attempts of the query, so that their responses no longer match, and drops a held response. */
void forward_attempts_close(struct forward *f, struct forward_inflight *inflight);
/* Handles the timer of an in-flight query: retries the query or fails it. */
void forward_attempt_timeout(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms);
/* Reports that `w` has joined a query in flight. On an ordered route, a client that repeats its query has given up on
 * the upstream, so the next one gets its turn. */
void forward_attempt_joined(struct forward *f, const struct forward_waiter *w, uint64_t now_ms);

#endif
