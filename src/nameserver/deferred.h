/* A worker's queue of UDP queries that wait for a response template to be built. The queries are stored in preallocated
 * memory and retried when the control thread has completed their build requests. */
#ifndef NAMESERVER_DEFERRED_H
#define NAMESERVER_DEFERRED_H

#include <netinet/in.h>
#include <sys/socket.h>

#include "answer/answer.h"
#include "forward/io/transport.h"
#include "nameserver/counters.h"

/* Queue size. A query and its addresses take 100 to 400 bytes. On overflow it is dropped and the client retries. */
#define DEFERRED_BYTES (1U << 20)
#define DEFERRED_BATCH 128 /* Maximum queries per deferred_run (about 0.5 ms), so that other work is not starved. */

struct deferred_queue;

/* Creates a queue that borrows all arguments, or returns ERR_NOMEM. `forwarder` takes out-of-zone retries. */
int deferred_new(struct answer_reader *reader, struct query_ring *log, struct io_counters *counters,
                 const struct cookies *cookies, struct forwarder *forwarder, struct deferred_queue **out) MUST_CHECK;
void deferred_free(struct deferred_queue *p); /* Accepts NULL. */
/* Copies a query for which answer_batch set item->deferred_len. The response will be sent on `fd` to the peer in `h`,
 * from the source address in its control data. */
void deferred_add(struct deferred_queue *p, int fd, const struct msghdr *h, const struct answer_item *item);
/* Retries the queries whose builds have completed. Returns true if more are ready than one call handles. */
bool deferred_run(struct deferred_queue *p);
/* Returns true if no query is waiting. */
bool deferred_is_empty(const struct deferred_queue *p);

#endif
