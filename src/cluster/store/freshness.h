/* Tracks how old this node's replica of etcd is, and serves the requests that wait for it to catch up (STORE_SYNC). */
#ifndef CLUSTER_STORE_FRESHNESS_H
#define CLUSTER_STORE_FRESHNESS_H

#include "cluster/store/store.h"

#define READS_MAX 8 /* Maximum concurrent freshness reads. */

enum read_stage {
    READ_UNUSED,
    READ_IN_FLIGHT,
    READ_ANSWERED, /* It waits until the registry has received `revision`. */
};

/* A linearizable read of the key `last`, which establishes how fresh the replica is. */
struct freshness_read {
    struct cluster_store *store;
    enum read_stage stage;
    uint32_t generation;          /* Of the replica at send time. A later resync invalidates the result. */
    int64_t received, last_write; /* Of the replica at send time. */
    uint64_t sent_ms, response_ms;
    bool is_behind_writes; /* Transactions were in flight at send time. */
    int64_t revision;      /* The result: etcd revision of the latest instance change. */
    struct list syncs;     /* STORE_SYNC requests (struct item) that wait for this read. */
};

struct freshness {
    struct list syncs; /* STORE_SYNC requests that are not yet assigned to a read. */
    struct freshness_read reads[READS_MAX];
    uint64_t read_ms;       /* When the next periodic read is due. */
    uint64_t fresh_ms;      /* Time as of which the registry is known to be complete, or 0 if never. */
    uint64_t round_trip_ms; /* How long a read takes that does not wait behind this node's writes. */
    int64_t etcd_revision;  /* etcd's revision in the latest read. */
    int64_t last_write;     /* That of the key `last` in the same read. */
    bool is_paused;         /* The node must not acknowledge requests or expire leases. */
    bool is_pause_reported; /* The value of is_paused that the registry has. */
    bool is_ready;          /* The registry has received the initial load. */
    bool was_fresh;         /* The node was unpaused at some point in this event loop iteration. */
};

void freshness_init(struct cluster_store *s);
void freshness_free(struct cluster_store *s);
/* Queues a STORE_SYNC request. */
void freshness_sync(struct cluster_store *s, const struct store_op *op);
/* Sends the due reads, fails STORE_SYNC requests that have timed out, ends a stalled watch, and pauses a stale node. */
void freshness_begin(struct cluster_store *s);
/* Re-evaluates freshness after the registry has received updates. Completes the reads and STORE_SYNC requests that it
 * has caught up with, and may start another read. Once it has all updates, the node is ready, and resumes if it is
 * fresh. */
void freshness_update(struct cluster_store *s);
/* Returns true if this process is a cluster member and its replica is younger than max_staleness_ms. */
bool freshness_is_fresh(const struct cluster_store *s);

#endif
