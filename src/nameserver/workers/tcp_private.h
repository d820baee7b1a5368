/* Defines the private state of DNS over TCP connections. tcp.c (accepting and connection limits) and tcp_conn.c
 * (reading and writing) share it. */
#ifndef NAMESERVER_WORKERS_TCP_PRIVATE_H
#define NAMESERVER_WORKERS_TCP_PRIVATE_H

#include <netinet/in.h>

#include "base/list.h"
#include "base/map.h"
#include "dns/proto.h"
#include "nameserver/workers/tcp.h"

#define TCP_FRAME      (2 + DNS_TCP_MAX)       /* Size of the length prefix plus the largest message. */
#define TCP_CHUNK      (16 * 1024)             /* Bytes per read, and the output size that triggers a send. */
#define TCP_INPUT_MAX  (TCP_FRAME + TCP_CHUNK) /* Maximum unprocessed input per connection, in bytes. */
#define TCP_OUTPUT_MAX (2 * TCP_FRAME)         /* Maximum unsent output per connection, in bytes. */

#define TCP_IDLE_MS       10000
#define TCP_DRAIN_IDLE_MS 1000 /* Idle timeout during shutdown; lets a newly connected client send its query. */

/* Counts the connections of one client for the per-address limit. */
struct tcp_client {
    struct map_node node;          /* Entry in tcp->clients. */
    struct config_network network; /* An IPv4 address or an IPv6 /64, since one host can use its whole /64. */
    struct list conns;             /* Its connections, the longest idle first. */
    uint32_t n;
};

struct tcp_conn {
    struct list link;        /* Entry in tcp->conns, which lists the longest idle connection first. */
    struct list client_link; /* Entry in client->conns. */
    struct ev_io io;
    struct tcp *tcp;
    struct tcp_client *client;
    struct config_network remote; /* The client's full IP address. */
    struct sockaddr_in6 peer;     /* For the query log. May also hold a sockaddr_in. */
    uint64_t active_ms;           /* Time of the last complete query or progress in sending. */
    bool is_refused;              /* [dns] allow denies this client, so its queries get REFUSED. */
    bool is_closing;              /* Reading has stopped; the connection closes after its pending responses. */
    uint8_t out_of_zone;          /* The enum answer_out_of_zone that applies to this client. */
    struct forwarder_client forward_client;
    uint8_t *in, *out; /* Unprocessed input and unsent output; NULL when empty. */
    size_t in_len, out_at, out_len;
};

struct tcp_listener {
    struct list link;
    struct ev_io io;
    struct tcp *tcp;
};

struct tcp {
    struct tcp_deps deps;
    struct tcp_options o;
    uint64_t key;
    struct list listeners, conns;
    uint32_t n_conns;
    bool is_draining;
    uint32_t idle_ms; /* TCP_IDLE_MS, or TCP_DRAIN_IDLE_MS once draining. */
    struct map clients;
    struct ev_timer idle_timer;  /* Fires when the first connection in `conns` times out. */
    struct ev_timer pause_timer; /* Resumes accepting after the process ran out of file descriptors. */
    /* Scratch buffers shared by the worker's connections. Leftover bytes are copied to per-connection memory. */
    uint8_t in[TCP_INPUT_MAX];
    uint8_t out[TCP_OUTPUT_MAX];
};

/* Returns true if a forwarded query of this connection still awaits its response. */
static inline bool tcp_conn_has_pending(const struct tcp_conn *c)
{
    return !list_is_empty(&c->forward_client.waiting);
}

/* Starts reading from a new connection. */
void tcp_conn_start(struct tcp_conn *c);
/* Closes and frees the connection, abandoning its pending queries. */
void tcp_conn_close(struct tcp_conn *c);
/* Records activity: restarts the connection's idle timeout and moves it to the end of tcp->conns. */
void tcp_conn_touch(struct tcp_conn *c);

#endif
