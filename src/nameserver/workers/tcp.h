/* One worker's DNS over TCP listeners and connections (RFC 7766). Not thread-safe.
 *
 * At the limit of `clients` connections, the longest idle one is closed to admit a new one. The same applies
 * to `clients_per_address` from one IPv4 address or IPv6 /64. A connection times out after 10 s without
 * a complete query or progress in sending. An idle connection takes about 250 bytes. A client that does not read its
 * responses holds about 30 KB (at most TCP_INPUT_MAX + TCP_OUTPUT_MAX), plus 400 KB in the kernel. */
#ifndef NAMESERVER_WORKERS_TCP_H
#define NAMESERVER_WORKERS_TCP_H

#include <ev.h>

#include "nameserver/answer/answer.h"
#include "base/err.h"
#include "nameserver/forward/io/acl.h"
#include "nameserver/forward/io/transport.h"
#include "nameserver/workers/counters.h"
#include "platform/net/acl.h"

struct tcp;

struct tcp_options {
    uint32_t clients, clients_per_address;
};

struct tcp_deps { /* All members are borrowed from the worker. */
    struct ev_loop *loop;
    struct answer_reader *reader;
    struct query_ring *log;
    struct caller_feed *callers;
    const struct acl *acl;
    const struct forward_acl *out_of_zone;
    struct forwarder *forwarder;
    struct io_counters *counters;
    const struct cookies *cookies;
};

/* Creates the TCP server. `key` is a random per-process key for hashing client addresses. */
struct tcp *tcp_new(const struct tcp_deps *deps, const struct tcp_options *o, uint64_t key);
/* Accepts on the non-blocking listening socket `fd`, which the caller closes after tcp_free. */
void tcp_listen(struct tcp *t, int fd);
/* Applies new options immediately. Connections above a lowered limit stay open until they are idle. */
void tcp_configure(struct tcp *t, const struct tcp_options *o);
/* Starts a graceful shutdown: stops accepting, and closes each connection after answering its next queries or after one
 * idle second. */
void tcp_drain(struct tcp *t);
bool tcp_is_drained(const struct tcp *t); /* Returns true if no connection is open. */
/* Closes all connections and frees the server. Call before freeing the forwarder. Accepts NULL. */
void tcp_free(struct tcp *t);

#endif
