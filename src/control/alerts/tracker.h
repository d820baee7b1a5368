/* Internal interface between the files that decide alerts, record them, and keep the history. */
#ifndef CONTROL_ALERTS_TRACKER_H
#define CONTROL_ALERTS_TRACKER_H

#include "control/alerts/alerts.h"
#include "control/alerts/allowance.h"
#include "control/alerts/onset.h"
#include "control/alerts/recent_events.h"

struct alert_tracker {
    const struct registry *registry;
    struct alert_table alerts;
    struct allowances allowances;
    struct map onsets; /* of struct onset */
    struct recent_events history;
    struct buf details; /* scratch space for a notice */
    bool is_recalled;   /* see alert_tracker_recall */
};

struct alert_update {
    struct alert_event event;
    struct instance_spec *spec; /* becomes alert_record.spec */
    bool skips_history;         /* update the alert without adding the event to the history */
    bool is_unregistered;       /* the instance or service is no longer registered */
    bool is_automatic_removal;  /* a lease expiry or a check's `remove=` caused it; may be unset for a failure */
    bool is_cluster_wide, is_delegated, names_node, has_new_cause;
    uint32_t n_crashes;  /* in a row, if the instance has just crashed; 0 for a crash that is verified or recalled */
    uint32_t n_expected; /* for an alert that this update raises */
    uint64_t excluded;
};

/* Why and when a service is judged. */
struct occasion {
    char name[SERVICE_NAME_MAX + 1];
    const struct service *service; /* never NULL; without instances if it is not in the registry */
    struct instance_spec *spec;    /* of the instance concerned, or NULL */
    uint64_t revision, wall_us;
    uint64_t since_us;          /* When the overdue allowance or the removed instance's failure began, or 0. */
    const char *failure;        /* Describes the failure of the instance concerned, or NULL. */
    bool is_quiet;              /* Watchers do not see the change, so it stays out of the history. */
    bool is_automatic_removal;  /* The instance has left without a deregistration. */
    bool is_removed_by_check;   /* A check's `remove=` has caused that. */
    bool has_abandoned_start;   /* The instance was stopped before it had become healthy. */
    bool is_count_overdue;      /* ALLOWANCE_COUNT is over. */
    bool is_verdict_overdue;    /* ALLOWANCE_VERDICT is over, or does not apply. */
    const char *overdue_outage; /* The tag whose ALLOWANCE_OUTAGE has just ended, "" for the service, or NULL. */
};

static inline bool is_raised(const struct alert *alert) /* Accepts NULL. */
{
    return alert != NULL && alert_is_active(alert);
}

/* Returns what is left of a period, in milliseconds. It is over if the clock has gone back to before its start. */
static inline uint64_t remaining_ms(uint64_t began_us, uint64_t duration_us, uint64_t wall_us)
{
    if (wall_us < began_us || wall_us - began_us >= duration_us)
        return 0;
    return (began_us + duration_us - wall_us + 999) / 1000;
}

/* Returns the number of crashes in a row, including one that has just happened. `alert` may be NULL. */
static inline uint32_t count_crashes(const struct alert *alert, uint64_t wall_us)
{
    if (alert == NULL || remaining_ms(alert->last_crash_us, CRASH_LOOP_GAP_US, wall_us) == 0)
        return 1;
    return alert->n_crashes + 1;
}

/* A revision has two event numbers: the even one for the instance, and the odd one for its service. More would not fit
 * below 2^53, which programs in JavaScript need. */
static inline uint64_t instance_event_number(uint64_t revision)
{
    return 2 * revision;
}

/* alert_event.c */

/* Raises, changes or resolves the subject's alert, which is NULL if it has none. Repeating the current state only
 * verifies the alert. Returns the alert, or NULL if there is none, which never happens for a failure. */
struct alert *update_alert(struct alert_tracker *tracker, struct alert *alert, struct alert_update *update);

/* timeline.c */

/* Returns false until the saved history is loaded. The changes until then only load the registry. */
static inline bool alert_history_is_loaded(const struct alert_tracker *tracker)
{
    return tracker->is_recalled;
}
/* Adds the event to the history, or gives it the times of the copy that the leader has already saved. Sets its number,
 * which the caller has set to the lowest one of its revision. Returns a new reference to a record of it. */
struct alert_record *alert_history_add(struct alert_tracker *tracker, struct alert_event *event,
                                       struct instance_spec *spec);

/* notice.c */

/* Adds a change of an instance to the history, unless an alert event tells all of it (`has_alert`). `onset` is that of
 * the instance's failure before the change, or zeroed. Call it before the alerts follow the change. */
void notice_instance(struct alert_tracker *tracker, const struct occasion *o, const struct registry_change *x,
                     const struct onset *onset, bool has_alert);

/* host_alert.c */

/* Merges the alert of an instance into that of its host, which is raised if necessary, or takes it out again.
 * Does nothing for other alerts. */
void host_alert_merge(struct alert_tracker *tracker, struct alert *alert, const struct alert_update *cause);
/* Has the alert of a silent instance's host evaluated again, because it may now concern another notifier. Keeps
 * a failure apart from it if the instance has stayed healthy for long without its client. */
void host_alert_note_silence(struct alert_tracker *tracker, const struct registry_change *x, uint64_t wall_us);

/* judge.c */

/* Returns true while the instance is in its start allowance. */
bool alert_awaits_start(const struct alert_tracker *tracker, const struct instance *i);
extern const enum alert_kind kind_of_state[]; /* by enum instance_state */

/* Returns an occasion other than a change of the registry. */
struct occasion occasion_now(const struct alert_tracker *tracker, const char *service, uint64_t wall_us);
struct alert_update update_for(const struct occasion *o, const char *subject, enum alert_kind kind);
/* Raises or resolves the alert of a registered instance. `reason` explains a failure. While the instance is starting,
 * its alert stays as it is. */
void judge_instance(struct alert_tracker *tracker, const struct occasion *o, const struct instance *i,
                    const char *reason);
/* Resolves the alert of an instance or a service that is not registered. */
void end_loss(struct alert_tracker *tracker, const struct occasion *o, struct alert *alert, const char *reason);
void end_loss_if_replaced(struct alert_tracker *tracker, const struct occasion *o, struct alert *alert);
/* Returns the latest failure or loss of an instance that counts against the service, or NULL. */
const struct alert_event *latest_failure(const struct alert_group *group);
/* Updates the service's shortages, and then raises or resolves its own alert. */
void judge_service(struct alert_tracker *tracker, const struct occasion *o);

#endif
