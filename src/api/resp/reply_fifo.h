/* Queues the replies of one rollcall protocol connection, so that they are sent in the order of the requests. A write
 * is answered only once it is committed and published, so requests can complete out of order. Each request has a slot,
 * and replies are sent only from the head.
 *
 *     head                      tail
 *      ▼                         ▼
 *     [REGISTER …][RENEW ok][PING ok]      RENEW and PING wait until the store commits the REGISTER
 *
 * Performs no I/O; control thread only. */
#ifndef API_RESP_REPLY_FIFO_H
#define API_RESP_REPLY_FIFO_H

#include <stdbool.h>
#include <stdint.h>

#include "api/resp/resp_write.h"
#include "model/registry/registry.h"

#define REPLY_FIFO_MAX 1024 /* maximum outstanding requests per connection */
#define REPLY_SEQ_BITS 24   /* width of the sequence number within a request ID */

struct reply_slot;

struct reply_fifo {
    struct reply_slot *slots; /* owned ring of `cap` slots (a power of two); NULL until first used */
    uint32_t cap;
    uint32_t head, tail; /* sequence numbers; equal if the queue is empty */
    size_t buffered;     /* total bytes of completed replies waiting behind earlier requests */
};

void reply_fifo_init(struct reply_fifo *f); /* Initializes an empty queue. */
void reply_fifo_fini(struct reply_fifo *f); /* Frees the queue's storage, but not `f` itself. */

static inline bool reply_fifo_is_empty(const struct reply_fifo *f) /* True if no reply is queued. */
{
    return f->head == f->tail;
}

static inline uint32_t reply_fifo_len(const struct reply_fifo *f) /* Counts the queued replies. */
{
    return f->tail - f->head;
}

/* Reserves a slot for the reply to an event and returns its sequence number. The queue must not be full. */
uint32_t reply_fifo_push(struct reply_fifo *f, enum event_type type);
/* Queues a copy of an encoded reply behind the pending ones. The queue must not be full. */
void reply_fifo_push_ready(struct reply_fifo *f, const void *data, size_t len);
/* Returns true if request `seq` is pending, and is an event of this type. */
bool reply_fifo_awaits(const struct reply_fifo *f, uint32_t seq, enum event_type type);
/* Completes request `seq`; an unknown `seq` is ignored. At the head of the queue, the reply and any completed replies
 * after it are written to `out`. Otherwise it is buffered. Returns 0, or ERR_SPACE if it is too long for that; the
 * caller must then close the connection. */
int reply_fifo_fill(struct reply_fifo *f, uint32_t seq, const struct effect *reply, struct resp_writer *out) MUST_CHECK;

/* Completes request `seq` with a copy of an encoded reply; an unknown `seq` is ignored. Then writes the completed
 * replies at the head of the queue to `out`. */
void reply_fifo_fill_ready(struct reply_fifo *f, uint32_t seq, const void *data, size_t len, struct resp_writer *out);

#endif
