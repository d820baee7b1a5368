/* The table of active and recently resolved alerts, with one entry per instance, service or server component.
 * alert_event.c fills it, and notify.c tracks each notifier's delivery state in it. Control thread only. */
#ifndef CONTROL_ALERTS_ALERTS_H
#define CONTROL_ALERTS_ALERTS_H

#include "model/access/access.h"
#include "base/fair.h"
#include "base/list.h"
#include "base/map.h"
#include "control/alerts/alert_event.h"

struct client_host;

#define ALERTS_MAX 10000 /* capacity of the alert table, in slots */
/* A record takes one slot, and another for this much of a spec that it keeps in memory. */
#define ALERT_SLOT_BYTES   4096
#define ALERT_RETENTION_MS (24 * 3600 * UINT64_C(1000)) /* lifetime of an evictable alert */

/* An instance is in a crash loop from this crash on, until CRASH_LOOP_GAP_US pass without another. */
#define CRASH_LOOP_CRASHES 3
#define CRASH_LOOP_GAP_US  (5 * 60 * UINT64_C(1000000))

/* A reference-counted alert event that owns its strings. */
struct alert_record {
    uint32_t refs;
    struct alert_event event;
    struct instance_spec *spec; /* reference to the spec of the instance that caused the event, or NULL */
    uint32_t n_slots;
    char strings[];
};

/* Copies the event and its strings, and takes a reference to `spec` unless it is NULL. */
struct alert_record *alert_record_new(const struct alert_event *event, struct instance_spec *spec);
/* Takes another reference to the record, and returns `r`. */
struct alert_record *alert_record_ref(struct alert_record *r);
void alert_record_unref(struct alert_record *r); /* accepts NULL */
/* Returns the token that is charged for the record, as fair_get expects it: the author of its instance. */
const char *alert_record_token(const struct alert_record *r);

/* What the alerts of one service have in common. It exists as long as any of them does. */
struct alert_group {
    struct map_node node; /* The hash is that of the folded service name. */
    uint32_t refs;
    /* The active alerts: of registered instances, of instances that are gone, and of shortages. */
    struct list failures, losses, shortages;
    bool has_outlived_losses;   /* The service has been up since the latest loss. */
    bool is_counted;            /* scratch space for counting the services of a message */
    struct alert *last_crashed; /* may be NULL */
    uint64_t last_order;        /* the highest instance.order at the time of that crash */
};

struct alert {
    struct map_node by_key;
    struct list link;       /* in alert_table.all, least recently updated first */
    struct list evictable;  /* in alert_table.evictable once resolved, or once its subject is unregistered */
    struct list unverified; /* in alert_table.unverified while it must be compared with the registry */
    struct list in_share;
    struct alert *host;            /* the alert of a silent host into which this one is merged, or NULL */
    struct list merged, in_host;   /* the list of those alerts, and a link in it */
    struct alert_group *group;     /* NULL for an alert about the server */
    struct list in_group;          /* in one of the group's lists, or unlinked */
    uint32_t n_expected;           /* healthy instances of the service before this one failed; 0 if unknown */
    struct fair_share *share;      /* of its token and service, or of its token's evictable alerts */
    uint64_t evictable_ms;         /* approximate monotonic time at which it became evictable; 0 until stamped */
    struct alert_record *newest;   /* the latest event: a failure or its recovery */
    uint64_t began_us;             /* wall time at which the failure began, or 0 if unknown */
    uint64_t change;               /* value of alert_table.n_changes at the last update */
    struct list looping;           /* in alert_table.looping during a crash loop of its instance */
    uint64_t last_crash_us;        /* wall time of the instance's latest crash, or 0 */
    uint32_t n_crashes;            /* crashes in a row, each within CRASH_LOOP_GAP_US of the one before */
    enum alert_severity severity;  /* severity of the failure, retained after recovery */
    bool is_cluster_wide;          /* all cluster nodes see this alert, so one node sends it for each notifier */
    bool is_delegated, names_node; /* see struct condition */
    const char *end_reason;        /* a constant; if set, verifying the alert of a subject that is gone ends it */
    /* The subject left the registry through lease expiry or a check's `remove=`. */
    bool left_without_deregistering;
    /* Bitmasks of notifiers: those that last saw the alert as active, and those that are due an update. */
    uint64_t notified, due;
    /* Bitmasks of notifiers: those whose in-flight message includes the alert, and those where it shows as active. */
    uint64_t sent, sent_active;
    uint64_t suspected;  /* bitmask of the notifiers that have not taken even a message with only this alert */
    uint64_t deferred;   /* bitmask of the notifiers with a mail recipient that has missed the alert */
    uint32_t *missed_by; /* for each of those, a mask of the recipients; owned, and may be NULL */
    char *held_reason;   /* see alert_held_reason; owned, and may be NULL */
    uint64_t held_until_ms;
    uint32_t hold_ms;
    uint64_t matched;          /* bitmask of the notifiers whose filters match the alert */
    uint64_t excluded;         /* see struct condition */
    bool has_removed_instance; /* For a service that is down: a check's `remove=` has taken a failed instance. */
    bool has_lost_parts;       /* For a host: a restart or a full table has taken alerts that were merged into it. */
    bool has_outlived_client;  /* For an instance: it has failed long after its host fell silent. */
    bool is_recalled;          /* the restored history has an event of its subject */
    bool is_silenced;          /* a silence covers the alert */
    char key[];                /* normalised "service/id", "service/" or "/component" */
};

struct alert_table {
    struct map by_key, groups;
    struct list all, evictable, unverified;
    struct list looping; /* in the order of last_crash_us */
    struct fair_queue shares;
    uint64_t hash_key, n_changes;
    uint32_t dropped[ALERT_KINDS]; /* alerts dropped since startup for lack of table space */
};

static inline bool alert_is_active(const struct alert *alert) /* True if the alert's latest event is a failure. */
{
    return alert_kind_is_failure(alert->newest->event.kind);
}

static inline bool alert_is_looping(const struct alert *alert) /* True if the alert's instance is in a crash loop. */
{
    return !list_is_empty(&alert->looping);
}

static inline bool alerts_is_full(const struct alert_table *table)
{
    return table->shares.root.running >= table->shares.limit;
}

void alerts_init(struct alert_table *table, uint64_t hash_key);
void alerts_fini(struct alert_table *table);
/* Returns the alert, or NULL. Names need not be normalised, and one of them may be NULL as in struct alert_event. */
struct alert *alerts_find(const struct alert_table *table, const char *service, const char *subject);
/* Returns the group of a service's alerts, or NULL if it has none. */
struct alert_group *alerts_find_group(const struct alert_table *table, const char *service);
/* Adds and returns an alert, taking ownership of `r`. The table may exceed ALERTS_MAX until alerts_trim. */
struct alert *alerts_add(struct alert_table *table, struct alert_record *r);
/* Iterates over the alerts, least recently updated first. Pass NULL to start; returns NULL at the end. */
struct alert *alerts_next(const struct alert_table *table, const struct alert *after);
/* Returns the first alert updated after change number `change`, or NULL. */
struct alert *alerts_since(const struct alert_table *table, uint64_t change);
/* Makes `r` the alert's latest event, taking ownership of it, and moves the alert to the end of the list. */
void alerts_update(struct alert_table *table, struct alert *alert, struct alert_record *r);
/* Replaces the reason of the latest event, but not in the history. Returns false if it is the same. */
bool alerts_set_reason(struct alert *alert, const char *reason);
/* Moves the alert to the end of the list, so that it is matched against the notifiers and the silences again. */
void alerts_mark_changed(struct alert_table *table, struct alert *alert);
/* Sets alert->host, which may be NULL. A host's alert that loses its last part is marked unverified. */
void alerts_merge(struct alert_table *table, struct alert *alert, struct alert *host);
/* Adds the alert to the list of those that may expire or make room in a full table, or removes it from that list. */
void alerts_set_evictable(struct alert_table *table, struct alert *alert, bool is_evictable);
/* Sets whether the alert must still be compared with the registry. */
void alerts_set_unverified(struct alert_table *table, struct alert *alert, bool is_unverified);
/* Removes the alert from the table and frees it. */
void alerts_remove(struct alert_table *table, struct alert *alert);
/* Evicts alerts of the tokens that have the most, until the table is within ALERTS_MAX. */
void alerts_trim(struct alert_table *table);
/* Removes the alerts that have been evictable for `after_ms`, except those with a pending notification. An active
 * alert about a service or an instance first gets an end_reason and is marked unverified, for its recovery. */
void alerts_expire(struct alert_table *table, uint64_t now_ms, uint64_t after_ms);

/* Returns the alert table, which the tracker owns. */
struct alert_table *alert_tracker_table(struct alert_tracker *tracker);
/* Like alerts_next, for readers. */
const struct alert *alert_tracker_next(const struct alert_tracker *tracker, const struct alert *after);
/* Returns the event's service, or NULL if it is not in the registry. */
const struct service *alert_tracker_service(const struct alert_tracker *tracker, const struct alert_event *event);
/* Restores an alert saved by a previous process or leader. An active alert that is new to this process is marked
 * unverified. */
struct alert *alert_tracker_restore(struct alert_tracker *tracker, const struct alert_event *saved, uint64_t began_us,
                                    enum alert_severity severity);
/* Rebuilds the alerts of instances and services from the restored history, after a restart. The notifiers' saved state
 * may lack them, and the registry does not tell whether a start allowance is over. The active ones are marked
 * unverified. Also resumes crash loops. Adds no events to the history, but notices enter it only from now on. */
void alert_tracker_recall(struct alert_tracker *tracker, uint64_t wall_us);
/* Returns the latest event of an instance, or of a service if `id` is NULL. Returns NULL if it has no alert. */
const struct alert_event *alert_latest(const struct alert_tracker *tracker, const char *service, const char *id);
/* Returns the latest event of an instance if it reports the instance's present state, or else NULL. An earlier crash
 * does not, although its alert may still be active. */
const struct alert_event *alert_of_state(const struct alert_tracker *tracker, const struct instance *i);
/* Returns when the instance's present failure began, or 0 if it has none or that is unknown. */
uint64_t alert_failing_since(const struct alert_tracker *tracker, const struct instance *i);
/* Returns why a critical or suppressed instance has failed, as its latest change has said, or "". Unlike the state of
 * its checks, that is known on every node. */
const char *alert_failure_reason(const struct alert_tracker *tracker, const struct instance *i);
/* Returns true if the instance has an active alert for a crash loop. */
bool alert_instance_is_looping(const struct alert_tracker *tracker, const struct instance *i);
/* Returns true for an active alert of an instance or a service that is no longer registered. */
bool alert_is_loss(const struct alert_tracker *tracker, const struct alert *alert);
/* Returns true for the active alert of a host whose instances have all expired. */
bool host_alert_is_gone(const struct alert_tracker *tracker, const struct alert *alert);
/* Returns true if the alert is about a host, and `is_wanted` holds for one of its silent or expired instances. */
typedef bool affected_fn(void *arg, const char *service, const struct instance_spec *spec);
bool host_alert_affects(const struct alert_tracker *tracker, const struct alert *alert, affected_fn *is_wanted,
                        void *arg);
/* Replaces the reason of a critical instance's failure in the alerts that rest on it, without an event. */
void alert_tracker_note_failure(struct alert_tracker *tracker, const struct instance *i, const char *reason);
/* Returns why the instance, which may be NULL, fails now, or `known` if this node's checks cannot tell. */
const char *alert_present_failure(struct instance *i, const char *known, char out[CHECKS_REASON_MAX]);
/* Returns true if the host, which may be NULL, has just fallen silent, so its instances may only look healthy. */
bool host_is_in_doubt(const struct alert_tracker *tracker, const struct client_host *host, uint64_t wall_us);
/* Says which services of a silent host a message names. */
struct service_list_options {
    affected_fn *is_wanted;
    void *arg;
    uint64_t wall_us;
    size_t max_bytes;
};
/* Returns a new record of the alert's latest event, with the present reason and instance counts. Unless `listing` is
 * NULL, the reason of a silent host also lists its services. */
struct alert_record *alert_present(const struct alert_tracker *tracker, const struct alert *alert,
                                   const struct service_list_options *listing);
/* Returns the present reason for a label of Prometheus. Each value is a new series, so it is held for twice as long as
 * the one before. The text is valid until the next call or event. */
const char *alert_held_reason(const struct alert_tracker *tracker, const struct alert *alert, uint64_t mono_ms);
/* Returns true if the last instance of the service has left the registry without deregistering. */
bool alert_has_vanished(const struct alert_tracker *tracker, const char *service);
/* Iterates over the instances of `service` that left the registry without deregistering or, if `service` is NULL, over
 * the services whose last instance did. Returns the latest event of the next one that client `c` may read, or NULL at
 * the end. `service` must be normalised by label_fold. `*at` is the cursor, which starts as NULL and is advanced. */
const struct alert_event *alert_next_vanished(const struct alert_tracker *tracker, const struct access_client *c,
                                              const char *service, struct alert **at);
/* Compares unverified alerts with the registry, and confirms, changes or resolves them. Until the registry is fully
 * loaded (`is_complete`), only registered instances and services whose health is known are verified. */
void alert_tracker_verify(struct alert_tracker *tracker, bool is_complete, uint64_t wall_us);
/* Ends the start allowances and crash loops whose time is up, a bounded number per call. Returns the milliseconds until
 * the next call, or UINT64_MAX if none is needed. */
uint64_t alert_tracker_tick(struct alert_tracker *tracker, uint64_t wall_us);

#endif
