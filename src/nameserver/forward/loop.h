/* Detects and avoids DNS forwarding loops, in which an upstream server sends queries back to this server. */
#ifndef NAMESERVER_FORWARD_LOOP_H
#define NAMESERVER_FORWARD_LOOP_H

#include "nameserver/forward/state.h"

/* Returns the bit mask of the upstreams that forward queries back to this server. */
static inline uint32_t forward_looping_servers(const struct forward *f)
{
    return atomic_load_explicit(&f->loops, memory_order_relaxed);
}
/* Returns the bit mask of the upstreams that have returned a usable response since they were configured. */
static inline uint32_t forward_usable_servers(const struct forward *f)
{
    return atomic_load_explicit(&f->usable, memory_order_relaxed);
}
/* Returns the bit mask of the default upstreams if they have a fallback, and otherwise 0. */
static inline uint32_t forward_replaceable_servers(const struct forward *f)
{
    return atomic_load_explicit(&f->replaceable, memory_order_relaxed);
}
/* Returns the bit mask of the upstreams on `route` that may receive `q`, or 0 if `route` is NULL. The default route
 * omits public resolvers for special-use names, and avoids upstreams in a forwarding loop. If all of them are in one,
 * it uses its fallback. */
uint32_t forward_eligible_servers(const struct forward *f, const struct forward_query *q,
                                  const struct forward_route *route);
/* Records that the upstream has returned a usable response to `q`, unless `q` is a loop probe. */
void forward_loop_mark_usable(struct forward *f, const struct forward_query *q, uint8_t server);
/* Sends a forwarding loop probe to each of `servers` that has not been probed recently. Does nothing if loop detection
 * is disabled. */
void forward_loop_probe(struct forward *f, uint32_t servers, uint64_t now_ms);
/* Like forward_loop_probe, but far more often, and only for upstreams that have a fallback. */
void forward_loop_probe_replaceable(struct forward *f, uint32_t servers, uint64_t now_ms);
/* Sets f->loop_recheck_ms, according to whether an upstream with a fallback is in a loop. */
void forward_loop_schedule_recheck(struct forward *f, uint64_t now_ms);
/* Probes those loops again if that time has come. */
void forward_loop_recheck(struct forward *f, uint64_t now_ms);
/* Handles the response to `probe`, or the SERVFAIL after its timeout. `server` is the probed upstream's bit mask. Marks
 * that upstream as looping for the probe's domain if the probe has come back, and otherwise clears the mark, except
 * after SERVFAIL from an upstream with a fallback. Returns true if the mark has changed. */
bool forward_loop_result(struct forward *f, uint32_t server, const struct forward_query *probe, const uint8_t *packet,
                         size_t len);
/* Returns true if `q` is a loop probe that this process has sent and an upstream has forwarded back to it. */
bool forward_loop_is_probe(const struct forward *f, const struct parsed_query *q);
/* Writes the response to this process's own loop probe to `out`, and returns its length. Its AAAA record holds the loop
 * token, by which forward_loop_result recognises the loop. Also records the probe in options.returned_probes. */
size_t forward_loop_respond(const struct forward *f, const struct forward_query *query, uint8_t *out);

#endif
