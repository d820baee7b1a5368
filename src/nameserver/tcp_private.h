/* Shared by tcp.c (who may connect, and for how long) and tcp_conn.c (bytes in, bytes out). */
#ifndef NAMESERVER_TCP_PRIVATE_H
#define NAMESERVER_TCP_PRIVATE_H

#include "base/list.h"
#include "base/map.h"
#include "dns/proto.h"
#include "nameserver/tcp.h"

#define TCP_FRAME      (2 + DNS_TCP_MAX)      /* length prefix and the longest message */
#define TCP_TURN       (16 * 1024)            /* read at once; answers of so many bytes are sent */
#define TCP_INPUT_MAX  (TCP_FRAME + TCP_TURN) /* unprocessed bytes of a connection at most */
#define TCP_OUTPUT_MAX (2 * TCP_FRAME)        /* unsent answers of a connection at most */

/* A client and its connections, so that one cannot have them all. */
struct tcp_client {
    struct map_node node;      /* in tcp->clients */
    struct config_network who; /* an IPv4 address, or a /64 of IPv6: any host can have all addresses of its own */
    uint32_t n;
};

struct tcp_conn {
    struct list link; /* in tcp->idle, the one that is idle longest first */
    struct ev_io io;
    struct tcp *tcp;
    struct tcp_client *client;
    struct config_network who; /* the whole address */
    uint64_t active_ms;        /* the last whole query, or the last progress in sending */
    bool is_refused;           /* by [dns] allow: is told so */
    bool is_ending;            /* nothing more is read: it stays for the answers that are on their way */
    uint8_t for_outside;       /* enum answer_outside */
    struct forwarder_client asker;
    struct list waiting; /* in tcp->waiting while the answer to its next query is being built */
    uint32_t wanted;     /* whose number this is */
    uint8_t round;       /* how often that query was asked already */
    uint8_t *in, *out;   /* what is left over, NULL: nothing */
    size_t in_len, out_at, out_len;
};

struct tcp_listener {
    struct list link;
    struct ev_io io;
    struct tcp *tcp;
};

struct tcp {
    struct tcp_parts parts;
    struct tcp_options o;
    uint64_t key;
    struct list listeners, idle;
    struct list waiting; /* connections in the order of `wanted` */
    uint32_t n_conns;
    bool is_finishing;
    struct map clients;
    struct ev_timer idle_timer;  /* for the head of `idle` */
    struct ev_timer pause_timer; /* accepts again after the process ran out of descriptors */
    /* Scratch of the thread: what a connection leaves over is copied to memory of its own. */
    uint8_t in[TCP_INPUT_MAX];
    uint8_t out[TCP_OUTPUT_MAX];
};

/* An answer of its is on the way: it is neither idle nor at its end. */
static inline bool tcp_conn_is_owed(const struct tcp_conn *c)
{
    return !list_is_empty(&c->asker.waiting) || !list_is_empty(&c->waiting);
}

/* Begins to read; may close the connection at once. */
void tcp_conn_start(struct tcp_conn *c);
void tcp_conn_close(struct tcp_conn *c);
/* It did something: moves it to the end of the idle list. */
void tcp_conn_touch(struct tcp_conn *c);

#endif
