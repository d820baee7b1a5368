/* Schedules a server's TLS handshakes. Any client can cause milliseconds of work with a ClientHello, so handshakes get
 * a time budget per event loop iteration, and client addresses take turns. Control thread only. */
#ifndef NET_HANDSHAKES_H
#define NET_HANDSHAKES_H

#include <ev.h>
#include <stdint.h>

#include "base/list.h"

#define HANDSHAKE_QUEUES 64 /* Addresses are hashed to this many queues. */

struct handshake { /* embedded in a connection, and initially zero */
    ev_io io;
    struct list link, *queue;
    struct handshakes *scheduler; /* NULL unless the handshake is waiting */
};

struct handshakes {
    struct ev_loop *loop;
    void (*step)(struct handshake *h);
    ev_timer timer;
    struct list queues[HANDSHAKE_QUEUES];
    unsigned next;
};

void handshakes_init(struct handshakes *s, struct ev_loop *loop, void (*step)(struct handshake *h));
void handshakes_fini(struct handshakes *s);
/* Calls `step` once, when `fd` is ready for `events` and the budget allows. `source` is a hash of the address. */
void handshake_wait(struct handshakes *s, struct handshake *h, int fd, int events, uint64_t source);
bool handshake_cancel(struct handshake *h); /* Returns true if the handshake was waiting. */

#endif
