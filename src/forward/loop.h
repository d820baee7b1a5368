/* Detection of forwarding loops. */
#ifndef FORWARD_LOOP_H
#define FORWARD_LOOP_H

#include "forward/state.h"

static inline uint32_t forward_loops(const struct forward *f)
{
    return atomic_load_explicit(&f->loops, memory_order_relaxed);
}
static inline uint32_t forward_usable(const struct forward *f)
{
    return atomic_load_explicit(&f->usable, memory_order_relaxed);
}
/* Returns the bit mask of eligible upstreams on `route`, which may be NULL. Avoids those in a forwarding loop. */
uint32_t forward_servers_of(const struct forward *f, const struct forward_query *q, const struct forward_route *route);
/* Records that the upstream has returned a usable response. */
void forward_loop_mark_usable(struct forward *f, const struct forward_query *q, uint8_t server);
/* Sends a forwarding loop probe to each of `servers` that has not been probed recently. */
void forward_loop_probe(struct forward *f, uint32_t servers, uint64_t now_ms);
/* Handles a loop probe's response, or the SERVFAIL after its timeout. `server` is the probed upstream's bit mask. */
void forward_loop_result(struct forward *f, uint32_t server, const uint8_t *packet, size_t len);
/* Recognise a loop probe that this process has sent, and write its response to `out`, returning the length. */
bool forward_loop_is_probe(const struct forward *f, const struct parsed_query *q);
size_t forward_loop_respond(const struct forward *f, const struct forward_query *query, uint8_t *out);

#endif
