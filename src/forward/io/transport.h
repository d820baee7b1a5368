/* The sockets of forward/forward.h, on the loop of one worker: questions outside the domains go out, answers come back
 * to who asked. */
#ifndef FORWARD_IO_TRANSPORT_H
#define FORWARD_IO_TRANSPORT_H

#include <ev.h>
#include <sys/socket.h>

#include "answer/answer.h"
#include "base/list.h"
#include "forward/forward.h"

struct forwarder;

/* Somebody with a connection, who waits for any number of answers; embedded in what is theirs. */
struct forwarder_client {
    struct list waiting;
    uint64_t address; /* a keyed hash of it */
    /* Gets one answer, which is its to write to until it returns; it may not ask from here. */
    void (*answer)(struct forwarder_client *c, uint8_t *packet, size_t len);
};

/* `outstanding` questions at most. `key`: for hashing addresses. `reader`: of the loop's thread. ERR_NOMEM. */
int forwarder_new(struct ev_loop *loop, struct answer_reader *reader, uint32_t outstanding, uint64_t key,
                  struct forwarder **out) MUST_CHECK;
void forwarder_free(struct forwarder *f); /* NULL is allowed; no client may wait */
void forwarder_configure(struct forwarder *f, const struct forward_options *o);

/* `item` came back from answer_batch with `outside`. An answer that is there at once is in it then; any other one
 * leaves by `fd`, which must live as long as the forwarder, to the peer of `h` and from where its control data says. */
void forwarder_ask(struct forwarder *f, int fd, const struct msghdr *h, struct answer_item *item, uint64_t now_ms);
/* The same for a client with a connection. */
void forwarder_ask_for(struct forwarder *f, struct forwarder_client *c, struct answer_item *item, uint64_t now_ms);
void forwarder_client_init(struct forwarder *f, struct forwarder_client *c, const uint8_t *address, bool is_v6);
/* It waits for nothing any more. */
void forwarder_client_leave(struct forwarder *f, struct forwarder_client *c);

/* Any thread. */
const struct forward *forwarder_step(const struct forwarder *f);

#endif
