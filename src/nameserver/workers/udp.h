/* Serves one UDP socket of one worker, receiving queries and sending responses in batches. Not thread-safe. */
#ifndef NAMESERVER_WORKERS_UDP_H
#define NAMESERVER_WORKERS_UDP_H

#include <ev.h>

#include "nameserver/answer/answer.h"
#include "base/err.h"
#include "nameserver/forward/io/acl.h"
#include "nameserver/forward/io/transport.h"
#include "nameserver/workers/counters.h"
#include "platform/net/acl.h"

struct udp;

struct udp_options {
    int fd;           /* Non-blocking socket, which the caller closes after udp_free. */
    bool is_wildcard; /* Bound to 0.0.0.0 or ::, so each response sets its source address with IP_PKTINFO. */
    struct answer_reader *reader; /* This and the following pointers are borrowed from the worker. */
    struct query_ring *log;
    struct caller_feed *callers;
    const struct acl *acl;
    struct io_counters *counters;
    struct forwarder *forwarder;
    const struct forward_acl *out_of_zone;
    const struct acl *rrl_exempt; /* Clients exempt from rate limiting, besides those allowed to use forwarding. */
    struct rrl *rrl;
    const struct cookies *cookies;
};

/* Starts serving the socket on `loop` until udp_free. */
struct udp *udp_new(struct ev_loop *loop, const struct udp_options *o);
/* Stops reading from the socket. Queries that were already received are still answered. */
void udp_stop(struct udp *u);
/* Stops reading and frees `u`, but does not close the socket. Accepts NULL. */
void udp_free(struct udp *u);

#endif
