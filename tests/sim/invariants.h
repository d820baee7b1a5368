/* Invariant checker for the cluster simulation. Its reference is the etcd model's log, which contains every change in
 * commit order, so each reply of a node can be compared with the actual state at that time. It checks that:
 *
 * - an acknowledged write is in the log between its request and its reply;
 * - a consistent read returns the state at some point between its request and its reply;
 * - an acknowledged lease, measured from when the request was sent, does not expire early;
 * - an instance that is not renewed is removed after lease plus slack, with extra time for each owner failure;
 * - every instance write is a fenced compare-and-swap;
 * - a node's view matches etcd at the same revision, never moves backwards and is never ahead of etcd;
 * - every request gets exactly one reply, in bounded time.
 *
 * The first violation ends the run. `violation` describes it, and `trace` lists the events that led to it. */
#ifndef TESTS_SIM_INVARIANTS_H
#define TESTS_SIM_INVARIANTS_H

#include "base/buf.h"
#include "tests/sim/node.h"

#define TRACKED_INSTANCES 6 /* Number of instance ids that the simulation uses. */
#define TRACKED_VARIANTS  3 /* Alternative specs per instance, with ports 8000, 8001 and 8002. */
#define TRACKED_REQUESTS  8192
#define TRACKED_CLAIMS    512

struct tracked_instance {
    const char *service, *id;
    const char *bound_to; /* The node of a host-bound instance, otherwise NULL. */
    uint32_t lease_ms;
    char key[64], name[16];
    size_t key_len;
    /* End of the acknowledged lease. The instance must exist until then, unless a client deregisters it. */
    uint64_t lease_end_us;
    /* idle_us is the time without a renewal, counted only while the owner is up to date with etcd. orphan_us is how
     * long the owner has had no etcd session. Both must stay bounded. */
    uint64_t idle_us, orphan_us;
    unsigned owner, owner_process_id;
    uint64_t owner_pauses;
    int64_t claimed[TRACKED_CLAIMS]; /* Revisions of deletes already matched to a DEREGISTER reply. */
    unsigned n_claimed;
};

struct tracked_request {
    enum event_type type;
    struct tracked_instance *instance; /* Target instance, or NULL for a read of all instances. */
    struct node *node;
    unsigned process_id, variant;
    bool is_off; /* For DRAIN: stop draining instead of starting. */
    bool is_finished,
        is_unverifiable; /* A reply is unverifiable shortly after an etcd restore, or if watches lose events. */
    int code;            /* Result code of the reply, or 1 if the node died before replying. */
    uint64_t sent_us, waited_us;
    int64_t sent_revision; /* etcd's revision when the request was sent. */
};

/* Event counters, used to detect a run that exercises nothing. */
struct invariants_counts {
    unsigned acknowledged, refused, lost, expired, adopted, reads;
    uint64_t max_wait_us; /* Longest time that a request waited for its reply. */
    /* Longest time that an instance outlived its lease, and longest time that one had no owner. */
    uint64_t max_overdue_us, max_orphan_us;
};

struct invariants {
    struct nodes *nodes;
    struct tracked_instance instances[TRACKED_INSTANCES];
    struct tracked_request requests[TRACKED_REQUESTS];
    size_t n_requests, first_pending;
    size_t n_checked; /* Number of entries of etcd's log that have been checked. */
    uint64_t ticked_us;
    bool has_lossy_watches; /* Watches lose events, so a node's view may legitimately differ from etcd. */
    bool was_restored;
    /* Latest client-visible revision that each node's process has reported for each instance. */
    uint64_t revisions[NODES_MAX][TRACKED_INSTANCES];
    unsigned process_ids[NODES_MAX];
    struct buf trace;
    bool is_brief;
    char violation[256];           /* Description of the first violation, or "" if there is none. */
    char last_error[ERR_TEXT_MAX]; /* Text of the latest error reply. */
    struct invariants_counts counts;
};

/* Installs the checker as the callbacks of `nodes`, whose options must already be set. */
void invariants_init(struct invariants *t, struct nodes *nodes);
void invariants_fini(struct invariants *t);
/* Appends a timestamped line to the trace. */
void invariants_trace(struct invariants *t, const char *source, const char *fmt, ...) PRINTF_LIKE(3, 4);
/* Like invariants_trace, but does nothing if is_brief is set. */
void invariants_trace_detail(struct invariants *t, const char *source, const char *fmt, ...) PRINTF_LIKE(3, 4);
void invariants_fail(struct invariants *t, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* Records a request that a client sends now. The caller sets type, instance, node, variant and is_off. Returns the
 * request id for node_submit. */
uint64_t invariants_track_request(struct invariants *t, const struct tracked_request *r);
/* Checks new etcd changes and the time bounds. Call it after each simulation step. */
void invariants_check(struct invariants *t);
/* Call after restoring etcd from a backup. Leases acknowledged since the backup may be lost, and replies to pending
 * requests are not verified. */
void invariants_on_restore(struct invariants *t);
/* Verifies that a period with only renewals, which began at log index `from`, caused no etcd writes. The leader's
 * removal of expired re-registration blocks is allowed. */
void invariants_check_no_writes(struct invariants *t, size_t from);
/* Verifies that every node's registry matches etcd. Call it after the cluster has had time to recover from all
 * faults. */
void invariants_check_converged(struct invariants *t);

#endif
