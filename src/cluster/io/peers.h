/* Sends requests to other cluster nodes, multiplexed on one persistent connection per node. api/resp/peer_codec.h
 * defines the messages.
 *
 *     requests ──► buffered for one iteration ──► peers_flush: one send ──► node
 *     `done` callbacks ◄── replies, in any order ◄───────────────────────────┘
 *
 * The first request opens the connection, on which both processes authenticate with tokens (api/resp/peer.h). For one
 * second after a failure, requests to that node fail immediately, so that the caller can take over the leases.
 *
 * PEERS_REQUESTS_MAX and PEERS_OUTPUT_MAX bound the memory use. Control thread only. */
#ifndef CLUSTER_IO_PEERS_H
#define CLUSTER_IO_PEERS_H

#include <ev.h>

#include "control/core/core.h"
#include "api/resp/peer.h"

#define PEERS_REQUESTS_MAX 65536 /* Maximum pending requests to all nodes together. */
#define PEERS_PROXIED_MAX  49152 /* The part of them that clients may cause; see cluster_options.max_proxied. */
#define PEERS_OUTPUT_MAX   (32 * 1024 * 1024) /* Bytes of output per node; more than one token's share can take. */

struct peers_options { /* All pointers are borrowed until peers_free. */
    struct ev_loop *loop;
    const struct loop_time *time;  /* Time of the current event loop iteration. */
    const char *node;              /* This node's name. */
    struct tls *(*tls)(void *arg); /* Returns the current TLS settings, or NULL if connections are not encrypted. */
    /* Returns true if the token in a peer's handshake reply is this process's token; see cluster_verify_token. */
    bool (*verify_token)(void *arg, const char *token);
    void *arg;
};

struct peers *peers_new(const struct peers_options *o);
/* Drops pending requests without running their callbacks, so the cluster can be freed first. Accepts NULL. */
void peers_free(struct peers *p);
/* Makes the next peers_flush close the connections that the TLS settings then no longer allow. */
void peers_reloaded(struct peers *p);
/* Sends the buffered requests and arms their timeout. Call it at the end of each event loop iteration. */
void peers_flush(struct peers *p);

struct peers_counts {
    uint64_t connected;        /* Current number of authenticated connections. */
    uint64_t requests, failed; /* Requests since startup, and those that ended with ERR_UNAVAILABLE. */
};
void peers_counts(struct peers *p, struct peers_counts *out);

#endif
