/* Derives alert events from registry changes: an instance fails or recovers, a service has no healthy instance, or the
 * server itself is degraded. The history for `rollcall events` has them, and all other changes as notices.
 *
 * A failure raises an alert (control/alerts/alerts.h). Both its events carry the time at which the failure began.
 * Deregistering, draining and restarting are not failures. Control thread only; performs no I/O and reads no clock. */
#ifndef CONTROL_ALERTS_ALERT_EVENT_H
#define CONTROL_ALERTS_ALERT_EVENT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/text/ascii.h"
#include "model/registry/registry.h"

/* The numbers are stored, so a new kind goes last. */
enum alert_kind {
    ALERT_CRITICAL,     /* an instance failed its health checks */
    ALERT_EXPIRED,      /* an instance's lease expired */
    ALERT_FLAPPING,     /* an instance is suppressed because its health changes too often */
    ALERT_PASSING,      /* an instance recovered and is served again */
    ALERT_REMOVED,      /* an instance, service or node with an active alert was removed */
    ALERT_SERVICE_DOWN, /* a service has no instance left to serve */
    ALERT_SERVICE_UP,   /* a service that was down is served again */
    ALERT_DEGRADED,     /* a server component has a fault: the store, etcd, a node or a certificate */
    ALERT_RESTORED,     /* a degraded server component recovered, or a shortage has ended */
    ALERT_CRASHED,      /* an instance was removed because its process crashed */
    ALERT_SHORTAGE,     /* a service has fewer healthy instances than min_instances, or has lost a check tag */
    /* The remaining kinds are no alerts, and only the history has them; see control/alerts/notice.h. */
    NOTICE_INSTANCE, /* an instance has changed */
    NOTICE_OVERRIDE, /* an override, a share or a lasting drain has */
    NOTICE_PRIVATE,  /* a setting has that only admins may see, such as a token */
};
#define ALERT_KINDS (ALERT_SHORTAGE + 1)
static inline bool alert_kind_is_notice(enum alert_kind k)
{
    return k >= ALERT_KINDS;
}
const char *alert_kind_name(enum alert_kind k); /* returns the user-visible name, such as "critical" */
bool alert_kind_is_failure(enum alert_kind k);  /* true if the event raises an alert, false if it resolves one */

/* Returns true for the failures that end an instance's registration. */
static inline bool alert_kind_is_loss(enum alert_kind k)
{
    return k == ALERT_EXPIRED || k == ALERT_CRASHED;
}

enum alert_severity { SEVERITY_INFO, SEVERITY_WARNING, SEVERITY_CRITICAL };
const char *alert_severity_name(enum alert_severity s); /* returns "info", "warning" or "critical" */

/* The same names as NULL-terminated lists, in the order of the enums. */
extern const char *const alert_kind_words[], *const alert_severity_words[];

/* The subjects of shortages. Unlike an instance ID, they contain a space. */
#define SHORTAGE_OF_INSTANCES "instance count"
#define SHORTAGE_OF_TAG       "tag "                                   /* followed by the tag */
#define ALERT_SUBJECT_MAX     (sizeof(SHORTAGE_OF_TAG) + TAG_NAME_MAX) /* for a service, including the NUL */

struct alert_event {
    /* Increasing event number, below 2^53. All cluster nodes derive the same number from a registry change. */
    uint64_t number;
    uint64_t wall_us;
    uint64_t since_us; /* when the failure began that this event reports or resolves; 0 if just now or unknown */
    enum alert_kind kind;
    enum alert_severity severity; /* SEVERITY_INFO for a recovery */
    const char *service;          /* display name, or NULL for an event about the server itself */
    /* Instance ID, shortage or server component ("store", "node b"). NULL for an event about a whole service. */
    const char *subject;
    const char *reason;              /* one line, such as check output or a store error; may be "" */
    struct instance_spec *spec;      /* the instance's spec, or NULL if not applicable or no longer known */
    uint32_t n_served, n_registered; /* the service's instance counts after the event */
    const char *details;             /* the further fields of a notice, or NULL */
};

static inline bool alert_event_is_about_instance(const struct alert_event *event)
{
    return event->service != NULL && event->subject != NULL && strchr(event->subject, ' ') == NULL;
}

/* Returns when the failure began, which may be long before its alert. */
static inline uint64_t alert_event_onset(const struct alert_event *event)
{
    return event->since_us != 0 && event->since_us < event->wall_us ? event->since_us : event->wall_us;
}

/* Computes the duration of the failure that the event resolves. Returns false if not applicable or unknown. */
static inline bool alert_event_duration(const struct alert_event *event, uint64_t *ms)
{
    *ms = 0;
    if (alert_kind_is_failure(event->kind))
        return false;
    if (event->since_us == 0 || event->since_us > event->wall_us) /* the wall clock can step backwards */
        return false;
    *ms = (event->wall_us - event->since_us) / 1000;
    return true;
}

struct alert_tracker;

/* Creates a tracker with a history of `cap` events (at least one); a large event counts as several.
 * `hash_key` seeds name hashing. Borrows the registry. */
struct alert_tracker *alert_tracker_new(uint32_t cap, uint64_t hash_key, const struct registry *r);
void alert_tracker_free(struct alert_tracker *tracker); /* accepts NULL */
/* Raises or resolves the alerts of the changed instance and of its service. Call for every EFFECT_CHANGE. Changes
 * that are hidden from watchers (is_quiet) update the alerts but are not added to the history. */
void alert_tracker_change(struct alert_tracker *tracker, const struct registry_change *change, uint64_t wall_us);
/* Begins a start allowance for each unhealthy instance that was loaded before the tracker followed changes. Its alert
 * may not have been due when the previous process ended. */
void alert_tracker_resume(struct alert_tracker *tracker, uint64_t wall_us);

#define CONDITION_ETCD "etcd"  /* the subject of an etcd outage */
#define CONDITION_HOST "host " /* followed by the address of a silent host */

/* Returns the address of the host that the event is about, or NULL. */
static inline const char *alert_event_host(const struct alert_event *event)
{
    bool is_about_server = event->service == NULL && event->subject != NULL;
    return is_about_server ? ascii_after_prefix(event->subject, CONDITION_HOST) : NULL;
}

static inline bool alert_event_is_silent_host(const struct alert_event *event)
{
    return event->kind == ALERT_DEGRADED && alert_event_host(event) != NULL;
}

/* Raises or resolves the alert of a host. Call it for each one of registry_report_hosts. */
void alert_tracker_judge_host(struct alert_tracker *tracker, const char *address, uint64_t wall_us);

/* The result of a self-check of one server component. */
struct condition {
    const char *subject; /* component name, such as "store" */
    enum alert_severity severity;
    bool is_cluster_wide; /* all cluster nodes observe the condition, so only one sends notifications */
    bool is_delegated;    /* with is_cluster_wide: they observe it only because this node announces it */
    bool names_node;      /* the subject already names this node, so an announcement need not add it */
    bool is_removed;      /* the component no longer exists; `reason` must be NULL */
    bool has_new_cause;   /* for an alert that is already raised, `reason` is a new event */
    bool updates_reason;  /* a new `reason` is saved and announced at once, which costs a write */
    bool is_tentative;    /* `reason` keeps an alert raised, such as one from before a restart, but raises none */
    uint64_t excluded;    /* mask of the notifiers through which another node reports the condition */
    uint64_t age_ms;      /* for how long the fault has lasted when it is first reported; UINT64_MAX if unknown */
    const char *reason;   /* description of the fault, or NULL if the component is healthy */
};
/* Raises or resolves the alert for a server component. Reporting the same state again has no effect, but a higher
 * severity is a new event. */
void alert_tracker_condition(struct alert_tracker *tracker, const struct condition *c, uint64_t wall_us);

/* Returns true if the event concerns `service`, a name normalised by label_fold. "" matches all events. */
bool alert_event_matches(const struct alert_event *event, const char *service);

/* ── The history. Its events are valid until the next change or condition is reported. ── */

/* Returns the oldest event whose number is above `after`, or NULL. */
const struct alert_event *alert_history_next(const struct alert_tracker *tracker, uint64_t after);
/* Passes the events to `is_wanted`, newest first, and returns the first one that it accepts, or NULL. */
typedef bool alert_event_fn(void *arg, const struct alert_event *event);
const struct alert_event *alert_history_find_back(const struct alert_tracker *tracker, alert_event_fn *is_wanted,
                                                  void *arg);
uint64_t alert_history_last(const struct alert_tracker *tracker); /* Returns the highest number so far, or 0. */
/* Returns the time from which the history has every event. It may have older ones too. */
uint64_t alert_history_complete_since(const struct alert_tracker *tracker);
/* Returns the notice of a deregistration if that is the latest change of the service's instances, or else NULL. */
const struct alert_event *alert_history_last_departure(const struct alert_tracker *tracker, const char *service);
/* Adds a saved event, which takes `len` bytes in a chunk of the store, in place of this process's own copy of it. */
void alert_history_merge(struct alert_tracker *tracker, const struct alert_event *saved, uint32_t chunk, uint16_t len);

#endif
