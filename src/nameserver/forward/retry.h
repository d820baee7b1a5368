/* Sends a forwarded DNS query to the upstream servers, and retries it until one responds or its deadline passes. */
#ifndef NAMESERVER_FORWARD_RETRY_H
#define NAMESERVER_FORWARD_RETRY_H

#include "nameserver/forward/state.h"

/* Sends the query to the next upstream, and arms the timer for the next retry or the deadline. If no attempt can be
 * sent and none is open, the timer is due at once and fails the query. */
void forward_attempt_next(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms);
/* Closes all open attempts of the query, so that their responses no longer match. */
void forward_attempts_close(struct forward *f, struct forward_inflight *inflight);
/* Handles the timer of an in-flight query: retries the query or fails it. */
void forward_attempt_timeout(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms);
/* Reports that `w` has joined a query in flight. On an ordered route, a client that repeats its query has given up on
 * the upstream, so the next one gets its turn. */
void forward_attempt_joined(struct forward *f, const struct forward_waiter *w, uint64_t now_ms);

#endif
