/* Keeps this cluster node's replica of etcd up to date through another node while it cannot use etcd itself (rule 9).
 *
 *     feed.c          finds a peer that can use etcd, and reads through it
 *     feed_server.c   reads etcd for such a node
 *     feed_codec.c    the format of the responses
 *
 * The peer passes on etcd's own events and pages, never its replica, so they are applied like those from etcd. They do
 * not make the node fresh. */
#ifndef CLUSTER_STORE_FEED_H
#define CLUSTER_STORE_FEED_H

#include "base/buf.h"
#include "cluster/store/store.h"

#define FEED_WAIT_MS      1000          /* A peer waits this long for events, and then responds without any. */
#define FEED_CHUNK        (64 * 1024)   /* Bytes of a response per message. In hexadecimal, they must fit a request. */
#define FEED_RESPONSE_MAX (1536 * 1024) /* Bytes. In hexadecimal, they must fit PEERS_OUTPUT_MAX. */

struct feed {
    const struct node *peer; /* The node through which this one reads, or NULL. */
    bool has_delivered;      /* It has sent more than its offer, which fits any path. */
    enum peer_kind pending;  /* The latest request, or PEER_LEASE if no response is awaited. */
    uint64_t serial;         /* Of that request. */
    uint64_t due_ms;         /* When the peer is given up or, without one, when the search continues. */
    struct buf response;     /* The part that has arrived. */
    struct list clients;     /* The nodes for which this one has read etcd (feed_server.c). */
};

/* ── feed.c ── */
/* Returns true if this node cannot use etcd and is not fresh, and its peers may know its token. */
bool feed_is_needed(const struct cluster_store *s);
/* Looks for a peer, sends it the next request, or stops using it. */
void feed_begin(struct cluster_store *s);
/* Handles PEER_FEED, and applies the response once it is complete. */
void feed_receive(struct cluster_store *s, const struct node *from, const struct proxy_request *q);

/* ── feed_server.c ── */
/* Handles PEER_FIND_FEEDER, PEER_WATCH and PEER_RANGE. A node whose replica is not current ignores them. */
void feed_serve(struct cluster_store *s, const struct node *from, const struct proxy_request *q);
void feed_server_begin(struct cluster_store *s); /* Ends the watches that have had no event for FEED_WAIT_MS. */
void feed_server_free(struct cluster_store *s);

/* ── feed_codec.c ── */

struct feed_response {
    uint64_t epoch;            /* The peer's offset of public revisions. */
    struct etcd_header header; /* Without the member. */
    bool is_unavailable;       /* etcd has compacted the revision, or its response was too large. */
    bool has_more;             /* The page is not the last. */
    struct etcd_event *events; /* The events, or the keys of a page. */
    size_t n;
};

/* Appends a response to `out`, which must be empty. */
void feed_encode(const struct feed_response *r, struct buf *out);
/* Parses an untrusted response. Returns 0, ERR_MORE if it is incomplete, or ERR_FORMAT. After a success, the caller
 * frees out->events, which point into `data`. */
int feed_decode(const uint8_t *data, size_t len, struct feed_response *out) MUST_CHECK;
/* Appends the bytes that `hex` stands for. Sets out->failed if it is invalid. Keys and responses travel as the text of
 * ascii_to_hex, because a message cannot contain every byte. */
void feed_from_hex(const char *hex, struct buf *out);

#endif
