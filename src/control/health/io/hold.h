/* Decides which HTTP connection stays open between probes, so that its end shows when the target dies.
 *
 * An idle connection occupies a worker of a blocking server. One is therefore held for each endpoint at most, and only
 * if the target has responded on it while the previous one was still open, which proves that a worker is left over. The
 * previous one is then closed. A connection without a predecessor is replaced at once by a further request, the
 * concurrency test.
 *
 *     hold_begin ──► transfer ──► hold_end ──► false
 *                       ▲             │ true
 *                       └─ the test ◄─┘
 *
 * libcurl owns the sockets. This module releases one by shutting it down, and libcurl closes it when it notices. */
#ifndef CONTROL_HEALTH_IO_HOLD_H
#define CONTROL_HEALTH_IO_HOLD_H

#include "base/map.h"
#include "control/health/io/idle.h"

struct hold; /* the connection of one endpoint */

struct holds {
    struct idle_connections *connections;
    struct map by_endpoint, by_fd;
};

/* How a transfer has ended. */
enum hold_outcome {
    HOLD_RESPONDED,
    HOLD_FAILED,  /* It has no response, or one that says that the target is too busy. */
    HOLD_REFUSED, /* It could not connect, so the next response may come from a new process. */
};

/* Returns 0 or ERR_NOMEM. holds_fini is safe after an error, and on a zeroed struct. */
void holds_init(struct holds *all, struct idle_connections *connections);
/* Call it after libcurl has closed all sockets. */
void holds_fini(struct holds *all);
/* Call it before a socket is closed. Ignores one that hold_add_socket has not seen. */
void holds_forget_socket(struct holds *all, int fd);

/* Reserves the endpoint's connection for a transfer, until hold_end. Returns NULL if the transfer must instead open a
 * connection of its own and close it: another transfer is running, no test is allowed yet, or memory has run out. */
struct hold *hold_begin(struct holds *all, uint64_t endpoint);
/* Records and watches a socket that the transfer has opened. Unless the transfer ends soon, the previous connection is
 * released, because the target may be waiting for that. Returns 0 or ERR_NOMEM. */
int hold_add_socket(struct hold *h, int fd) MUST_CHECK;
/* Ends a transfer that took `elapsed_ms`. Returns true if the caller must now run the test: repeat the request on a new
 * connection, and call hold_end again. Otherwise `h` is no longer valid. */
bool hold_end(struct hold *h, enum hold_outcome outcome, uint64_t elapsed_ms) MUST_CHECK;
/* Like hold_end for a transfer that has failed. */
void hold_cancel(struct hold *h);

#endif
