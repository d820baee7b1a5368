/* Declares the private state of the code that schedules, composes, saves and silences alert notifications. That code is
 * in notify.c, compose.c, state.c and silence.c. */
#ifndef CONTROL_NOTIFY_PRIVATE_H
#define CONTROL_NOTIFY_PRIVATE_H

#include "control/alerts/alerts.h"
#include "control/notify/notify.h"

#define NEVER_MS       UINT64_MAX
#define BACKOFF_MIN_MS 1000 /* initial retry delay; doubles with each failure */
#define BACKOFF_MAX_MS (5 * 60 * 1000)
#define VALUES_MAX     64 /* saved values per notifier, usually enough for ALERTS_MAX; unsaved alerts are resent */

struct silence {
    struct map_node by_name;
    struct list link;         /* in notify.silences */
    struct list pattern_link; /* in notify.patterns if the name is a pattern, otherwise unlinked */
    struct list in_share;
    struct fair_share *share;
    uint32_t n_slots;
    uint64_t until_us;
    char token[AUTHOR_SIZE]; /* of the client that created it, or "" for an administrator */
    char author[TOKEN_NAME_MAX + 1];
    enum silence_storage storage;
    char service[SERVICE_NAME_MAX + 1]; /* name or pattern, normalised by label_fold */
    char note[SILENCE_NOTE_MAX + 1];
};

/* Progress of saving a notifier's delivery state, which is split over several store values (state.c). */
struct notifier_values {
    bool is_dirty;               /* the saved state is out of date */
    bool is_writing;             /* a save is in progress */
    uint64_t next_ms;            /* earliest monotonic time of the next save */
    uint64_t after;              /* during a save, the change number of the last alert processed */
    uint64_t end;                /* during a save, the newest change number at its start */
    uint32_t n_stored;           /* number of values in the store */
    uint32_t next;               /* during a save, the index of the next value to write */
    uint64_t hashes[VALUES_MAX]; /* hash of each stored value, to skip unchanged ones; 0 if unknown */
};

/* How far a message that keeps failing has been shortened (shortening.c). All zero stands for the full message. */
struct shortening {
    bool omits_details;    /* omit check output and metadata */
    size_t max_alerts;     /* the most alerts to list, or 0 for the usual number */
    size_t n_listed;       /* alerts that the latest attempt has listed */
    size_t n_unsuspected;  /* alerts that were waiting at that time, and had never failed on their own */
    uint32_t n_failures;   /* failed attempts for which the message may be to blame */
    uint32_t n_rounds;     /* times that even the shortest form has failed */
    uint64_t newest;       /* the highest alert.change among the alerts that were waiting at the latest attempt */
    uint64_t tried;        /* the same at the end of the latest round, or 0 */
    bool is_awaiting_news; /* The receiver works but has rejected that round, so a new alert need not wait. */
};

/* Scheduling state of one notifier. Times are monotonic. */
struct notify_receiver {
    const struct config_notify *config; /* NULL if the slot is unused */
    char name[CONFIG_NOTIFY_NAME_MAX + 1];
    /* Identifies the notifier in the store. In a cluster, it is "NAME@HASH" (notify_config_hash), because a notifier
     * can stand in for another node's only if it sends the same alerts. */
    char id[NOTIFY_NOTIFIER_ID_MAX + 1];
    uint64_t bit;              /* this notifier's bit in the masks of struct alert */
    uint64_t window_end_ms;    /* end of the grouping window, or NEVER_MS if none is open */
    bool has_due;              /* some alerts may be due for delivery */
    uint64_t repeat_ms;        /* time of the next reminder of active alerts */
    uint64_t repeat_id;        /* message ID of the pending reminder, or 0 if none is due */
    uint64_t repeat_cursor;    /* in a multi-message reminder, change number of the last alert delivered, or 0 */
    uint64_t repeat_end;       /* change number of the last alert that belongs to the reminder */
    uint64_t cursor_in_flight; /* next repeat_cursor, or 0 if the message in flight ends the reminder */
    uint64_t retry_ms;         /* earliest time of the next delivery attempt */
    uint32_t backoff_ms;       /* current retry delay, or 0 if the last attempt did not fail */
    uint64_t in_flight;        /* ID of the message being delivered, or 0 if none */
    bool is_reminder_next;     /* the reminder has waited for a regular message, and goes before the next one */
    bool has_closed_window;    /* a grouping window has closed since the last delivery attempt */
    bool is_repeat;            /* the current message is a reminder */
    bool is_in_quiet_hours;    /* as of the last tick; delays alerts that are not critical */
    struct shortening shortening;
    struct notifier_values values;
    /* alert_table.dropped as of the last delivered message, and as of the message in flight. */
    uint32_t dropped[ALERT_KINDS];
    uint32_t dropped_in_flight[ALERT_KINDS];
    uint64_t sent, failed;
    char failing[ERR_TEXT_MAX]; /* error of the latest delivery attempt, or "" if it did not fail */
    /* See deferred.c. The masks are of mail recipients. */
    uint32_t only_recipient; /* the one for whom the current message is, or 0 for all */
    uint32_t turns;          /* those who have yet to be retried in this round */
    uint64_t turn_ms;        /* time of the next such retry, or NEVER_MS */
    uint32_t turn_backoff_ms;
    struct shortening turn_shortening;
    uint32_t unreached; /* those whose latest attempt has failed */
    char unreached_reason[ERR_TEXT_MAX];
};

struct notify {
    struct notify_callbacks callbacks;
    struct alert_tracker *tracker;
    struct alert_table *alerts; /* owned by the tracker */
    const char *sender;
    bool is_in_cluster;
    bool is_leader;
    bool is_flushing;    /* The state is being saved for the process that follows this one. */
    uint64_t sending;    /* see notify_set_sending */
    uint64_t settle_ms;  /* until this time the registry may be incomplete, and unverified alerts block sending */
    uint64_t tracker_ms; /* monotonic time of the next alert_tracker_tick, or NEVER_MS */
    /* Change number of the last alert matched against the filters and silences. Reset to 0 to re-evaluate all. */
    uint64_t evaluated;
    /* After a change of the silences, the alerts with change numbers in (swept, sweep_end] are evaluated again. */
    uint64_t swept, sweep_end;
    bool have_silences_changed; /* Another such sweep must follow. */
    struct notify_receiver notifiers[CONFIG_NOTIFY_MAX];
    size_t next_notifier; /* Notifiers take turns; the index of the first one to look at. */
    struct list silences, patterns;
    struct map silences_by_name;
    struct fair_queue silence_shares;
    size_t n_patterns;
    struct {
        struct registry_setting setting;
        char key[SERVICE_NAME_MAX + 1], value[OPAQUE_VALUE_MAX + 1];
    } requested; /* storage for the event of the latest request */
};

/* Returns the bitmask of the notifiers through which this node sends the alert. Every node sends its own local ones. */
static inline uint64_t notify_responsibility(const struct notify *n, const struct alert *alert)
{
    if (alert->is_cluster_wide)
        return n->sending & ~alert->excluded;
    return ~alert->excluded;
}

/* Sets or clears a notifier's bit in one of the masks of struct alert. */
static inline void notify_set_bit(uint64_t *mask, const struct notify_receiver *to, bool is_set)
{
    if (is_set)
        *mask |= to->bit;
    else
        *mask &= ~to->bit;
}

/* Returns true if the notifier's `events` option includes this kind of event. */
static inline bool notify_wants_kind(const struct notify_receiver *to, enum alert_kind kind)
{
    return (to->config->events & (UINT32_C(1) << kind)) != 0;
}

/* Returns the bitmask of the notifiers that still need the alert's current state, except those for which it is already
 * due (queued for the next message). Omits those for which another node sends the alert. */
static inline uint64_t notify_unreported(const struct notify *n, const struct alert *alert)
{
    uint64_t candidates = notify_responsibility(n, alert) & ~alert->due;
    if (alert_is_active(alert))
        return candidates & alert->matched & ~alert->notified;
    return candidates & alert->notified; /* A recovery goes to the notifiers that received the alert. */
}

/* Returns true if a silence or quiet hours delay the alert. Quiet hours do not delay a critical alert. */
static inline bool notify_is_muted(const struct notify_receiver *to, const struct alert *alert)
{
    return alert->is_silenced || (to->is_in_quiet_hours && alert->severity < SEVERITY_CRITICAL);
}

/* Has the notifier's state saved without waiting for the minimum interval between saves. */
static inline void notify_save_soon(struct notify_receiver *to)
{
    to->values.is_dirty = true;
    to->values.next_ms = 0;
}

/* notify.c */

struct host_filter {
    const struct notify *notify;
    const struct config_notify *config;
};
/* An affected_fn for the options `services` and `tags` of a notifier, and for the silences. `arg` is a host_filter. */
bool notify_wants_instance(void *arg, const char *service, const struct instance_spec *spec);

/* Matches changed alerts against the notifiers' filters and the silences, and opens grouping windows. The work per call
 * is bounded; returns true once all alerts are evaluated. */
bool notify_evaluate(struct notify *n, const struct loop_time *t);

/* Returns the event that writes n->requested.value under `key`, or deletes the key if that value is empty. */
struct event notify_setting_event(struct notify *n, enum event_type type, const char *key, const struct actor *actor);
/* Applies the value of a SETTING_DISMISSAL, and ignores an invalid one. */
void dismissal_apply(struct notify *n, const char *value, uint64_t wall_us);

/* Composes a message of the due alerts, or of those for a reminder or a deferred recipient, marks them as in flight,
 * and starts the delivery. Returns false if there is nothing to send. */
bool notify_send(struct notify *n, struct notify_receiver *to, const struct loop_time *t);

/* Saves the next piece of delivery state to the store. Returns false if no save is due. */
bool notify_save(struct notify *n, const struct loop_time *t);
/* Returns the monotonic time at which the notifier's delivery state must next be saved: 0 while a save is in progress,
 * and NEVER_MS if the saved state is current. */
uint64_t notify_next_save_ms(const struct notify_receiver *from);
/* Deletes a removed notifier's delivery state from the store. */
void notify_delete_state(struct notify *n, struct notify_receiver *from);

/* shortening.c */

bool shortening_is_active(const struct shortening *s);
/* Takes the outcome of a failed attempt. Returns true if it has chosen a shorter form, which should be sent at once. */
bool shortening_advance(struct shortening *s, const struct notify_outcome *o);
/* Reduces the ordered alerts, of which a full message lists `room`, to those of the next attempt. Returns their number.
 * The message must list the first s->n_listed. */
size_t shortening_apply(struct shortening *s, const struct notify_receiver *to, struct alert **alerts, size_t n_alerts,
                        size_t room);

/* deferred.c */

/* Get and set the mask of the notifier's recipients that have missed the alert. */
uint32_t deferred_get(const struct notify_receiver *to, const struct alert *alert);
void deferred_set(const struct notify_receiver *to, struct alert *alert, uint32_t recipients);
/* Sets to->only_recipient and schedules the following turn. Returns false if nobody has missed an alert. */
bool deferred_next_turn(struct notify *n, struct notify_receiver *to, const struct loop_time *t);
/* Returns true if the alert belongs in the message for to->only_recipient. */
bool deferred_select(const struct notify *n, const struct notify_receiver *to, struct alert *alert);
/* Records who has missed the message in flight. Not for a message to all recipients that has reached none. */
void deferred_record(struct notify *n, struct notify_receiver *to, const struct notify_outcome *o,
                     const struct loop_time *t);
/* Follows the recipients to their places in a reloaded section. Call it before to->config changes. */
void deferred_reconfigure(struct notify *n, struct notify_receiver *to, const struct config_notify *next);

/* silence.c */

/* Returns true if any silence matches the alert's service. */
bool silence_covers(struct notify *n, const struct alert *alert);
/* Returns 0 for a valid service name or a pattern with '*', and otherwise an error with a message in `e`. */
int notify_check_pattern(const char *service, struct err *e) MUST_CHECK;
/* Removes expired silences, and then has all alerts evaluated again. The leader also deletes them from the store. */
void silences_tick(struct notify *n, const struct loop_time *t);
/* Applies a silence read from the store. An empty value removes the silence, and an invalid one is ignored. */
void silence_restore(struct notify *n, enum silence_storage storage, const char *service, const char *value,
                     size_t len);
void silences_init(struct notify *n);
void silences_free(struct notify *n);

#endif
