/* DNS over TCP of one worker, RFC 7766: its listeners and connections.
 *
 * Bounds: `clients` connections at most (the one that is idle longest makes room for a new one), `clients_per_address`
 * of one client address, or /64 of IPv6 (one more is refused), `idle_ms` without a whole query or progress in taking
 * answers. A connection costs about 250 bytes while it is idle. One that asks and does not read holds about 30 KB, and
 * 400 KB of the kernel's; with the longest queries and answers at most TCP_INPUT_MAX + TCP_OUTPUT_MAX. */
#ifndef NAMESERVER_TCP_H
#define NAMESERVER_TCP_H

#include <ev.h>

#include "answer/answer.h"
#include "base/err.h"
#include "forward/io/acl.h"
#include "forward/io/transport.h"
#include "nameserver/counters.h"
#include "net/acl.h"

struct tcp;

struct tcp_options {
    uint32_t idle_ms;
    uint32_t clients, clients_per_address;
};

struct tcp_parts { /* the worker's, borrowed */
    struct ev_loop *loop;
    struct answer_reader *reader;
    const struct acl *acl;
    const struct acl_outside *outside;
    struct forwarder *forwarder;
    struct io_counters *counters;
    const struct cookies *cookies;
};

/* `key` for hashing client addresses: random per process. */
int tcp_new(const struct tcp_parts *parts, const struct tcp_options *o, uint64_t key, struct tcp **out) MUST_CHECK;
/* Accepts from `fd` (listening, non-blocking), which stays the caller's, to close after tcp_free. */
int tcp_listen(struct tcp *t, int fd) MUST_CHECK;
/* Other options, at once; connections over a new limit stay until they are idle. */
void tcp_configure(struct tcp *t, const struct tcp_options *o);
/* Answers the queries whose names were built. */
void tcp_resume(struct tcp *t);
/* Accepts nobody any more. Each connection is closed once its next queries are answered, or when none came for a
 * second. */
void tcp_finish(struct tcp *t);
bool tcp_is_quiet(const struct tcp *t); /* there is no connection */
/* Closes all connections; before the forwarder is freed. */
void tcp_free(struct tcp *t);

#endif
