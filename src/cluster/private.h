/* Internal state and functions of a cluster node.
 *
 * In each event loop iteration, cluster_begin runs the due work of every component, and the store's poll delivers
 * updates to the registry. These two send the etcd requests. Response callbacks only update the state and request
 * another iteration.
 *
 *     session.c    the etcd lease and node key; the revision of that key is the fence, which every write compares
 *     replica.c    a full read of the prefix at one revision (resync), then a watch from the next revision
 *     events.c     interprets each key change
 *     keys.c       the revision and owner of each instance key
 *     writes.c     batches writes into fenced transactions, whose outcome the watch determines
 *     updates.c    delivers updates to the registry in order
 *     freshness.c  the age of the replica, and STORE_SYNC
 *     nodes.c      membership, and proxying to lease owners (STORE_PROXY)
 *     adopt.c      adopts the instances of dead nodes
 *     liveness.c   decides when a node without a session is down, and maintains the public node list
 *     checks.h     confirms failed probes, detects failed nodes, and shares check results while etcd cannot
 *     leader.c     leader election and cluster-wide tasks
 *     epoch.c      public revisions
 *     history.c    detects that etcd was restored from a backup
 *     audit.c      verifies the replica against etcd
 *     members.c    the status of etcd members
 *     kv.c         key-value state outside the registry
 *
 * States of a `struct write`, which is indexed by its path (SERVICE/ID) while it is pending:
 *
 *     queued ──► in a batch ──► committed         its event arrived with those of the batch
 *       ▲             │
 *       └── fenced ───┤                           the node key was rewritten before the batch committed
 *                     └───────► outcome unknown   after WRITE_MS; a write that is still queued fails instead
 *
 * In any state, a conflicting change to the same instance cancels the write without a result. */
#ifndef CLUSTER_PRIVATE_H
#define CLUSTER_PRIVATE_H

#include "base/buf.h"
#include "base/list.h"
#include "base/log.h"
#include "base/map.h"
#include "base/rng.h"
#include "cluster/cluster.h"
#include "cluster/record.h"
#include "registry/registry.h"

#define WRITE_MS  4000 /* Timeout of a write, counted from submission. Shorter than the client timeout of 5 s. */
#define CALL_MS   2000 /* Timeout of most etcd calls. Shorter than the client timeout. */
#define PING_MS   1000 /* Timeout of a ping to another node. */
#define KEY_MAX   384  /* Buffer size that fits any etcd key written by rollcall. */
#define READS_MAX 8    /* Maximum concurrent freshness reads. */

/* Retry state of a failed call: exponential backoff with jitter. */
struct retry {
    uint64_t at_ms;
    uint32_t wait_ms;
};

/* What this node knows from pinging another one (heartbeat.c). */
struct heartbeat {
    struct cluster *cluster;
    uint64_t sent_ms;
    uint64_t unreachable_since_ms; /* Since when the host has left connection attempts unanswered, or 0. */
    uint64_t reported_until_ms, reported_silent_until_ms; /* Expiry of the latest PEER_FAILED of each kind. */
    bool is_pending, needs_report;
    bool has_failed;      /* The latest ping got no reply. */
    bool is_timed_out;    /* unreachable_since_ms is too long ago for a pause. */
    bool is_unresponsive; /* has_failed, and a peer agrees. */
    bool is_silent;       /* is_timed_out, and a peer agrees. */
};

/* A cluster node, possibly this one. Freed only with the cluster, because the registry holds pointers to `owner`. */
struct node {
    struct owner owner; /* Must be the first member. */
    struct map_node by_name;
    struct list link; /* In cluster->nodes. */
    struct list keys; /* The struct key of each instance that the node owns. */
    uint64_t n_keys;
    char *address, *token;           /* Owned copies of the values in the latest node key, or NULL if none was seen. */
    int64_t mod;                     /* Revision of the node key, or 0 if there is none (the node is dead). */
    uint32_t generation;             /* Resync generation in which the node key was last seen. */
    uint64_t dead_ms;                /* When the node key was found to be missing. */
    uint64_t joined_ms;              /* When the node key last appeared. */
    uint64_t adopted_ms;             /* When the node last adopted an instance from a dead node. */
    uint64_t scan_ms, scan_left;     /* Adoption scan of its keys: next start time; keys left in the current scan. */
    uint64_t grace_from_ms, ping_ms; /* Without a node key: start of the grace period; time of the next ping. */
    bool was_reached;                /* It has replied to a ping, and KV_REACHED has yet to be written. */
    uint64_t behind_revision, behind_until_ms; /* Its latest PEER_BEHIND, and when that expires. */
    uint64_t ring_position;                    /* A hash of the name, because neighbouring names often share a rack. */
    struct heartbeat heartbeat;
    bool accepts_actor; /* The node understands PASS ... BY, which earlier versions reject. */
    char name[];
};

/* How an instance depends on its owner. */
enum __attribute__((packed)) key_binding {
    KEY_MOVABLE,
    KEY_BOUND,          /* Host-bound, in a state that must change if the node is down. */
    KEY_BOUND_INACTIVE, /* Host-bound, and already critical, draining, held or lost. */
};

/* An etcd key below instances/. */
struct key {
    struct map_node node; /* In cluster->keys, by path. */
    struct list link;     /* In owner->keys, in cluster->unowned, or unlinked. */
    struct node *owner;   /* NULL if the key holds a re-registration block or an invalid value. */
    int64_t mod;          /* etcd revision of the last modification. */
    uint64_t until_ms;    /* Expiry of a re-registration block on the wall clock, otherwise 0. */
    uint32_t generation;  /* Resync generation in which the key was last seen. */
    bool is_inherited;    /* Owned under this node's name, but delivered before this process held the node key. */
    bool is_imported;     /* Another node wrote it as an imported instance, which has no renewals or client session. */
    bool is_lost;         /* Missing from etcd after etcd was replaced or restored. */
    bool was_critical;    /* In the snapshot that was loaded at startup. */
    enum key_binding binding;
    uint8_t position; /* Position within its transaction. Saved because a resync cannot recover it. */
    char path[];
};

/* An update that is queued for the registry, or a request that will produce one. */
struct item {
    struct list link;
    struct cluster *cluster; /* Set only for requests proxied to another node. */
    char *text;              /* Owned storage for the record's names or a peer's error message, or NULL. */
    char *health_reason;     /* Owned storage for the record's health check failure message. */
    char *actor;             /* Owned copy of the actor of a write or a record, or NULL. */
    int64_t revision;        /* etcd revision of the event behind this update, or 0 if there is none. */
    uint64_t deadline_ms;    /* When a write or STORE_SYNC request times out. */
    bool is_bound;           /* The proxied request is for a host-bound instance. */
    struct store_update update;
    struct store_record record; /* Holds a reference to its instance spec. */
};

struct write {
    struct item item;     /* Must be the first member. */
    struct map_node node; /* In cluster->writes, by path, while the write is pending. */
    struct batch *batch;  /* The transaction that carries the write, or NULL while it is queued. */
    uint64_t base;        /* Public revision of the instance on which the registry based the write. */
    int64_t compared;     /* etcd revision that the transaction requires the key to have. */
    struct node *owner;   /* Owner to write, or NULL for a delete. */
    uint64_t until_ms;    /* Expiry of a re-registration block on the wall clock, otherwise 0. */
    uint8_t reason;       /* Reason for a delete (enum change_kind), otherwise 0. */
    enum key_binding binding;
    const char *path, *value; /* A NULL value deletes the key. */
    size_t key_len, value_len;
    char key[]; /* The full key, which ends with `path`, followed by the value. */
};

/* An in-flight etcd transaction with one or more writes. */
struct batch {
    struct cluster *cluster;
    struct list link; /* In cluster->batches until its outcome is resolved, then in cluster->resolved. */
    struct list writes;
    uint64_t number;
    int64_t fence;
    uint8_t reason;
    bool is_resolved, has_response; /* The batch is freed when both are true. */
};

/* Value of the etcd key `last`, which identifies the writer of the latest instance transaction. */
struct last_writer {
    const char *node;
    uint64_t incarnation;
    uint64_t batch;     /* Batch number, or 0 if another process wrote the transaction. */
    uint64_t reason;    /* Reason for the transaction's deletes (enum change_kind). */
    uint64_t epoch;     /* The writer's public revision offset, or 0 if not given. */
    const char *actors; /* Unread part of the key `actors` of the same transaction; not NUL-terminated. */
    size_t actors_len;
};

/* A linearizable read of the key `last`, which establishes how fresh the replica is. */
struct freshness_read {
    struct cluster *cluster;
    bool is_used, has_response;
    uint32_t generation; /* Resync generation at send time. A later resync invalidates the result. */
    uint64_t sent_ms, response_ms;
    int64_t received, last; /* Values of cluster->received and cluster->last at send time. */
    int64_t revision;       /* The result: etcd revision of the latest instance change. */
    struct list syncs;      /* STORE_SYNC requests (struct item) that wait for this read. */
};

struct epoch {
    uint64_t cluster, offset;
};

/* The latest write of the key `last` that this node has seen in the current epoch. */
struct etcd_history {
    int64_t revision;  /* 0 if there is none. */
    uint64_t hash;     /* Hash of the value. */
    bool needs_check;  /* The watch was interrupted, so etcd may have been restored meanwhile. */
    bool is_compacted; /* etcd has compacted `revision`. */
    bool is_lost;      /* etcd no longer has the write. */
};

struct etcd_session {
    int64_t lease;                /* etcd lease ID, or 0 if there is no session. */
    int64_t key;                  /* Latest known revision of the node key, or 0 if it does not exist. */
    int64_t event_revision;       /* Revision of the latest event for the node key. */
    int64_t fence;                /* Node key revision that writes compare, from its event; 0 if not held. */
    bool has_key;                 /* This process holds the node key, as far as it knows. */
    bool had_key, has_failed;     /* The node key was held at least once; an attempt failed at least once. */
    bool is_pending, is_renewing; /* A grant or node key write is in flight; a keepalive is in flight. */
    uint64_t renew_ms;
    struct retry retry;
};

struct cluster_replica {
    bool needs_resync; /* The replica is not loaded yet or may differ from etcd. */
    bool is_pending, is_serializable;
    uint8_t page_shift;  /* Reduces the page size after a page was too large to buffer. */
    bool had_node_key;   /* This process had acquired the node key when the latest resync began. */
    uint32_t generation; /* Number of resyncs started. */
    int64_t revision;    /* etcd revision of the resync in progress, or 0 if there is none. */
    char next[KEY_MAX];  /* First key of the next page. */
    size_t next_len;
    struct etcd_watcher *watcher;
    uint64_t activity_ms; /* When the watch started or last delivered events. */
    struct retry retry;
};

struct leader {
    struct node *node; /* The leader, or NULL if there is none. */
    int64_t lease, mod;
    bool is_pending;
    uint64_t compact_at_ms; /* Time of the next compaction, which discards the history before `compact_to`. */
    int64_t compact_to, compacted;
    uint64_t sweep_ms;
    struct retry retry;
};

struct audit {
    bool is_pending, has_deletes; /* has_deletes: keys were deleted while the request was in flight. */
    bool are_nodes_next, has_node_changed;
    uint32_t generation;
    int64_t from, at; /* The audit covers the etcd revisions after `from`, up to `at`. */
    uint64_t n_keys;  /* Number of instance keys in the replica at revision `at`. */
    uint64_t due_ms;
};

#define MEMBERS_MAX 16
struct members {
    struct cluster_member members[MEMBERS_MAX];
    size_t n, current;
    bool is_pending;
    uint64_t sent_ms, due_ms;
};

struct cluster_kv {
    struct kv stored;           /* Replica of the values in etcd. */
    struct kv unsaved, sending; /* Local changes that are queued, and those in flight. */
    bool is_pending;
    int64_t fence, stale_fence; /* Fences of the in-flight transaction and of the last unconfirmed one. */
    struct retry retry;
};

struct cluster {
    const struct store_vtable *vtable; /* Must be the first member. */
    struct cluster_options options;
    char *strings; /* Owned storage for the strings in `options`. */
    struct cluster_deps deps;
    size_t prefix_len;
    struct rng rng;
    char token[PEER_TOKEN_MAX];
    uint64_t incarnation; /* Identifies this process. A later process with the same node name has a higher one. */
    uint64_t now_ms, wall_ms, wall_us, next_ms;
    struct node *self;
    struct node_list node_list;
    bool is_list_dirty; /* The version or revision of node_list must be raised. */

    struct map nodes_by_name, keys, writes;
    struct list nodes, unowned;
    uint64_t n_lost;              /* Number of keys with is_lost set. */
    uint64_t rebalance_ms;        /* When to next scan overloaded nodes for an imported instance to take over. */
    uint64_t takeover_ms;         /* When a renewal last took over an instance from an overloaded node. */
    uint64_t lost_ms, purge_ms;   /* For keys lost in an etcd restore: when they may be adopted, and removed. */
    uint64_t usable_ms, adopt_ms; /* When etcd was last usable; when adoption resumes after an outage. */
    uint64_t full_ms;             /* When etcd last rejected a write for lack of space, or 0 if it has space. */
    struct list queued, batches;
    struct list abandoned; /* In-flight creates that lost a conflict but may still commit; see writes.c. */
    struct list resolved;  /* Resolved batches that still await etcd's response. */
    struct list proxied;   /* Requests (struct item) that await another node's reply. */
    size_t n_batches;
    uint64_t last_batch;
    struct list results, events; /* Updates for the registry: results go first, then events in revision order. */
    struct item *delivering;     /* The update that the last poll returned. */
    int64_t received;            /* All events up to this etcd revision are in `events` or delivered. */
    int64_t last;                /* etcd revision of the key `last` in the replica. */
    struct epoch epoch;
    struct etcd_history history;

    struct list syncs; /* STORE_SYNC requests that are not yet assigned to a read. */
    struct freshness_read reads[READS_MAX];
    uint64_t read_ms;  /* When the next periodic freshness read is due. */
    uint64_t fresh_ms; /* Time as of which the registry is known to be complete, or 0 if never. */
    bool is_paused, is_pause_reported, is_ready;
    bool was_fresh; /* The node was unpaused at some point in this event loop iteration. */

    struct etcd_session session;
    struct cluster_replica replica;
    struct leader leader;
    struct audit audit;
    struct cluster_checks *checks; /* NULL until cluster_run_checks. */
    uint64_t snapshot_revision;    /* See cluster_preload. */
    struct members members;
    struct cluster_kv kv;
    struct record_reader reader;
    struct buf value; /* Scratch buffer for the etcd value that is being formatted. */
    bool is_superseded, has_left;
    bool is_revoking;        /* The request to revoke the session has been sent. */
    void (*on_left)(void *); /* Called after the revocation or at leave_ms, then set to NULL. */
    void *leave_arg;
    uint64_t leave_ms;
    int64_t newest; /* etcd's revision in the latest freshness read; newest_last is that of the key `last`. */
    int64_t newest_last;
    bool is_error_logged; /* The current etcd failure has been logged, at error_logged_ms. */
    uint64_t error_logged_ms;
    struct cluster_status counts; /* Only the counters and `error` are maintained here. */
};

/* ── cluster.c ── */
/* Logs an event through the log callback, if there is one. */
void cluster_log(struct cluster *c, enum log_level level, const char *event, const char *subject, const char *reason);
bool cluster_can_write(const struct cluster *c); /* Returns whether etcd is expected to accept a write. */
/* Requests another event loop iteration. */
void cluster_wake(struct cluster *c);
/* Returns true if `at_ms` has been reached; otherwise schedules a wakeup for it. Use only within cluster_begin. */
static inline bool is_due(struct cluster *c, uint64_t at_ms)
{
    if (at_ms > c->now_ms && at_ms < c->next_ms)
        c->next_ms = at_ms;
    return at_ms <= c->now_ms;
}
/* Returns the time `ms` from now, and schedules a call of cluster_begin for that time. */
static inline uint64_t due_in(struct cluster *c, uint64_t ms)
{
    c->next_ms = c->now_ms + ms < c->next_ms ? c->now_ms + ms : c->next_ms;
    return c->now_ms + ms;
}
/* Returns a random duration between 0.5 and 1.5 times `ms`. */
uint64_t jitter(struct cluster *c, uint64_t ms);
/* Doubles the backoff and schedules the next attempt. retry_reset allows an immediate attempt. */
void retry_later(struct cluster *c, struct retry *r);
static inline void retry_reset(struct retry *r)
{
    *r = (struct retry){0};
}
/* Records the result of an etcd call for the status and the log. Returns true if `code` is 0. */
bool etcd_succeeded(struct cluster *c, int code, const char *reason);
/* Clears the out-of-space state after etcd has accepted a write or reported no alarm. */
void etcd_clear_full(struct cluster *c);
/* Hashes a name for the maps of nodes, keys and writes. */
uint64_t cluster_hash(const struct cluster *c, const char *name);
/* Finds an entry of `m` by name, or returns NULL. `name_at` is the offset of an entry's name from its map_node. */
struct map_node *find_named(const struct cluster *c, const struct map *m, const char *name, size_t name_at);
/* Builds an etcd key by concatenating the cluster prefix, `name` and `path`. Returns its length. */
size_t key_name(const struct cluster *c, const char *name, const char *path, char out[KEY_MAX]);

/* ── updates.c ── */
/* Allocates an update for the request identified by `ticket`. Returns NULL if out of memory. */
struct item *item_new(enum store_update_kind kind, uint64_t ticket);
void item_free(struct item *i); /* Unlinks and frees an item, or the write that embeds it. Accepts NULL. */
/* Sets the item's result and queues it for the registry, ahead of all watch events. Borrows `text`. */
void item_complete(struct cluster *c, struct item *i, enum store_update_kind kind, int code, const char *text);
/* Returns the etcd revision up to which the registry has received all changes. */
int64_t updates_delivered(const struct cluster *c);
/* Queues the current state of an instance for the registry, and takes a reference to its spec. If the names in `r` are
 * NULL, they are taken from `path`. Returns 0 or ERR_NOMEM. */
int updates_add(struct cluster *c, const char *path, const struct store_record *r, int64_t revision,
                size_t position) MUST_CHECK;
/* Queues an update that makes the registry take ownership of the instance, unless it is host-bound.
 * Returns 0 or ERR_NOMEM. */
int updates_add_orphan(struct cluster *c, const char *path) MUST_CHECK;
/* Implements store_vtable.poll. Returns at most one update, which is valid until the next call. */
size_t updates_poll(struct store *s, struct store_update *out, size_t cap);

/* ── writes.c ── */
/* writes_submit encodes and queues a write (0 or ERR_NOMEM). writes_send sends the queue in batches, and writes_begin
 * handles timeouts. */
int writes_submit(struct cluster *c, const struct store_op *op) MUST_CHECK;
void writes_send(struct cluster *c);
void writes_begin(struct cluster *c);
struct write *write_find(const struct cluster *c, const char *path); /* Returns the pending write, or NULL. */
bool writes_has_abandoned(const struct cluster *c);                  /* True if an abandoned create may still commit. */
/* Cancels a write that lost a conflict. The registry receives the conflicting change instead of a result. */
void write_abandon(struct cluster *c, struct write *w);
/* Completes a write whose watch event arrived at etcd revision `revision`. */
void write_committed(struct cluster *c, struct write *w, int64_t revision, size_t position);
/* Parses the value of the key `last`. Leaves out->node NULL. */
void last_read(const struct cluster *c, const struct etcd_kv *kv, struct last_writer *out);
/* Called after the watch events of batch `number`. Its remaining writes have failed their comparison. */
void batch_committed(struct cluster *c, uint64_t number);
/* Requeues all in-flight writes after the node key has changed, because their transactions can no longer commit. */
void writes_fenced(struct cluster *c);
/* Reports the outcome of all in-flight writes as unknown, because their watch events may be missed. */
void writes_mark_unknown(struct cluster *c);
void writes_free(struct cluster *c);

/* ── keys.c ── */
/* Returns the key for `path` (SERVICE/ID), or NULL. */
struct key *key_find(const struct cluster *c, const char *path);
/* Finds or creates the key. Returns NULL if out of memory. */
struct key *key_find_or_add(struct cluster *c, const char *path);
/* Records a write of the key. `owner` is NULL if the value is not an instance. */
void key_put(struct cluster *c, struct key *k, struct node *owner, uint64_t until_ms, int64_t revision);
void key_free(struct cluster *c, struct key *k); /* Removes and frees the key. Accepts NULL. */
/* Classifies a stored instance. `d` is NULL for any other value. */
enum key_binding key_binding_of(const struct cluster *c, const struct instance_spec *d, uint8_t state);
void keys_free(struct cluster *c);

/* ── events.c ── */
/* Applies one key that a resync has read. Returns 0 or ERR_NOMEM. */
int event_from_resync(struct cluster *c, const struct etcd_kv *kv) MUST_CHECK;
/* Watch callback that applies the events. `arg` is the cluster. */
void events_received(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n);

/* ── replica.c ── */
/* replica_begin reads the next page or starts the watch. replica_resync pauses the node and schedules a full reload. */
void replica_begin(struct cluster *c);
void replica_resync(struct cluster *c, const char *reason);
bool replica_is_watching(const struct cluster *c); /* True if the replica is loaded and its watch is running. */
void replica_restart_watch(struct cluster *c);
void replica_stop(struct cluster *c); /* Cancels the watch. */

/* ── freshness.c ── */
/* view_sync queues a STORE_SYNC request (0 or ERR_NOMEM). view_begin sends due reads and pauses a stale node. */
int view_sync(struct cluster *c, const struct store_op *op) MUST_CHECK;
void view_begin(struct cluster *c);
void view_update(struct cluster *c); /* Re-evaluates freshness after the registry has received updates. */
/* Returns true if this process is a cluster member and its replica is younger than max_staleness_ms. */
bool view_is_fresh(const struct cluster *c);

/* ── epoch.c ── */
#define TXN_POSITIONS 128 /* Number of public revisions per etcd revision. */
/* Convert between etcd revisions and the public revisions that clients see. */
uint64_t epoch_public(const struct cluster *c, int64_t revision, size_t position);
int64_t epoch_revision(const struct cluster *c, uint64_t public); /* Returns 0 for 0 or an earlier epoch. */
uint64_t epoch_offset(const struct etcd_kv *kv); /* Parses the key `epoch`; returns 0 if it is invalid. */
/* Returns the key `epoch` from a range result, or NULL if it is absent. */
const struct etcd_kv *epoch_find(const struct cluster *c, const struct etcd_range_result *r);
/* Accepts the epoch key `kv` at the start of a resync if etcd is unchanged, or if its offset exceeds all revisions
 * issued so far. Otherwise returns false, and the caller must write a higher offset with epoch_raise. */
bool epoch_enter(struct cluster *c, const struct etcd_header *header, const struct etcd_kv *kv);
void epoch_raise(struct cluster *c, const struct etcd_header *header, const struct etcd_kv *kv);

/* ── history.c ── */
void history_record(struct cluster *c, const struct etcd_kv *last); /* Remembers a write of the key `last`. */
/* Starts a check of etcd's history if one is needed, and then returns true. Sets replica.is_pending meanwhile. */
bool history_check(struct cluster *c);

/* ── session.c ── */
/* Opens or renews the session and writes the node key, as needed. */
void session_begin(struct cluster *c);
/* Schedules a rewrite of the node key, because `fence` may be outdated or a write that compares it may commit late. */
void session_advance_fence(struct cluster *c, int64_t fence);
/* Returns the node key revision that writes must compare, or 0 if the node cannot write now. */
int64_t session_fence(const struct cluster *c);
void session_reset_key(struct cluster *c); /* Resets the node key state after etcd was replaced. */
void session_event(struct cluster *c, const struct etcd_kv *kv, uint64_t incarnation,
                   bool is_delete); /* Handles an event for this node's own node key. */

/* ── nodes.c ── */
struct node *node_find_or_add(struct cluster *c,
                              const char *name); /* Finds or creates a node; NULL if out of memory. */
struct node *node_find(const struct cluster *c, const char *name);
/* Applies an event for the key nodes/NAME. Returns 0 or ERR_NOMEM. */
int node_event(struct cluster *c, const char *name, const struct etcd_kv *kv, bool is_delete) MUST_CHECK;
uint64_t node_incarnation(const struct etcd_kv *kv);       /* Returns 0 if `kv` is not a valid node key. */
void node_write(const struct cluster *c, struct buf *out); /* Appends the value of this node's key to `out`. */
/* Returns true if `n` owns so many more instances than this node that this node should take some over. */
bool node_is_overloaded(const struct cluster *c, const struct node *n);
/* Proxies a renewal or check report to the lease owner. The result arrives as an update. Returns 0 or ERR_NOMEM. */
int nodes_proxy(struct cluster *c, const struct store_op *op) MUST_CHECK;
void nodes_free(struct cluster *c);

/* ── liveness.c ── */

#define KV_REACHED KV_ANY_NODE_PREFIX "reached/" /* + name: a write shows that a peer has just reached that node */

void node_list_init(struct cluster *c);
void node_set_host(struct cluster *c, struct node *n, const char *address); /* `address` is "IP:PORT". */
bool node_is_listed(const struct cluster *c, const struct node *n);
bool node_is_working_peer(const struct cluster *c, const struct node *n); /* It has a session and responds. */
void node_ping(struct cluster *c, const struct node *n, peer_done_fn *done, void *arg); /* `n` must have a token. */
void liveness_begin(struct cluster *c);

/* ── adopt.c, leader.c, audit.c, members.c ── */
/* Each _begin function runs a component's due work. leader_event applies the key `leader` (0 or ERR_NOMEM). */
void adopt_begin(struct cluster *c);
/* Returns true if this node ranks first for `path` by rendezvous hashing over the working nodes other than `owner`. */
bool adopt_ranks_first(const struct cluster *c, const struct node *owner, const char *path);
void leader_begin(struct cluster *c);
int leader_event(struct cluster *c, const struct etcd_kv *kv, bool is_delete) MUST_CHECK;
void audit_begin(struct cluster *c);
void audit_resynced(struct cluster *c, int64_t revision); /* Records a completed resync at `revision`. */
void members_begin(struct cluster *c);

/* ── checks.c ── */
/* Returns whether `remove=` may delete an instance. Pings peers if necessary, so that a retry can succeed. */
bool checks_may_remove(struct cluster *c);

/* ── kv.c ── */
int cluster_kv_init(struct cluster *c) MUST_CHECK; /* After ERR_NOMEM, only cluster_kv_free may be called. */
void cluster_kv_free(struct cluster *c);
/* Implement store_vtable.kv_put and kv_load. Leader-only keys fail with ERR_UNAVAILABLE if another node leads. */
int cluster_kv_put(struct store *s, const char *key, const void *value, size_t len);
int cluster_kv_load(struct store *s, kv_visit_fn *each, void *arg, struct err *e);
void cluster_kv_begin(struct cluster *c);
void cluster_kv_on_leader(struct cluster *c); /* Drops unsaved leader-only values if another node leads. */
/* Applies an event for kept/KEY. Returns 0 or ERR_NOMEM. */
int cluster_kv_event(struct cluster *c, const char *key, const struct etcd_kv *kv, bool is_delete) MUST_CHECK;
void cluster_kv_sweep(struct cluster *c); /* Removes the values that a completed resync did not find. */

#endif
