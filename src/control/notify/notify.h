/* Decides which alerts to send to each notifier (a [notify NAME] section), and when.
 *
 *     alerts ──► filter ──► group_wait ──► due ──► one message ──► send ──► notify_sent: delivered or retried
 *
 * There is no message queue. Each attempt composes a new message from the difference between the current alerts and
 * those that the notifier has received. A receiver that was unreachable for an hour therefore gets one up-to-date
 * message, and there is no backlog to overflow.
 *
 * In a cluster, all nodes track alerts. For each notifier, one node (control/notify/senders.h) sends them and saves the
 * delivery state for the next one. If it crashes between sending and saving, the message is repeated with its ID.
 *
 * Control thread only; performs no I/O and reads no clock. */
#ifndef CONTROL_NOTIFY_NOTIFY_H
#define CONTROL_NOTIFY_NOTIFY_H

#include "model/access/access.h"
#include "base/metrics.h"
#include "control/core/core.h"
#include "control/alerts/alert_event.h"
#include "control/notify/message.h"
#include "control/notify/options.h"

#define NOTIFY_VALUE_MAX       30000
#define NOTIFY_NOTIFIER_ID_MAX (CONFIG_NOTIFY_NAME_MAX + 9) /* with "@" and eight hexadecimal digits */
#define NOTIFY_ALL             UINT64_MAX                   /* a mask of notifiers, in which each keeps one bit */
/* The prefixes of the saved keys. */
#define NOTIFY_STATE_KEY   "all/notify/"
#define NOTIFY_SILENCE_KEY "all/silence/"

struct notify;

/* A client's request to set or end a silence. */
struct silence_request {
    const char *service;                /* service name or glob pattern */
    const char *duration;               /* such as "2h"; "0" ends the silence */
    const char *note;                   /* may be NULL */
    const struct access_client *client; /* must have the right to write `service` */
    bool is_in_cluster;
};

struct notify_callbacks {
    void *arg;
    /* Starts delivering `m`, which is valid only during the call. The result must be reported to notify_sent later, not
     * from within this callback. Each notifier has at most one message in flight. */
    void (*send)(void *arg, const struct config_notify *to, const struct notify_message *m);
    /* Saves a value of at most NOTIFY_VALUE_MAX bytes for the next process or leader. A `len` of 0 deletes the key. */
    void (*save)(void *arg, const char *key, const void *value, size_t len);
    /* Submits an event that needs no reply to the registry. */
    void (*submit)(void *arg, const struct event *ev);
    unsigned (*minute)(void *arg, uint64_t wall_us); /* returns minutes since local midnight, for quiet hours */
    /* Logs a request that has been applied. May be NULL. */
    void (*log_silence)(const struct silence_request *request);
};

/* Borrows the tracker and `sender`, the node or host name shown in messages. */
struct notify *notify_new(const struct notify_callbacks *h, struct alert_tracker *tracker, const char *sender);
void notify_free(struct notify *n); /* call before freeing the alert tracker; accepts NULL */
/* Declares that other nodes may have the same notifiers. Call it before notify_configure. A new notifier then starts
 * with its bit of notify_set_sending cleared, and the saved state of a removed one is left to them. */
void notify_join_cluster(struct notify *n);
/* Applies the [notify NAME] sections, which are borrowed until the next call. Existing notifiers keep their state and
 * any message in flight. A new notifier receives the currently active alerts. A removed notifier's saved state is
 * deleted. */
void notify_configure(struct notify *n, const struct config_notify *sections, size_t count, const struct loop_time *t);
uint64_t notify_all_bits(const struct notify *n);               /* Returns the mask of the configured notifiers. */
uint64_t notify_bit_of(const struct notify *n, const char *id); /* Returns 0 if there is no such notifier. */
/* Extracts the notifier's ID and the part number from a key of the saved state. Returns false for any other key. */
bool notify_parse_key(const char *key, char id[NOTIFY_NOTIFIER_ID_MAX + 1], unsigned *index);
/* Loads a silence, or a value of the delivery state of one of `notifiers`. Ignores other keys. Call it for all values
 * just before this node starts to send through these notifiers, and for a silence whenever it changes. */
void notify_load(struct notify *n, uint64_t notifiers, const char *key, const void *value, size_t len);
/* Saves all unsaved delivery state immediately, for shutdown. */
void notify_flush(struct notify *n, const struct loop_time *t);
/* Sets whether this node deletes expired silences from the store (initially false). */
void notify_set_leader(struct notify *n, bool is_leader);
/* Sets the notifiers through which this node sends cluster-wide alerts, and whose delivery state it saves (initially
 * none). A standalone server passes NOTIFY_ALL. Every node sends its node-local alerts regardless. A change restarts
 * the notifier's reminder timer, but not its group_wait. A former sender forgets the delivery state of cluster-wide
 * alerts. */
void notify_set_sending(struct notify *n, uint64_t notifiers, const struct loop_time *t);
uint64_t notify_sending(const struct notify *n);

struct notify_outcome {
    int code;               /* 0 if delivered, ERR_BADARG if permanently rejected; other errors are temporary */
    bool is_unexplained;    /* The error may be a rejection too, but the receiver has not said so. */
    const char *reason;     /* error message, if `code` is not 0 */
    uint32_t retry_after_s; /* minimum delay before the next attempt */
    /* Masks of the mail recipients that the server has not accepted, and of those among them for whom a retry may
     * help. If `code` is 0, the others have the mail, and `reason` names both. */
    uint32_t rejected, deferred;
};
/* Reports the result of a delivery. A success marks the message's alerts as notified, and a failure schedules a retry.
 * Returns true if the result should be logged: a success, or the first failure in a row. Ignores a message that is not
 * in flight, and returns false for it. */
bool notify_sent(struct notify *n, const char *notifier, uint64_t message, const struct notify_outcome *o,
                 const struct loop_time *t);
/* Reports a test message that has reached all recipients but those in the mask `rejected`. */
void notify_tested(struct notify *n, const char *notifier, uint32_t rejected, const char *reason);
/* Expires alerts and silences, sends due messages and saves the delivery state, a bounded amount per call. Call it
 * after each event loop iteration, and by the time that notify_next_ms returns. */
void notify_tick(struct notify *n, const struct loop_time *t);
/* Returns the monotonic time at which notify_tick next has work, or UINT64_MAX if none is scheduled. */
uint64_t notify_next_ms(const struct notify *n);

#define SILENCE_NOTE_MAX 100

#define SILENCE_NOT_SAVED "not saved, so it applies only on this server, and only until it restarts"

enum silence_storage {
    SILENCE_UNSAVED, /* Its setting has not been committed. */
    SILENCE_SAVED,
    SILENCE_IN_KV, /* It was loaded from the key-value state, and has no setting. */
};

struct notify_silence {
    const char *service; /* service name or glob pattern; "*" matches all */
    uint64_t until_us;
    const char *note;   /* operator's comment, at most SILENCE_NOTE_MAX bytes */
    const char *token;  /* name of the token that is charged for a new silence, or NULL for an administrator */
    const char *author; /* name of the token that has last set it; NULL or "" if unknown */
    enum silence_storage storage;
};
/* Suppresses a service's notifications until `until_us` (wall clock). A past time or 0 ends it. Alerts that are still
 * active when it ends are sent. Does not save the silence. Returns 0, ERR_BADARG (invalid name or
 * overlong note) or ERR_LIMIT. */
int notify_silence(struct notify *n, const struct notify_silence *s, const struct loop_time *t,
                   struct err *e) MUST_CHECK;
/* Applies a request within the write rate quota of the client's token, and logs it. Returns 0, ERR_QUOTA, ERR_BADARG
 * for an invalid duration, or an error of notify_silence. After a success, the caller must submit the event
 * in *out before the next request. The silence applies even if the event fails. */
int notify_request_silence(struct notify *n, struct registry *r, const struct silence_request *request,
                           const struct loop_time *t, struct event *out, struct err *e) MUST_CHECK;
/* Describes a request whose event has failed at the cluster node `node`, with the result `reply`. Returns its code. */
int silence_describe_failure(const char *node, const struct effect *reply, struct err *e);
/* Returns true if a silence applies to the service. */
bool silence_covers_service(const struct notify *n, const char *name);
/* Gets the active silence at the zero-based `index`. Returns false if the index is out of range. */
bool notify_silence_at(const struct notify *n, size_t index, struct notify_silence *out);

/* A client's request to end the alerts of instances that are gone. */
struct dismissal_request {
    const char *service;                /* service name or glob pattern */
    const char *instance;               /* an ID or an address; NULL or "*" for all */
    const struct access_client *client; /* must have the right to write `service` */
};
/* Sets *out to the event that dismisses the alerts on all nodes. It is valid until the next request. Returns 0,
 * ERR_NOTFOUND if no alert matches, ERR_BADARG or ERR_QUOTA. */
int notify_request_dismissal(struct notify *n, struct registry *r, const struct dismissal_request *request,
                             const struct loop_time *t, struct event *out, struct err *e) MUST_CHECK;
/* Applies a committed setting. Ignores the kinds that do not concern alerts. */
void notify_apply_setting(struct notify *n, const struct registry_setting *setting, const struct loop_time *t);
/* Matches a service name or tag against a glob pattern, after normalising both with label_fold. */
bool notify_matches(const char *pattern, const char *name);

struct notify_counts {
    const char *name;      /* the notifier's name */
    uint64_t sent, failed; /* delivered messages; failed attempts */
    uint32_t waiting;      /* alerts and recoveries not yet delivered */
    const char *failing;   /* error of the latest delivery attempt, or NULL if it failed for no recipient */
};
/* Gets the counters of the notifier at the zero-based `index`. Returns false if the index is out of range. */
bool notify_counts_at(const struct notify *n, size_t index, struct notify_counts *out);
/* Totals over all notifiers. */
struct notify_totals {
    uint64_t sent, failed, waiting;
    uint64_t failing; /* notifiers whose latest delivery attempt failed */
    uint64_t active;  /* active alerts */
    uint64_t dropped; /* alerts that could not be stored; messages only count them */
};
void notify_totals(const struct notify *n, struct notify_totals *out);

extern const struct metric_table notify_metrics;
void notify_collect(const struct notify *n, struct metric_sink *sink); /* Emits the metrics. */

#endif
