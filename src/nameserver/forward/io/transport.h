/* Socket I/O for nameserver/forward/forward.h on one worker's event loop: sends queries to the upstreams and responses
 * to the clients. Call these functions on that worker's thread unless noted otherwise. */
#ifndef NAMESERVER_FORWARD_IO_TRANSPORT_H
#define NAMESERVER_FORWARD_IO_TRANSPORT_H

#include <ev.h>
#include <sys/socket.h>

#include "nameserver/answer/answer.h"
#include "base/list.h"
#include "nameserver/forward/forward.h"
#include "nameserver/querylog/ring.h"

struct forwarder;

/* Forwarding state of a TCP client, which may have many pending queries. Embed it in the connection's struct. */
struct forwarder_client {
    struct list waiting;
    uint16_t port;    /* The client's port, which the owner sets. */
    uint64_t address; /* Keyed hash of the client's address. */
    /* Delivers one response. The callback may modify `packet` until it returns, but must not submit a query. */
    void (*on_response)(struct forwarder_client *c, uint8_t *packet, size_t len);
};

/* Creates a forwarder for up to `outstanding` waiting queries. `key` seeds the client address hash. `reader` and `log`
 * must belong to the loop's thread. */
struct forwarder *forwarder_new(struct ev_loop *loop, struct answer_reader *reader, struct query_ring *log,
                                uint32_t outstanding, uint64_t key);
void forwarder_free(struct forwarder *f); /* No TCP client may still be waiting. Accepts NULL. */
/* Applies new options; see forward_configure. */
void forwarder_configure(struct forwarder *f, const struct forward_options *o);
void forwarder_close(struct forwarder *f); /* See forward_close. */
/* Flush the cache in steps; see forward_flush_begin and forward_flush_step. */
void forwarder_flush_begin(struct forwarder *f, const struct dns_name *domain);
bool forwarder_flush_step(struct forwarder *f, uint64_t *n_removed);

/* Forwards a UDP query that answer_batch has marked for forwarding. An immediate response is left in `item`. A later
 * one is sent on `fd`, which must outlive the forwarder, using the peer address and control data of `h`. */
void forwarder_submit_udp(struct forwarder *f, int fd, const struct msghdr *h, struct answer_item *item,
                          uint64_t now_ms);
/* Forwards a TCP query that answer_batch has marked for forwarding. An immediate response is left in `item`. Otherwise
 * item->len becomes 0, and the response later goes to the callback of `c`, which must be initialised. */
void forwarder_submit_tcp(struct forwarder *f, struct forwarder_client *c, struct answer_item *item, uint64_t now_ms);
/* Initializes a TCP client without pending queries. Its IP `address` selects its quota. Does not set on_response. */
void forwarder_client_init(struct forwarder *f, struct forwarder_client *c, const uint8_t *address, bool is_v6);
/* Cancels all pending queries of the client. */
void forwarder_client_cancel(struct forwarder *f, struct forwarder_client *c);

/* Returns the forwarding state, for reading its counters and upstream health. Safe to call from any thread. */
const struct forward *forwarder_state(const struct forwarder *f);

#endif
