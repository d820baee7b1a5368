/* A queue through which one worker asks the control thread to build the response templates of uncached names. It is a
 * single-producer, single-consumer ring without locks or allocation. Requests have wrapping sequence numbers.
 * Duplicates are suppressed on a best-effort basis, so a burst of queries for one name posts one request.
 *
 *     worker           posted ──►  [ name 7 ][ name 8 ][ name 9 ]
 *     control thread                 taken ──────────────► 10      once built and published: completed = taken */
#ifndef ANSWER_DB_BUILD_QUEUE_H
#define ANSWER_DB_BUILD_QUEUE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "dns/name.h"

struct build_request {
    struct dns_name name; /* The name to build, in lower case. */
    uint8_t region;       /* Region number of the querying client (answer/db/regions.h). */
};

#define BUILD_QUEUE_SIZE   1024 /* Maximum number of queued requests; a power of two. */
#define BUILD_QUEUE_RECENT 256

struct build_queue {
    _Alignas(64) _Atomic uint32_t posted; /* Requests posted so far. Written by the worker. */
    uint32_t recent[BUILD_QUEUE_RECENT];  /* Latest sequence number by name hash, to find duplicates. */
    _Alignas(64) _Atomic uint32_t taken;  /* Requests dequeued. The control thread writes this and `completed`. */
    _Atomic uint32_t completed;
    struct build_request requests[BUILD_QUEUE_SIZE];
};

/* Requests a build of the lower-case name. Returns false if the queue is full. Owning worker only. */
bool build_queue_post(struct build_queue *r, const uint8_t *name, uint8_t len, uint8_t region);
/* peek returns the oldest request, valid until pop removes it, or NULL if there is none. Control thread only. */
const struct build_request *build_queue_peek(const struct build_queue *r);
void build_queue_pop(struct build_queue *r);
/* Marks all dequeued requests as completed. Returns true if any were newly completed. Control thread only. */
bool build_queue_complete(struct build_queue *r);

#endif
