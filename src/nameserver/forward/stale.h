/* Decides what follows from the stale mark (stale_mark.h): which rollcall servers a query avoids, and which of them are
 * worth asking after a stale response. `servers` is a bit mask of indexes into forward.upstreams. */
#ifndef NAMESERVER_FORWARD_STALE_H
#define NAMESERVER_FORWARD_STALE_H

#include "nameserver/forward/stale_mark.h"
#include "nameserver/forward/state.h"

/* Returns true if the route's upstreams are rollcall servers that share a registry. Only such routes heed the mark. */
static inline bool forward_route_heeds_mark(const struct forward_route *route)
{
    return route->is_live || route->is_cluster;
}

/* Records what a response, as it has arrived, says about its server's registry. Returns true if that is stale. */
bool forward_stale_note(struct forward *f, struct forward_inflight *inflight, uint8_t server, const uint8_t *packet,
                        size_t len, uint64_t now_ms);
/* Does the same for a response whose query has ended. Those count too, because a distant server loses every race. */
void forward_stale_note_late(struct forward *f, uint8_t server, const uint8_t *packet, size_t len, uint64_t now_ms);
bool forward_stale_is_among(const struct forward *f, uint32_t servers); /* True if any was stale when last heard. */
/* Returns those of `servers` among which the next attempt chooses. That is never the empty set, unless `servers` is. */
uint32_t forward_stale_preferred(const struct forward *f, uint32_t servers, bool is_tcp);

/* Handles a usable response with the mark: holds it back in inflight->held, or ends the query with it. */
void forward_stale_receive(struct forward *f, struct forward_inflight *inflight, uint8_t server, uint8_t *packet,
                           size_t len, uint64_t now_ms);
/* Sends the query to the servers that may have a current response and have not been asked. Returns until when one of
 * them may still respond, which is `now_ms` if there is nothing to wait for. Never ends the query. */
uint64_t forward_stale_ask_others(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms);
/* Goes on waiting for a current response, or else ends the query with the stale one that it holds. */
void forward_stale_continue(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms);
void forward_stale_release(struct forward_inflight *inflight); /* Drops the held response, if there is one. */

/* Makes the mark in the response to `q` describe this server, before a client gets it. `is_chase` says that it has
 * several sources. Returns `packet`, or `out` with a changed copy of at most `cap` bytes. The two may be the same. */
uint8_t *forward_stale_adapt(const struct forward *f, const struct forward_query *q, bool is_chase, uint8_t *packet,
                             size_t *len, uint8_t *out, size_t cap);

#endif
