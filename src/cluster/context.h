/* Holds what all parts of a cluster node share: the options, the clock, the log and the outcome of recent etcd calls.
 * The parts read the members directly, and change them only through these functions. */
#ifndef CLUSTER_CONTEXT_H
#define CLUSTER_CONTEXT_H

#include "base/log.h"
#include "base/map.h"
#include "base/rng.h"
#include "cluster/cluster.h"
#include "cluster/layout.h"

#define CALL_MS 2000 /* Timeout of most etcd calls. Shorter than the client timeout of 5 s. */
/* Timeout of a proxied request, during which the client waits. Messages to a peer share the connection's queue with
 * those requests, so they must have the same timeout. */
#define PEER_REPLY_MS 1000

struct cluster_context {
    struct cluster_options options;
    uint32_t staleness_ms; /* The max_staleness in use, which follows that of `options` when it is safe (rule 11). */
    char *strings;         /* Owned storage for the strings in `options`. */
    size_t prefix_len;
    struct cluster_deps deps;
    struct rng rng;

    uint64_t now_ms;           /* Start of this event loop iteration, on a clock that includes suspended time. */
    uint64_t wall_ms, wall_us; /* The cluster's wall clock (membership/clock.c). */
    uint64_t own_wall_ms;      /* This host's, which is skew_ms ahead. */
    int64_t skew_ms;
    uint64_t next_ms; /* When the next iteration is due. */
    bool has_backlog; /* See cluster_set_backlog. */

    char etcd_error[ERR_TEXT_MAX]; /* Why etcd is failing, or "". */
    uint64_t full_ms;              /* When etcd last rejected a write for lack of space, or 0 if it has space. */
    bool is_error_logged;          /* The current failure has been logged, at error_logged_ms. */
    uint64_t error_logged_ms;
    void (*on_recovered)(struct cluster_context *ctx); /* Called when an etcd call succeeds after a failure. */
};

/* Copies the options and their strings. */
void context_init(struct cluster_context *ctx, const struct cluster_options *o, const struct cluster_deps *deps,
                  void (*on_recovered)(struct cluster_context *ctx));
void context_fini(struct cluster_context *ctx);

/* Passes an event to the log callback, if there is one. */
void context_log(struct cluster_context *ctx, enum log_level level, const char *event, const char *subject,
                 const char *reason);
void context_wake(struct cluster_context *ctx); /* Requests another event loop iteration. */

/* ── time ── */

/* Starts an event loop iteration. It cancels all wakeups, so each part must schedule its own again. */
void context_begin(struct cluster_context *ctx, uint64_t boot_ms, uint64_t wall_us);
/* Returns true if `at_ms` has been reached. Otherwise schedules a wakeup for that time. */
bool context_due_or_schedule(struct cluster_context *ctx, uint64_t at_ms);
/* Schedules a wakeup `ms` from now, and returns its time. */
uint64_t context_schedule_in(struct cluster_context *ctx, uint64_t ms);
/* Returns a random duration between 0.5 and 1.5 times `ms`. */
uint64_t context_jitter(struct cluster_context *ctx, uint64_t ms);

/* Retry state of a failed call: exponential backoff with jitter. */
struct retry {
    uint64_t at_ms;
    uint32_t wait_ms;
};
void retry_later(struct cluster_context *ctx, struct retry *r); /* Doubles the backoff and schedules an attempt. */
void retry_reset(struct retry *r);                              /* Allows an immediate attempt. */

/* ── etcd ── */

/* Records the outcome of an etcd call for the status and the log. `code` is 0 for a success. ERR_LIMIT starts the
 * out-of-space state, in which successes are ignored. Otherwise a success after a failure calls on_recovered. */
void context_record_outcome(struct cluster_context *ctx, int code, const char *reason);
/* Ends the out-of-space state, if any, and records etcd as recovered. For use after etcd has accepted a write or
 * reported no alarm. */
void context_clear_full(struct cluster_context *ctx);
/* Returns true if an etcd call has failed and no recovery has been recorded since. */
bool context_is_etcd_failing(const struct cluster_context *ctx);
/* Builds an etcd key from the cluster's prefix, a `name` from layout.h and `rest`. Returns its length. */
size_t context_key(const struct cluster_context *ctx, const char *name, const char *rest, char out[KEY_MAX]);

/* ── maps by name ── */

/* Hashes a name for this process's hash tables. The seed is per process, so the result differs between nodes. */
uint64_t context_hash(const struct cluster_context *ctx, const char *name);

#endif
