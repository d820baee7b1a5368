/* Decides which HTTP connection stays open between health probes, so that its closing reveals at once that the target
 * has died.
 *
 * An idle connection occupies a worker of a blocking server. One is therefore kept for each endpoint at most, and only
 * if the target has responded on it while the previous one was still open, which proves that a worker is left over. The
 * previous one is then closed. A connection without a predecessor is replaced at once by a further request, the
 * concurrency test.
 *
 *     persistent_begin ──► transfer ──► persistent_end ──► false
 *                             ▲             │ true
 *                             └─ the test ◄─┘
 *
 * libcurl owns the sockets. This module releases one by shutting it down, and libcurl closes it when it notices. */
#ifndef CONTROL_HEALTH_IO_PERSISTENT_H
#define CONTROL_HEALTH_IO_PERSISTENT_H

#include "base/map.h"
#include "control/health/io/idle.h"

struct persistent_entry; /* the connection of one endpoint */

struct persistent_pool {
    struct idle_connections *connections;
    struct map by_endpoint, by_fd;
};

/* How a transfer has ended. */
enum persistent_outcome {
    PERSISTENT_RESPONDED,
    PERSISTENT_FAILED,  /* It has no response, or one that says that the target is too busy. */
    PERSISTENT_REFUSED, /* It could not connect, so the next response may come from a new process. */
};

void persistent_pool_init(struct persistent_pool *pool, struct idle_connections *connections);
/* Call it after libcurl has closed all sockets. */
void persistent_pool_fini(struct persistent_pool *pool);
/* Call it before a socket is closed. Ignores one that persistent_add_socket has not seen. */
void persistent_pool_forget_socket(struct persistent_pool *pool, int fd);

/* Reserves the endpoint's connection for a transfer, until persistent_end. Returns NULL if the transfer must instead
 * open a connection of its own and close it: another transfer is running, or no test is allowed yet. */
struct persistent_entry *persistent_begin(struct persistent_pool *pool, uint64_t endpoint);
/* Records and watches a socket that the transfer has opened. Unless the transfer ends soon, the previous connection is
 * released, because the target may be waiting for that. */
void persistent_add_socket(struct persistent_entry *entry, int fd);
/* Ends a transfer that took `elapsed_ms`. Returns true if the caller must now run the test: repeat the request on a new
 * connection, and call persistent_end again. Otherwise `entry` is no longer valid. */
bool persistent_end(struct persistent_entry *entry, enum persistent_outcome outcome, uint64_t elapsed_ms) MUST_CHECK;
/* Like persistent_end for a transfer that has failed. */
void persistent_cancel(struct persistent_entry *entry);

#endif
