/* Loading and following the keys in etcd (replica.c, events.c), and noticing that etcd was replaced or restored
 * (epoch.c, history.c). */
#ifndef CLUSTER_STORE_REPLICA_H
#define CLUSTER_STORE_REPLICA_H

#include "cluster/store/store.h"

struct cluster_replica {
    int64_t received;    /* All events up to this etcd revision are queued for the registry or delivered. */
    int64_t last_write;  /* etcd revision of the key `last`. */
    bool needs_resync;   /* The replica is not loaded yet or may differ from etcd. */
    bool is_pending;     /* A page, a check of the history or a new epoch is in flight. */
    uint32_t generation; /* Number of resyncs started. */
    struct retry retry;

    int64_t resync_revision; /* etcd revision of the resync in progress, or 0 if there is none. */
    bool is_serializable;    /* The next page may come from a member without a quorum. */
    bool had_node_key;       /* This process had acquired the node key when the latest resync began. */
    uint8_t page_shift;      /* Reduces the page size after a page was too large to buffer. */
    char next[KEY_MAX];      /* First key of the next page. */
    size_t next_len;

    struct etcd_watcher *watcher;
    uint64_t activity_ms; /* When the watch started or last delivered events. */
};

/* The value of the key `epoch`. */
struct epoch {
    uint64_t cluster; /* etcd's cluster ID. */
    uint64_t offset;  /* Of public revisions. */
};

/* The latest write of the key `last` that this node has seen in the current epoch. */
struct etcd_history {
    int64_t revision;  /* 0 if there is none. */
    uint64_t hash;     /* Hash of the value. */
    bool needs_check;  /* The watch was interrupted, so etcd may have been restored meanwhile. */
    bool is_compacted; /* etcd has compacted `revision`. */
    bool is_lost;      /* etcd no longer has the write. */
};

/* ── replica.c ── */
void replica_begin(struct cluster_store *s);                      /* Reads the next page or starts the watch. */
void replica_resync(struct cluster_store *s, const char *reason); /* Pauses the node and schedules a full reload. */
bool replica_is_watching(const struct cluster_store *s);          /* The replica is loaded and its watch is running. */
/* Returns true if no resync has begun or become necessary since replica.generation had this value. */
bool replica_is_generation(const struct cluster_store *s, uint32_t generation);
void replica_end_watch(struct cluster_store *s); /* Cancels the watch. The next replica_begin starts a new one. */

/* ── events.c ── */
/* Applies one key that a resync has read. Returns 0 or ERR_NOMEM. */
int event_from_resync(struct cluster_store *s, const struct etcd_kv *kv) MUST_CHECK;
/* Applies a change of the key nodes/NAME. Returns 0 or ERR_NOMEM. */
int event_for_node(struct cluster_store *s, const char *name, const struct etcd_kv *kv, bool is_delete) MUST_CHECK;
/* Watch callback that applies the events. `arg` is the store. */
void events_received(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n);

/* ── epoch.c ── */
#define TXN_POSITIONS 128 /* Number of public revisions per etcd revision. */
/* Convert between etcd revisions and the public revisions that clients see. */
uint64_t epoch_public(const struct cluster_store *s, int64_t revision, size_t position);
int64_t epoch_revision(const struct cluster_store *s, uint64_t public); /* Returns 0 for 0 or an earlier epoch. */
uint64_t epoch_offset(const struct etcd_kv *kv); /* Parses the key `epoch`; returns 0 if it is invalid. */
/* Accepts the epoch in the first page of a resync if etcd is unchanged, or if its offset exceeds all revisions issued
 * so far. Otherwise starts to write a higher offset, and returns false. */
bool epoch_enter(struct cluster_store *s, const struct etcd_range_result *first_page);

/* ── history.c ── */
void history_record(struct cluster_store *s, const struct etcd_kv *last); /* Remembers a write of the key `last`. */
bool history_needs_check(const struct cluster_store *s);
void history_check(struct cluster_store *s); /* Starts the check, and sets replica.is_pending meanwhile. */

#endif
