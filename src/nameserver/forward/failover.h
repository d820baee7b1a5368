/* Fails a DNS query over to remote clusters when its name has no local instance to serve. */
#ifndef NAMESERVER_FORWARD_FAILOVER_H
#define NAMESERVER_FORWARD_FAILOVER_H

#include "nameserver/forward/state.h"

/* Starts a failover of `q` to `targets`, a possibly unaligned struct failover_list. Sends nothing;
 * forward_failover_next tries the first cluster. */
void forward_failover_begin(struct forward *f, struct forward_waiter *w, const struct forward_query *q,
                            const void *targets);
/* Tries the remaining clusters in order. Returns 0 if the waiter has joined an in-flight query. Otherwise returns the
 * length of the final response in f->copy: a cluster's cached one, the local one if no cluster is left, or after a
 * reload one that makes the client retry. */
size_t forward_failover_next(struct forward *f, struct forward_waiter *w, uint64_t now_ms);
/* Converts the current cluster's response into the client's response in f->copy. Returns its length, or 0 if the
 * response is unusable or the cluster has no instance, so that the next must be tried. An instance without the queried
 * record type counts, so that one cluster serves all types. */
size_t forward_failover_result(struct forward *f, const struct forward_waiter *w, const uint8_t *packet, size_t len);

#endif
