/* Divides the DNS forwarder's slots for waiting queries (waiters) among zones, sockets and clients when they run
 * short. */
#ifndef NAMESERVER_FORWARD_SHARE_H
#define NAMESERVER_FORWARD_SHARE_H

#include "nameserver/forward/state.h"

/* Returns the shares that a client's query counts against. */
struct forward_shares forward_shares_of(const struct forward *f, const struct forward_query *q,
                                        const struct forward_request *req);
/* Counts one waiter against its shares, until forward_shares_release. */
void forward_shares_charge(struct forward *f, const struct forward_shares *shares);
void forward_shares_release(struct forward *f, const struct forward_shares *shares);
/* Returns true if `theirs` belongs to a zone, socket or client that has many waiters, and far more than `mine`. */
bool forward_shares_outweigh(const struct forward *f, const struct forward_shares *theirs,
                             const struct forward_shares *mine);
/* Returns a waiter that should give way to a new query with the shares `mine`, or NULL. It examines a random sample of
 * the slots, of which at least one must have been used. */
struct forward_waiter *forward_shares_find_victim(const struct forward *f, const struct forward_shares *mine,
                                                  uint64_t now_ms);

#endif
