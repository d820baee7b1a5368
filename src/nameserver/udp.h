/* One UDP socket of one worker: batches of datagrams in, batches of answers out. */
#ifndef NAMESERVER_UDP_H
#define NAMESERVER_UDP_H

#include <ev.h>

#include "answer/answer.h"
#include "base/err.h"
#include "forward/io/acl.h"
#include "forward/io/transport.h"
#include "nameserver/counters.h"
#include "nameserver/deferred.h"
#include "net/acl.h"

struct udp;

struct udp_options {
    int fd;           /* non-blocking; the caller's, to close after udp_free */
    bool is_wildcard; /* bound to 0.0.0.0 or ::, so each answer names the address it leaves from (IP_PKTINFO is on) */
    struct answer_reader *reader; /* these: the worker's, borrowed */
    const struct acl *acl;
    struct io_counters *counters;
    struct parked *parked;
    struct forwarder *forwarder;
    const struct acl_outside *outside;
    const struct acl *unlimited; /* beside those whose questions are forwarded */
    struct limiter *limiter;
    const struct cookies *cookies;
};

int udp_new(struct ev_loop *loop, const struct udp_options *o, struct udp **out) MUST_CHECK;
/* Reads no more. What was read is answered. */
void udp_finish(struct udp *u);
void udp_free(struct udp *u);

#endif
