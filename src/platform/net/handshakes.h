/* Schedules the steps of incoming TLS handshakes, so that they cannot monopolize the event loop. Any client can cause
 * milliseconds of work with a ClientHello, so each step waits for the socket and then for its turn among the slices.
 * Control thread only.
 *
 * Limiting the rate of accepts would not be enough, because a client can connect first and send all its ClientHellos
 * later. */
#ifndef PLATFORM_NET_HANDSHAKES_H
#define PLATFORM_NET_HANDSHAKES_H

#include <ev.h>
#include <stdint.h>

#include "platform/sys/slices.h"

struct handshakes {
    struct ev_loop *loop;
    struct slices *slices;
    void (*step)(struct slice *slice); /* receives handshake.slice */
};

struct handshake { /* embedded in a connection, and initially zero */
    ev_io io;
    struct slice slice;
    const struct handshakes *scheduler;
    uint64_t source;
};

/* Calls `step` once, when `fd` is ready for `events` and the budget allows. `source` is a hash of the address. */
void handshake_wait(const struct handshakes *s, struct handshake *h, int fd, int events, uint64_t source);
/* Returns true while the handshake's next step waits for the socket or for its turn. */
bool handshake_is_waiting(const struct handshake *h);
/* Returns true if the client has closed the connection. Ask before the first step: a server that works for clients that
 * have timed out never catches up with their next attempts. */
bool handshake_is_abandoned(const struct handshake *h);
bool handshake_cancel(struct handshake *h); /* Returns true if the handshake was waiting. */

#endif
