/* Queries over UDP whose answers are being built: they wait here, in memory that was taken at the start, and are asked
 * again when the control thread has served what they want. One for each worker. */
#ifndef NAMESERVER_DEFERRED_H
#define NAMESERVER_DEFERRED_H

#include <netinet/in.h>
#include <sys/socket.h>

#include "answer/answer.h"
#include "forward/io/transport.h"
#include "nameserver/counters.h"

/* Of queries and whom to tell, from 100 bytes for each to 400. What does not fit is dropped: the client asks again. */
#define PARKED_BYTES (1U << 20)
#define PARKED_RUN   128 /* answered in one go at most, half a millisecond: others want their turn */

struct parked;

/* ERR_NOMEM. All are borrowed. `forwarder`: for names that turn out to be outside of the domains. */
int parked_new(struct answer_reader *reader, struct io_counters *counters, const struct cookies *cookies,
               struct forwarder *forwarder, struct parked **out) MUST_CHECK;
void parked_free(struct parked *p); /* NULL is allowed */
/* Keeps the query of a slot for which `item` came back with `again`; its answer will leave by `fd` to the peer of `h`,
 * from where its control data says. */
void parked_add(struct parked *p, int fd, const struct msghdr *h, const struct answer_item *item);
/* Asks again what was served. True: there is more of it. */
bool parked_run(struct parked *p);
bool parked_is_empty(const struct parked *p);

#endif
